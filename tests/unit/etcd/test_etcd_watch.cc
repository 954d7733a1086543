// Tests the watch service with a real store and a simulated transport and replica.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <limits>
#include <random>
#include <thread>
#include <utility>

#include "common/base/clock.h"
#include "etcd/api/watch_service.h"

namespace assent::etcd {
namespace {

constexpr int64_t kHourUs = 3'600'000'000;
constexpr size_t kUnlimited = std::numeric_limits<size_t>::max();

class WatchCall : public Call {
  public:
    Method method() const override { return Method::watch; }
    const Peer& peer() const override { return peer_; }
    bool is_json() const override { return uses_json; }
    const std::string& token() const override { return empty_; }
    const std::string& authority() const override { return empty_; }
    bool requires_leader() const override { return needs_leader; }
    bool is_open() const override { return !status; }
    bool is_writable() const override { return responses.size() < limit; }
    void set_handlers(Handlers handlers) override { handlers_ = std::move(handlers); }
    void send(std::string bytes) override {
        EXPECT_TRUE(responses.emplace_back().ParseFromString(bytes));
    }
    void send_range_part(std::string, uint64_t) override {
        ADD_FAILURE() << "a watch sent a range";
    }
    void finish(const Status& result) override { status = result; }

    void send_request(const pb::WatchRequest& request) {
        handlers_.on_request(request.SerializeAsString());
    }
    void request_progress() {
        pb::WatchRequest request;
        request.mutable_progress_request();
        send_request(request);
    }
    void cancel_watcher(int64_t id) {
        pb::WatchRequest request;
        request.mutable_cancel_request()->set_watch_id(id);
        send_request(request);
    }
    void raise_limit(size_t new_limit) {
        limit = new_limit;
        handlers_.on_writable();
    }
    void disconnect() {
        status = Status{Code::cancelled, ""};
        handlers_.on_cancel();
    }

    bool uses_json = false;
    bool needs_leader = false;
    // The call is not writable once it has received this many responses.
    size_t limit = kUnlimited;
    std::vector<pb::WatchResponse> responses;
    std::optional<Status> status;

  private:
    Peer peer_;
    std::string empty_;
    Handlers handlers_;
};

class WatchedReplica : public Replica {
  public:
    WatchedReplica() {
        current.node = current.master = 1;
        current.is_serving = true;
    }

    const Store& store() const override { return *data; }
    const State& state() const override { return current; }
    void write(pb::Command, int64_t, WriteDone) override { ADD_FAILURE() << "a watch wrote"; }
    void wait_until_current(int64_t, ReadDone done) override {
        if (holds_barriers) return barriers.push_back(std::move(done));
        done(current.master ? Status{} : kTimedOut);
    }
    void read_time_to_live(int64_t, int64_t, TimeDone) override {}
    void set_compaction_listener(std::function<void(int64_t)> listener) override {
        data->set_compaction_listener(std::move(listener));
    }
    void add_change_hook(std::function<void()> hook) override { notify = std::move(hook); }

    std::unique_ptr<Store> data = std::make_unique<Store>();
    State current;
    bool holds_barriers = false;
    std::vector<ReadDone> barriers;
    std::function<void()> notify;
};

pb::WatchRequest make_watch(const std::string& key, const std::string& end = "",
                            int64_t start_revision = 0) {
    pb::WatchRequest request;
    pb::WatchCreateRequest& create = *request.mutable_create_request();
    create.set_key(key);
    create.set_range_end(end);
    create.set_start_revision(start_revision);
    create.set_prev_kv(true);
    return request;
}

std::string describe_event(const std::string& key, int64_t revision, bool is_deletion) {
    return fmt::format("{}{}@{}", is_deletion ? "-" : "", key, revision);
}

std::string describe_event(const pb::Event& event) {
    return describe_event(event.kv().key(), event.kv().mod_revision(),
                          event.type() == pb::Event::DELETE);
}

std::string describe_response(const pb::WatchResponse& response) {
    std::string text = fmt::format("{}:", response.watch_id());
    if (response.created()) text += " created";
    if (response.canceled()) text += " canceled";
    if (response.compact_revision()) text += fmt::format(" at {}", response.compact_revision());
    for (const pb::Event& event : response.events()) text += " " + describe_event(event);
    if (text.back() == ':') text += fmt::format(" progress {}", response.header().revision());
    return text;
}

class EtcdWatch : public testing::Test {
  protected:
    using Lines = std::vector<std::string>;

