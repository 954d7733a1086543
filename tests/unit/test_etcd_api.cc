// Tests the users, permissions, locks and pages of assent-etcd on a replica without a cluster.
#include <gtest/gtest.h>
#include <sys/stat.h>

#include <filesystem>
#include <fstream>

#include "base/clock.h"
#include "base/failure.h"
#include "etcd/api/etcd_service.h"
#include "etcd/api/scan_queue.h"
#include "etcd/replica/write_batcher.h"

namespace assent::etcd {
namespace {

// A line of an existing users file, and its token, for the password "correct horse".
constexpr const char* kOldLine =
    "patroni:write:e2d8470665189d39e5bb71da986d6ac3:"
    "4d63d7d49e24cb8adfde270011a193d5d7fb1ccd862846a638585cc8d99cae53:/service/a:b/\n";
constexpr const char* kOldToken =
    "patroni.ce0e49bb57b8796ec936ed55ea9ffd6a12ec47961f5851307f6a5ab93325e3fa";
constexpr uid_t kLocalUid = 1000;

Peer make_local_peer(uid_t uid = kLocalUid) { return {"127.0.0.1", uid, false, std::nullopt}; }

Peer make_tls_peer(std::optional<std::string> name) {
    return {"192.0.2.1", std::nullopt, true, std::move(name)};
}

class UsersFile : public testing::Test {
  protected:
    UsersFile() {
        if (!mkdtemp(directory.data())) throw Failure("cannot create a temporary directory");
        path = directory + "/users";
    }
    ~UsersFile() override { std::filesystem::remove_all(directory); }

    std::string directory = testing::TempDir() + "etcd-users-XXXXXX";
    std::string path;
    Accounts accounts;
    User user;
    std::string token;
};

TEST_F(UsersFile, AcceptsPasswordsAndTokensOfThePreviousVersion) {
    std::ofstream(path) << "# A comment.\n\n" << kOldLine;
    accounts.users = read_users(path);
    ASSERT_TRUE(accounts.authenticate("patroni", "correct horse", token).is_ok());
    EXPECT_EQ(token, kOldToken);
    ASSERT_TRUE(accounts.identify(make_tls_peer({}), token, user).is_ok());
    EXPECT_EQ(user.prefix, "/service/a:b/");
    EXPECT_EQ(accounts.authenticate("patroni", "wrong", token).code, Code::invalid_argument);
    EXPECT_EQ(accounts.authenticate("nobody", "", token).code, Code::invalid_argument);
    for (const char* forged : {"patroni", "patroni.", ".", "nobody.00"})
        EXPECT_EQ(accounts.identify(make_local_peer(), forged, user).code, Code::unauthenticated);
}

TEST_F(UsersFile, ReplacesOneUserAndInvalidatesItsToken) {
    EXPECT_TRUE(read_users(path).empty());
    std::ofstream(path) << kOldLine;
    add_user(path, "first.last", true, "", "secret");
    add_user(path, "patroni", false, "/p/", "new");
    accounts.users = read_users(path);
    EXPECT_FALSE(accounts.users.at("patroni").can_write);
    EXPECT_FALSE(accounts.identify(make_local_peer(), kOldToken, user).is_ok());
    ASSERT_TRUE(accounts.authenticate("first.last", "secret", token).is_ok());
    EXPECT_TRUE(accounts.identify(make_local_peer(), token, user).is_ok());
    struct stat file;
    ASSERT_EQ(stat(path.c_str(), &file), 0);
    EXPECT_EQ(file.st_mode & 0037, 0u);
}

TEST_F(UsersFile, RejectsInvalidInput) {
    EXPECT_THROW(add_user(path, "a:b", true, "", "secret"), Failure);
    EXPECT_THROW(add_user(path, "a", true, "two\nlines", "secret"), Failure);
    EXPECT_THROW(add_user(path, "a", true, "", ""), Failure);
    std::ofstream(path) << "a:write:00:00:\n";
    EXPECT_THROW(read_users(path), Failure);
}

TEST(EtcdAccounts, IdentifiesLocalUsersAndCertificates) {
    Accounts accounts{{}, {kLocalUid}, {"apiserver"}};
    User user;
    std::string token;
    EXPECT_TRUE(accounts.identify(make_local_peer(), "ignored without users", user).is_ok());
    EXPECT_EQ(accounts.identify(make_local_peer(0), "", user).code, Code::permission_denied);
    EXPECT_EQ(accounts.identify(make_tls_peer({}), "", user).code, Code::permission_denied);
    EXPECT_TRUE(accounts.identify(make_tls_peer("apiserver"), "", user).is_ok());
    EXPECT_EQ(accounts.identify(make_tls_peer("other"), "", user), kPermissionDenied);
    EXPECT_EQ(accounts.authenticate("a", "b", token).code, Code::failed_precondition);

    accounts.certificate_names = {"other"};
    accounts.users["reader"] = {"reader", false, "", "", ""};
    EXPECT_TRUE(accounts.identify(make_tls_peer("other"), "", user).is_ok() && user.can_write);
    EXPECT_TRUE(accounts.identify(make_tls_peer("reader"), "", user).is_ok() && !user.can_write);
    EXPECT_EQ(accounts.identify(make_tls_peer({}), "", user).message,
              "etcdserver: user name is empty");

    // There is no wildcard, which would give a removed user's certificate all permissions.
    accounts.users.clear();
    accounts.certificate_names = {"*"};
    EXPECT_EQ(accounts.identify(make_tls_peer("reader"), "", user), kPermissionDenied);
}

TEST(EtcdUser, ConfinesRangesToThePrefix) {
    const User user{"reader", false, "", "", "/a/"};
    EXPECT_TRUE(user.check_access("/a/", "/a0", false).is_ok());
    EXPECT_TRUE(user.check_access("/a/k", "", false).is_ok());
    EXPECT_FALSE(user.check_access("/a/k", "", true).is_ok());
    EXPECT_FALSE(user.check_access("/a", "", false).is_ok());
    EXPECT_FALSE(user.check_access("/a/", "/a00", false).is_ok());
    EXPECT_FALSE(user.check_access("/a/", "\xff", false).is_ok());
    EXPECT_FALSE(user.check_access("/a/", std::string_view("\0", 1), false).is_ok());
}

// Answers requests in order when run() is called.
class QueuedReplica : public Replica {
  public:
    const Store& store() const override { return store_; }
    const State& state() const override { return current; }
    void write(pb::Command command, int64_t, WriteDone done) override {
        last_command = command;
        requests_.push_back([this, command, done] {
            pb::CommandResult result;
            const Status status = store_.apply(command, {++current.applied, 0}, &result);
            done(status, result);
        });
    }
    void wait_until_current(int64_t, ReadDone done) override {
        requests_.push_back([this, done] { done(read_status); });
    }
    int64_t lease_time_to_live(int64_t) const override { return 1; }
    void observe(std::function<void()> observer) override { observers_.push_back(observer); }

