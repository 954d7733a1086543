// Bug (seed 30078059 with arbiters): two of four nodes and an arbiter were left. The node with the
// longer ledger was waiting for a snapshot and therefore started no election. The other node could
// not win one, and could not apply enough entries for the snapshot without a master.
// Fix: a node without application state abstains only if it is alone.
#include "consensus/core/arbiters/arbiter_record.h"
#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

// Returns whether node 1 starts an election although it lacks the application state. `present`
// contains node 1 and optionally node 2, whose ledger is shorter.
bool starts_election_without_state(uint32_t nodes, const std::vector<NodeId>& present) {
    Bench bench(nodes, Bench::voter_state(1), Bench::ledger_with_arbiter(nodes, 1));
    bench.deliver(event::ApplicationAttached{Index(), Index(4)});
    bench.deliver(event::View{RingId{NodeId(1), 8}, present});
    bench.deliver(event::ArbiterConnection{"a", ArbiterId(7)});
    ArbiterRecord record{Epoch(1), kVoter3, {Epoch(1), 1, {kVoter1, kVoter2}}};
    Status other = bench.peer_status();
    other.ballot = Epoch(1);
    other.last = {Epoch(1), Index(2)};
    for (int64_t us = 0; us < 5'000'000 && bench.view().state.ballot == Epoch(1); us += 100'000) {
        if (present.size() > 1) bench.receive(2, other);
        bench.run_with_arbiters(100'000, record);
    }
    return bench.view().state.ballot > Epoch(1);
}

TEST(NodeWithoutApplicationState, StartsElectionWhenAnotherVoterIsPresent) {
    EXPECT_TRUE(starts_election_without_state(4, {NodeId(1), NodeId(2)}));
}
TEST(NodeWithoutApplicationState, StartsNoElectionWhenAlone) {
    EXPECT_FALSE(starts_election_without_state(2, {NodeId(1)}));
}

}  // namespace
}  // namespace assent
