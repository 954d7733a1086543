// Bug: a majority that needed longer than the master timeout to catch up never finished. The master
// stepped down after each timeout, and the next master appended a new EPOCH entry and restarted the
// transfer.
// Fix: the timeout restarts whenever a voter's durable index advances.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

TEST(MasterTimeout, RestartsWhileVoterCatchesUp) {
    std::vector<EntryPtr> ledger = Bench::bootstrapped_ledger(3);
    for (uint64_t i = 2; i <= 9; ++i) ledger.push_back(entry_at(i, 1));
    NodeState state = Bench::voter_state(1);
    Bench bench(3, state, ledger);
    bench.become_master_of_three();
    ASSERT_TRUE(bench.replica().is_master());
    Epoch epoch = bench.view().state.ballot;
    const int64_t timeout_us = Bench::default_options().master_timeout_us;
    auto run_for_half_timeout = [&] {
        for (int n = 0; n < 5; ++n) {
            bench.sleep(timeout_us / 10);
            for (uint64_t id = 1; id < 100; ++id) bench.receive(2, HeartbeatResponse{epoch, id});
        }
    };
    for (uint64_t durable = 2; durable <= 8; ++durable) {
        bench.receive(2, Ack{epoch, Index(durable), Index(durable), {}});
        run_for_half_timeout();
        EXPECT_TRUE(bench.replica().is_master())
            << "the voter's durable index advanced to " << durable;
    }
    run_for_half_timeout();
    run_for_half_timeout();
    EXPECT_FALSE(bench.replica().is_master()) << "no voter made progress for a full master timeout";
}

}  // namespace
}  // namespace assent
