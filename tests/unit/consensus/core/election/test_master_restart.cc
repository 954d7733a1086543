// Bug: a master that restarted without a view change still counted as the master until the master
// timeout expired.
// Fix: a follower forgets the master as soon as it sees a new incarnation of that node.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

TEST(MasterRestart, FollowerStartsElectionOnSeeingNewIncarnation) {
    Bench bench(3, Bench::voter_state(), Bench::bootstrapped_ledger(3));
    bench.connect_all_nodes();
    // Wait until the rollback check (R15) has timed out.
    bench.sleep(1'000'000);
    bench.receive(2, Heartbeat{Epoch(1), 1, {Epoch(0), Index(1)}, {}});
    bench.sync();
    ASSERT_EQ(bench.replica().master(), NodeId(2));
    bench.receive(2, bench.peer_status());
    EXPECT_EQ(bench.replica().master(), NodeId(2)) << "the STATUS came from the same incarnation";
    bench.receive(2, bench.peer_status(), 777);
    EXPECT_EQ(bench.replica().master(), NodeId(0));
    bench.sync();
    EXPECT_EQ(bench.take_sent<VoteRequest>().size(), 1u)
        << "the election must not wait for the master timeout";
}

}  // namespace
}  // namespace assent
