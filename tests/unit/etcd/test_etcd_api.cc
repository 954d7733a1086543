// Tests the users, permissions, locks and pages of assent-etcd on a replica without a cluster.
#include <google/protobuf/text_format.h>
#include <gtest/gtest.h>

#include "common/base/clock.h"
#include "common/base/failure.h"
#include "etcd/api/etcd_service.h"
#include "etcd/api/scan_queue.h"
#include "etcd/replica/write_batcher.h"
#include "tests/unit/common/base/run_loop.h"

namespace assent::etcd {
namespace {

constexpr uid_t kLocalUid = 1000;

Peer make_local_peer(uid_t uid = kLocalUid) { return {"127.0.0.1", uid, false, std::nullopt}; }

Peer make_tls_peer(std::optional<std::string> name) {
    return {"192.0.2.1", std::nullopt, true, std::move(name)};
}

template <typename Message> Message parse(const std::string& text) {
    Message message;
    EXPECT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &message)) << text;
    return message;
}

// Node 2 of two, whose daemon and disk have nothing to do.
struct IdleNode : LocalNode {
    IdleNode() { status.members = {{1, "a", "192.0.2.1"}, {2, "b", "192.0.2.2"}}; }

    const std::string& group() const override { return name; }
    const Position& position() const override { return applied; }
    const ClusterStatus& cluster() const override { return status; }
    const StorageStatistics& storage_statistics() const override { return statistics; }
    void refresh_cluster(std::function<void()> done) override { done(); }
    void move_master(uint32_t, int64_t, DoneFn done) override { done(kNoLeader); }
    void defragment(DoneFn done) override { done({}); }

    std::string name = "etcd";
    Position applied;
    ClusterStatus status;
    StorageStatistics statistics;
};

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
    void read_time_to_live(int64_t, int64_t, TimeDone done) override { done({}, 1); }
    void set_compaction_listener(std::function<void(int64_t)> listener) override {
        store_.set_compaction_listener(std::move(listener));
    }
    void add_change_hook(std::function<void()> hook) override { change_hooks_.push_back(hook); }

    // Applies a command that another node has proposed.
    void apply(const std::string& text) {
        auto command = parse<pb::Command>(text);
        command.mutable_caller()->set_is_server(true);
        EXPECT_EQ(store_.apply(command, {++current.applied, 0}, nullptr), Status{}) << text;
    }
    // Answers the requests that are queued now.
    void run_batch() {
        for (const auto& request : std::exchange(requests_, {})) request();
        for (const auto& hook : change_hooks_) hook();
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
    std::vector<std::function<void()>> change_hooks_;
};

struct RecordedCall : Call {
    Method method() const override { return called_method; }
    const Peer& peer() const override { return client; }
    bool is_json() const override { return false; }
    const std::string& token() const override { return sent_token; }
    const std::string& authority() const override { return host; }
    bool requires_leader() const override { return needs_leader; }
    bool is_open() const override { return !status; }
    bool is_writable() const override { return has_room; }
    void set_handlers(Handlers replacement) override { handlers = std::move(replacement); }
    void send(std::string response) override {
        if (is_open()) responses.push_back(std::move(response));
    }
    void send_range_part(std::string part, uint64_t total_bytes) override {
        if (std::exchange(range_bytes, total_bytes) == 0) responses.emplace_back();
        responses.back() += part;
        has_room = !reads_slowly;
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
    std::string sent_token;
    std::string host = "b:2379";
    bool has_room = true;
    bool needs_leader = false;
    // Whether the call stops being writable after each part of a range.
    bool reads_slowly = false;
    uint64_t range_bytes = 0;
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
        ServiceOptions options;

        service =
            EtcdService::create(loop, replica, node, options,
                                {{kLocalUid}, {"apiserver"}, {*Network::parse("198.51.100.0/24")}});
    }
    ~EtcdApi() override {
        for (const RecordedCallPtr& started : calls) started->handlers = {};
    }

