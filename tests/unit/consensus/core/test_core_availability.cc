// Tests of the write availability that a node reports, and of when it refuses writes.
#include <gtest/gtest.h>

#include "replica_bench.h"

namespace assent {
namespace {

class AvailabilityTest : public testing::Test {
  protected:
    // Makes this node the master of three healthy nodes.
    void SetUp() override {
        bench_.become_master_of_three();
        bench_.deliver(event::Connections{{NodeId(2), NodeId(3)}});
        run_for(300'000);
        ASSERT_EQ(describe(bench_.availability().reason), "");
    }
    void run_for(int64_t us, const std::vector<uint32_t>& responding_nodes = {2, 3}) {
        bench_.run_as_master(us, responding_nodes);
    }
    Status status_with_application(AppState state) {
        Status status = bench_.peer_status();
        status.connections = {NodeId(1), NodeId(2), NodeId(3)};
        status.application = state;
        return status;
    }
    // Submits a write. Returns the kind of an immediate refusal, or `confirmed` if the write was
    // proposed.
    ResponseKind write() {
        bench_.take_responses();
        const Index last = bench_.view().last.index;
        bench_.deliver(event::Submit{Token(++sequence_), {Index(1), 5}, sequence_, sequence_, "x"});
        bench_.deliver(event::Flush{});
        const std::vector<Response> responses = bench_.take_responses();
        EXPECT_EQ(bench_.view().last.index > last, responses.empty());
        return responses.empty() ? ResponseKind::confirmed : responses[0].kind;
    }
    status::Participant get_voter(uint32_t node) { return bench_.status().voters.at(node - 1); }

    Bench bench_{3};
    uint64_t sequence_ = 0;
};

TEST_F(AvailabilityTest, ReportsToleratedFailuresAndCriticalNodes) {
    EXPECT_TRUE(bench_.availability().can_write);
    EXPECT_EQ(bench_.availability().tolerated_failures, 1u);
    EXPECT_TRUE(bench_.availability().critical_nodes.empty());
    bench_.receive(3, status_with_application(AppState::absent));
    EXPECT_TRUE(bench_.availability().can_write);
    EXPECT_EQ(bench_.availability().tolerated_failures, 0u);
    EXPECT_EQ(bench_.availability().critical_nodes, (std::vector{NodeId(1), NodeId(2)}));
    EXPECT_EQ(get_voter(3).health, status::Health::absent);
}

// Such a voter acknowledges writes, but may refuse to elect a successor (rules R15 and R23).
TEST_F(AvailabilityTest, VoterThatDistrustsItsDiskDoesNotCount) {
    for (bool Status::*doubt : {&Status::rolled_back, &Status::is_unverified}) {
        Status status = status_with_application(AppState::healthy);
        for (const bool is_doubted : {true, false}) {
            status.*doubt = is_doubted;
            bench_.receive(3, status);
            EXPECT_EQ(bench_.availability().tolerated_failures, 0u);
            EXPECT_NE(describe(bench_.availability().tolerance_reason), "");
            bench_.receive(2, status);
            EXPECT_TRUE(bench_.availability().can_write);
            EXPECT_EQ(bench_.availability().tolerated_failures, is_doubted ? 0u : 1u);
        }
    }
}

// The quorum is three of five votes, and two of the votes belong to corosync's quorum device.
TEST_F(AvailabilityTest, AllNodesAreCriticalWhileQuorumDeviceIsDown) {
    event::NodeList list{{{NodeId(1), 1}, {NodeId(2), 1}, {NodeId(3), 1}}, 2};
    bench_.deliver(list);
    EXPECT_TRUE(bench_.availability().can_write);
    EXPECT_EQ(bench_.availability().tolerated_failures, 0u);
    EXPECT_EQ(bench_.availability().critical_nodes.size(), 3u);
    list.missing_device_votes = 0;
    bench_.deliver(list);
    EXPECT_EQ(bench_.availability().tolerated_failures, 1u);
}

// The master refuses new writes once a majority of the disks is nearly full.
TEST_F(AvailabilityTest, NodeWithLowDiskReducesToleratedFailures) {
    Status status = status_with_application(AppState::healthy);
    status.disk_low = true;
    bench_.receive(3, status);
    EXPECT_TRUE(bench_.availability().can_write);
    EXPECT_EQ(bench_.availability().tolerated_failures, 0u);
    EXPECT_EQ(bench_.availability().critical_nodes, (std::vector{NodeId(1), NodeId(2)}));
}

TEST_F(AvailabilityTest, WritesAreRefusedAfterGracePeriodWithoutApplications) {
    bench_.receive(2, status_with_application(AppState::absent));
    bench_.receive(3, status_with_application(AppState::hung));
    EXPECT_FALSE(bench_.availability().can_write);
    EXPECT_TRUE(bench_.availability().can_read);
    EXPECT_EQ(describe(bench_.availability().reason),
              "no majority of the applications accepts writes: node 2 (absent), node 3 (hung)");
    EXPECT_EQ(write(), ResponseKind::confirmed) << "the applications may only be restarting";
    run_for(2'100'000);
    EXPECT_TRUE(bench_.replica().availability().refuses_requests);
    EXPECT_EQ(write(), ResponseKind::no_majority);
    bench_.receive(2, status_with_application(AppState::healthy));
    EXPECT_TRUE(bench_.availability().can_write);
    EXPECT_EQ(write(), ResponseKind::confirmed);
}

// Node 2 rejects a write and the application of node 3 is absent, so the write stays undecided and
// blocks all later writes.
TEST_F(AvailabilityTest, UndecidableWriteMakesClusterUnavailable) {
    bench_.receive(3, status_with_application(AppState::absent));
    EXPECT_EQ(write(), ResponseKind::confirmed);
    bench_.sync();
    const ReplicaView view = bench_.view();
    const Index stuck = view.last.index;
    for (int i = 0; i < 25; ++i) {
        run_for(100'000, {});
        bench_.receive(2, HeartbeatResponse{view.state.ballot, bench_.last_heartbeat_id()});
        bench_.receive(2, Ack{view.state.ballot, stuck, prior(stuck), {{stuck, "no"}}});
    }
    EXPECT_EQ(get_voter(2).health, status::Health::rejecting);
    EXPECT_FALSE(bench_.availability().can_write);
    EXPECT_EQ(write(), ResponseKind::no_majority);
}

// Node 2 rejects an inherited write that an earlier master may have confirmed with the acceptance
// of node 3, which is absent.
TEST(AvailabilityReason, NamesInheritedWriteThatCannotBeDecided) {
    std::vector<EntryPtr> ledger = Bench::bootstrapped_ledger(3);
    ledger.push_back(entry_at(2, 1));
    Options options = Bench::default_options();
    options.auto_accept = false;
    NodeState state = Bench::voter_state(1);
    Bench bench(3, state, ledger, options);
    const Epoch epoch = bench.start_election();
    bench.receive(2, Vote{epoch, true, epoch, {Epoch(1), Index(2)}});
    bench.sync();
    ASSERT_EQ(bench.view().role, Role::master);
    bench.deliver(event::Connections{{NodeId(2), NodeId(3)}});
    bench.deliver(event::PrepareResults{{Index(2)}, {}});
    bench.deliver(event::View{{NodeId(1), 8}, {NodeId(1), NodeId(2)}});
    for (int i = 0; i < 10; ++i) {
        bench.run_as_master(100'000, {});
        bench.receive(2, HeartbeatResponse{epoch, bench.last_heartbeat_id()});
        bench.receive(2, Ack{epoch, bench.view().last.index, Index(1), {{Index(2), "no"}}});
    }
    EXPECT_NE(describe(bench.availability().reason)
                  .find("node 2 (rejecting), node 3 (offline); the write at index 2 may have "
                        "been confirmed by an earlier master"),
              std::string::npos)
        << describe(bench.availability().reason);
}

// One rejecting application has no effect. A rejecting majority cancels every write, but the master
// still proposes each one.
TEST_F(AvailabilityTest, RejectingMajorityIsReportedButWritesAreStillProposed) {
    bench_.receive(2, status_with_application(AppState::rejecting));
    EXPECT_TRUE(bench_.availability().can_write);
    bench_.receive(3, status_with_application(AppState::rejecting));
    EXPECT_FALSE(bench_.availability().can_write);
    EXPECT_TRUE(bench_.availability().can_read);
    run_for(5'000'000);
    EXPECT_FALSE(bench_.replica().availability().refuses_requests);
    EXPECT_EQ(write(), ResponseKind::confirmed);
    bench_.receive(3, status_with_application(AppState::healthy));
    EXPECT_TRUE(bench_.availability().can_write);
}

TEST_F(AvailabilityTest, VoterWithNewLedgerCountsAsAbsent) {
    bench_.receive_from_incarnation(3, LedgerId(999), 9'000,
                                    status_with_application(AppState::healthy));
    EXPECT_FALSE(get_voter(3).is_present);
    EXPECT_EQ(get_voter(3).health, status::Health::different_ledger);
    EXPECT_EQ(bench_.availability().tolerated_failures, 0u);
}

TEST_F(AvailabilityTest, SilentOrStalledNodeDoesNotCount) {
    run_for(700'000, {2});
    EXPECT_EQ(get_voter(3).health, status::Health::silent);
    EXPECT_TRUE(bench_.availability().can_write);
    EXPECT_EQ(write(), ResponseKind::confirmed);
    bench_.sync();
    const ReplicaView view = bench_.view();
    // Node 2 answers heartbeats but acknowledges nothing, as if its disk had stalled.
    for (int i = 0; i < 12; ++i) {
        run_for(100'000, {});
        bench_.receive(2, HeartbeatResponse{view.state.ballot, bench_.last_heartbeat_id()});
    }
    EXPECT_EQ(get_voter(2).health, status::Health::slow);
    EXPECT_FALSE(bench_.availability().can_write);
    bench_.deliver(event::Connections{});
    EXPECT_EQ(get_voter(2).health, status::Health::no_link);
}

TEST_F(AvailabilityTest, MasterSendsAvailabilityInStatus) {
    bench_.take_sent<Status>();
    bench_.receive(2, status_with_application(AppState::diverged));
    bench_.receive(3, status_with_application(AppState::absent));
    bench_.sleep(50'000);
    const std::vector<RoutedMessage> statuses = bench_.take_sent<Status>();
    ASSERT_FALSE(statuses.empty());
    EXPECT_EQ(std::get<Status>(statuses.back().message).availability,
              bench_.replica().availability());
    EXPECT_NE(
        describe(bench_.replica().availability().reason).find("node 2 (diverged), node 3 (absent)"),
        std::string::npos);
}

// Tests of the availability that a follower reports.

class FollowerAvailability : public testing::Test {
  protected:
    FollowerAvailability() {
        bench_.connect_all_nodes();
        bench_.receive(2, Heartbeat{Epoch(1), 1, {Epoch(0), Index(1)}, {}});
        bench_.sync();
    }
    Status master_status(WriteAvailability availability) {
        Status status = bench_.peer_status();
        status.master = NodeId(2);
        status.master_epoch = status.ballot = Epoch(1);
        status.connections = {NodeId(1), NodeId(3)};
        status.availability = std::move(availability);
        return status;
    }
    Bench bench_{3, Bench::voter_state(), Bench::bootstrapped_ledger(3)};
};

TEST_F(FollowerAvailability, MirrorsReportOfMaster) {
    bench_.deliver(event::Connections{{NodeId(2)}});
    EXPECT_FALSE(bench_.availability().can_write) << "the master has not sent a STATUS yet";
    const WriteAvailability unavailable{false, true,  {ReasonCode::applications_unavailable},
                                        true,  false, 0,
                                        {}};
    bench_.receive(2, master_status(unavailable));
    EXPECT_EQ(bench_.availability(), unavailable);
    bench_.receive(2, master_status({true, true, {}, false, false, 1, {}}));
    EXPECT_TRUE(bench_.availability().can_write);
    EXPECT_EQ(bench_.availability().tolerated_failures, 1u);
}

TEST_F(FollowerAvailability, RequiresConnectionToMasterInBothDirections) {
    bench_.deliver(event::Connections{});
    bench_.receive(2, master_status({true, true, {}, false, false, 1, {}}));
    EXPECT_FALSE(bench_.availability().can_write);
    EXPECT_NE(describe(bench_.availability().reason)
                  .find("no connection between this node and the master, node 2"),
              std::string::npos);
    bench_.deliver(event::Connections{{NodeId(2)}});
    EXPECT_TRUE(bench_.availability().can_write);
    Status one_way = master_status({true, true, {}, false, false, 1, {}});
    one_way.connections = {NodeId(3)};
    bench_.receive(2, one_way);
    EXPECT_FALSE(bench_.availability().can_write);
}

TEST_F(FollowerAvailability, ReportsBrokenLinkBetweenPeers) {
    bench_.deliver(event::Connections{{NodeId(2), NodeId(3)}});
    bench_.receive(2, master_status({}));
    Status third = bench_.peer_status();
    third.connections = {NodeId(1), NodeId(2)};
    bench_.receive(3, third);
    EXPECT_TRUE(bench_.status().dead_paths.empty());
    third.connections = {NodeId(1)};
    bench_.receive(3, third);
    EXPECT_EQ(bench_.status().dead_paths, (std::vector{std::pair(2u, 3u)}));
    // An unreachable node does not count as a broken link.
    bench_.deliver(event::Connections{{NodeId(2)}});
    EXPECT_TRUE(bench_.status().dead_paths.empty());
}

// Any node can report the snapshot progress of a peer whose disk was replaced.
TEST_F(FollowerAvailability, ListsNonVoterWithSnapshotProgress) {
    bench_.replace_disk(3);
    Status third = bench_.peer_status();
    third.loading = {1'000, 5'000};
    bench_.receive(3, third);
    const status::Status status = bench_.status();
    EXPECT_EQ(status.voters.size(), 3u);
    ASSERT_EQ(status.observers.size(), 1u);
    EXPECT_EQ(status.observers[0].node, 3u);
    EXPECT_TRUE(status.observers[0].is_present);
    EXPECT_EQ(status.observers[0].loading.value().bytes, 1'000u);
    EXPECT_EQ(status.observers[0].loading.value().estimated_bytes, 5'000u);
}

TEST_F(AvailabilityTest, MasterReportsProgressOfAllVoters) {
    write();
    write();
    const status::Status status = bench_.status();
    EXPECT_EQ(status.state, status::NodeState::master);
    EXPECT_EQ(status.master, 1u);
    EXPECT_EQ(status.index.last, status.index.confirmed + 2);
    EXPECT_EQ(get_voter(2).accepted, status.index.confirmed);
    EXPECT_EQ(get_voter(2).lag, 2u);
}

TEST(CoreStatus, FollowerKnowsOnlyItsOwnProgressAndOnlyWithMaster) {
    Bench bench(3, Bench::voter_state(), Bench::bootstrapped_ledger(3));
    EXPECT_EQ(bench.status().state, status::NodeState::waiting) << "there is no view yet";
    bench.connect_all_nodes();
    EXPECT_EQ(bench.status().state, status::NodeState::follower);
    EXPECT_EQ(bench.status().voters.at(0).lag, std::nullopt);
    Heartbeat heartbeat;
    heartbeat.epoch = Epoch(1);
    heartbeat.last = {Epoch(1), Index(9)};
    bench.receive(2, heartbeat);
    bench.sync();
    const status::Status status = bench.status();
    EXPECT_EQ(status.voters.at(0).lag, 9 - status.voters.at(0).accepted.value());
    EXPECT_EQ(status.voters.at(1).accepted, std::nullopt);
}

TEST(CoreStatus, NamesTheStatesOfOtherNodes) {
    Bench empty(3);
    empty.connect_all_nodes();
    EXPECT_EQ(empty.status().state, status::NodeState::waiting);
    EXPECT_EQ(empty.status().cluster_id, "");
    EXPECT_TRUE(empty.status().voters.empty() && empty.status().observers.empty());
    empty.start_election();
    EXPECT_EQ(empty.status().state, status::NodeState::candidate);

    NodeState wiped = Bench::voter_state();
    wiped.ledger = LedgerId(999);
    Bench observer(3, wiped, Bench::bootstrapped_ledger(3));
    observer.connect_all_nodes();
    EXPECT_EQ(observer.status().state, status::NodeState::observer);
}

TEST(AvailabilityReason, NamesFullDisksWhenThereIsNoMaster) {
    Bench bench(3, Bench::voter_state(), Bench::bootstrapped_ledger(3));
    bench.connect_all_nodes();
    bench.deliver(event::DiskSpaceChanged{DiskSpace::exhausted});
    Status full = bench.peer_status();
    full.disk_low = true;
    bench.receive(2, full);
    EXPECT_EQ(describe(bench.availability().reason)
                  .find("no master, and no disk space: too many nodes have a nearly full disk"),
              0u)
        << describe(bench.availability().reason);
}

// The longest ledger belongs to a node whose application hangs, and the other two nodes can elect a
// master without it.
TEST(HungApplication, DoesNotDelayElectionOfOtherNode) {
    Bench bench(3, Bench::voter_state(), Bench::bootstrapped_ledger(3));
    bench.connect_all_nodes();
    Status hung = bench.peer_status();
    hung.last = {Epoch(1), Index(9)};
    hung.application = AppState::hung;
    Status equal = bench.peer_status();
    equal.last = bench.view().last;
    bench.receive(2, hung);
    bench.receive(3, equal);
    bench.sync();
    EXPECT_EQ(bench.take_sent<VoteRequest>().size(), 1u);
}

// The nodelist was reduced to one node, and the other nodes left before the joint CONFIG entry was
// stored.
TEST(AvailabilityReason, NamesAbsentOutgoingVotersOfJointConfig) {
    std::vector<EntryPtr> ledger = Bench::bootstrapped_ledger(3);
    auto joint = std::make_shared<Entry>(*ledger[0]);
    joint->index = Index(2);
    joint->epoch = Epoch(1);
    const std::vector<Voter> voters = ledger[0]->config->voters;
    joint->config =
        std::make_shared<Config>(Config{ledger[0]->config->cluster, {voters[0]}, voters});
    ledger.push_back(joint);
    NodeState state = Bench::voter_state(1);
    Bench bench(3, state, ledger);
    bench.deliver(event::View{RingId{NodeId(1), 4}, {NodeId(1)}});
    bench.deliver(event::Quorum{true});
    EXPECT_NE(describe(bench.availability().reason).find("node 2 (offline), node 3 (offline)"),
              std::string::npos)
        << describe(bench.availability().reason);
}

}  // namespace
}  // namespace assent
