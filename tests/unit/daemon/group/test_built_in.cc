// Tests the driver of the built-in application: delivery of entries, progress reports and health.
#include "daemon/group/built_in/built_in_driver.h"

#include <gtest/gtest.h>

#include <atomic>

#include "common/base/clock.h"
#include "daemon/assentd/runner.h"
#include "daemon/group/built_in/lease_keeper.h"
#include "daemon/group/driver/comparison_schedule.h"
#include "fake_environment.h"
#include "tests/unit/common/base/run_loop.h"

namespace assent::test {
namespace {

using StringList = std::vector<std::string>;

constexpr int64_t kHungUs = 1'000'000;

// Records one string for each applied entry. An entry with the data "result" produces a result.
// Blocks while the gate is closed.
class Noting : public Application {
  public:
    struct Seen {
        std::mutex mutex;
        std::condition_variable changed;
        bool closed = false;
        StringList applied;
        std::atomic<unsigned> result_requests = 0;
        bool settled = false;

        void gate(bool open) {
            const std::lock_guard guard(mutex);
            closed = !open;
            changed.notify_all();
        }
        StringList take_applied() {
            const std::lock_guard guard(mutex);
            return std::exchange(applied, {});
        }
    };
    Noting(Seen& seen, uint64_t durable) : seen_(seen), durable_(durable), applied_(durable) {}

    const char* kind() const override { return "noting"; }
    ClusterId cluster() const override { return {}; }
    Index durable_applied() const override { return durable_; }
    Result<WriteTraits> inspect_write(std::string_view request) const override {
        return WriteTraits{.work = request.size()};
    }
    size_t apply(const std::vector<EntryPtr>& entries,
                 std::vector<AppliedResult>& results) override {
        std::unique_lock lock(seen_.mutex);
        seen_.changed.wait(lock, [this] { return !seen_.closed; });
        for (const EntryPtr& e : entries) {
            if (e->index != next(applied_)) throw Failure("out of order");
            applied_ = e->index;
            const bool write = e->kind == EntryKind::write;
            seen_.applied.push_back(std::to_string(e->index.value) +
                                    (write ? " " + e->data.substr(0, 8) : ""));
            if (e->data == "result")
                results.push_back({e->index, "of " + std::to_string(e->index.value)});
        }
        return entries.size();
    }
    Result<std::string> find_result(Index index) override {
        ++seen_.result_requests;
        return "kept " + std::to_string(index.value);
    }
    Result<std::string> query(std::string_view request, Index applied) override {
        return std::string(request) + " at " + std::to_string(applied.value);
    }
    void request_flush() override {
        const std::lock_guard guard(seen_.mutex);
        seen_.settled = true;
        seen_.changed.notify_all();
    }
    uint64_t digest() override { return 0; }
    DigestJob prepare_digest() override {
        return [applied = applied_](const std::atomic<bool>&) {
            return std::optional(100 * applied.value);
        };
    }

  private:
    Seen& seen_;
    const Index durable_;
    Index applied_;
};

class BuiltInDriverTest : public testing::Test, public FakeEnvironment, public DriverCallbacks {
  protected:
    Loop loop_;
    Noting::Seen seen_;
    FakeEnvironment& around_ = *this;
    std::unique_ptr<ApplicationRunner> runner_;
    std::unique_ptr<BuiltInDriver> driver_;

    Index applied_;
    std::map<uint64_t, std::string> results_;
    std::map<uint64_t, std::string> answers_;  // by token
    std::vector<bool> health_;
    std::map<uint64_t, uint64_t> digests_;  // by index
    std::function<void(Index)> on_applied_;
    std::vector<pb::Reply> replies_;
    bool tight_ = false;

