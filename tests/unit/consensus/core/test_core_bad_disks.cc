// Tests of rules R23 and R24: the wait after a boot, and the evidence of confirmed entries.
#include <gtest/gtest.h>

#include "consensus/core/ledger_outline.h"
#include "replica_bench.h"

namespace assent {
namespace {

constexpr int64_t kOneSecondUs = 1'000'000;

// Node 1 is the only one of two nodes that runs, and the arbiter lists both as in sync.
struct BootedNodeTest : testing::Test {
    void boot(int64_t startup_wait_us) {
        NodeState state = Bench::voter_state(1);
        state.unverified = true;
        Options options = Bench::default_options();
        options.startup_wait_us = startup_wait_us;
        bench.emplace(2, state, Bench::ledger_with_arbiter(2, 1), options);
        bench->deliver(event::View{RingId{NodeId(1), 4}, {NodeId(1)}});
        bench->deliver(event::ArbiterConnection{"a", ArbiterId(7)});
        record.in_sync = {Epoch(1), 1, {kVoter1, kVoter2}};
    }
    Role run(int64_t us) {
        bench->deliver(event::Tick{});
        bench->run_with_arbiters(us, record);
        return bench->view().role;
    }
    // Returns whether node 1 votes for node 2, whose ledger ends at `last`.
    bool is_vote_granted(Epoch epoch, Position last) {
        VoteRequest request;
        request.epoch = epoch;
        request.last = request.outline.last = last;
        bench->take_all_sent();
        bench->receive(2, request);
        bench->sync();
        return std::ranges::any_of(bench->take_sent<Vote>(), [](const RoutedMessage& sent) {
            return std::get<Vote>(sent.message).granted;
        });
    }
    Status make_peer_status(Epoch ballot, Position last) const {
        Status status = bench->peer_status();
        status.ballot = ballot;
        status.last = last;
        status.voters = {NodeId(1), NodeId(2)};
        return status;
    }