    // Answers the requests that are queued now.
    void run_batch() {
        for (const auto& request : std::exchange(requests_, {})) request();
        for (const auto& observer : observers_) observer();
    }
    void run() {
        do {
            run_batch();
        } while (!requests_.empty());
    }

    State current{.node = 2, .master = 1, .is_serving = true};
    Status read_status;
    pb::Command last_command;

  private:
    Store store_;
    std::vector<std::function<void()>> requests_;
    std::vector<std::function<void()>> observers_;
};

struct RecordedCall : Call {
    Method method() const override { return called_method; }
    const Peer& peer() const override { return client; }
    bool is_json() const override { return false; }
    const std::string& token() const override { return no_token; }
    const std::string& authority() const override { return host; }
    bool requires_leader() const override { return false; }
    bool is_open() const override { return !status; }
    bool is_writable() const override { return true; }
    void set_handlers(Handlers replacement) override { handlers = std::move(replacement); }
    void send(std::string response) override {
        if (is_open()) responses.push_back(std::move(response));
    }
    void finish(const Status& result) override {
        if (is_open()) status = result;
        handlers = {};
    }

    void cancel() {
        status = Status{Code::cancelled, {}};
        if (const auto on_cancel = std::exchange(handlers, {}).on_cancel) on_cancel();
    }
    template <typename Response> Response get(size_t index = 0) const {
        Response response;
        EXPECT_TRUE(response.ParseFromString(responses.at(index)));
        return response;
    }

    Method called_method = Method::range;
    Peer client;
    std::string no_token;
    std::string host = "b:2379";
    Handlers handlers;
    std::vector<std::string> responses;
    std::optional<Status> status;
};

using RecordedCallPtr = std::shared_ptr<RecordedCall>;

// Runs the loop until the timers that are due have fired.
void run_loop_briefly(Loop& loop) {
    loop.timer_once(1, [&loop] { loop.stop(); });
    loop.run();
}

class EtcdScans : public testing::Test {
  protected:
    // Submits a scan that takes the entire budget, and appends `name` to `order` when it runs.
    void submit(const RecordedCallPtr& call, char name, int64_t timeout_us = 600'000'000) {
        queue.submit(call, timeout_us, [this, name] {
            order += name;
            const int64_t end_us = raw_now_us() + ScanQueue::kBudgetUs;
            while (raw_now_us() < end_us) continue;
        });
    }