    void open(uint64_t durable = 0) {
        runner_ = std::make_unique<ApplicationRunner>(std::make_unique<Noting>(seen_, durable),
                                                      RunnerOptions());
        GroupOptions options;
        options.name = "kv";
        options.node = self;
        options.hang_timeout_us = kHungUs;
        driver_ =
            std::make_unique<BuiltInDriver>(options, *runner_, cache(), ports(), *this, *this);
        loop_.add_fd(runner_->event_fd(), Priority::high, EPOLLIN,
                     [this](uint32_t) { driver_->process_completions(); });
        loop_.on_batch_end([this] {
            if (finish_reads()) loop_.defer([] {});
            driver_->flush();
        });
    }
    void run(Event&& e) override {
        if (const auto* a = std::get_if<event::Applied>(&e)) applied_ = a->index;
        if (const auto* h = std::get_if<event::ApplicationStateChanged>(&e))
            health_.push_back(can_accept_writes(h->state));
    }
    void on_applied(Index upto, const std::vector<AppliedResult>& results) override {
        EXPECT_EQ(upto, applied_);
        for (const AppliedResult& r : results) results_[r.index.value] = r.result;
        if (on_applied_) on_applied_(upto);
    }
    void on_query_response(Token token, const Result<std::string>& answer, Index applied) override {
        EXPECT_LE(applied, applied_);
        answers_[token.value] = answer ? *answer : "error: " + answer.error();
    }
    void reply(uint64_t, const pb::Reply& r) override { replies_.push_back(r); }
    ports::LedgerStats stats() const override {
        ports::LedgerStats f;
        f.is_space_low = tight_;
        return f;
    }
    void on_digest(Index index, uint64_t digest) override { digests_[index.value] = digest; }
    void on_store_replaced() override {}
    void TearDown() override { seen_.gate(true); }

