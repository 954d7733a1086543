// Bug (seed 4500009125 with arbiters): node 3 voted for node 1 in epoch 4, when both lacked writes
// that node 2 had confirmed with the arbiters. Node 2 was reelected in epoch 5, node 3 caught up,
// and the arbiters recorded both as in sync. The arbiters then counted the old vote of node 3 as
// the vote of an in-sync node, so node 1 became the master of epoch 4 without the confirmed writes.
#include <gtest/gtest.h>

#include "consensus/core/arbiters/arbiter_record.h"
#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

TEST(ArbiterVoteRegression, VoteCastBeforeVoterJoinedInSyncSetDoesNotCount) {
    ArbiterRecord record{Epoch(2), kVoter2, {Epoch(2), 3, {kVoter2}}};
    const ArbiterVoteRequest early{Epoch(4), kVoter1, {kVoter1, kVoter3}, Epoch(2)};
    EXPECT_FALSE(apply_arbiter_request(record, early)) << "neither node 1 nor node 3 is in sync";
    ASSERT_TRUE(apply_arbiter_request(record, InSyncSet{Epoch(5), 1, {kVoter2, kVoter3}}));
    EXPECT_FALSE(apply_arbiter_request(record, early));
    const ArbiterVoteRequest later{Epoch(6), kVoter1, {kVoter1, kVoter3}, Epoch(2)};
    EXPECT_TRUE(apply_arbiter_request(record, later))
        << "node 3 cast this vote after it had caught up";
}

}  // namespace
}  // namespace assent
