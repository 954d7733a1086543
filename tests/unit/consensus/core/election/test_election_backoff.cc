// Bug: a node kept starting elections in higher epochs before slower nodes could finish voting.
// Fix: the node waits longer before each new attempt.
#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

// This node has a fast disk. One of the five nodes is down and two have slow disks, so every
// candidate needs the vote of a slow node.
TEST(ElectionBackoffRegression, VoterWaitsLongerAfterEachFailedElection) {
    Bench bench(5, Bench::voter_state(1), Bench::bootstrapped_ledger(5));
    bench.deliver(event::View{RingId{NodeId(1), 4}, {NodeId(1), NodeId(2), NodeId(3), NodeId(4)}});
    bench.deliver(event::Connections{{NodeId(2), NodeId(3), NodeId(4)}});
    bench.deliver(event::Quorum{true});
    Status other = bench.peer_status();
    other.last = {Epoch(0), Index(1)};
    for (uint32_t n : {2, 3, 4}) bench.receive(n, other);
    Epoch epoch(1);
    int64_t longest_us = 0;
    for (int round = 0; round < 8; ++round) {
        epoch = next(std::max(epoch, bench.view().state.ballot));
        bench.receive(2, VoteRequest{epoch, other.last, false, nullptr});
        ASSERT_EQ(bench.view().state.voted_for, NodeId(2));
        other.ballot = epoch;
        int64_t us = 0;
        for (; us < 4'000'000 && bench.view().state.ballot == epoch; us += 10'000)
            bench.run_with_peer_statuses(10'000, {{2, other}, {3, other}, {4, other}});
        longest_us = std::max(longest_us, us);
    }
    EXPECT_GE(longest_us, 1'500'000)
        << "the wait is too short for a voter whose disk needs 0.6 s per sync";
}

// Node 2 is rolled back and votes only for the longest ledger. That ledger belongs to node 3, which
// delays its own candidacy because its application hangs.
TEST(ElectionBackoffRegression, CandidateRefusedByAllRetriesLessOften) {
    auto ledger = Bench::bootstrapped_ledger(3);
    ledger.push_back(entry_at(2, 1, EntryKind::epoch));
    Bench bench(3, Bench::voter_state(1), ledger);
    bench.connect_all_nodes();
    Status rolled_back_status = bench.peer_status();
    rolled_back_status.last = {Epoch(0), Index(1)};
    rolled_back_status.rolled_back = true;
    Status hung_status = bench.peer_status();
    hung_status.last = {Epoch(1), Index(3)};
    hung_status.application = AppState::hung;
    int epochs = 0;
    for (int64_t us = 0; us < 60'000'000; us += 10'000) {
        for (const RoutedMessage& out :
             bench.run_with_peer_statuses(10'000, {{2, rolled_back_status}, {3, hung_status}})) {
            const auto* request = std::get_if<VoteRequest>(&out.message);
            if (!request) continue;
            ++epochs;
            bench.receive(2, Vote{request->epoch, false, Epoch(1), rolled_back_status.last, true});
            bench.receive(3, Vote{request->epoch, false, Epoch(1), hung_status.last, false});
        }
    }
    EXPECT_LE(epochs, 40) << "too many elections in one minute";
}

// Node 5 fails just after node 1 requested votes. Node 2 is a candidate in the same epoch, and node
// 3 has voted for node 1. Node 4 is still syncing its vote, so it has sent nothing in the new view.
TEST(ElectionBackoffRegression, VotesInFlightCountAfterViewChange) {
    Bench bench(5, Bench::voter_state(1), Bench::bootstrapped_ledger(5));
    bench.connect_all_nodes();
    Status other = bench.peer_status();
    other.last = {Epoch(0), Index(1)};
    for (uint32_t n : {2, 3, 4, 5}) bench.receive(n, other);
    for (int i = 0; i < 100 && bench.view().role != Role::candidate; ++i) bench.sleep(10'000);
    bench.sync();
    const Epoch epoch = bench.view().state.ballot;
    ASSERT_EQ(bench.view().role, Role::candidate);
    bench.receive(3, Vote{epoch, true, epoch, other.last, false});
    bench.deliver(event::View{RingId{NodeId(1), 8}, {NodeId(1), NodeId(2), NodeId(3), NodeId(4)}});
    other.ballot = epoch;
    bench.receive(2, other);
    bench.receive(3, other);
    bench.receive(2, Vote{epoch, false, epoch, other.last, false});
    bench.sleep(50'000);
    bench.receive(4, Vote{epoch, true, epoch, other.last, false});
    EXPECT_EQ(bench.view().role, Role::master) << "three of five nodes voted for node 1";
}

}  // namespace
}  // namespace assent
