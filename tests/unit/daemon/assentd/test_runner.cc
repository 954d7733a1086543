// Tests ApplicationRunner: ordering, batching, deferred queries, hang detection, failure and
// shutdown.
#include <gtest/gtest.h>

#include <poll.h>

#include <atomic>
#include <condition_variable>
#include <future>
#include <map>
#include <mutex>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "daemon/assentd/runner.h"

namespace assent {
namespace {

constexpr auto kTimeout = std::chrono::seconds(20);

EntryPtr make_entry(uint64_t index, std::string data = "x") {
    Entry e;
    e.index = Index(index);
    e.data = std::move(data);
    return std::make_shared<Entry>(std::move(e));
}

std::vector<EntryPtr> entries(uint64_t first, uint64_t last) {
    std::vector<EntryPtr> out;
    for (uint64_t i = first; i <= last; ++i) out.push_back(make_entry(i));
    return out;
}

// Blocks the fake application's calls until the test opens the gate.
class Gate {
  public:
    void close() { set(false); }
    void open() { set(true); }
    void pass() {
        std::unique_lock lock(mutex_);
        ++arrived_;
        changed_.notify_all();
        changed_.wait(lock, [this] { return open_; });
    }
    int arrived() {
        const std::lock_guard lock(mutex_);
        return arrived_;
    }
    // Waits until the given number of calls have reached the gate, whether or not they were
    // blocked.
    bool wait_arrived(int count) {
        std::unique_lock lock(mutex_);
        return changed_.wait_for(lock, kTimeout, [&] { return arrived_ >= count; });
    }

