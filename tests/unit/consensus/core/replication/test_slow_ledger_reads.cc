// Bug (seed 3800200554, at the time): six nodes were fetching from a master with a slow disk. A
// ledger read that took more than 5 s was queued again behind all other reads. Each read thus took
// longer than the previous one and returned entries that the requester already had.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

// Runs for `us` microseconds. Node 2, the only peer that responds, keeps repeating a FETCH whose
// ledger read never completes.
void run_with_pending_read(Bench& bench, int64_t us) {
    const Epoch epoch = bench.view().state.ballot;
    for (int64_t at_us = 0; at_us < us && bench.replica().is_master(); at_us += 50'000) {
        bench.sleep(50'000);
        bench.sync();
        for (const RoutedMessage& out : bench.take_sent<Heartbeat>())
            bench.receive(2, HeartbeatResponse{epoch, std::get<Heartbeat>(out.message).id});
        Fetch fetch_all;
        fetch_all.epoch = epoch;
        if (at_us % 500'000 == 0) bench.receive(2, fetch_all);
    }
}

TEST(SlowLedgerRead, AtMostOneReadIsPendingPerNode) {
    Bench bench(3, Bench::voter_state(1), Bench::bootstrapped_ledger(3));
    bench.become_master_of_three();
    bench.run_as_master(500'000, {2, 3});
    ASSERT_TRUE(bench.replica().is_master());
    const size_t before = bench.serve_count();
    for (int i = 0; i < 60; ++i) {
        Fetch fetch_all;
        fetch_all.epoch = bench.view().state.ballot;
        bench.receive(2, fetch_all);
        bench.run_as_master(500'000, {3});
    }
    ASSERT_TRUE(bench.replica().is_master());
    EXPECT_EQ(bench.serve_count() - before, 1u);
}

// The first fix allowed 5 s per read. A master with slower reads for a required voter stepped down,
// and so did its successor.
TEST(SlowLedgerRead, MasterStaysWhileVoterWaitsForRead) {
    Bench bench(3, Bench::voter_state(1), Bench::bootstrapped_ledger(3));
    bench.become_master_of_three();
    run_with_pending_read(bench, 20'000'000);
    EXPECT_TRUE(bench.replica().is_master());
}

// A master whose read never completes must step down, so that the others can continue without it.
TEST(SlowLedgerRead, MasterStepsDownIfReadNeverCompletes) {
    Bench bench(3, Bench::voter_state(1), Bench::bootstrapped_ledger(3));
    bench.become_master_of_three();
    run_with_pending_read(bench, 70'000'000);
    EXPECT_FALSE(bench.replica().is_master());
}

}  // namespace
}  // namespace assent
