// Tests of how a follower paces its catch-up. It fetches missed entries in batches and pauses
// between them, so that concurrent writes are not slowed down.
#include "replica_bench.h"

namespace assent {
namespace {

// The number of entries in one ENTRIES response.
constexpr uint64_t kBatchEntries = 100;
constexpr int64_t kFetchDurationUs = 10'000;

class CatchUpTest : public testing::Test {
  protected:
    Bench bench_{3, Bench::voter_state(), Bench::bootstrapped_ledger(3)};
    uint64_t confirmed_ = 10'000;
    uint64_t heartbeat_id_ = 0;

    void SetUp() override {
        bench_.connect_all_nodes();
        // The follower starts fetching when a second heartbeat shows that entries are still
        // missing.
        for (int n = 0; n < 2; ++n) advance_master(0);
        ASSERT_EQ(bench_.view().role, Role::follower);
        for (int n = 0; n < 3; ++n) {
            receive_batch(10);
            bench_.sync();
            bench_.sleep(100'000);
        }
    }
    void advance_master(uint64_t writes) {
        confirmed_ += writes;
        const Index last(confirmed_);
        bench_.receive(
            2, Heartbeat{Epoch(1), ++heartbeat_id_, {Epoch(1), last}, {last, last}, last, last});
        bench_.sync();
    }
    // Returns the time until the follower sends its next FETCH, at most `limit_us`.
    int64_t time_to_next_fetch_us(int64_t limit_us) {
        int64_t us = 0;
        for (; us < limit_us && bench_.take_sent<Fetch>().empty(); us += 1'000) bench_.sleep(1'000);
        return us;
    }
    // Answers the pending FETCH with one batch, while the master confirms `written` new writes.
    void receive_batch(uint64_t written) {
        const auto fetch = bench_.take_sent<Fetch>();
        ASSERT_EQ(fetch.size(), 1u);
        bench_.advance_clock(kFetchDurationUs);
        advance_master(written);
        const Position end = bench_.view().last;
        Entries response{Epoch(1), std::get<Fetch>(fetch[0].message).id, end,
                         {},       {Epoch(1), Index(confirmed_)},        {}};
        for (uint64_t i = end.index.value + 1; i <= end.index.value + kBatchEntries; ++i)
            response.entries.push_back(i == 2 ? EntryPtr(entry_at(i, 1, EntryKind::epoch))
                                              : steady_state_write(i));
        bench_.take_all_sent();
        bench_.receive(2, std::move(response));
        ASSERT_EQ(bench_.view().last.index.value, end.index.value + kBatchEntries);
    }
};

TEST_F(CatchUpTest, PausesBetweenBatchesWhileClusterIsWriting) {
    receive_batch(1);
    EXPECT_EQ(time_to_next_fetch_us(kFetchDurationUs), kFetchDurationUs)
        << "the batch is not durable yet";
    bench_.sync();
    const int64_t us = time_to_next_fetch_us(1'000'000);
    EXPECT_GE(us, 2 * kFetchDurationUs);
    EXPECT_LE(us, 20 * kFetchDurationUs);
}

TEST_F(CatchUpTest, DoesNotPauseWhileClusterIsIdle) {
    receive_batch(0);
    EXPECT_EQ(time_to_next_fetch_us(kFetchDurationUs), 0);
}

TEST_F(CatchUpTest, DoesNotSpinWhileDiskIsFull) {
    receive_batch(1);
    bench_.deliver(event::DiskSpaceChanged{DiskSpace::exhausted});
    bench_.sync();
    const size_t before = bench_.ticks();
    bench_.sleep(1'000'000);
    EXPECT_LT(bench_.ticks() - before, 100u);
    EXPECT_TRUE(bench_.take_sent<Fetch>().empty());
}

TEST_F(CatchUpTest, DoesNotPauseWhenClusterWritesFasterThanItFetches) {
    receive_batch(10 * kBatchEntries);
    EXPECT_EQ(time_to_next_fetch_us(kFetchDurationUs), 0);
}

}  // namespace
}  // namespace assent