  private:
    void set(bool open) {
        std::lock_guard lock(mutex_);
        open_ = open;
        changed_.notify_all();
    }
    std::mutex mutex_;
    std::condition_variable changed_;
    bool open_ = true;
    int arrived_ = 0;
};

constexpr size_t kLarge = 1000;

// A fake application that records its input. An entry with the data "result" produces a result,
// "fail" throws, and "large" produces a result that ends the batch.
class TestApplication : public Application {
  public:
    struct CallLog {
        std::mutex mutex;
        Gate gate;
        std::vector<size_t> batches;
        bool closed = false;
        std::atomic<bool> ready = true;
        std::atomic<int64_t> progress_us = 0;
        std::atomic<bool> installed = false;
        Gate scan_gate;
        // Blocks end_prefetch(), which the runner calls before each step that can change the
        // state.
        Gate cache_update_gate;
    };
    explicit TestApplication(std::shared_ptr<CallLog> call_log) : call_log_(std::move(call_log)) {}
    ~TestApplication() override {
        std::lock_guard lock(call_log_->mutex);
        call_log_->closed = true;
    }
    const char* kind() const override { return "test"; }
    ClusterId cluster() const override { return {}; }
    Index durable_applied() const override { return Index(10); }
    Result<WriteTraits> inspect_write(std::string_view) const override { return WriteTraits(); }
    bool poll_ready() override { return call_log_->ready; }
    int64_t last_progress_us() const override { return call_log_->progress_us; }
    void end_prefetch() override { call_log_->cache_update_gate.pass(); }
    size_t apply(const std::vector<EntryPtr>& entries,
                 std::vector<AppliedResult>& results) override {
        call_log_->gate.pass();
        size_t done = 0;
        for (const EntryPtr& e : entries) {
            if (e->index != next(applied_)) throw Failure("out of order");
            applied_ = e->index;
            if (e->data == "fail") throw Failure("no space on the disk");
            ++done;
            if (e->data == "result")
                results.push_back({e->index, "r" + std::to_string(e->index.value)});
            if (e->data == "large") results.push_back({e->index, std::string(kLarge, 'l')});
            if (e->data == "large") break;
        }
        std::lock_guard lock(call_log_->mutex);
        call_log_->batches.push_back(done);
        return done;
    }
    Result<std::string> find_result(Index index) override {
        if (index > applied_) return Error{"not known"};
        return "r" + std::to_string(index.value);
    }
    Result<std::string> query(std::string_view request, Index applied) override {
        call_log_->gate.pass();
        if (applied != applied_) throw Failure("the runner has lost count");
        if (request == "bad") return Error{"malformed"};
        return std::string(request) + "@" + std::to_string(applied.value);
    }
    std::optional<std::string> query_from_memory(std::string_view request, Index applied) override {
        if (request == "at once, large") return std::string(100'000, 'l');
        if (request != "at once") return {};
        return std::string("at once@") + std::to_string(applied.value);
    }
    std::optional<Result<std::string>> query_from_store(std::string_view request,
                                                        Index applied) override {
        if (request != "from the disk") return {};
        return query(request, applied);
    }
    std::optional<ScanJob> prepare_scan(std::string_view request, Index applied) override {
        if (request != "much") return {};
        return [seen = call_log_, applied]() -> Result<std::string> {
            seen->scan_gate.pass();
            return "much@" + std::to_string(applied.value);
        };
    }
    Result<void> install_snapshot(Index index, const ClusterId&) override {
        applied_ = index;
        call_log_->installed = true;
        return {};
    }
    uint64_t digest() override { return applied_.value * 3; }
    DigestJob prepare_digest() override {
        return [](const std::atomic<bool>&) -> std::optional<uint64_t> {
            throw DamagedStore("a checksum is wrong");
        };
    }

  private:
    std::shared_ptr<CallLog> call_log_;
    Index applied_{10};
};

class RunnerTest : public ::testing::Test {
  protected:
    void start(RunnerOptions options = {}, ApplicationRunner::FailureHandler handler = {}) {
        runner_ = std::make_unique<ApplicationRunner>(std::make_unique<TestApplication>(call_log_),
                                                      options, std::move(handler));
    }
    // Collects completions until `done` returns true.
    template <typename Done> bool take_until(Done done) {
        const auto deadline = std::chrono::steady_clock::now() + kTimeout;
        while (!done()) {
            pollfd fd{runner_->event_fd(), POLLIN, 0};
            if (::poll(&fd, 1, 1000) == 1) record_completions(runner_->take_completions());
            if (std::chrono::steady_clock::now() > deadline) return false;
        }
        return true;
    }
    void record_completions(AppCompletions completions) {
        EXPECT_GE(completions.applied, applied_);
        applied_ = completions.applied;
        largest_collection_ =
            std::max(largest_collection_, completions.results.size() + completions.replies.size());
        for (auto& r : completions.results) {
            EXPECT_LE(r.index, applied_);
            results_.push_back(std::move(r));
        }
        for (auto& a : completions.replies) {
            EXPECT_LE(a.applied, applied_);
            order_.push_back(a.token.value);
            replies_[a.token.value] = a.reply ? *a.reply : "error: " + a.reply.error();
        }
    }
    bool take_applied(uint64_t index) {
        return take_until([&] { return applied_ == Index(index); });
    }
    bool take_replies(size_t count) {
        return take_until([&] { return replies_.size() >= count; });
    }
    // Waits until the application thread has no more work.
    bool wait_idle() {
        const auto deadline = std::chrono::steady_clock::now() + kTimeout;
        while (runner_->oldest_pending_us() != 0) {
            std::this_thread::yield();
            if (std::chrono::steady_clock::now() > deadline) return false;
        }
        return true;
    }
    std::vector<size_t> batches() {
        std::lock_guard lock(call_log_->mutex);
        return call_log_->batches;
    }