    EtcdWatch() { start_service(kHourUs, kHourUs); }

    void start_service(int64_t progress_interval_us, int64_t stale_after_us,
                       int64_t compaction_grace_us = kHourUs, int64_t max_stall_us = kHourUs) {
        service.emplace(loop, replica,
                        WatchService::Options{kHourUs, kHourUs, progress_interval_us,
                                              stale_after_us, compaction_grace_us, max_stall_us},
                        [this](const Call&, KeyRange range) {
                            return range.first == denied_key ? kPermissionDenied : Status{};
                        });
    }

    void start(const pb::WatchRequest& request) {
        service->start_call(call, request.SerializeAsString());
    }

    void run_batch() {
        loop.defer([this] { loop.stop(); });
        loop.run();
    }

    void run_until(const std::function<bool()>& is_done) {
        const int64_t deadline_us = raw_now_us() + 30'000'000;
        while (!is_done()) {
            ASSERT_LT(raw_now_us(), deadline_us) << "the condition never became true";
            run_batch();
        }
    }

    // Waits for the next responses and compares their descriptions.
    void expect(const Lines& expected) {
        run_until([&] { return call->responses.size() >= seen_ + expected.size(); });
        Lines actual;
        while (actual.size() < expected.size() && seen_ < call->responses.size())
            actual.push_back(describe_response(call->responses[seen_++]));
        EXPECT_EQ(actual, expected);
    }

    void expect_end(const Status& status) {
        run_until([this] { return !call->is_open(); });
        EXPECT_EQ(call->status, status);
        EXPECT_EQ(service->stream_count(), 0u);
        EXPECT_EQ(service->watcher_count(), 0u);
    }

    void apply(const pb::Command& command) {
        Store& store = *replica.data;
        const int64_t first = store.revision() + 1;
        ASSERT_EQ(store.apply(command, {++replica.current.applied, 0}, nullptr).message, "");
        for (auto event = store.find_event(first); event != store.events().end(); ++event)
            history.push_back(event->record);
        if (notifies) replica.notify();
        if (collects_garbage) store.collect_garbage(kUnlimited);
        store.take_changes();
    }

    void put(const std::string& key, const std::string& value = "value") {
        pb::Command command;
        command.mutable_put()->set_key(key);
        command.mutable_put()->set_value(value);
        apply(command);
    }

    void erase(const std::string& key, const std::string& end = "") {
        pb::Command command;
        command.mutable_delete_range()->set_key(key);
        command.mutable_delete_range()->set_range_end(end);
        apply(command);
    }

    void compact(int64_t revision) {
        pb::Command command;
        command.mutable_compact()->set_revision(revision);
        apply(command);
    }

    Loop loop;
    WatchedReplica replica;
    std::optional<WatchService> service;
    std::shared_ptr<WatchCall> call = std::make_shared<WatchCall>();
    std::string denied_key = "secret";
    // Whether each write ends a batch of the replica.
    bool notifies = true;
    bool collects_garbage = true;
    // Every change, including those that have been compacted.
    std::vector<RecordPtr> history;