    Loop loop;
    ScanQueue queue{loop};
    const RecordedCallPtr greedy = std::make_shared<RecordedCall>();
    const RecordedCallPtr other = std::make_shared<RecordedCall>();
    std::string order;
};

TEST_F(EtcdScans, ConnectionsTakeTurnsAndYieldToTheLoop) {
    for (int i = 0; i < 5; ++i) submit(greedy, 'g');
    submit(other, 'o');
    EXPECT_EQ(order, "g");
    run_loop_briefly(loop);
    EXPECT_LE(order.size(), 3u);
    for (int i = 0; i < 5; ++i) run_loop_briefly(loop);
    EXPECT_EQ(order, "ggoggg");
}

TEST_F(EtcdScans, OverdueScanFails) {
    submit(greedy, 'g');
    submit(other, 'o', -1);
    run_loop_briefly(loop);
    EXPECT_EQ(order, "g");
    EXPECT_EQ(other->status, kTimedOut);
}

TEST_F(EtcdScans, OneConnectionCannotFillTheQueue) {
    for (size_t i = 0; i <= ScanQueue::kMaxScans; ++i) submit(greedy, 'g');
    submit(other, 'o');
    EXPECT_EQ(greedy->status, kTooManyRequests);
    EXPECT_TRUE(other->is_open());
}

class EtcdApi : public testing::Test {
  protected:
    EtcdApi() {
        accounts.local_uids = {kLocalUid};
        accounts.users["tenant"] = {"tenant", true, "", "", "/t/"};
        accounts.users["reader"] = {"reader", false, "", "", ""};
        ServiceOptions options;
        options.tls_urls = {"https://b:2379", "https://a:2379"};
        options.on_local_lease_holder = [this](uid_t uid) { lease_holders.insert(uid); };
        service = EtcdService::create(loop, replica, options, accounts);
    }
    ~EtcdApi() override {
        for (const RecordedCallPtr& started : calls) started->handlers = {};
    }

    RecordedCallPtr start(Method method, const google::protobuf::MessageLite& request) {
        const auto started = calls.emplace_back(std::make_shared<RecordedCall>());
        started->called_method = method;
        started->client = peer;
        service->start_call(started, request.SerializeAsString());
        return started;
    }
    RecordedCallPtr call(Method method, const google::protobuf::MessageLite& request) {
        const auto started = start(method, request);
        replica.run();
        // On a slow machine, a single scan can use the budget, which the loop then has to renew.
        run_loop_briefly(loop);
        return started;
    }
    void grant(int64_t id) {
        pb::LeaseGrantRequest request;
        request.set_id(id);
        request.set_ttl(60);
        ASSERT_EQ(call(Method::lease_grant, request)->status, Status{});
    }
    static pb::LeaseId make_lease(int64_t id) {
        pb::LeaseId lease;
        lease.set_id(id);
        return lease;
    }
    // The message is also a valid LockRequest and LeaderRequest.
    static pb::CampaignRequest make_claim(int64_t lease, const std::string& value = "") {
        pb::CampaignRequest request;
        request.set_name("m");
        request.set_lease(lease);
        request.set_value(value);
        return request;
    }
    RecordedCallPtr lock(int64_t lease) {
        grant(lease);
        return call(Method::lock, make_claim(lease));
    }
    int get_http_status(std::string_view path) {
        int status = 0;
        service->get_page(peer, path, [&](const Page& page) { status = page.http_status; });
        replica.run();
        return status;
    }

