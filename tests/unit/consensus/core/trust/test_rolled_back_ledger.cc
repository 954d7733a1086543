// Bug: the data directory of a node was restored from an older copy, such as a backup or a virtual
// machine snapshot. The node had forgotten an acknowledgement. Together with a node that had been
// down, it elected a master that lacked a confirmed write. The peers also dropped its messages as
// those of an earlier incarnation.
// Fix: peers report the progress of a node's earlier incarnations in STATUS. A node that finds
// itself rolled back does not vote until it has caught up (R15).
#include <gtest/gtest.h>

#include "common/base/failure.h"
#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

constexpr Incarnation kThisIncarnation(501);

Status status_reporting(Bench& bench, Incarnation incarnation, ReportedProgress earlier_progress) {
    Status status = bench.peer_status();
    status.observations = {{LedgerId(101), incarnation, earlier_progress}};
    return status;
}

// Runs until this node is a candidate, while `others` repeatedly report no earlier progress.
void run_until_candidate(Bench& bench, const std::vector<uint32_t>& others) {
    for (int i = 0; i < 40 && bench.view().role != Role::candidate; ++i) {
        for (uint32_t n : others) bench.receive(n, status_reporting(bench, kThisIncarnation, {}));
        bench.sleep(50'000);
    }
}

size_t count_votes_granted_to(Bench& bench, uint32_t node, Epoch epoch) {
    bench.take_sent<Vote>();
    bench.receive(node, VoteRequest{epoch, {Epoch(0), Index(1)}, false, nullptr});
    bench.sync();
    auto votes = bench.take_sent<Vote>();
    return static_cast<size_t>(
        std::count_if(votes.begin(), votes.end(), [](const RoutedMessage& out) {
            return std::get<Vote>(out.message).granted;
        }));
}

TEST(RolledBackLedger, DoesNotVoteUntilAllVotersHaveReported) {
    // The peer has seen a higher ballot, a later entry or a higher accepted index.
    const ReportedProgress later_progress[] = {{Epoch(7), {}, {}},
                                               {Epoch(3), {Epoch(3), Index(9)}, {}},
                                               {Epoch(3), {Epoch(0), Index(1)}, Index(2)}};
    for (const ReportedProgress& earlier_progress : later_progress) {
        NodeState state = Bench::voter_state(3);
        Bench bench(3, state, Bench::bootstrapped_ledger(3));
        bench.connect_all_nodes();
        bench.receive(2, status_reporting(bench, kThisIncarnation, earlier_progress));
        EXPECT_TRUE(bench.view().state.rolled_back);
        EXPECT_EQ(bench.view().state.ballot, earlier_progress.ballot);
        EXPECT_EQ(count_votes_granted_to(bench, 2, Epoch(20)), 0u);
        bench.sleep(5'000'000);
        EXPECT_EQ(bench.view().role, Role::follower)
            << "a rolled-back node must not start an election either";
        // Once node 3 has reported too, no ledger more recent than that of node 2 can exist.
        bench.receive(2, status_reporting(bench, kThisIncarnation, earlier_progress));
        bench.receive(3, status_reporting(bench, kThisIncarnation, {}));
        bench.sync();
        EXPECT_EQ(count_votes_granted_to(bench, 2, Epoch(30)), 1u);
    }
}

// A machine that is resumed with its memory still has the reports from before its snapshot.
TEST(RolledBackLedger, DoesNotVoteOnReportsFromBeforeDetection) {
    Bench bench(3, Bench::voter_state(3), Bench::bootstrapped_ledger(3));
    bench.connect_all_nodes();
    bench.receive(3, status_reporting(bench, kThisIncarnation, {}));
    bench.sleep(5'000'000);
    bench.receive(2, status_reporting(bench, kThisIncarnation, {Epoch(17), {}, {}}));
    ASSERT_TRUE(bench.view().state.rolled_back);
    EXPECT_EQ(count_votes_granted_to(bench, 2, Epoch(20)), 0u);
    bench.receive(3, status_reporting(bench, kThisIncarnation, {}));
    EXPECT_EQ(count_votes_granted_to(bench, 2, Epoch(30)), 1u);
}

TEST(RolledBackLedger, IsNotAssumedIfLedgerCoversReportedProgress) {
    NodeState state = Bench::voter_state(3);
    Bench bench(3, state, Bench::bootstrapped_ledger(3));
    bench.connect_all_nodes();
    bench.receive(2, status_reporting(bench, kThisIncarnation,
                                      {Epoch(3), {Epoch(0), Index(1)}, Index(1)}));
    // These entries of epoch 2 may have been truncated legitimately in epoch 3.
    bench.receive(3, status_reporting(bench, kThisIncarnation,
                                      {Epoch(2), {Epoch(2), Index(9)}, Index(9)}));
    EXPECT_FALSE(bench.view().state.rolled_back);
}

TEST(RolledBackLedger, DoesNotVoteAfterRestart) {
    NodeState state = Bench::voter_state();
    state.rolled_back = true;
    Bench bench(3, state, Bench::bootstrapped_ledger(3));
    bench.connect_all_nodes();
    bench.receive(2, status_reporting(bench, kThisIncarnation, {}));
    EXPECT_EQ(count_votes_granted_to(bench, 2, Epoch(20)), 0u);
}

// The application accepts an entry after a delay. Until then, an ACK must not prove that the entry
// was never accepted, because the node may have accepted it before the rollback.
TEST(RolledBackLedger, AckStatesThatAcceptancesMayBeForgotten) {
    NodeState state = Bench::voter_state();
    state.rolled_back = true;
    Bench bench(3, state, Bench::bootstrapped_ledger(3));
    bench.connect_all_nodes();
    bench.receive(2, status_reporting(bench, kThisIncarnation, {}));
    bench.deliver(event::ApplicationStateChanged{AppState::loading});
    bench.receive(2, Propose{Epoch(1),
                             {Epoch(0), Index(1)},
                             {entry_at(2, 1, EntryKind::epoch), steady_state_write(3)},
                             Index(3),
                             {}});
    bench.sync();
    bench.deliver(event::ApplicationStateChanged{AppState::healthy});
    bench.take_sent<Ack>();
    bench.receive(2, Heartbeat{Epoch(1), 1, {Epoch(1), Index(3)}, {}, {}, {}});
    const auto acks = bench.take_sent<Ack>();
    ASSERT_EQ(acks.size(), 1u);
    const Ack& ack = std::get<Ack>(acks[0].message);
    EXPECT_GT(ack.durable, ack.accepted);
    EXPECT_TRUE(ack.may_have_forgotten);
}

TEST(RolledBackLedger, FlagIsClearedAfterCatchingUp) {
    NodeState state = Bench::voter_state();
    state.rolled_back = true;
    Bench bench(3, state, Bench::bootstrapped_ledger(3));
    bench.connect_all_nodes();
    bench.receive(2, status_reporting(bench, kThisIncarnation, {}));
    bench.receive(2, Heartbeat{Epoch(4), 1, {Epoch(4), Index(2)}, {}, {}, {}});
    const EntryPtr entry = entry_at(2, 4, EntryKind::epoch);
    bench.receive(2, Propose{Epoch(4), {Epoch(0), Index(1)}, {entry}, Index(2), {}});
    bench.sync();
    bench.receive(2, Heartbeat{Epoch(4), 2, {Epoch(4), Index(2)}, {}, {}, {}});
    EXPECT_TRUE(bench.view().state.rolled_back)
        << "the master has not announced a stored index yet";
    bench.receive(2, Heartbeat{Epoch(4), 3, {Epoch(4), Index(2)}, {Index(2), Index(2)}, {}, {}});
    bench.sync();
    bench.receive(2, Heartbeat{Epoch(4), 4, {Epoch(4), Index(2)}, {Index(2), Index(2)}, {}, {}});
    EXPECT_FALSE(bench.view().state.rolled_back);
}

// A restarted node can follow the master over a connection before corosync shows it any peer (seed
// 20038161). It reported an entry that it had accepted before a rollback as durable but unaccepted.
// The master took that as proof that the entry was never confirmed, and answered a read without it.
TEST(RolledBackLedger, AckIsNoProofUntilRollbackCheckCompletes) {
    Options options = Bench::default_options();
    options.auto_accept = false;
    Bench bench(3, Bench::voter_state(), Bench::bootstrapped_ledger(3), options);
    bench.deliver(event::View{RingId{NodeId(1), 4}, {NodeId(1)}});
    const EntryPtr entry = steady_state_write(2, 4);
    bench.receive(2, Propose{Epoch(4), {Epoch(0), Index(1)}, {entry}, Index(2), {}});
    bench.sync();
    const auto first = bench.take_sent<Ack>();
    ASSERT_FALSE(first.empty());
    EXPECT_TRUE(std::get<Ack>(first.back().message).may_have_forgotten);
    bench.connect_all_nodes();
    bench.receive(2, bench.peer_status());
    bench.receive(3, bench.peer_status());
    bench.receive(2, Heartbeat{Epoch(4), 1, {Epoch(4), Index(2)}, {}, {}, {}});
    bench.sync();
    const auto acks = bench.take_sent<Ack>();
    ASSERT_FALSE(acks.empty());
    EXPECT_FALSE(std::get<Ack>(acks.back().message).may_have_forgotten);
}

// A peer that knows about a rollback may be slower than the first candidate.
TEST(RolledBackLedger, VoteWaitsForReportsFromAllPeers) {
    Bench bench(3, Bench::voter_state(), Bench::bootstrapped_ledger(3));
    bench.connect_all_nodes();
    EXPECT_EQ(count_votes_granted_to(bench, 2, Epoch(5)), 0u);
    bench.receive(2, status_reporting(bench, kThisIncarnation, {}));
    bench.sync();
    EXPECT_TRUE(bench.take_sent<Vote>().empty()) << "node 3 may still report a rollback";
    bench.receive(3, status_reporting(bench, kThisIncarnation, {}));
    bench.sync();
    EXPECT_EQ(bench.take_sent<Vote>().size(), 1u);
}

TEST(RolledBackLedger, VoteStopsWaitingForSilentPeerAfterTimeout) {
    Bench bench(3, Bench::voter_state(), Bench::bootstrapped_ledger(3));
    bench.connect_all_nodes();
    bench.receive(2, status_reporting(bench, kThisIncarnation, {}));
    bench.sleep(1'100'000);
    EXPECT_EQ(count_votes_granted_to(bench, 2, Epoch(5)), 1u);
}

// A rollback also lowers the start number, and with it the incarnation number.
TEST(RolledBackLedger, LowerIncarnationIsAcceptedWhenItNamesReplacedOne) {
    Bench bench(3, Bench::voter_state(), Bench::bootstrapped_ledger(3));
    bench.connect_all_nodes();
    bench.receive(2, bench.peer_status(), 1'003);
    const uint64_t dropped = bench.view().messages_dropped;
    Status returned = bench.peer_status();
    bench.receive(2, returned, 902);
    EXPECT_EQ(bench.view().messages_dropped, dropped + 1)
        << "the message could be a delayed one from an earlier incarnation";
    // Node 2 learned this incarnation number from the STATUS of this node.
    returned.replaced_incarnation = Incarnation(1'003);
    bench.receive(2, returned, 902);
    bench.receive(2, returned, 902);
    EXPECT_EQ(bench.view().messages_dropped, dropped + 1);
    bench.receive(2, bench.peer_status(), 1'003);
    EXPECT_EQ(bench.view().messages_dropped, dropped + 2)
        << "incarnation 1003 was replaced by the rollback";
}

// A rolled-back node votes only when all voters are present. If one voter is lost for good, the
// cluster needs a manual recovery, and the status must show why.
TEST(RolledBackLedger, DoesNotCountTowardsMajorityWhileVoterIsMissing) {
    NodeState state = Bench::voter_state(1);
    Bench bench(3, state, Bench::bootstrapped_ledger(3));
    bench.deliver(event::View{RingId{NodeId(1), 4}, {NodeId(1), NodeId(2)}});
    bench.deliver(event::Quorum{true});
    Status status = bench.peer_status();
    status.rolled_back = true;
    bench.receive(2, status);
    bench.sleep(2'000'000);
    bench.receive(2, status);
    EXPECT_NE(describe(bench.availability().reason).find("node 2 (rolled back), node 3 (offline)"),
              std::string::npos)
        << describe(bench.availability().reason);
    bench.deliver(event::Recover{Token(1), false});
    const std::vector<Response> responses = bench.take_responses();
    ASSERT_EQ(responses.size(), 1u);
    EXPECT_EQ(responses[0].kind, ResponseKind::needs_force) << reason_of(responses[0]);
}

// A master elected by rolled-back nodes truncated entries that this node knew as stored. When this
// node later became master, it treated its own new entry at that index as stored.
TEST(RolledBackLedger, TruncationLowersStoredIndex) {
    NodeState state = Bench::voter_state(1);
    std::vector<EntryPtr> ledger = Bench::bootstrapped_ledger(3);
    for (uint64_t i = 2; i <= 5; ++i) ledger.push_back(entry_at(i, 1));
    Bench bench(3, state, ledger);
    bench.connect_all_nodes();
    bench.receive(2, Heartbeat{Epoch(2), 1, {Epoch(1), Index(5)}, {Index(2), Index(5)}, {}, {}});
    bench.sync();
    ASSERT_EQ(bench.view().stored, Index(5));
    bench.receive(
        3,
        Propose{Epoch(3), {Epoch(1), Index(3)}, {entry_at(4, 3, EntryKind::epoch)}, Index(4), {}});
    bench.sync();
    ASSERT_EQ(bench.view().last, (Position{Epoch(3), Index(4)}));
    EXPECT_EQ(bench.view().stored, Index(3));
}

// The copy was made when this node was the only voter, and restored after voters had been added.
// The node elected itself, and the others lost the writes that they had confirmed since.
TEST(RolledBackLedger, FormerSoleVoterDoesNotElectItself) {
    NodeState state = Bench::voter_state(3);
    Bench bench(3, state, Bench::bootstrapped_ledger(1));
    bench.deliver(event::View{RingId{NodeId(1), 4}, {NodeId(1), NodeId(2)}});
    bench.deliver(event::Connections{{NodeId(2)}});
    bench.deliver(event::Quorum{true});
    Status status = status_reporting(bench, kThisIncarnation, {Epoch(3), {Epoch(3), Index(9)}, {}});
    status.last = {Epoch(3), Index(9)};
    status.voters = {NodeId(1), NodeId(2)};
    for (int i = 0; i < 20; ++i) {
        bench.receive(2, status);
        bench.sleep(200'000);
        bench.sync();
        ASSERT_EQ(bench.view().role, Role::follower);
    }
    EXPECT_TRUE(bench.view().state.rolled_back);
    EXPECT_NE(describe(bench.availability().reason).find("node 1 (rolled back)"), std::string::npos)
        << describe(bench.availability().reason);
}

// A rolled-back voter may have an outdated list of voters, so the candidate checks that all voters
// are present.
TEST(RolledBackLedger, VoteCountsOnlyWhenAllVotersArePresent) {
    for (const bool are_all_present : {false, true}) {
        NodeState state = Bench::voter_state(1);
        Bench bench(3, state, Bench::bootstrapped_ledger(3));
        bench.connect_all_nodes();
        run_until_candidate(bench, are_all_present ? std::vector<uint32_t>{2, 3}
                                                   : std::vector<uint32_t>{2});
        bench.sync();
        const Epoch epoch = bench.view().state.ballot;
        ASSERT_EQ(bench.view().role, Role::candidate);
        bench.receive(2, Vote{epoch, true, epoch, Position(), true});
        bench.sync();
        EXPECT_EQ(bench.view().role, are_all_present ? Role::master : Role::candidate);
    }
}

// The peer used another ledger in between, which used to erase the progress recorded for its first
// ledger.
TEST(RolledBackLedger, ProgressIsRememberedWhilePeerUsesAnotherLedger) {
    Bench bench(3, Bench::voter_state(), Bench::bootstrapped_ledger(3));
    bench.connect_all_nodes();
    const auto receive_status = [&](uint64_t ledger, uint64_t incarnation, Epoch ballot) {
        Status status = bench.peer_status();
        status.ballot = ballot;
        bench.receive_from_incarnation(2, LedgerId(ledger), incarnation, status);
    };
    receive_status(102, 700, Epoch(9));
    receive_status(202, 600, Epoch(2));
    bench.take_all_sent();
    receive_status(102, 500, Epoch(3));
    bench.sleep(1'000'000);
    const auto statuses = bench.take_sent<Status>();
    ASSERT_FALSE(statuses.empty());
    const std::vector<PeerObservation>& observations =
        std::get<Status>(statuses.back().message).observations;
    const auto observation =
        std::find_if(observations.begin(), observations.end(),
                     [](const PeerObservation& k) { return k.ledger == LedgerId(102); });
    ASSERT_NE(observation, observations.end());
    EXPECT_EQ(observation->earlier_progress.ballot, Epoch(9));
}

// The node learns of its own higher ballot while a heartbeat response is waiting for a sync.
TEST(RolledBackLedger, PendingHeartbeatResponseIsDiscardedOnDetection) {
    NodeState state = Bench::voter_state(3);
    Bench bench(3, state, Bench::bootstrapped_ledger(3));
    bench.connect_all_nodes();
    bench.sync();
    bench.receive(2, Heartbeat{Epoch(4), 1, {Epoch(0), Index(1)}, {}, {}, {}}, 0, false);
    ASSERT_TRUE(bench.take_sent<HeartbeatResponse>().empty()) << "the ballot is not durable yet";
    bench.receive(3, status_reporting(bench, kThisIncarnation, {Epoch(9), {}, {}}));
    bench.sync();
    EXPECT_TRUE(bench.take_sent<HeartbeatResponse>().empty());
}

// When a virtual machine is rolled back with its memory, the process continues without a restart.
TEST(RolledBackLedger, ProcessExitsWhenPeerReportsHigherBallotOfSameIncarnation) {
    NodeState state = Bench::voter_state(3);
    Bench bench(3, state, Bench::bootstrapped_ledger(3));
    bench.connect_all_nodes();
    Status status = status_reporting(bench, kThisIncarnation, {});
    status.observations[0].current_progress.ballot = Epoch(3);
    bench.receive(2, status);
    status.observations[0].current_progress.ballot = Epoch(4);
    bench.receive(2, status);
    EXPECT_EQ(bench.exit_kind(), ExitKind::restart);
}

// After a rollback within one epoch, the ballot is unchanged and the node is still the master.
TEST(RolledBackLedger, MasterExitsWhenFollowerHasMoreEntriesOfItsEpoch) {
    const auto make_master = [](Bench& bench) {
        bench.become_master_of_three();
        bench.run_as_master(500'000, {2, 3});
        ASSERT_TRUE(bench.replica().is_master());
    };
    Bench by_ack(3, Bench::voter_state(1), Bench::bootstrapped_ledger(3));
    make_master(by_ack);
    const ReplicaView view = by_ack.view();
    by_ack.receive(2, Ack{view.state.ballot, next(view.last.index), next(view.last.index), {}});
    EXPECT_EQ(by_ack.exit_kind(), ExitKind::restart);
    Bench by_status(3, Bench::voter_state(1), Bench::bootstrapped_ledger(3));
    make_master(by_status);
    Status status = by_status.peer_status();
    status.ballot = view.state.ballot;
    status.last = view.last;
    by_status.receive(2, status);
    EXPECT_FALSE(by_status.exit_kind());
    status.last.index = next(view.last.index);
    by_status.receive(2, status);
    EXPECT_EQ(by_status.exit_kind(), ExitKind::restart);
}

// The node is already a candidate, and gets the vote of a node that missed the later entries.
TEST(RolledBackLedger, CandidateWithdrawsOnDetection) {
    NodeState state = Bench::voter_state(3);
    Bench bench(3, state, Bench::bootstrapped_ledger(3));
    bench.connect_all_nodes();
    run_until_candidate(bench, {3});
    ASSERT_EQ(bench.view().role, Role::candidate);
    const Epoch epoch = bench.view().state.ballot;
    Status rollback_report =
        status_reporting(bench, kThisIncarnation, {Epoch(3), {Epoch(3), Index(9)}, {}});
    rollback_report.last = {Epoch(3), Index(9)};
    bench.receive(2, rollback_report);
    bench.sync();
    bench.receive(3, Vote{epoch, true, epoch, Position()});
    bench.sync();
    EXPECT_NE(bench.view().role, Role::master);
    EXPECT_TRUE(bench.take_sent<VoteRequest>().empty());
}

// The node has already been elected. If it kept its EPOCH entry, its ledger would look like the
// most recent one and it would be elected again.
TEST(RolledBackLedger, MasterStepsDownAndRemovesEpochEntryOnDetection) {
    NodeState state = Bench::voter_state(3);
    Bench bench(3, state, Bench::bootstrapped_ledger(3));
    bench.connect_all_nodes();
    run_until_candidate(bench, {3});
    bench.sync();
    const Epoch epoch = bench.view().state.ballot;
    bench.receive(3, Vote{epoch, true, epoch, Position()});
    bench.sync();
    ASSERT_EQ(bench.view().role, Role::master);
    Status rollback_report =
        status_reporting(bench, kThisIncarnation, {Epoch(3), {Epoch(3), Index(9)}, {}});
    rollback_report.last = {Epoch(3), Index(9)};
    bench.receive(2, rollback_report);
    bench.sync();
    EXPECT_EQ(bench.view().role, Role::follower);
    EXPECT_EQ(bench.view().last.index, Index(1));
    bench.take_all_sent();
    for (int i = 0; i < 40; ++i) {
        bench.receive(2, rollback_report);
        bench.sleep(50'000);
        bench.sync();
    }
    EXPECT_TRUE(bench.take_sent<VoteRequest>().empty());
}

}  // namespace
}  // namespace assent
