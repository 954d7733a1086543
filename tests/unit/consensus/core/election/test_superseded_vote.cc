// Bug: a vote that was waiting for its sync was still sent after the ballot had moved to a higher
// epoch.
// Fix: raising the ballot discards all held votes and vote requests.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

TEST(PendingVote, IsDiscardedWhenBallotRises) {
    Bench bench(3, Bench::voter_state(), Bench::bootstrapped_ledger(3));
    bench.connect_all_nodes();
    // Wait until the rollback check (R15) has timed out.
    bench.sleep(1'000'000);
    Position last = bench.view().last;
    bench.receive(2, VoteRequest{Epoch(1), last, false, nullptr});
    bench.receive(3, VoteRequest{Epoch(2), last, false, nullptr});
    EXPECT_TRUE(bench.take_sent<Vote>().empty()) << "neither vote is durable yet";
    bench.sync();
    auto votes = bench.take_sent<Vote>();
    ASSERT_EQ(votes.size(), 1u);
    EXPECT_EQ(votes[0].header.to, NodeId(3));
    EXPECT_EQ(std::get<Vote>(votes[0].message).epoch, Epoch(2));
}

}  // namespace
}  // namespace assent