    Loop loop;
    QueuedReplica replica;
    Accounts accounts;
    std::unique_ptr<EtcdService> service;
    Peer peer = make_local_peer();
    std::set<uid_t> lease_holders;
    std::vector<RecordedCallPtr> calls;
};

TEST_F(EtcdApi, DoesNotReplicateUnknownFields) {
    pb::PutRequest put;
    put.set_key("k");
    const std::string known_fields = put.SerializeAsString();
    ASSERT_TRUE(put.ParseFromString(known_fields + "\x78\x01"));  // Field 15 has the value 1.
    EXPECT_EQ(call(Method::put, put)->status, Status{});
    EXPECT_EQ(replica.last_command.put().SerializeAsString(), known_fields);
}

TEST_F(EtcdApi, ChecksEveryPartOfATransaction) {
    peer = make_tls_peer("tenant");
    pb::TxnRequest txn;
    txn.add_success()->mutable_request_put()->set_key("/t/k");
    EXPECT_EQ(call(Method::txn, txn)->status, Status{});
    pb::TxnRequest nested = txn;
    nested.add_failure()->mutable_request_txn()->add_failure()->mutable_request_range()->set_key(
        "/other");
    EXPECT_EQ(call(Method::txn, nested)->status, kPermissionDenied);
    pb::TxnRequest read_only;
    read_only.add_compare()->set_key("/other");
    EXPECT_EQ(call(Method::txn, read_only)->status, kPermissionDenied);
    peer = make_tls_peer("reader");
    EXPECT_EQ(call(Method::txn, read_only)->status, Status{});
    EXPECT_EQ(call(Method::txn, txn)->status, kPermissionDenied);
}

TEST_F(EtcdApi, ReservesAdministrationForUnrestrictedWriters) {
    pb::Command bump;
    bump.mutable_bump_revision()->set_minimum(100);
    pb::AlarmRequest disarm;
    disarm.set_action(pb::AlarmRequest::DEACTIVATE);
    for (const char* name : {"tenant", "reader"}) {
        peer = make_tls_peer(name);
        EXPECT_EQ(call(Method::admin_apply, bump)->status, kPermissionDenied);
        EXPECT_EQ(call(Method::compact, pb::CompactionRequest())->status, kPermissionDenied);
        EXPECT_EQ(call(Method::alarm, disarm)->status, kPermissionDenied);
        EXPECT_EQ(call(Method::alarm, pb::AlarmRequest())->status, Status{});
        EXPECT_EQ(call(Method::lock, make_claim(0))->status, kPermissionDenied);
    }
    peer = make_local_peer();
    EXPECT_EQ(call(Method::admin_apply, bump)->status, Status{});
    bump.set_set_quota_bytes(1);
    EXPECT_EQ(call(Method::admin_apply, bump)->status->code, Code::invalid_argument);
}

TEST_F(EtcdApi, RecordsAndProtectsTheHoldersOfLeases) {
    grant(1);
    peer = make_tls_peer("tenant");
    grant(2);
    const auto& leases = replica.store().leases();
    EXPECT_EQ(leases.at(1).lease.holder().node(), 2u);
    EXPECT_EQ(leases.at(1).lease.holder().uid(), kLocalUid);
    EXPECT_EQ(leases.at(2).lease.holder().node(), 0u);
    EXPECT_EQ(lease_holders, std::set{kLocalUid});
    EXPECT_EQ(call(Method::lease_revoke, make_lease(1))->status, kPermissionDenied);
    EXPECT_EQ(call(Method::lease_time_to_live, make_lease(1))->status, kPermissionDenied);
    EXPECT_EQ(call(Method::lease_leases, pb::Empty())->get<pb::LeaseLeasesResponse>().leases_size(),
              1);
}

TEST_F(EtcdApi, AnswersAllRenewalsBeforeEndingTheStream) {
    grant(1);
    const auto stream = start(Method::lease_keep_alive, make_lease(1));
    stream->handlers.on_request(make_lease(9).SerializeAsString());
    stream->handlers.on_requests_end();
    EXPECT_TRUE(stream->is_open());
    replica.run();
    EXPECT_EQ(stream->status, Status{});
    EXPECT_EQ(stream->get<pb::LeaseResponse>(0).ttl(), 60);
    EXPECT_EQ(stream->get<pb::LeaseResponse>(1).ttl(), 0);
}

TEST_F(EtcdApi, FloodOfRenewalsLeavesRoomForOtherConnections) {
    grant(1);
    const std::string request = make_lease(9).SerializeAsString();
    size_t flood_size = 0;
    for (int connection = 0; connection < 4; ++connection) {
        const auto flood = start(Method::lease_keep_alive, make_lease(9));
        for (const auto send = flood->handlers.on_request; flood->is_open(); ++flood_size)
            send(request);
        EXPECT_EQ(flood->status, kTooManyRequests);
    }
    EXPECT_LT(flood_size, WriteBatcher::kMaxCalls);
    EXPECT_EQ(call(Method::lease_keep_alive, make_lease(1))->get<pb::LeaseResponse>().ttl(), 60);
}

TEST_F(EtcdApi, GrantsALockInTheOrderOfArrival) {
    const auto first = lock(0xff), second = lock(3), third = lock(2);
    EXPECT_EQ(first->get<pb::LockResponse>().key(), "m/ff");
    EXPECT_TRUE(second->is_open());
    pb::UnlockRequest unlock;
    unlock.set_key("m/ff");
    EXPECT_EQ(call(Method::unlock, unlock)->status, Status{});
    EXPECT_EQ(second->status, Status{});
    EXPECT_TRUE(third->is_open());
    call(Method::lease_revoke, make_lease(3));
    EXPECT_EQ(third->status, Status{});
}

TEST_F(EtcdApi, CreatesALeaseOnlyForALockWithoutOne) {
    EXPECT_EQ(call(Method::lock, make_claim(7))->status,
              (Status{Code::unknown, kLeaseNotFound.message}));
    const std::string key = call(Method::lock, make_claim(0))->get<pb::LockResponse>().key();
    EXPECT_EQ(replica.store().leases().at(replica.store().find(key)->lease).lease.ttl_s(), 60);
}

TEST_F(EtcdApi, RemovesWaitersThatCancelOrExpire) {
    const auto owner = lock(1), cancelled = lock(2), expired = lock(3);
    grant(4);
    cancelled->cancel();
    start(Method::lock, make_claim(4))->cancel();
    call(Method::lease_revoke, make_lease(3));
    EXPECT_EQ(expired->status->message, "mutex: session is expired");
    EXPECT_EQ(replica.store().key_count(), 1u);
}

TEST_F(EtcdApi, DoesNotGrantALockThatExpiresBeforeItIsConfirmed) {
    const auto owner = lock(1), waiter = lock(2);
    start(Method::lease_revoke, make_lease(1));
    replica.wait_until_current(0, [&](auto&) { start(Method::lease_revoke, make_lease(2)); });
    replica.run_batch();
    EXPECT_TRUE(waiter->is_open());
    replica.run();
    EXPECT_EQ(waiter->status->message, "mutex: session is expired");
}

TEST_F(EtcdApi, KeepsAHeldLockIfARepeatedCallFails) {
    lock(1);
    replica.read_status = kTimedOut;
    EXPECT_EQ(call(Method::lock, make_claim(1))->status, kTimedOut);
    EXPECT_TRUE(replica.store().find("m/1"));
}

TEST_F(EtcdApi, EndsWaitersThatLoseTheirPermissionOrTheirDaemon) {
    const auto owner = lock(1), denied = lock(2);
    peer = make_tls_peer("reader");
    const auto observer = call(Method::observe, make_claim(0));
    accounts.local_uids.clear();
    service->set_accounts(accounts);
    replica.run();
    EXPECT_FALSE(denied->is_open() || replica.store().find("m/2"));
    EXPECT_TRUE(observer->is_open());
    replica.current.is_serving = false;
    replica.run();
    EXPECT_EQ(observer->status, kNoLeader);
}

TEST_F(EtcdApi, ReportsEachValueOfEachLeader) {
    EXPECT_EQ(call(Method::leader, make_claim(0))->status->message, "election: no leader");
    const auto observer = call(Method::observe, make_claim(0));
    grant(1);
    grant(2);
    pb::ProclaimRequest change;
    *change.mutable_leader() =
        call(Method::campaign, make_claim(1, "a"))->get<pb::CampaignResponse>().leader();
    const auto successor = call(Method::campaign, make_claim(2, "e"));
    for (const char* value : {"b", "c"}) {
        change.set_value(value);
        start(Method::proclaim, change);
    }
    EXPECT_EQ(call(Method::campaign, make_claim(1, "d"))->status, Status{});
    EXPECT_TRUE(successor->is_open());
    EXPECT_EQ(call(Method::resign, change)->status, Status{});
    EXPECT_EQ(successor->status, Status{});
    EXPECT_EQ(call(Method::proclaim, change)->status->message, "election: not leader");
    std::string values;
    for (size_t index = 0; index < observer->responses.size(); ++index)
        values += observer->get<pb::LeaderResponse>(index).kv().value();
    EXPECT_EQ(values, "abcde");
}

TEST_F(EtcdApi, ListsMembersWithoutCredentials) {
    peer = make_tls_peer({});
    const auto list = call(Method::member_list, pb::Empty())->get<pb::MemberListResponse>();
    ASSERT_EQ(list.members_size(), 2);
    EXPECT_EQ(list.members(0).id(), list.header().member_id());
    EXPECT_NE(list.members(1).id(), list.header().member_id());
}

TEST_F(EtcdApi, ServesPages) {
    for (const char* path : {"/version", "/health?x=1", "/metrics"})
        EXPECT_EQ(get_http_status(path), 200) << path;
    EXPECT_EQ(get_http_status("/v2/keys"), 404);
    peer = make_tls_peer({});
    EXPECT_EQ(get_http_status("/metrics"), 403);
    replica.read_status = kTimedOut;
    EXPECT_EQ(get_http_status("/health"), 503);
}

}  // namespace
}  // namespace assent::etcd