  private:
    size_t seen_ = 0;
};

TEST_F(EtcdWatch, SendsChangesInTheRangeWithPreviousValues) {
    put("a", "old");
    start(make_watch("a", "c"));
    expect({"0: created"});
    put("c");
    erase("a");
    expect({"0: -a@4"});
    EXPECT_EQ(call->responses[1].events(0).prev_kv().value(), "old");
    call->cancel_watcher(0);
    expect({"0: canceled"});
    put("b");
    call->request_progress();
    expect({"-1: progress 5"});
}

TEST_F(EtcdWatch, PreviousValueIsThatOfThePrecedingRevision) {
    put("a", "old");
    pb::Command command;
    for (const char* key : {"a", "b"})
        command.mutable_txn()->add_success()->mutable_request_put()->set_key(key);
    auto& deletion = *command.mutable_txn()->add_success()->mutable_request_delete_range();
    deletion.set_key("a");
    deletion.set_range_end(std::string(1, '\0'));
    apply(command);
    start(make_watch("a", "c", 3));
    expect({"0: created", "0: a@3 b@3 -a@3 -b@3"});
    EXPECT_EQ(call->responses[1].events(2).prev_kv().value(), "old");
    EXPECT_FALSE(call->responses[1].events(3).has_prev_kv());
}

TEST_F(EtcdWatch, AppliesFilters) {
    put("a");
    erase("a");
    auto request = make_watch("a", "", 1);
    request.mutable_create_request()->add_filters(pb::WatchCreateRequest::NOPUT);
    start(request);
    expect({"0: created", "0: -a@3"});
    request.mutable_create_request()->set_filters(0, pb::WatchCreateRequest::NODELETE);
    call->send_request(request);
    expect({"1: created", "1: a@2"});
}

TEST_F(EtcdWatch, RefusesInvalidWatchersWithoutEndingTheStream) {
    auto request = make_watch("a");
    request.mutable_create_request()->set_watch_id(7);
    start(request);
    call->send_request(request);
    call->send_request(make_watch("b", "a"));
    call->send_request(make_watch("secret"));
    expect({"7: created", "-1: created canceled", "-1: created canceled", "-1: created canceled"});
    EXPECT_EQ(call->responses[3].cancel_reason(),
              "rpc error: code = PermissionDenied desc = etcdserver: permission denied");
    put("a");
    expect({"7: a@2"});
}

TEST_F(EtcdWatch, ProgressFollowsCreatedAndEarlierEvents) {
    put("a");
    put("b");
    start(make_watch("a", "", 1));
    call->request_progress();
    expect({"0: created", "0: a@2", "-1: progress 3"});
}

TEST_F(EtcdWatch, WatcherWithoutRevisionStartsAfterTheReadBarrier) {
    replica.holds_barriers = true;
    start(make_watch("a"));
    call->request_progress();
    run_until([this] { return !replica.barriers.empty(); });
    put("a");
    replica.barriers[0]({});
    expect({"0: created", "-1: progress 2"});
}

TEST_F(EtcdWatch, ProgressDoesNotPrecedeTheStartRevision) {
    start_service(1000, kHourUs);
    start(make_watch("a", "", 4));
    call->request_progress();
    call->send_request(make_watch("z"));
    expect({"0: created", "1: created"});
    put("b");
    put("b");
    expect({"-1: progress 3"});
}

TEST_F(EtcdWatch, ProgressIsAnsweredAlthoughTheClientNeverCatchesUp) {
    start(make_watch("a"));
    call->send_request(make_watch("b"));
    expect({"0: created", "1: created"});
    call->limit = 2;
    call->request_progress();
    for (int round = 0; round < 5; ++round) {
        put("a");
        put("b");
        call->raise_limit(call->limit + 1);
        run_until([this] { return !call->is_writable(); });
    }
    EXPECT_EQ(describe_response(call->responses[4]), "-1: progress 3");
}

TEST_F(EtcdWatch, SendsPeriodicProgressOnlyOnRequest) {
    start_service(1000, kHourUs);
    put("c");
    auto request = make_watch("a");
    start(request);
    request.mutable_create_request()->set_progress_notify(true);
    call->send_request(request);
    expect({"0: created", "1: created", "1: progress 2", "1: progress 2"});
}

TEST_F(EtcdWatch, EventAtTheCompactedRevisionHasNoPreviousValue) {
    for (int count = 0; count < 3; ++count) put("a");
    compact(3);
    start(make_watch("a", "", 3));
    expect({"0: created", "0: a@3 a@4"});
    EXPECT_FALSE(call->responses[1].events(0).has_prev_kv());
    EXPECT_TRUE(call->responses[1].events(1).has_prev_kv());
    call->send_request(make_watch("a", "", 2));
    expect({"1: created", "1: canceled at 3"});
}

TEST_F(EtcdWatch, CompactionCancelsOnlyWatchersThatDoNotReadInTime) {
    start_service(1000, kHourUs, 0);
    start(make_watch("a"));
    call->send_request(make_watch("quiet"));
    call->request_progress();
    expect({"0: created", "1: created", "-1: progress 1"});
    call->limit = 0;
    put("a");
    put("a");
    compact(3);
    const std::weak_ptr obsolete = history.front();
    history.clear();
    run_until([&] { return replica.data->take_changes(), obsolete.expired(); });
    call->raise_limit(kUnlimited);
    put("quiet");
    expect({"0: canceled at 3", "1: quiet@4"});
}

TEST_F(EtcdWatch, IdleWatcherSurvivesWritesAndCompactionInOneBatch) {
    start(make_watch("a"));
    call->send_request(make_watch("quiet"));
    call->request_progress();
    expect({"0: created", "1: created", "-1: progress 1"});
    notifies = false;
    for (const int64_t revision : {3, 5}) {
        put("a", "first");
        put("a", "second");
        compact(revision);
    }
    replica.notify();
    expect({"0: a@2 a@3", "0: a@4 a@5"});
    EXPECT_EQ(call->responses.back().events(1).prev_kv().value(), "first");
    put("quiet");
    replica.notify();
    expect({"1: quiet@6"});
    call->send_request(make_watch("a", "", 4));
    expect({"2: created", "2: canceled at 5"});
}

TEST_F(EtcdWatch, RaisedRevisionCancelsIdleWatchers) {
    start(make_watch("quiet"));
    expect({"0: created"});
    collects_garbage = false;
    pb::Command command;
    command.mutable_bump_revision()->set_minimum(1000);
    apply(command);
    expect({"0: canceled at 1000"});
}

TEST_F(EtcdWatch, FragmentsLargeRevisionsOnlyOnRequest) {
    for (const char* key : {"a", "b", "c"}) put(key, std::string(700'000, 'x'));
    erase("a", "d");
    auto request = make_watch("a", "d", 5);
    start(request);
    expect({"0: created", "0: -a@5 -b@5 -c@5"});
    request.mutable_create_request()->set_fragment(true);
    call->send_request(request);
    expect({"1: created", "1: -a@5 -b@5", "1: -c@5"});
    EXPECT_TRUE(call->responses[3].fragment());
    EXPECT_FALSE(call->responses[4].fragment());
}

TEST_F(EtcdWatch, OversizedRevisionIsReportedAsCompacted) {
    for (int i = 0; i < 130; ++i) put("a" + std::to_string(i), std::string(1 << 20, 'x'));
    erase("a", "b");
    const int64_t revision = replica.data->revision();
    start(make_watch("a", "b", revision));
    run_until([this] { return call->responses.size() == 2; });
    EXPECT_TRUE(call->responses[1].canceled());
    EXPECT_EQ(call->responses[1].compact_revision(), revision + 1);
}

TEST_F(EtcdWatch, JsonHasOneRevisionInEachResponse) {
    put("a");
    put("b");
    erase("a", "c");
    call->uses_json = true;
    start(make_watch("a", "c", 1));
    expect({"0: created", "0: a@2", "0: b@3", "0: -a@4 -b@4"});
}

TEST_F(EtcdWatch, JsonResponseEndsAfterCancellation) {
    put("a");
    compact(2);
    call->uses_json = true;
    start(make_watch("a", "", 1));
    expect({"0: created", "0: canceled at 2"});
    expect_end({});
}

TEST_F(EtcdWatch, RefusalWithoutLeaderIsDelayed) {
    start_service(kHourUs, 50'000);
    replica.current.master = 0;
    call->needs_leader = true;
    const int64_t began_us = raw_now_us();
    start(make_watch("a", "", 1));
    expect_end(kNoLeader);
    EXPECT_GE(raw_now_us() - began_us, 10'000);
    EXPECT_TRUE(call->responses.empty());
}

TEST_F(EtcdWatch, StaleNodeEndsOnlyJsonWatchesAndStreamsThatRequireALeader) {
    start_service(kHourUs, 50'000);
    const auto json = std::make_shared<WatchCall>(), strict = std::make_shared<WatchCall>();
    json->uses_json = strict->needs_leader = true;
    for (const auto& each : {json, strict, call})
        service->start_call(each, make_watch("a").SerializeAsString());
    expect({"0: created"});
    replica.current.master = 0;
    run_until([&] { return json->status && strict->status; });
    EXPECT_TRUE(json->responses.back().canceled());
    EXPECT_EQ(strict->status, kNoLeader);
    put("a");
    expect({"0: a@2"});
}

TEST_F(EtcdWatch, LaggingNodeKeepsJsonWatchesUntilItStalls) {
    for (const int64_t max_stall_us : {kHourUs, int64_t{50'000}}) {
        start_service(kHourUs, 50'000, kHourUs, max_stall_us);
        const auto json = std::make_shared<WatchCall>();
        json->uses_json = true;
        replica.holds_barriers = false;
        replica.barriers.clear();
        service->start_call(json, make_watch("a").SerializeAsString());
        run_until([&] { return !json->responses.empty(); });
        replica.holds_barriers = true;
        // There are at most five probes within the limit.
        run_until([&] { return json->status || replica.barriers.size() > 10; });
        EXPECT_EQ(json->status.has_value(), max_stall_us != kHourUs);
    }
}

TEST_F(EtcdWatch, WatcherThatIsCreatedWithoutAMasterReceivesLaterEvents) {
    replica.current.master = 0;
    start(make_watch("a"));
    expect({"0: created"});
    replica.current.master = 1;
    put("a");
    expect({"0: a@2"});
}

TEST_F(EtcdWatch, ValuesOnTheDiskAreReadOutsideTheLoop) {
    put("a", "1");
    put("a", "2");
    StoreImage image = replica.data->make_image();
    image.read_value = [read = image.read_value,
                        loop_thread = std::this_thread::get_id()](const Record& record) {
        EXPECT_NE(std::this_thread::get_id(), loop_thread);
        return read(record);
    };
    replica.data = std::make_unique<Store>(std::move(image));
    put("b", "in memory");
    put("a", "3");
    start(make_watch("a", "z", 4));
    expect({"0: created", "0: b@4 a@5"});
    EXPECT_EQ(call->responses[1].events(1).prev_kv().value(), "2");
}

TEST_F(EtcdWatch, OlderStoreCancelsWatchers) {
    put("a");
    start(make_watch("a"));
    expect({"0: created"});
    replica.data = std::make_unique<Store>();
    ++replica.current.generation;
    replica.notify();
    expect({"0: canceled at 1"});
}

TEST_F(EtcdWatch, RevokedAccessCancelsWatchers) {
    start(make_watch("a"));
    call->send_request(make_watch("b"));
    expect({"0: created", "1: created"});
    denied_key = "a";
    service->recheck_access();
    put("a");
    put("b");
    expect({"0: canceled", "1: b@3"});
}

TEST_F(EtcdWatch, DisconnectionFreesWatchers) {
    start(make_watch("a"));
    expect({"0: created"});
    call->disconnect();
    put("a");
    EXPECT_EQ(service->watcher_count(), 0u);
    EXPECT_EQ(service->stream_count(), 0u);
}

TEST_F(EtcdWatch, LimitsTheRequestsOfAClientThatDoesNotRead) {
    call->limit = 0;
    start(make_watch("a"));
    for (int count = 0; count < 20'000; ++count) call->request_progress();
    expect_end(kTooManyRequests);
}

TEST_F(EtcdWatch, MalformedRequestEndsTheStream) {
    service->start_call(call, "\xff");
    run_until([this] { return !call->is_open(); });
    EXPECT_EQ(call->status->code, Code::invalid_argument);
}

class EtcdWatchRandom : public EtcdWatch, public testing::WithParamInterface<unsigned> {
  protected:
    struct Client {
        std::shared_ptr<WatchCall> call = std::make_shared<WatchCall>();
        // The index is the watcher's ID.
        std::vector<pb::WatchCreateRequest> watches;
        size_t progress_requests = 0;
    };

    int64_t pick(int64_t count) { return static_cast<int64_t>(random_() % uint64_t(count)); }
    std::string pick_key() { return std::string(1, static_cast<char>('a' + pick(12))); }
    std::string pick_end(const std::string& key) {
        if (pick(3) == 0) return "";
        return std::string(1, static_cast<char>(pick(5) ? key[0] + 1 + pick(5) : 0));
    }
    int64_t pick_recent_revision() {
        return std::max<int64_t>(1, replica.store().revision() - pick(30));
    }

    pb::WatchRequest add_watch(Client& client) {
        const std::string key = pick_key(), end = pick_end(key);
        const auto request = make_watch(key, end, pick(2) ? pick_recent_revision() : 0);
        client.watches.push_back(request.create_request());
        return request;
    }

    static void request_progress(Client& client) {
        ++client.progress_requests;
        client.call->request_progress();
    }

    void take_step(Client& client) {
        const int64_t choice = pick(100);
        notifies = pick(3) != 0;
        collects_garbage = pick(2) != 0;
        if (choice < 40) {
            put(pick_key());
        } else if (choice < 48) {
            const std::string key = pick_key();
            erase(key, pick_end(key));
        } else if (choice < 50) {
            const int64_t revision = pick_recent_revision();
            if (revision > replica.store().compact_revision()) compact(revision);
        } else if (choice < 55) {
            client.call->send_request(add_watch(client));
        } else if (choice < 57) {
            client.call->cancel_watcher(pick(std::ssize(client.watches)));
        } else if (choice < 60) {
            request_progress(client);
        } else if (choice < 80) {
            client.call->raise_limit(client.call->responses.size() + 1 + size_t(pick(15)));
        } else {
            run_batch();
        }
    }

    // Checks that each response brings the watcher exactly to the revision in its header.
    void check_watcher(const Client& client, int64_t id) {
        const pb::WatchCreateRequest& watch = client.watches[size_t(id)];
        int64_t next = 0;
        bool is_canceled = false;
        for (const pb::WatchResponse& response : client.call->responses) {
            const bool is_active = next != 0 && !is_canceled;
            if (response.watch_id() != id && !(response.watch_id() == -1 && is_active)) continue;
            SCOPED_TRACE(describe_response(response));
            const int64_t revision = response.header().revision();
            if (response.created()) {
                ASSERT_EQ(next, 0);
                next = watch.start_revision() ? watch.start_revision() : revision + 1;
                continue;
            }
            ASSERT_TRUE(is_active);
            is_canceled = response.canceled();
            if (is_canceled) {
                ASSERT_TRUE(!response.compact_revision() || next < response.compact_revision());
                continue;
            }
            ASSERT_GE(revision + 1, next);
            Lines expected, actual;
            for (const RecordPtr& record : history) {
                if (record->mod_revision >= next && record->mod_revision <= revision &&
                    KeyRange{watch.key(), watch.range_end()}.contains(record->key))
                    expected.push_back(
                        describe_event(record->key, record->mod_revision, record->is_deletion()));
            }
            for (const pb::Event& event : response.events())
                actual.push_back(describe_event(event));
            ASSERT_EQ(actual, expected);
            next = revision + 1;
        }
        EXPECT_TRUE(is_canceled || next == replica.store().revision() + 1) << "watcher " << id;
    }

  private:
    std::mt19937 random_{GetParam()};
};

TEST_P(EtcdWatchRandom, SlowClientsSeeNoGapsOrDuplicates) {
    std::vector<Client> clients(4);
    for (Client& client : clients)
        service->start_call(client.call, add_watch(client).SerializeAsString());
    for (int step = 0; step < 1000; ++step) take_step(clients[size_t(pick(std::ssize(clients)))]);
    replica.notify();

    for (Client& client : clients) {
        client.call->raise_limit(kUnlimited);
        request_progress(client);
        run_until([&client] {
            size_t answers = 0;
            for (const auto& response : client.call->responses)
                answers += response.watch_id() == -1;
            return answers == client.progress_requests;
        });
        for (int64_t id = 0; id < std::ssize(client.watches); ++id) check_watcher(client, id);
    }
}

INSTANTIATE_TEST_SUITE_P(Seeds, EtcdWatchRandom, testing::Range(0u, 12u));

}  // namespace
}  // namespace assent::etcd