    RecordedCallPtr start(Method method, const google::protobuf::MessageLite& request) {
        const auto started = calls.emplace_back(std::make_shared<RecordedCall>());
        started->called_method = method;
        started->client = peer;
        started->sent_token = token;
        started->reads_slowly = reads_slowly;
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
    // Like call(), but waits for the workers too.
    RecordedCallPtr complete(Method method, const google::protobuf::MessageLite& request) {
        const auto started = start(method, request);
        test::run_until(loop, [&] { return replica.run(), !started->is_open(); });
        return started;
    }
    // The user "tenant" may use the keys below /t/, and "reader" may read all keys.
    void enable_auth() {
        for (const char* change :
             {"add_user { name: 'root' }", "grant_role { user: 'root' role: 'root' }",
              "add_user { name: 'tenant' }", "add_role { name: 't' }",
              "grant_permission { name: 't' perm { permType: READWRITE key: '/t/' range_end: '/t0' "
              "} }",
              "grant_role { user: 'tenant' role: 't' }", "add_user { name: 'reader' }",
              "add_role { name: 'r' }", "grant_role { user: 'reader' role: 'r' }",
              "grant_permission { name: 'r' perm { key: '\\0' range_end: '\\0' } }",
              "set_enabled: true"})
            replica.apply(std::string("auth { ") + change + " }");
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
    IdleNode node;
    std::string token;
    bool reads_slowly = false;
    std::unique_ptr<EtcdService> service;
    Peer peer = make_local_peer();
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

TEST_F(EtcdApi, OnlyTransactionOfSerializableRangesNeedsNoMaster) {
    replica.read_status = kTimedOut;
    const auto run = [this](const std::string& text) {
        return complete(Method::txn, parse<pb::TxnRequest>(text))->status;
    };
    const std::string stale = "success { request_range { key: 'k' serializable: true } }";
    EXPECT_EQ(run(stale), Status{});
    EXPECT_EQ(run(stale + "failure { request_range { key: 'k' } }"), kTimedOut);
    EXPECT_EQ(run("compare { key: 'k' }"), kTimedOut);
    replica.current.is_serving = false;
    EXPECT_EQ(run(stale), kTimedOut);
}

TEST_F(EtcdApi, AdmitsOnlyConfiguredClientsWhileAuthenticationIsDisabled) {
    const auto is_admitted = [this](Peer client) {
        peer = std::move(client);
        return call(Method::alarm, pb::AlarmRequest())->status->is_ok();
    };
    EXPECT_TRUE(is_admitted(make_local_peer()) && is_admitted(make_tls_peer("apiserver")));
    EXPECT_TRUE(is_admitted({"198.51.100.7", {}, false, {}}));
    EXPECT_FALSE(is_admitted(make_local_peer(0)) || is_admitted({"192.0.2.7", {}, false, {}}));
    for (const Peer& client : {make_tls_peer({}), make_tls_peer(""), make_tls_peer("other")})
        EXPECT_FALSE(is_admitted(client));

    const AccessControl open(replica, {{}, {"*"}, {}});
    EXPECT_TRUE(open.is_trusted(make_tls_peer("")) && open.is_trusted(make_tls_peer("other")));
    EXPECT_FALSE(open.is_trusted(make_tls_peer({})));
    enable_auth();
    EXPECT_FALSE(is_admitted(make_local_peer()) || is_admitted(make_tls_peer("apiserver")));
    EXPECT_TRUE(is_admitted(make_tls_peer("reader")));
}

TEST_F(EtcdApi, StatusBeforeLoginReportsOnlyAnApproximateSize) {
    const auto get_status = [this](Peer client) {
        peer = std::move(client);
        return call(Method::status, pb::Empty());
    };
    EXPECT_EQ(get_status(make_tls_peer({}))->status->code, Code::permission_denied);
    enable_auth();
    for (const Peer& client : {make_tls_peer({}), make_tls_peer("other"), make_local_peer()})
        EXPECT_EQ(get_status(client)->get<pb::StatusResponse>().dbsize(), 1 << 20);
    EXPECT_LT(get_status(make_tls_peer("reader"))->get<pb::StatusResponse>().dbsize(), 1 << 20);
    EXPECT_EQ(get_status({"192.0.2.7", {}, false, {}})->status->code, Code::permission_denied);
}

TEST_F(EtcdApi, TokenNeedsThePasswordAndEndsWithIt) {
    enable_auth();
    const auto set_password = [this](const std::string& password) {
        peer = make_tls_peer("root");
        token.clear();
        const auto request =
            parse<pb::UserChangePasswordRequest>("name: 'reader' password: '" + password + "'");
        return complete(Method::user_change_password, request)->status;
    };
    const auto log_in = [this](const std::string& text) {
        return complete(Method::authenticate, parse<pb::AuthenticateRequest>(text));
    };
    EXPECT_EQ(set_password("a\\0b")->code, Code::invalid_argument);
    EXPECT_EQ(set_password("secret"), Status{});
    peer = make_tls_peer({});
    for (const char* wrong :
         {"name: 'reader'", "name: 'reader' password: 'secret\\0'", "name: 'root'", "name: 'x'"})
        EXPECT_EQ(log_in(wrong)->status->code, Code::invalid_argument) << wrong;
    const std::string issued =
        log_in("name: 'reader' password: 'secret'")->get<pb::AuthenticateResponse>().token();
    for (const std::string& forged :
         {issued + "x", issued.substr(0, issued.find('.')), std::string(".")}) {
        token = forged;
        EXPECT_EQ(call(Method::status, pb::Empty())->status, kInvalidToken);
    }
    token = issued;
    EXPECT_EQ(call(Method::status, pb::Empty())->status, Status{});
    set_password("secret");
    token = issued;
    EXPECT_EQ(call(Method::status, pb::Empty())->status, Status{});
    set_password("another");
    token = issued;
    EXPECT_EQ(call(Method::status, pb::Empty())->status, kInvalidToken);
}

TEST_F(EtcdApi, PermissionThatWasGrantedThroughAnotherNodeWorksAtOnce) {
    enable_auth();
    peer = make_tls_peer("reader");
    const auto put = start(Method::put, parse<pb::PutRequest>("key: '/t/k'"));
    replica.apply("auth { grant_role { user: 'reader' role: 't' } }");
    replica.run();
    EXPECT_EQ(put->status, Status{});
}

TEST_F(EtcdApi, LargeRangeIsProducedOnlyAsFastAsItIsRead) {
    grant(-1);
    for (int i = 0; i < 1500; ++i) {
        replica.apply("put { lease: -1 key: 'k" + std::to_string(i) + "' value: '" +
                      std::string(size_t(i), 'v') + "' }");
    }
    reads_slowly = true;
    const auto request = parse<pb::RangeRequest>("key: 'k' range_end: 'l'");
    const auto slow = call(Method::range, request);
    test::run_until(loop, [&] { return !slow->has_room; });
    replica.apply("delete_range { key: 'k' range_end: 'l' }");
    EXPECT_LT(slow->responses.at(0).size(), 100u);
    int part_count = 0;
    test::run_until(loop, [&] {
        if (const auto resume = slow->handlers.on_writable;
            resume && !std::exchange(slow->has_room, true)) {
            ++part_count;
            resume();
        }
        return !slow->is_open();
    });
    EXPECT_GT(part_count, 3);
    EXPECT_EQ(slow->responses.at(0).size(), slow->range_bytes);
    EXPECT_EQ(slow->get<pb::RangeResponse>().kvs_size(), 1500);
}

TEST_F(EtcdApi, ChecksEveryPartOfATransaction) {
    enable_auth();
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

TEST_F(EtcdApi, ReservesAdministrationForRoot) {
    enable_auth();
    pb::AlarmRequest disarm;
    disarm.set_action(pb::AlarmRequest::DEACTIVATE);
    for (const char* name : {"tenant", "reader"}) {
        peer = make_tls_peer(name);
        EXPECT_EQ(call(Method::compact, pb::CompactionRequest())->status, kPermissionDenied);
        EXPECT_EQ(call(Method::alarm, disarm)->status, kPermissionDenied);
        EXPECT_EQ(call(Method::alarm, pb::AlarmRequest())->status, Status{});
        EXPECT_EQ(call(Method::lock, make_claim(0))->status, kPermissionDenied);
        for (const Method method : {Method::snapshot, Method::defragment, Method::hash_kv,
                                    Method::move_leader, Method::user_list, Method::auth_disable})
            EXPECT_EQ(call(method, pb::Empty())->status, kPermissionDenied);
    }
    peer = make_tls_peer("root");
    EXPECT_EQ(call(Method::alarm, disarm)->status, Status{});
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

TEST_F(EtcdApi, PendingStreamsFailWithoutAMaster) {
    replica.apply("grant { ID: 1 TTL: 2 }");
    const auto observer = call(Method::observe, make_claim(0));
    observer->needs_leader = true;
    const auto answered = call(Method::lease_keep_alive, make_lease(1));
    replica.current.master = 0;
    replica.run();
    const auto pending = start(Method::lease_keep_alive, make_lease(1));
    test::run_until(loop, [&] { return !pending->is_open() && !observer->is_open(); });
    EXPECT_EQ(pending->status, kTimedOut);
    EXPECT_EQ(observer->status, kNoLeader);
    EXPECT_TRUE(answered->is_open());
}

TEST_F(EtcdApi, EnablingAuthenticationLetsClientsRetryWithoutLoss) {
    const auto watch = call(Method::watch, parse<pb::WatchRequest>("create_request { key: 'q' }"));
    test::run_until(loop, [&] { return replica.run(), !watch->responses.empty(); });
    const auto owner = lock(1), waiter = lock(2);
    replica.apply("compact { revision: 3 }");
    enable_auth();
    test::run_until(loop, [&] { return replica.run(), !watch->is_open(); });
    EXPECT_EQ(watch->status.value().code, Code::unavailable);
    EXPECT_FALSE(watch->get<pb::WatchResponse>(1).canceled());
    EXPECT_EQ(watch->get<pb::WatchResponse>(1).header().revision(), 3);
    EXPECT_EQ(waiter->status, kUserEmpty);
    EXPECT_TRUE(replica.store().find("m/2"));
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

// The first call stands for one on a node that hangs, and that notices its cancellation late.
TEST_F(EtcdApi, CancelledCallDoesNotReleaseTheLockOfItsRepetition) {
    for (const bool is_zombie_later : {false, true}) {
        const auto owner = lock(1), first = lock(2), second = call(Method::lock, make_claim(2));
        const auto zombie = is_zombie_later ? second : first;
        start(Method::lease_revoke, make_lease(1));
        zombie->cancel();
        replica.run();
        const auto other = is_zombie_later ? first : second;
        EXPECT_EQ(other->status->is_ok(), replica.store().find("m/2") != nullptr);
        EXPECT_TRUE(is_zombie_later || other->status->is_ok());
        call(Method::lease_revoke, make_lease(2));
    }
}

TEST_F(EtcdApi, EndsWaitersThatLoseTheirPermissionOrTheirDaemon) {
    const auto owner = lock(1), denied = lock(2);
    peer = make_tls_peer("apiserver");
    const auto observer = call(Method::observe, make_claim(0));
    service->set_access_policy({{}, {"apiserver"}, {}});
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
    replica.apply("announce { ID: 1 clientURLs: 'https://a:2379' }");
    const auto list = call(Method::member_list, pb::Empty())->get<pb::MemberListResponse>();
    ASSERT_EQ(list.members_size(), 2);
    EXPECT_EQ(list.members(0).clienturls(0), "https://a:2379");
    EXPECT_EQ(list.members(1).clienturls(0), "https://b:2379");
    EXPECT_EQ(list.members(1).id(), list.header().member_id());
}

TEST_F(EtcdApi, ServesPages) {
    for (const char* path : {"/version", "/health?x=1", "/metrics", "/livez", "/readyz"})
        EXPECT_EQ(get_http_status(path), 200) << path;
    EXPECT_EQ(get_http_status("/v2/keys"), 404);
    peer = make_tls_peer({});
    EXPECT_EQ(get_http_status("/metrics"), 403);
    replica.read_status = kTimedOut;
    for (const char* path : {"/health", "/readyz"}) EXPECT_EQ(get_http_status(path), 503) << path;
    for (const char* path :
         {"/health?serializable=true", "/livez", "/readyz?exclude=linearizable_read"})
        EXPECT_EQ(get_http_status(path), 200) << path;
}

}  // namespace
}  // namespace assent::etcd