    std::optional<Bench> bench;
    ArbiterRecord record;
};

TEST_F(BootedNodeTest, StartsAloneOnlyAfterWait) {
    boot(5 * kOneSecondUs);
    EXPECT_EQ(run(4 * kOneSecondUs), Role::follower);
    EXPECT_EQ(bench->replica().availability().reason.code, ReasonCode::awaiting_voters_after_boot);
    EXPECT_EQ(run(4 * kOneSecondUs), Role::master);
    EXPECT_FALSE(bench->view().state.unverified);
}

TEST_F(BootedNodeTest, WaitsForPeerThatHasReportedLaterEntriesAndFailed) {
    boot(12 * kOneSecondUs);
    bench->connect_all_nodes();
    bench->receive(2, make_peer_status(Epoch(1), {Epoch(1), Index(9)}));
    bench->deliver(event::View{RingId{NodeId(1), 12}, {NodeId(1)}});
    EXPECT_EQ(run(10 * kOneSecondUs), Role::follower);
    EXPECT_EQ(run(6 * kOneSecondUs), Role::master);
}

TEST_F(BootedNodeTest, EmptyLedgerReportsItsWait) {
    NodeState state = Bench::voter_state(1);
    state.unverified = true;
    bench.emplace(3, state);
    bench->connect_all_nodes();
    EXPECT_EQ(bench->availability().reason.code, ReasonCode::awaiting_voters_after_boot);
}

TEST_F(BootedNodeTest, AdoptsBallotAndVotesOnlyForLedgerOfFirstReport) {
    boot(kMaxStartupWaitUs);
    bench->connect_all_nodes();
    bench->receive(2, make_peer_status(Epoch(5), {Epoch(1), Index(9)}));
    EXPECT_EQ(bench->view().state.ballot, Epoch(5));
    EXPECT_EQ(run(2 * kOneSecondUs), Role::follower);
    EXPECT_FALSE(is_vote_granted(Epoch(6), {Epoch(1), Index(8)}));
    EXPECT_TRUE(is_vote_granted(Epoch(7), {Epoch(1), Index(9)}));
}

TEST_F(BootedNodeTest, IgnoresStatusThatMayPredateBoot) {
    boot(kMaxStartupWaitUs);
    bench->connect_all_nodes();
    Status status = make_peer_status(Epoch(1), {Epoch(1), Index(3)});
    status.observations.clear();
    bench->receive(2, status);
    run(2 * kOneSecondUs);
    EXPECT_FALSE(is_vote_granted(Epoch(2), status.last));
}

TEST_F(BootedNodeTest, WaitsForOperatorIfArbiterKnowsLaterConfirmedWrite) {
    boot(kOneSecondUs);
    record.confirmed = {{Epoch(1), Index(9)}, 0};
    EXPECT_EQ(run(10 * kOneSecondUs), Role::follower);
    EXPECT_TRUE(bench->status().lacks_confirmed_writes);
    EXPECT_EQ(bench->view().state.known_confirmed, record.confirmed);

    bench->deliver(event::AcceptLoss{Token(1), false});
    EXPECT_EQ(bench->take_responses().at(0).kind, ResponseKind::needs_force);
    EXPECT_EQ(run(2 * kOneSecondUs), Role::follower);

    bench->deliver(event::AcceptLoss{Token(2), true});
    EXPECT_EQ(run(3 * kOneSecondUs), Role::master);
}

TEST_F(BootedNodeTest, OutdatedNodeReportsNoLossWhilePeerHasNotReported) {
    boot(kOneSecondUs);
    record.in_sync.voter_ids = {kVoter2};
    record.confirmed = {{Epoch(1), Index(9)}, 0};
    bench->deliver(event::View{RingId{NodeId(1), 8}, {NodeId(1), NodeId(2)}});
    run(3 * kOneSecondUs);
    EXPECT_FALSE(bench->status().lacks_confirmed_writes);
}

TEST_F(BootedNodeTest, RefusesForcedRecoveryDuringWait) {
    boot(kMaxStartupWaitUs);
    run(2 * kOneSecondUs);
    bench->deliver(event::Recover{Token(1), false});
    EXPECT_EQ(bench->take_responses().at(0).kind, ResponseKind::refused);
}

TEST_F(BootedNodeTest, ForcedRecoveryIgnoresNewerLedgerThatLacksConfirmedWrite) {
    boot(kOneSecondUs);
    bench->connect_all_nodes();
    Status status = make_peer_status(Epoch(5), {Epoch(5), Index(9)});
    status.missing = {bench->view().last, 0};
    bench->receive(2, status);
    bench->deliver(event::Recover{Token(1), false});
    EXPECT_EQ(bench->take_responses().at(0).kind, ResponseKind::needs_force);
}

// A candidate that has only the older entry must learn why this node refuses to vote.
TEST_F(BootedNodeTest, ReportsNewestMissingEntry) {
    boot(kOneSecondUs);
    bench->connect_all_nodes();
    Status status = make_peer_status(Epoch(1), {Epoch(1), Index(9)});
    status.confirmed = {status.last, 0};
    status.outline = {status.last, {{Epoch(1), Index(2)}}, {}};
    bench->receive(2, status);
    record.confirmed = {{Epoch(2), Index(12)}, 0};
    run(2 * kOneSecondUs);
    EXPECT_EQ(bench->view().state.known_confirmed, record.confirmed);
    EXPECT_TRUE(bench->status().lacks_confirmed_writes);
}

// Node 1 has a new disk, on which it has received all entries, and node 2 was then reverted.
struct NewDiskTest : BootedNodeTest {
    NewDiskTest() {
        NodeState state = Bench::voter_state(1);
        state.ledger = LedgerId(1'101);
        bench.emplace(2, state, Bench::ledger_with_arbiter(2, 1));
        bench->connect_all_nodes();
        bench->deliver(event::ArbiterConnection{"a", ArbiterId(7)});
        record.in_sync = {Epoch(1), 1, {kVoter2}};
        status = make_peer_status(Epoch(1), {Epoch(1), Index(2)});
        status.observations[0].ledger = state.ledger;
    }
    Status status;
};

TEST_F(NewDiskTest, AsksForForcedRecovery) {
    bench->receive(2, status);
    run(2 * kOneSecondUs);
    const Reason reason = bench->replica().availability().reason;
    EXPECT_EQ(reason.code, ReasonCode::non_voter_is_ahead);
    EXPECT_EQ(reason.node, NodeId(1));
}

TEST_F(NewDiskTest, RefusesToAcceptLossBecauseItCannotBeElected) {
    record.confirmed = status.missing = {{Epoch(1), Index(9)}, 0};
    bench->receive(2, status);
    run(2 * kOneSecondUs);
    bench->deliver(event::AcceptLoss{Token(1), true});
    const std::vector<Response> responses = bench->take_responses();
    ASSERT_EQ(responses.size(), 1u);
    EXPECT_EQ(responses[0].detail->code, ReasonCode::non_voter_is_ahead);
}

// Returns a ledger of `nodes` voters and an arbiter, with a joint configuration that leads to
// `voters`.
std::vector<EntryPtr> make_ledger_with_voter_change(uint32_t nodes, std::vector<Voter> voters) {
    std::vector<EntryPtr> ledger = Bench::ledger_with_arbiter(nodes, 1);
    auto joint = std::make_shared<Config>(*ledger[0]->config);
    joint->outgoing = std::exchange(joint->voters, std::move(voters));
    joint->outgoing_arbitration = joint->arbitration;
    const auto entry = entry_at(4, 1, EntryKind::config);
    entry->config = std::move(joint);
    ledger.push_back(entry);
    return ledger;
}

// Without the arbiter, the old voters have no quorum, and no master could verify its record.
TEST_F(BootedNodeTest, VerifiesArbiterWhileNodeWithNewDiskBecomesVoter) {
    for (const uint32_t replaced : {1, 2}) {
        NodeState state = Bench::voter_state(1);
        std::vector<Voter> voters{{NodeId(1), LedgerId(101), 1}, {NodeId(2), LedgerId(102), 1}};
        voters[replaced - 1].ledger = LedgerId(1'100 + replaced);
        state.ledger = voters[0].ledger;
        bench.emplace(2, state, make_ledger_with_voter_change(2, voters));
        if (replaced == 2) bench->replace_disk(2);
        bench->connect_all_nodes();
        bench->deliver(event::ArbiterConnection{"a", ArbiterId(7)});
        Status status = make_peer_status(Epoch(1), {Epoch(1), Index(3)});
        status.observations[0].ledger = state.ledger;
        bool has_proved_quorum = false;
        for (int round = 0; round < 20; ++round) {
            bench->receive(2, status);
            bench->sleep(100'000);
            for (const OutgoingArbiterRequest& request : bench->take_arbiter_requests()) {
                has_proved_quorum |= request.requester.has_proved_quorum;
                bench->deliver(
                    event::ArbiterResponse{"a", request.id, false, {}, /*is_waiting=*/true});
            }
        }
        EXPECT_TRUE(has_proved_quorum) << "node " << replaced << " has the new disk";
    }
}

TEST_F(BootedNodeTest, NodeThatCannotCampaignKeepsPollingWaitingArbiter) {
    bench.emplace(4, Bench::voter_state(1), Bench::ledger_with_arbiter(4, 1));
    bench->deliver(event::View{RingId{NodeId(1), 4}, {NodeId(1)}});
    bench->deliver(event::ArbiterConnection{"a", ArbiterId(7)});
    int last_polled_second = 0;
    for (int second = 1; second <= 20; ++second) {
        bench->sleep(kOneSecondUs);
        for (const OutgoingArbiterRequest& request : bench->take_arbiter_requests()) {
            last_polled_second = second;
            bench->deliver(event::ArbiterResponse{"a", request.id, false, {}, /*is_waiting=*/true});
        }
    }
    EXPECT_GT(last_polled_second, 15);
}

TEST_F(BootedNodeTest, RemovedVoterWithMostRecentLedgerMayAcceptLoss) {
    std::vector<EntryPtr> ledger =
        make_ledger_with_voter_change(2, {{NodeId(2), LedgerId(102), 1}});
    auto config = std::make_shared<Config>(*ledger.back()->config);
    config->outgoing.clear();
    config->outgoing_arbitration = {};
    config->arbitration = {};
    const auto entry = entry_at(5, 1, EntryKind::config);
    entry->config = std::move(config);
    ledger.push_back(entry);
    bench.emplace(2, Bench::voter_state(1), ledger);
    bench->connect_all_nodes();
    Status status = make_peer_status(Epoch(1), {Epoch(1), Index(3)});
    status.rolled_back = true;
    status.missing = {{Epoch(1), Index(9)}, 0};
    bench->receive(2, status);
    bench->deliver(event::AcceptLoss{Token(1), false});
    EXPECT_EQ(bench->take_responses().at(0).kind, ResponseKind::needs_force);
}

TEST_F(BootedNodeTest, RolledBackEmptyLedgerVotesOnceAllListedNodesHaveReported) {
    NodeState state = Bench::voter_state(1);
    state.rolled_back = true;
    bench.emplace(3, state);
    bench->connect_all_nodes();
    const Position last{Epoch(1), Index(9)};
    bench->receive(2, make_peer_status(Epoch(1), last));
    run(2 * kOneSecondUs);
    EXPECT_FALSE(is_vote_granted(Epoch(2), last));
    bench->receive(3, make_peer_status(Epoch(1), last));
    EXPECT_FALSE(is_vote_granted(Epoch(3), {Epoch(1), Index(8)}));
    EXPECT_TRUE(is_vote_granted(Epoch(4), last));
}

TEST_F(BootedNodeTest, RolledBackNodeVotesForNewDiskOnlyIfThatHasBecomeVoter) {
    NodeState state = Bench::voter_state(1);
    state.rolled_back = true;
    bench.emplace(2, state, Bench::bootstrapped_ledger(2));
    bench->replace_disk(2);
    bench->connect_all_nodes();
    Status status = make_peer_status(Epoch(1), {Epoch(1), Index(9)});
    status.voters = {NodeId(1)};
    bench->receive(2, status);
    run(2 * kOneSecondUs);
    EXPECT_FALSE(is_vote_granted(Epoch(2), status.last));
    bench->receive(2, make_peer_status(Epoch(1), status.last));
    EXPECT_TRUE(is_vote_granted(Epoch(3), status.last));
}

TEST_F(BootedNodeTest, AdvisesRecoveryIfMostRecentLedgerCannotBeElected) {
    NodeState state = Bench::voter_state(1);
    state.unverified = true;
    bench.emplace(5, state, Bench::bootstrapped_ledger(5));
    bench->replace_disk(5);
    bench->connect_all_nodes();
    for (const uint32_t node : {3, 4, 5}) bench->receive(node, make_peer_status(Epoch(1), {}));
    Status status = make_peer_status(Epoch(1), {Epoch(1), Index(9)});
    status.rolled_back = true;
    bench->receive(2, status);
    EXPECT_EQ(bench->availability().reason.code, ReasonCode::rollback_needs_all_nodes);
}

// Three of four nodes are present, but the rolled-back one cannot vote without the fourth voter.
TEST_F(BootedNodeTest, NamesWaitingArbiterThatMustReplaceRolledBackVoter) {
    bench.emplace(4, Bench::voter_state(1), Bench::ledger_with_arbiter(4, 1));
    bench->replace_disk(4);
    bench->connect_all_nodes();
    Status status = make_peer_status(Epoch(1), {Epoch(1), Index(3)});
    for (const uint32_t node : {3, 4}) bench->receive(node, status);
    status.rolled_back = true;
    bench->receive(2, status);
    bench->deliver(event::ArbiterConnection{"a", ArbiterId(7)});
    const uint64_t id = bench->take_arbiter_requests().back().id;
    bench->deliver(event::ArbiterResponse{"a", id, false, {}, /*is_waiting=*/true});
    EXPECT_EQ(bench->availability().reason.code, ReasonCode::arbiters_booting);
}

// Node 1 is the master of three voters, and has inherited the undecided write at index 2. Its
// application rejects that write.
struct InheritedWriteTest : testing::Test {
    InheritedWriteTest() {
        std::vector<EntryPtr> ledger = Bench::bootstrapped_ledger(3);
        ledger.push_back(entry_at(2, 1));
        Options options = Bench::options_with_application();
        options.startup_wait_us = 5 * kOneSecondUs;
        bench.emplace(3, Bench::voter_state(1), ledger, options, /*accepted=*/Index(1));
        epoch = bench->start_election();
        bench->receive(2, Vote{epoch, true, epoch, {Epoch(1), Index(2)}});
        bench->sync();
        bench->deliver(event::PrepareResults{{}, {{Index(2), "no"}}});
    }
    Ack make_rejection(bool may_have_forgotten) const {
        Ack ack{epoch, Index(3), Index(1), {{Index(2), "no"}}};
        ack.may_have_forgotten = may_have_forgotten;
        return ack;
    }
    // Repeats the followers' ACKs for `us`, and returns whether the master has appended a CANCEL.
    bool is_cancelled_within(int64_t us, const std::map<uint32_t, Ack>& acks) {
        for (; us > 0; us -= 100'000) {
            bench->run_as_master(100'000, {});
            for (const auto& [node, ack] : acks) {
                bench->receive(node, HeartbeatResponse{epoch, bench->last_heartbeat_id()});
                bench->receive(node, ack);
            }
        }
        EXPECT_EQ(bench->view().role, Role::master);
        return bench->view().last.index > Index(3);
    }

    std::optional<Bench> bench;
    Epoch epoch;
};

TEST_F(InheritedWriteTest, IsCancelledIfNoVoterRemembersAnAcceptance) {
    EXPECT_TRUE(
        is_cancelled_within(kOneSecondUs, {{2, make_rejection(true)}, {3, make_rejection(true)}}));
}

TEST_F(InheritedWriteTest, IsNeverCancelledIfBootedVoterAndAcceptorCouldBeQuorum) {
    const Ack acceptance{epoch, Index(3), Index(3), {}};
    EXPECT_FALSE(
        is_cancelled_within(20 * kOneSecondUs, {{2, make_rejection(true)}, {3, acceptance}}));
    EXPECT_FALSE(bench->availability().can_read);
    EXPECT_TRUE(is_cancelled_within(kOneSecondUs, {{2, make_rejection(false)}, {3, acceptance}}));
}

// The write may have been confirmed before the disks were reverted, and can still be accepted.
TEST_F(InheritedWriteTest, DelaysReadsIfAllVotersMayHaveForgottenAcceptances) {
    Ack undecided{epoch, Index(3), Index(1), {}};
    undecided.may_have_forgotten = true;
    EXPECT_FALSE(is_cancelled_within(kOneSecondUs, {{2, undecided}, {3, undecided}}));
    EXPECT_FALSE(bench->availability().can_read);
    undecided.may_have_forgotten = false;
    EXPECT_FALSE(is_cancelled_within(kOneSecondUs, {{2, undecided}, {3, undecided}}));
    EXPECT_TRUE(bench->availability().can_read);
}

TEST_F(InheritedWriteTest, IsCancelledWithoutAbsentVoterOnlyAfterWait) {
    bench->receive(2, bench->peer_status());
    EXPECT_FALSE(is_cancelled_within(3 * kOneSecondUs, {{2, make_rejection(true)}}));
    EXPECT_TRUE(is_cancelled_within(5 * kOneSecondUs, {{2, make_rejection(true)}}));
}

// The node can quarantine its history only while it follows the other master.
TEST(ForkedEpochTest, DeposedMasterFollowsOtherMasterOfSameEpoch) {
    Bench bench(3);
    bench.become_master_of_three();
    const Epoch epoch = bench.view().state.ballot;
    Status status = bench.peer_status();
    status.confirmed = {{epoch, Index(9)}, 0};
    bench.receive(2, status);
    ASSERT_EQ(bench.view().role, Role::follower);
    bench.receive(2, Heartbeat{epoch, 1, {epoch, Index(9)}, {}, {}, {}});
    EXPECT_EQ(bench.view().master, NodeId(2));
}

// The master's outline appears to contain the confirmed write of this node.
TEST(ForkedEpochTest, LedgerIsQuarantinedOnlyAfterMasterHasRecordedHiddenLoss) {
    std::vector<EntryPtr> ledger = Bench::bootstrapped_ledger(3);
    ledger.push_back(entry_at(2, 1, EntryKind::epoch));
    const auto write = entry_at(3, 1);
    write->digest = 31;
    ledger.push_back(write);
    NodeState state = Bench::voter_state(1);
    state.known_confirmed = {write->position(), 0};
    auto successor = entry_at(4, 1);
    successor->announced = {Index(3), Index(3)};
    ledger.push_back(successor);
    Bench bench(3, state, ledger);
    bench.connect_all_nodes();

    const Position epoch_entry{Epoch(2), Index(4), 42};
    Status status = bench.peer_status();
    status.ballot = status.master_epoch = Epoch(2);
    status.master = NodeId(2);
    status.last = epoch_entry;
    status.epoch_digest = epoch_entry.digest;
    status.outline = {epoch_entry, {{Epoch(1), Index(2)}, {Epoch(2), Index(4), 42}}, {}};
    const auto report = [&] {
        bench.receive(
            2,
            Heartbeat{Epoch(2), 1, epoch_entry, {Index(4), Index(4)}, {}, {}, true, epoch_entry});
        bench.receive(2, Propose{Epoch(2), {Epoch(1), Index(3), 32}, {}, Index(4), {}});
        for (const uint32_t node : {2, 3}) bench.receive(node, status);
        bench.sleep(100'000);
        bench.sync();
    };
    report();
    report();
    EXPECT_FALSE(bench.exit_kind());
    status.outline.lost = {state.known_confirmed};
    report();
    EXPECT_EQ(bench.exit_kind(), ExitKind::quarantine);
}

// A ledger with the entries 2 to 5 of epoch 1, and 6 to 7 of epoch 3.
LedgerOutline make_sample_outline() {
    return {{Epoch(3), Index(7)}, {{Epoch(1), Index(2), 11}, {Epoch(3), Index(6), 33}}, {}};
}

TEST(LedgerOutlineTest, HigherEpochDoesNotImplyThatEntryIsPresent) {
    LedgerOutline outline = make_sample_outline();
    EXPECT_TRUE(outline.contains({{Epoch(1), Index(5)}, 11}));
    EXPECT_TRUE(outline.lacks({{Epoch(1), Index(6)}, 11}));
    EXPECT_TRUE(outline.lacks({{Epoch(2), Index(6)}, 22}));
    EXPECT_TRUE(outline.lacks({{Epoch(3), Index(7)}, 34})) << "the epoch was used twice";

    outline.lost = {{{Epoch(1), Index(8)}, 11}};
    EXPECT_FALSE(outline.is_behind({{Epoch(1), Index(8)}, 11}));
    EXPECT_TRUE(outline.is_behind({{Epoch(1), Index(9)}, 11}));
}

TEST(ArbiterRulesTest, ConfirmedEntryDisqualifiesButNeverQualifies) {
    ArbiterRecord record;
    record.in_sync = {Epoch(3), 1, {kVoter2}, 33};
    const ArbiterVoteRequest vote{Epoch(4), kVoter1, {kVoter1}, Epoch(3)};
    const ArbiterRequester requester{make_sample_outline()};
    ASSERT_TRUE(advance_confirmed_entry(record, {{Epoch(3), Index(7)}, 33}, 33));
    EXPECT_FALSE(is_disqualified(record, vote, requester, false));
    EXPECT_FALSE(would_grant_vote(record, vote));

    EXPECT_FALSE(advance_confirmed_entry(record, {{Epoch(4), Index(9)}, 44}, 44));
    ASSERT_TRUE(advance_confirmed_entry(record, {{Epoch(3), Index(8)}, 33}, 33));
    EXPECT_TRUE(is_disqualified(record, vote, requester, false));
    EXPECT_TRUE(is_disqualified(record, InSyncSet{Epoch(4), 1, {kVoter1}}, requester, false));
}

TEST(ArbiterRulesTest, WaitingArbiterTrustsOnlyMasterWithProvedQuorum) {
    const InSyncSet set{Epoch(3), 1, {kVoter1, kVoter2}};
    EXPECT_TRUE(is_disqualified({}, set, {.outline = {}, .has_proved_quorum = false}, true));
    EXPECT_FALSE(is_disqualified({}, set, {.outline = {}, .has_proved_quorum = true}, true));
    EXPECT_FALSE(is_disqualified({}, ArbiterQuery{}, {}, true));
}

}  // namespace
}  // namespace assent
