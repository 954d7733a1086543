// Tests that no node outside a ring can gain from the nodes within it (rule R31).
#include <gtest/gtest.h>

#include "replica_bench.h"

namespace assent {
namespace {

const RingId kSplitRing{NodeId(1), 8};

TEST(RingProof, NodeSendsNoVoteToCandidateOutsideItsRing) {
    for (const uint32_t candidate : {2, 3}) {
        Bench bench(3, Bench::voter_state(1), Bench::ledger_with_arbiter(3, 1));
        bench.deliver(event::View{kSplitRing, {NodeId(1), NodeId(2)}});
        bench.sleep(2'000'000);
        bench.receive(candidate, VoteRequest{Epoch(9), bench.view().last, false, nullptr});
        bench.sync();
        EXPECT_EQ(bench.take_sent<Vote>().size(), candidate == 2 ? 1u : 0u);
    }
}

TEST(RingProof, CandidateThatHasMissedTheRingGetsNoVote) {
    for (const bool has_seen_ring : {false, true}) {
        Bench bench(3, Bench::voter_state(1), Bench::ledger_with_arbiter(3, 1));
        if (!has_seen_ring) bench.sender_ring = bench.replica().ring();
        bench.deliver(event::View{kSplitRing, {NodeId(1), NodeId(2)}});
        bench.sleep(2'000'000);
        bench.receive(2, VoteRequest{Epoch(9), bench.view().last, false, nullptr});
        bench.sync();
        EXPECT_EQ(bench.view().state.ballot == Epoch(9), has_seen_ring);
    }
}

TEST(RingProof, MasterSendsNoEntriesOutsideItsRing) {
    Bench bench(3);
    bench.become_master_of_three();
    bench.deliver(event::View{kSplitRing, {NodeId(1), NodeId(2)}});
    for (const uint32_t requester : {2, 3}) {
        Fetch fetch;
        fetch.epoch = bench.view().state.ballot;
        fetch.matched = fetch.last = bench.view().last;
        bench.receive(requester, fetch);
        EXPECT_EQ(bench.take_sent<Entries>().size(), requester == 2 ? 1u : 0u);
    }
}

TEST(RingProof, MasterIsEstablishedOnlyByNodesThatHaveSeenItsRing) {
    Bench bench(3);
    bench.become_master_of_three();
    bench.sender_ring = bench.replica().ring();
    bench.deliver(event::View{kSplitRing, {NodeId(1), NodeId(2)}});
    bench.run_as_master(300'000, {2});
    EXPECT_FALSE(bench.replica().has_established_master());
    bench.sender_ring = kSplitRing;
    bench.run_as_master(300'000, {2});
    EXPECT_TRUE(bench.replica().has_established_master());
}

}  // namespace
}  // namespace assent
