// Bug: two nodes were candidates in the same epoch, and the votes went to the one that could not
// win. The node with the longest ledger kept waiting in that epoch, longer each time, while nodes
// with shorter ledgers kept starting higher epochs. Only four of seven nodes were left, so every
// vote was needed.
#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

std::vector<EntryPtr> ledger_with_one_write() {
    auto ledger = Bench::bootstrapped_ledger(3);
    ledger.push_back(entry_at(2, 1, EntryKind::epoch));
    ledger.push_back(entry_at(3, 1));
    return ledger;
}

// Returns the epoch of the first election that the node starts within `us` microseconds, or 0. The
// nodes in `peers` answer STATUS requests with `peer_status`.
uint64_t next_election_epoch(Bench& bench, int64_t us, const Status& peer_status,
                             const std::vector<uint32_t>& peers = {2, 3}) {
    std::map<uint32_t, Status> others;
    for (uint32_t n : peers) others.emplace(n, peer_status);
    for (; us > 0; us -= 10'000) {
        for (const RoutedMessage& out : bench.run_with_peer_statuses(10'000, others)) {
            if (const auto* request = std::get_if<VoteRequest>(&out.message))
                return request->epoch.value;
        }
    }
    return 0;
}

TEST(SplitVote, NodeWithLongestLedgerRetriesPromptly) {
    Bench bench(3, Bench::voter_state(1), ledger_with_one_write());
    bench.connect_all_nodes();
    const Position shorter_end{Epoch(0), Index(1)};
    Status others = bench.peer_status();
    others.ballot = Epoch(1);
    others.last = shorter_end;
    ASSERT_EQ(next_election_epoch(bench, 2'000'000, others), 2u);
    bench.receive(2, Vote{Epoch(2), false, Epoch(2), shorter_end, false});
    EXPECT_EQ(bench.view().role, Role::candidate) << "node 3 may still grant its vote";
    bench.receive(3, Vote{Epoch(2), false, Epoch(2), shorter_end, false});
    others.ballot = Epoch(2);
    EXPECT_EQ(next_election_epoch(bench, 300'000, others), 3u);
    // The node also retries promptly when a node with a shorter ledger starts a higher epoch.
    bench.receive(2, VoteRequest{Epoch(4), shorter_end, false, nullptr});
    others.ballot = Epoch(4);
    EXPECT_EQ(next_election_epoch(bench, 300'000, others), 5u);
}

// One of three nodes hangs, and the other two became candidates at the same time.
TEST(SplitVote, CandidateDoesNotWaitForSilentNode) {
    Bench bench(3, Bench::voter_state(1), Bench::bootstrapped_ledger(3));
    bench.connect_all_nodes();
    Status other = bench.peer_status();
    other.last = {Epoch(0), Index(1)};
    ASSERT_EQ(next_election_epoch(bench, 2'000'000, other, {2}), 2u);
    bench.receive(2, Vote{Epoch(2), false, Epoch(2), other.last, false});
    other.ballot = Epoch(2);
    EXPECT_EQ(next_election_epoch(bench, 300'000, other, {2}), 3u);
}

// Both nodes became candidates at the same time, and a required arbiter voted for the other one.
TEST(SplitVote, CandidateRetriesPromptlyWhenArbiterVotedForRival) {
    Bench bench(2, Bench::voter_state(1), Bench::ledger_with_arbiter(2, 1));
    bench.deliver(event::View{RingId{NodeId(1), 8}, {NodeId(1)}});
    bench.deliver(event::ArbiterConnection{"a", ArbiterId(7)});
    ArbiterRecord record;
    const auto reaches_epoch = [&](uint64_t epoch, int64_t us) {
        for (; us > 0 && bench.view().state.ballot < Epoch(epoch); us -= 10'000)
            bench.run_with_arbiters(10'000, record);
        return bench.view().state.ballot == Epoch(epoch);
    };
    ASSERT_TRUE(reaches_epoch(2, 5'000'000));
    record.ballot = Epoch(2);
    record.voted_for = {NodeId(2), LedgerId(102)};
    EXPECT_TRUE(reaches_epoch(3, 500'000));
}

TEST(SplitVote, NodeWithShorterLedgerStartsNoElection) {
    Bench bench(3, Bench::voter_state(1), Bench::bootstrapped_ledger(3));
    bench.connect_all_nodes();
    Status others = bench.peer_status();
    others.last = {Epoch(1), Index(3)};
    EXPECT_EQ(next_election_epoch(bench, 5'000'000, others), 0u);
    others.last = {Epoch(0), Index(1)};
    EXPECT_NE(next_election_epoch(bench, 2'000'000, others), 0u);
}

}  // namespace
}  // namespace assent