    std::shared_ptr<TestApplication::CallLog> call_log_ =
        std::make_shared<TestApplication::CallLog>();
    std::unique_ptr<ApplicationRunner> runner_;
    Index applied_;
    std::vector<AppliedResult> results_;
    std::map<uint64_t, std::string> replies_;
    // The tokens of the replies, in order of arrival.
    std::vector<uint64_t> order_;
    // The highest number of results and replies that were collected at once.
    size_t largest_collection_ = 0;
};

TEST_F(RunnerTest, StartsAtDurableIndexOfApplication) {
    start();
    EXPECT_EQ(runner_->take_completions().applied, Index(10));
    EXPECT_STREQ(runner_->application().kind(), "test");
    EXPECT_EQ(runner_->backlog_bytes(), 0u);
}

// While the application's disk is full, entries wait. Queries that need no later state are still
// served, even if they were queued behind those entries.
TEST_F(RunnerTest, StalledApplicationStillServesQueries) {
    call_log_->ready = false;
    start();
    runner_->apply(entries(11, 12));
    runner_->query(Token(1), Index(12), "later", 0);
    runner_->query(Token(2), Index(10), "now", 0);
    runner_->find_result(Token(3), Index(11));
    EXPECT_TRUE(take_replies(1));
    EXPECT_EQ(replies_, (std::map<uint64_t, std::string>{{2, "now@10"}}));
    EXPECT_TRUE(runner_->is_stalled());
    EXPECT_NE(runner_->oldest_pending_us(), 0);
    call_log_->ready = true;
    EXPECT_TRUE(take_replies(3));
    EXPECT_EQ(replies_[1], "later@12");
    EXPECT_EQ(replies_[3], "r11");
    EXPECT_TRUE(wait_idle());
    EXPECT_FALSE(runner_->is_stalled());
    EXPECT_EQ(runner_->backlog_bytes(), 0u);
}

// An immediate reply must not come from an older state than requested, or from a state that the
// application is changing.
TEST_F(RunnerTest, RepliesFromMemoryOnlyWhileStateIsStable) {
    start();
    const auto at_once = [this](uint64_t token, uint64_t after) {
        runner_->query(Token(token), Index(after), "at once", 0);
        return runner_->take_immediate_replies();
    };
    const auto query_until_immediate = [&](uint64_t token) {
        std::vector<AppReply> replies;
        // Retry, because the application thread may still hold the application lock.
        while (replies.empty() && wait_idle()) replies = at_once(token, 10);
        return replies;
    };
    auto replies = query_until_immediate(1);
    ASSERT_EQ(replies.size(), 1u);
    EXPECT_EQ(replies[0].token, Token(1));
    EXPECT_EQ(*replies[0].reply, "at once@10");
    EXPECT_TRUE(at_once(2, 12).empty());
    call_log_->gate.close();
    runner_->apply(entries(11, 12));
    ASSERT_TRUE(call_log_->gate.wait_arrived(1));
    EXPECT_TRUE(at_once(4, 10).empty());
    call_log_->gate.open();
    ASSERT_TRUE(take_until([&] { return replies_.count(2) && replies_.count(4); }));
    EXPECT_EQ(replies_[4], "at once@12");
    replies = query_until_immediate(5);
    ASSERT_EQ(replies.size(), 1u);
    EXPECT_EQ(replies[0].applied, Index(12));
    call_log_->gate.close();
    const int before = call_log_->gate.arrived();
    runner_->query(Token(6), Index(), "from the disk", 0);
    ASSERT_TRUE(call_log_->gate.wait_arrived(before + 1));
    replies = at_once(7, 12);
    ASSERT_EQ(replies.size(), 1u) << "a slow query must not block other queries";
    call_log_->gate.open();
    ASSERT_TRUE(take_until([&] { return replies_.count(6); }));
}

TEST_F(RunnerTest, AppliesInOrderAndReturnsNonEmptyResults) {
    start();
    runner_->apply({make_entry(11), make_entry(12, "result")});
    runner_->apply({});
    runner_->apply({make_entry(13, "result")});
    ASSERT_TRUE(take_applied(13));
    ASSERT_EQ(results_.size(), 2u);
    EXPECT_EQ(results_[0].index, Index(12));
    EXPECT_EQ(results_[1].result, "r13");
    ASSERT_TRUE(wait_idle());
    EXPECT_EQ(runner_->backlog_bytes(), 0u);
}

TEST_F(RunnerTest, MergesQueuedEntriesUpToBatchLimit) {
    RunnerOptions options;
    options.batch_entries = 4;
    start(options);
    call_log_->gate.close();
    runner_->apply(entries(11, 11));
    ASSERT_TRUE(call_log_->gate.wait_arrived(1));
    runner_->apply(entries(12, 13));
    runner_->query(Token(1), Index(), "q", 0);
    runner_->apply(entries(14, 20));
    call_log_->gate.open();
    ASSERT_TRUE(take_applied(20));
    EXPECT_EQ(batches(), (std::vector<size_t>{1, 4, 4, 1}));
    ASSERT_TRUE(take_replies(1));
    EXPECT_EQ(replies_[1], "q@15");
}

TEST_F(RunnerTest, LimitsBatchBytesButAppliesAtLeastOneEntry) {
    RunnerOptions options;
    options.batch_bytes = 25'000;
    start(options);
    const std::string data(10'000, 'x'), oversized(30'000, 'x');
    runner_->apply({make_entry(11, data), make_entry(12, data), make_entry(13, data),
                    make_entry(14, oversized)});
    ASSERT_TRUE(take_applied(14));
    EXPECT_EQ(batches(), (std::vector<size_t>{2, 1, 1}));
}

TEST_F(RunnerTest, QueriesSeePreviouslyQueuedEntries) {
    start();
    runner_->apply(entries(11, 14));
    runner_->query(Token(1), Index(), "a", 0);
    runner_->query(Token(2), Index(14), "bad", 0);
    runner_->find_result(Token(3), Index(14));
    runner_->find_result(Token(4), Index(99));
    ASSERT_TRUE(take_until([&] { return replies_.size() == 4; }));
    EXPECT_EQ(replies_[1], "a@14");
    EXPECT_EQ(replies_[2], "error: malformed");
    EXPECT_EQ(replies_[3], "r14");
    EXPECT_EQ(replies_[4], "error: not known");
}

TEST_F(RunnerTest, DefersQueriesUntilTheirIndexIsApplied) {
    start();
    runner_->query(Token(1), Index(13), "a", 0);
    runner_->query(Token(2), Index(12), "b", 0);
    runner_->query(Token(3), Index(12), "c", 0);
    runner_->query(Token(4), Index(11), "d", 0);
    runner_->cancel_request(Token(3));
    runner_->cancel_request(Token(77));
    runner_->query(Token(5), Index(10), "e", 0);
    ASSERT_TRUE(take_replies(1));
    EXPECT_EQ(replies_, (std::map<uint64_t, std::string>{{5, "e@10"}}));
    // Deferred queries do not count as pending work.
    ASSERT_TRUE(wait_idle());
    EXPECT_EQ(runner_->backlog_bytes(), 0u) << "deferred queries must not count as backlog";
    runner_->apply(entries(11, 12));
    ASSERT_TRUE(take_replies(3));
    EXPECT_EQ(replies_, (std::map<uint64_t, std::string>{{2, "b@12"}, {4, "d@12"}, {5, "e@10"}}));
    runner_->apply(entries(13, 13));
    ASSERT_TRUE(take_replies(4));
    EXPECT_EQ(replies_[1], "a@13");
    ASSERT_TRUE(wait_idle());
    EXPECT_EQ(runner_->backlog_bytes(), 0u);
}

TEST_F(RunnerTest, ScanDoesNotBlockOtherWork) {
    start();
    call_log_->scan_gate.close();
    runner_->query(Token(1), Index(10), "much", 0);
    ASSERT_TRUE(call_log_->scan_gate.wait_arrived(1));
    runner_->apply(entries(11, 12));
    runner_->query(Token(2), Index(12), "from the disk", 0);
    ASSERT_TRUE(take_replies(1));
    EXPECT_EQ(replies_[2], "from the disk@12");
    // This scan must wait, because only one scan runs at a time.
    runner_->query(Token(4), Index(12), "much", 0);
    EXPECT_TRUE(wait_idle()) << "a scan must not make the application count as busy";
    EXPECT_EQ(runner_->backlog_bytes(), 0u) << "waiting scans must not count as backlog";
    // A snapshot cannot be installed while a scan is reading the current state.
    SnapshotStep install;
    install.kind = SnapshotStep::Kind::install;
    install.index = Index(50);
    const int cache_updates = call_log_->cache_update_gate.arrived();
    runner_->queue_snapshot_step(std::move(install));
    ASSERT_TRUE(call_log_->cache_update_gate.wait_arrived(cache_updates + 1))
        << "the installation has started and must precede the waiting scan";
    runner_->query(Token(3), Index(50), "q", 0);
    EXPECT_FALSE(replies_.count(3));
    call_log_->scan_gate.open();
    ASSERT_TRUE(take_replies(4));
    EXPECT_EQ(replies_[1], "much@10");
    EXPECT_EQ(replies_[3], "q@50");
    EXPECT_EQ(replies_[4], "much@50");
}

// A requester with many scans delays only its own scans.
TEST_F(RunnerTest, SchedulesScansFairlyAmongRequesters) {
    start();
    call_log_->scan_gate.close();
    for (uint64_t token = 1; token <= 4; ++token)
        runner_->query(Token(token), Index(10), "much", 7);
    ASSERT_TRUE(call_log_->scan_gate.wait_arrived(1));
    runner_->query(Token(5), Index(10), "much", 8);
    runner_->query(Token(6), Index(10), "much", 9);
    // After this wait, all scans are queued.
    ASSERT_TRUE(wait_idle());
    call_log_->scan_gate.open();
    ASSERT_TRUE(take_replies(6));
    EXPECT_EQ(order_, (std::vector<uint64_t>{1, 5, 6, 2, 3, 4}));
}

TEST_F(RunnerTest, InstallingOlderSnapshotLowersAppliedIndex) {
    start();
    runner_->apply(entries(11, 20));
    ASSERT_TRUE(take_applied(20));
    SnapshotStep install;
    install.kind = SnapshotStep::Kind::install;
    install.index = Index(15);
    runner_->queue_snapshot_step(std::move(install));
    applied_ = Index();
    EXPECT_TRUE(take_applied(15));
}

TEST_F(RunnerTest, StopDoesNotInstallSnapshotDuringScan) {
    start();
    call_log_->scan_gate.close();
    runner_->query(Token(1), Index(10), "much", 0);
    ASSERT_TRUE(call_log_->scan_gate.wait_arrived(1));
    SnapshotStep install;
    install.kind = SnapshotStep::Kind::install;
    install.index = Index(50);
    runner_->queue_snapshot_step(std::move(install));
    runner_->stop();
    call_log_->scan_gate.open();
    runner_.reset();
    EXPECT_FALSE(call_log_->installed);
}

// A client that sends many queries must neither delay entries nor exhaust memory.
TEST_F(RunnerTest, ManyQueriesNeitherDelayEntriesNorExhaustMemory) {
    RunnerOptions options;
    options.max_uncollected_bytes = 1;
    start(options);
    call_log_->gate.close();
    runner_->query(Token(1), Index(), "q", 0);
    ASSERT_TRUE(call_log_->gate.wait_arrived(1));
    for (uint64_t token = 2; token <= 5'000; ++token) runner_->query(Token(token), Index(), "q", 0);
    call_log_->gate.open();
    pollfd fd{runner_->event_fd(), POLLIN, 0};
    ASSERT_EQ(::poll(&fd, 1, 20'000), 1);
    runner_->apply(entries(11, 11));
    ASSERT_TRUE(take_replies(5'000));
    EXPECT_LE(largest_collection_, 64u) << "the runner must pause until the replies are collected";
    EXPECT_EQ(replies_[500], "q@11");
    ASSERT_TRUE(wait_idle());
    EXPECT_EQ(runner_->backlog_bytes(), 0u);
}

// A thousand small writes can each have a result of 1 MB, so results must be produced only as fast
// as they are collected.
TEST_F(RunnerTest, LimitsMemoryOfLargeResults) {
    RunnerOptions options;
    options.max_uncollected_bytes = kLarge;
    start(options);
    runner_->apply({make_entry(11, "large"), make_entry(12, "result"), make_entry(13, "large"),
                    make_entry(14, "large")});
    runner_->query(Token(1), Index(), "q", 0);
    pollfd fd{runner_->event_fd(), POLLIN, 0};
    ASSERT_EQ(::poll(&fd, 1, 20'000), 1);
    EXPECT_EQ(batches(), (std::vector<size_t>{1}));
    EXPECT_GT(runner_->backlog_bytes(), 0u);
    ASSERT_TRUE(take_replies(1));
    EXPECT_EQ(replies_[1], "q@14") << "the query was queued behind all entries";
    EXPECT_EQ(batches(), (std::vector<size_t>{1, 2, 1}));
    EXPECT_EQ(results_.size(), 4u);
    for (uint64_t index = 15; index <= 200; ++index) runner_->apply({make_entry(index, "large")});
    ASSERT_TRUE(take_applied(200));
    EXPECT_EQ(largest_collection_, 2u) << "the runner must pause after each large result";
    ASSERT_TRUE(wait_idle());
    EXPECT_EQ(runner_->backlog_bytes(), 0u);
}

TEST_F(RunnerTest, LimitsSizeOfImmediateReplies) {
    start();
    ASSERT_TRUE(wait_idle());
    size_t replies = 0;
    for (uint64_t token = 1; token <= 50; ++token)
        runner_->query(Token(token), Index(), "at once, large", 0);
    replies = runner_->take_immediate_replies().size();
    EXPECT_LE(replies, 11u);
    ASSERT_TRUE(take_replies(50 - replies));
}

TEST_F(RunnerTest, ReportsHungApplication) {
    start();
    EXPECT_TRUE(wait_idle());
    const int64_t before = raw_now_us();
    call_log_->gate.close();
    runner_->apply(entries(11, 11));
    ASSERT_TRUE(call_log_->gate.wait_arrived(1));
    const int64_t since = runner_->oldest_pending_us();
    EXPECT_GE(since, before);
    runner_->apply(entries(12, 12));
    EXPECT_EQ(runner_->oldest_pending_us(), since);
    EXPECT_EQ(runner_->backlog_bytes(), 2 * accounted_bytes(*make_entry(11)));
    call_log_->gate.open();
    ASSERT_TRUE(take_applied(12));
    EXPECT_TRUE(wait_idle());
}

TEST_F(RunnerTest, ReportedProgressPostponesHangUpToLimit) {
    start();
    call_log_->progress_us = 1;
    EXPECT_TRUE(wait_idle());
    const int64_t before = raw_now_us();
    call_log_->gate.close();
    runner_->apply(entries(11, 11));
    ASSERT_TRUE(call_log_->gate.wait_arrived(1));
    const int64_t since = runner_->oldest_pending_us();
    EXPECT_GE(since, before);
    call_log_->progress_us = since + 3'000'000;
    EXPECT_EQ(runner_->oldest_pending_us(), since + 3'000'000);
    call_log_->progress_us = since + 2 * RunnerOptions().max_busy_us;
    EXPECT_EQ(runner_->oldest_pending_us(), since + RunnerOptions().max_busy_us);
    call_log_->gate.open();
    ASSERT_TRUE(take_applied(11));
    EXPECT_TRUE(wait_idle());
}

TEST_F(RunnerTest, ReportsFailureAndExecutesNothingAfterIt) {
    std::promise<std::string> failure;
    start({}, [&](const std::string& message) { failure.set_value(message); });
    runner_->apply({make_entry(11), make_entry(12, "fail")});
    runner_->query(Token(1), Index(), "a", 0);
    auto message = failure.get_future();
    ASSERT_EQ(message.wait_for(kTimeout), std::future_status::ready);
    EXPECT_EQ(message.get(), "no space on the disk");
    const AppCompletions completions = runner_->take_completions();
    EXPECT_EQ(completions.applied, Index(10));
    EXPECT_TRUE(completions.replies.empty());
    EXPECT_NE(runner_->oldest_pending_us(), 0);
    runner_.reset();
}

TEST_F(RunnerTest, DamageThatAComparisonFindsIsAFailure) {
    std::promise<std::string> failure;
    start({}, [&](const std::string& message) { failure.set_value(message); });
    runner_->start_digest();
    auto message = failure.get_future();
    ASSERT_EQ(message.wait_for(kTimeout), std::future_status::ready);
    EXPECT_TRUE(message.get().starts_with("a checksum is wrong"));
    runner_.reset();
}

using RunnerDeathTest = RunnerTest;

TEST_F(RunnerDeathTest, FailureWithoutHandlerTerminatesProcess) {
    ::testing::FLAGS_gtest_death_test_style = "threadsafe";
    EXPECT_EXIT(
        {
            log_open({.foreground = true});
            start();
            runner_->apply({make_entry(11, "fail")});
            take_until([] { return false; });
        },
        ::testing::ExitedWithCode(1), "error   no space on the disk");
}

TEST_F(RunnerTest, StopDiscardsQueuedWork) {
    RunnerOptions options;
    options.batch_entries = 1;
    start(options);
    call_log_->gate.close();
    runner_->apply(entries(11, 1000));
    ASSERT_TRUE(call_log_->gate.wait_arrived(1));
    runner_->stop();
    call_log_->gate.open();
    runner_.reset();
    EXPECT_TRUE(call_log_->closed);
    EXPECT_EQ(batches(), std::vector<size_t>{1});
}

TEST_F(RunnerTest, HandlesManyBatchesAndQueries) {
    start();
    uint64_t last = 10;
    for (uint64_t i = 0; i < 5000; ++i) {
        runner_->apply(entries(last + 1, last + 3));
        last += 3;
        runner_->query(Token(i + 1), Index(last), "q", 0);
        if (i % 16 == 0) record_completions(runner_->take_completions());
    }
    ASSERT_TRUE(take_until([&] { return replies_.size() == 5000 && applied_ == Index(last); }));
    ASSERT_TRUE(wait_idle());
    EXPECT_EQ(runner_->backlog_bytes(), 0u);
}

}  // namespace
}  // namespace assent