    void append(const EntryPtr& e) { around_.ledger.push_back(e); }
    // Simulates a request that waits for these entries, so that they are not batched.
    void decide(uint64_t upto) {
        driver_->request_apply(Index(upto));
        driver_->on_decided(FakeEnvironment::decide(upto));
    }
    void run_until_applied(uint64_t index) {
        run_until(loop_, [&] { return applied_ == Index(index); });
    }
};

TEST_F(BuiltInDriverTest, AppliesAndReportsDecidedEntries) {
    open();
    append(other_at(1));
    append(write_at(2, "result"));
    append(write_at(3));
    append(write_at(4));
    append(cancel_at(5, 3, "no"));
    decide(2);
    run_until_applied(2);
    decide(5);
    run_until_applied(5);
    EXPECT_EQ(seen_.take_applied(), (StringList{"1", "2 result", "3", "4 write 4", "5"}))
        << "a cancelled write only advances the index";
    EXPECT_EQ(results_, (std::map<uint64_t, std::string>{{2, "of 2"}}));
    EXPECT_EQ(around_.reads, 0u);
    EXPECT_EQ(driver_->status().state, AppState::healthy);
    EXPECT_STREQ(driver_->kind(), "noting");
    EXPECT_EQ(driver_->inspect_write("abc")->work, 3u);
}

// When the disk is full, no further entry arrives that would make the store flush the last ones, so
// the ledger could never drop them without an explicit flush.
TEST_F(BuiltInDriverTest, FlushesStoreWhenLedgerNeedsSpace) {
    open();
    append(write_at(1));
    decide(1);
    run_until_applied(1);
    driver_->tick(10'000'000);
    EXPECT_FALSE(seen_.settled);
    tight_ = true;
    driver_->tick(20'000'000);
    std::unique_lock lock(seen_.mutex);
    EXPECT_TRUE(
        seen_.changed.wait_for(lock, std::chrono::seconds(60), [this] { return seen_.settled; }));
}

TEST_F(BuiltInDriverTest, BatchesEntriesThatNoRequestWaitsFor) {
    open();
    for (uint64_t i = 1; i <= 4; ++i) append(write_at(i, std::string(i == 4 ? 200'000 : 1, 'x')));
    decide(1);
    run_until_applied(1);
    driver_->on_decided(FakeEnvironment::decide(2));
    EXPECT_EQ(runner_->backlog_bytes(), 0u);
    driver_->request_apply(Index(2));
    run_until_applied(2);
    driver_->on_decided(FakeEnvironment::decide(3));
    EXPECT_EQ(runner_->backlog_bytes(), 0u);
    driver_->query(Token(7), Index(1), "what?", 0);
    run_until(loop_, [&] { return answers_.contains(7); });
    EXPECT_EQ(answers_[7], "what? at 3") << "a query sees all decided entries";
    ledger.insert(ledger.end() - 1, write_at(4));
    ledger.back() = write_at(5, std::string(200'000, 'x'));
    driver_->on_decided(FakeEnvironment::decide(4));
    EXPECT_EQ(runner_->backlog_bytes(), 0u);
    driver_->tick(raw_us());
    run_until_applied(4);
    driver_->on_decided(FakeEnvironment::decide(5));
    run_until_applied(5);
}

TEST_F(BuiltInDriverTest, ReplaysMissingEntriesFromLedger) {
    for (uint64_t i = 1; i <= 3; ++i) append(write_at(i));
    append(cancel_at(4, 3, "no"));
    append(write_at(5));
    around_.delivered = {Index(4), Index(5)};
    open(1);
    EXPECT_EQ(driver_->status().durable, Index(1));
    decide(5);
    run_until_applied(5);
    EXPECT_EQ(seen_.take_applied(), (StringList{"2 write 2", "3", "4", "5 write 5"}));
    EXPECT_GT(around_.reads, 0u);
}

TEST_F(BuiltInDriverTest, LimitsBacklogOfApplicationThread) {
    open();
    seen_.gate(false);
    for (uint64_t i = 1; i <= 30; ++i) append(write_at(i, std::string(1 << 20, 'x')));
    for (uint64_t i = 1; i <= 30; ++i) decide(i);
    EXPECT_EQ(around_.reads, 0u) << "the backlog is at its limit";
    seen_.gate(true);
    run_until_applied(30);
    EXPECT_GT(around_.reads, 0u);
    EXPECT_EQ(seen_.take_applied().size(), 30u);
}

// A group that looks up a result during the report of that write has already received every
// non-empty result.
TEST_F(BuiltInDriverTest, EmptyResultNeedsNoLookup) {
    open();
    for (uint64_t i = 1; i <= 3; ++i) append(write_at(i));
    decide(1);
    run_until_applied(1);
    on_applied_ = [this](Index upto) {
        driver_->look_up_result(Token(10 + upto.value), upto);
        EXPECT_TRUE(answers_.empty()) << "the response is not reported from within the call";
    };
    decide(2);
    run_until_applied(2);
    EXPECT_EQ(answers_, (std::map<uint64_t, std::string>{{12, ""}}));
    EXPECT_EQ(seen_.result_requests, 0u);
    on_applied_ = [this](Index) { driver_->look_up_result(Token(21), Index(1)); };
    decide(3);
    run_until(loop_, [&] { return answers_.count(21) != 0; });
    EXPECT_EQ(answers_[21], "kept 1") << "this write was reported earlier";
    on_applied_ = {};
    driver_->look_up_result(Token(31), Index(3));
    run_until(loop_, [&] { return answers_.count(31) != 0; });
    EXPECT_EQ(answers_[31], "kept 3") << "no report is in progress";
}

TEST_F(BuiltInDriverTest, QueryWaitsForItsIndex) {
    open();
    append(write_at(1));
    append(write_at(2));
    driver_->query(Token(1), Index(2), "held", 0);
    driver_->query(Token(2), Index(2), "forgotten", 0);
    driver_->query(Token(3), Index(), "now", 0);
    run_until(loop_, [&] { return answers_.count(3) != 0; });
    EXPECT_EQ(answers_.size(), 1u);
    driver_->forget(Token(2));
    decide(2);
    run_until(loop_, [&] { return answers_.count(1) != 0; });
    EXPECT_EQ(answers_, (std::map<uint64_t, std::string>{{1, "held at 2"}, {3, "now at 0"}}));
}

TEST_F(BuiltInDriverTest, ReportsHangAndRecovery) {
    open();
    seen_.gate(false);
    append(write_at(1));
    decide(1);
    const int64_t now = raw_now_us();
    driver_->tick(now);
    EXPECT_TRUE(health_.empty());
    driver_->tick(now + kHungUs);
    driver_->tick(now + 2 * kHungUs);
    EXPECT_EQ(health_, (std::vector<bool>{false}));
    now_us = now + 2 * kHungUs;
    EXPECT_EQ(driver_->status().state, AppState::hung);
    EXPECT_FALSE(driver_->status().reason.empty());
    seen_.gate(true);
    run_until_applied(1);
    while (health_.size() == 1 &&
           // The thread reports its completions before it clears its pending work.
           raw_now_us() < now + 20'000'000) {
        driver_->tick(now + 3 * kHungUs);
        std::this_thread::yield();
    }
    EXPECT_EQ(health_, (std::vector<bool>{false, true}));
    EXPECT_EQ(driver_->status().state, AppState::healthy);
}

TEST_F(BuiltInDriverTest, RetriesFailedLedgerRead) {
    for (uint64_t i = 1; i <= 3; ++i) append(write_at(i));
    around_.delivered = {Index(2), Index(3)};
    around_.read_error = "the disk is on fire";
    open();
    decide(3);
    run_until(loop_, [&] { return driver_->status().state == AppState::failed; });
    EXPECT_NE(driver_->status().reason.find("on fire"), std::string::npos)
        << driver_->status().reason;
    around_.read_error.clear();
    driver_->tick(raw_now_us());
    run_until_applied(3);
    EXPECT_EQ(driver_->status().state, AppState::healthy);
    EXPECT_EQ(seen_.take_applied().size(), 3u);
}

// The node has only the beginning of the ledger of a recovered cluster, so its state still belongs
// to the previous cluster.
TEST_F(BuiltInDriverTest, RefusesToSaveStateOfPreviousCluster) {
    auto config = std::make_shared<Entry>();
    config->index = Index(1);
    config->kind = EntryKind::config;
    config->config = std::make_shared<Config>(Config{{9, 9}, {}, {}, {}});
    all_configs = {config};
    open(1);
    driver_->save_snapshot({77, 7, INT64_MAX});
    ASSERT_EQ(replies_.size(), 1u);
    EXPECT_EQ(replies_[0].code(), pb::BUSY) << replies_[0].reason();
}

TEST_F(BuiltInDriverTest, RefusesLocalReadsUntilFirstEntryIsApplied) {
    open();
    EXPECT_FALSE(driver_->check_state());
    append(other_at(1));
    decide(1);
    run_until_applied(1);
    EXPECT_TRUE(driver_->check_state());
}

TEST_F(BuiltInDriverTest, RefusesLocalReadsWhileStoreWaitsForSnapshot) {
    first_index = Index(100);
    open(1);
    EXPECT_NE(driver_->check_state().error().find("waiting for a snapshot"), std::string::npos);
}

TEST_F(BuiltInDriverTest, ComputesDigestAtExactIndexInsideBatch) {
    open();
    for (uint64_t i = 1; i <= 6; ++i) append(write_at(i));
    driver_->compare_at(Index(3));
    decide(6);
    run_until(loop_, [&] { return digests_.size() == 1 && applied_ == Index(6); });
    driver_->compare_at(Index(5));
    EXPECT_FALSE(driver_->is_computing_digest()) << "that index has passed";
    driver_->compare_at(Index(6));
    run_until(loop_, [&] { return digests_.size() == 2; });
    EXPECT_EQ(digests_, (std::map<uint64_t, uint64_t>{{3, 300}, {6, 600}}));
}

TEST_F(BuiltInDriverTest, DivergedStoreServesNoWritesReadsOrSnapshots) {
    open(1);
    driver_->set_diverged("one is not two");
    driver_->tick(raw_us());
    EXPECT_EQ(driver_->status().state, AppState::diverged);
    EXPECT_EQ(health_, std::vector<bool>{false});
    EXPECT_NE(driver_->check_state().error().find("one is not two"), std::string::npos);
    driver_->save_snapshot({77, 7, INT64_MAX});
    ASSERT_EQ(replies_.size(), 1u);
    EXPECT_EQ(replies_[0].code(), pb::OTHER_ERROR);
}

TEST(ComparisonScheduleTest, PausesInProportionToDuration) {
    constexpr int64_t kSecond = 1'000'000;
    ComparisonSchedule schedule(100);
    EXPECT_TRUE(schedule.is_due(0, Index(1)));
    schedule.record_start(0, Index(1));
    EXPECT_FALSE(schedule.is_due(kSecond, Index(500)));
    EXPECT_TRUE(schedule.is_due(10 * kSecond, Index(101)));
    EXPECT_FALSE(schedule.is_due(10 * kSecond, Index(100)));
    EXPECT_TRUE(schedule.is_due(60 * kSecond, Index(2)));
    EXPECT_TRUE(schedule.is_due(60 * kSecond, Index(1)));
    schedule.record_duration(0, 50 * kSecond);
    EXPECT_TRUE(schedule.is_due(60 * kSecond, Index(1))) << "one slow comparison must not count";
    schedule.record_duration(kSecond / 10, kSecond / 10);
    EXPECT_TRUE(schedule.is_due(60 * kSecond, Index(2)));
    EXPECT_FALSE(schedule.is_due(99 * kSecond, Index(1)));
    EXPECT_TRUE(schedule.is_due(100 * kSecond, Index(1)));
    for (int i = 0; i < 2; ++i) schedule.record_duration(2 * kSecond, 2 * kSecond);
    schedule.request();
    EXPECT_FALSE(schedule.is_due(201 * kSecond, Index(500)));
    EXPECT_TRUE(schedule.is_due(202 * kSecond, Index(1)));
    EXPECT_FALSE(ComparisonSchedule(0).is_due(3600 * kSecond, Index(500)));
}

TEST(LeaseKeeperTest, CountsNoTimeDuringAnOutageOrAPause) {
    constexpr int64_t kTtlUs = 10'000'000;
    FakeEnvironment environment;
    bool is_available = true;
    size_t expiry_count = 0;
    LeaseKeeper keeper("kv", NodeId(1), environment.ports(),
                       {[] { return true; }, [](NodeId) { return true; },
                        [&](const std::vector<Lease>&) { ++expiry_count; }, [](Index) {},
                        [] { return false; }, [&] { return is_available; }});
    const auto run_for = [&](int64_t duration_us) {
        for (int64_t passed_us = 0; passed_us < duration_us;
             passed_us += ApplicationDriver::kTickUs) {
            environment.now_us += ApplicationDriver::kTickUs;
            keeper.tick();
        }
    };
    keeper.tick();
    LeaseChange opened{LeaseChange::Kind::set};
    opened.lease.id = opened.lease.renewal_index = Index(1);
    opened.lease.scope = LeaseScope::session;
    opened.lease.ttl_us = kTtlUs;
    keeper.on_applied(Index(1), {opened});
    is_available = false;
    run_for(2 * kTtlUs);
    is_available = true;
    run_for(kTtlUs / 2);
    environment.now_us += 2 * kTtlUs;
    run_for(kTtlUs / 4);
    EXPECT_EQ(expiry_count, 0u);
    run_for(kTtlUs / 4);
    EXPECT_EQ(expiry_count, 1u);
}

TEST(LockWait, DivergedStoreGrantsNoClaim) {
    struct Replies : FakeEnvironment {
        void reply(uint64_t, const pb::Reply& reply) override { codes.push_back(reply.code()); }
        std::vector<pb::Code> codes;
    } replies;
    bool is_diverged = false;
    LeaseKeeper keeper("kv", NodeId(1), replies.ports(),
                       {[] { return false; }, [](NodeId) { return true; },
                        [](const std::vector<Lease>&) {}, [](Index) {},
                        [&is_diverged] { return is_diverged; }});
    LeaseChange granted{LeaseChange::Kind::set};
    granted.lease.id = granted.lease.renewal_index = Index(1);
    granted.lease.fencing_number = 7;
    keeper.on_applied(Index(1), {granted});
    pb::Request request;
    request.mutable_lock_wait()->set_lease_id(1);
    keeper.wait_for_claim(1, request);
    is_diverged = true;
    keeper.wait_for_claim(1, request);
    EXPECT_EQ(replies.codes, (std::vector{pb::DONE, pb::OTHER_ERROR}));
}

}  // namespace
}  // namespace assent::test
