// Bug: one of two nodes was lost with the latest confirmed writes, and the cluster was recovered on
// the other node. When the lost node returned, the arbiters, which did not know about the recovery,
// let it continue as the old cluster next to the new one.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

TEST(RecoveryWithArbiters, ArbiterStopsVotingForOldCluster) {
    Bench bench{2, Bench::voter_state(1), Bench::ledger_with_arbiter(2, 1)};
    const ClusterId old_cluster = bench.cluster();
    bench.set_nodelist({{NodeId(1), 1}});
    bench.deliver(event::View{RingId{NodeId(1), 4}, {NodeId(1)}});
    bench.deliver(event::Quorum{true});
    bench.deliver(event::ArbitersConfigured{{"a"}, false});
    bench.deliver(event::Recover{Token(9), true});
    ArbiterRecord new_record;
    bench.run_with_arbiters(1'000'000, new_record);
    ASSERT_NE(bench.cluster(), old_cluster);
    ASSERT_TRUE(bench.replica().is_master());

    // The arbiter becomes reachable only now, and still lists node 2 as in sync.
    ArbiterRecord& old_record = bench.arbiter_record_of(old_cluster);
    old_record = {Epoch(5), kVoter2, {Epoch(5), 2, {kVoter2}}};
    const ArbiterVoteRequest vote_request{Epoch(6), kVoter2, {kVoter2}, Epoch(5)};
    ASSERT_TRUE(would_grant_vote(old_record, vote_request));
    bench.deliver(event::ArbiterConnection{"a", ArbiterId(7)});
    bench.run_with_arbiters(1'000'000, new_record);
    EXPECT_FALSE(would_grant_vote(old_record, vote_request));
    EXPECT_TRUE(bench.replica().is_master());
}

}  // namespace
}  // namespace assent
