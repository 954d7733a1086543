// Tests of rule R9: the set of voters follows corosync's nodelist and the ledgers that the nodes
// currently have.
#include <gtest/gtest.h>

#include "replica_bench.h"

namespace assent {
namespace {

using Nodes = std::vector<ListedNode>;

class VotersTest : public testing::Test {
  protected:
    void SetUp() override {
        bench_.become_master_of_three();
        bench_.deliver(event::Connections{{NodeId(2), NodeId(3)}});
        run_for(300'000);
        ASSERT_EQ(describe(bench_.availability().reason), "");
        bench_.take_all_sent();
    }
    void run_for(int64_t us, const std::vector<uint32_t>& responding_nodes = {2, 3}) {
        bench_.run_as_master(us, responding_nodes);
    }
    Status connected_status() {
        Status result = bench_.peer_status();
        result.connections = {NodeId(1), NodeId(2), NodeId(3)};
        return result;
    }
    void set_nodelist_on_all_nodes(const Nodes& nodes) {
        bench_.set_nodelist(nodes);
        bench_.receive(2, connected_status());
        bench_.receive(3, connected_status());
    }
    Config config() { return bench_.view().config; }
    std::vector<VoterChange> voter_changes() { return bench_.availability().voter_changes; }

    Bench bench_{3};
};

TEST_F(VotersTest, NewLedgerReplacesLostOneAfterCatchingUp) {
    bench_.replace_disk(3);
    bench_.receive(3, connected_status());
    const Index behind(1);
    run_for(500'000, {2});
    bench_.receive(3, Ack{bench_.view().state.ballot, behind, behind, {}});
    run_for(300'000, {2});
    EXPECT_EQ(config().voters[2].ledger, LedgerId(103)) << "the new ledger has not caught up";
    ASSERT_EQ(voter_changes().size(), 1u);
    EXPECT_EQ(voter_changes()[0], (VoterChange{NodeId(3),
                                               {ReasonCode::replacing_ledger},
                                               {ReasonCode::node_catching_up}}));
    for (int i = 0; i < 40 && config().voters[2].ledger == LedgerId(103); ++i)
        run_for(50'000, {2, 3});
    EXPECT_EQ(config().voters[2].ledger, LedgerId(1'103));
    EXPECT_EQ(config().outgoing.size(), 3u)
        << "the configuration is joint until majorities of both sets have stored it";
    run_for(500'000);
    EXPECT_TRUE(config().outgoing.empty());
    EXPECT_TRUE(voter_changes().empty());
    EXPECT_EQ(bench_.availability().tolerated_failures, 1u);
}

TEST_F(VotersTest, ChangeWaitsUntilNodesReportSameNodelist) {
    bench_.set_nodelist({{NodeId(1), 1}, {NodeId(2), 1}});
    run_for(500'000);
    EXPECT_EQ(config().voters.size(), 3u);
    ASSERT_EQ(voter_changes().size(), 1u);
    EXPECT_NE(describe(voter_changes()[0].waits_for).find("node 2 has a different nodelist"),
              std::string::npos);
    bench_.receive(2, connected_status());
    run_for(500'000);
    EXPECT_EQ(config().voters.size(), 2u);
    EXPECT_TRUE(config().outgoing.empty());
}

TEST_F(VotersTest, VoteCountsFollowNodelist) {
    set_nodelist_on_all_nodes({{NodeId(1), 1}, {NodeId(2), 3}, {NodeId(3), 1}});
    run_for(500'000);
    EXPECT_EQ(config().voters[1].votes, 3u);
    set_nodelist_on_all_nodes({{NodeId(1), 1}, {NodeId(2), 1}, {NodeId(3), 0}});
    run_for(500'000);
    EXPECT_EQ(config().voters.size(), 2u);
}

// The next change waits until the pending joint CONFIG entry is stored.
TEST_F(VotersTest, OnlyOneChangeIsInProgressAtATime) {
    set_nodelist_on_all_nodes({{NodeId(1), 1}, {NodeId(2), 1}});
    run_for(300'000, {});
    EXPECT_EQ(config().outgoing.size(), 3u);
    set_nodelist_on_all_nodes({{NodeId(1), 1}, {NodeId(2), 1}, {NodeId(3), 2}});
    run_for(150'000, {});
    EXPECT_EQ(config().voters.size(), 2u);
    EXPECT_EQ(config().outgoing.size(), 3u);
    run_for(1'000'000);
    EXPECT_EQ(config().voters.size(), 3u);
    EXPECT_TRUE(config().outgoing.empty());
}

// The new voters lose their majority after the joint CONFIG entry is proposed and before it is
// stored.
TEST_F(VotersTest, ChangeIsRevertedWhenNewVotersAreLost) {
    set_nodelist_on_all_nodes({{NodeId(1), 1}, {NodeId(2), 1}, {NodeId(3), 3}});
    for (int i = 0; i < 10 && config().outgoing.empty(); ++i) run_for(50'000, {});
    ASSERT_EQ(config().outgoing.size(), 3u);
    bench_.deliver(event::View{{NodeId(1), 8}, {NodeId(1), NodeId(2)}});
    run_for(500'000, {2});
    EXPECT_TRUE(config().outgoing.empty());
    EXPECT_EQ(config().voters[2].votes, 1u);
    EXPECT_EQ(bench_.view().stored, bench_.view().last.index);
}

// An administrator who sees no pending change may shut down a host.
TEST_F(VotersTest, ChangeIsReportedUntilFinalConfigIsStored) {
    set_nodelist_on_all_nodes({{NodeId(1), 1}, {NodeId(2), 1}, {NodeId(3), 3}});
    for (int i = 0; i < 100 && config().outgoing.empty(); ++i) run_for(5'000, {});
    ASSERT_EQ(config().outgoing.size(), 3u);
    ASSERT_EQ(voter_changes().size(), 1u);
    EXPECT_EQ(describe(voter_changes()[0].description),
              "joint configuration of the old voters 1, 2, 3 and the new voters 1, 2, 3 (3 votes)");
    run_for(5'000);
    for (int i = 0; i < 100 && !config().outgoing.empty(); ++i) run_for(5'000, {});
    ASSERT_TRUE(config().outgoing.empty());
    ASSERT_EQ(voter_changes().size(), 1u);
    EXPECT_EQ(describe(voter_changes()[0].description),
              "the voters are changing to 1, 2, 3 (3 votes)");
    EXPECT_EQ(voter_changes()[0].waits_for, Reason{ReasonCode::awaiting_majority});
    run_for(5'000);
    EXPECT_TRUE(voter_changes().empty());
}

// The master is added again before it hands over. Its own ledger needs no catch-up.
TEST_F(VotersTest, RemovedMasterCanBeAddedAgain) {
    set_nodelist_on_all_nodes({{NodeId(2), 1}, {NodeId(3), 1}});
    for (int i = 0; i < 20 && (config().voters.size() != 2 || !config().outgoing.empty()); ++i)
        run_for(10'000);
    ASSERT_EQ(config().voters.size(), 2u);
    set_nodelist_on_all_nodes({{NodeId(1), 1}, {NodeId(2), 1}, {NodeId(3), 1}});
    for (int i = 0; i < 20 && (config().voters.size() != 3 || !config().outgoing.empty()); ++i)
        run_for(10'000);
    EXPECT_TRUE(bench_.replica().is_master());
    EXPECT_EQ(config().voters.size(), 3u);
}

// The ACKs of node 3 report a complete ledger, but also that its application waits for a snapshot.
TEST_F(VotersTest, NewLedgerWithoutApplicationStateDoesNotBecomeVoter) {
    bench_.replace_disk(3);
    bench_.receive(3, connected_status());
    const Index compaction_point = bench_.view().confirmed;
    for (int i = 0; i < 40 && config().voters[2].ledger == LedgerId(103); ++i) {
        run_for(50'000, {2});
        const ReplicaView view = bench_.view();
        bench_.receive(3, HeartbeatResponse{view.state.ballot, bench_.last_heartbeat_id()});
        bench_.receive(3, Ack{view.state.ballot, view.last.index, compaction_point, {}, true});
    }
    EXPECT_EQ(config().voters[2].ledger, LedgerId(103));
}

// The last accepted STATUS of node 3 showed an older nodelist, and its current messages are ignored
// because it belongs to another cluster.
TEST_F(VotersTest, NodeOfOtherClusterDoesNotBlockChange) {
    set_nodelist_on_all_nodes({{NodeId(1), 1}, {NodeId(2), 1}, {NodeId(3), 1}});
    bench_.set_nodelist({{NodeId(1), 1}, {NodeId(2), 1}, {NodeId(3), 1}, {NodeId(4), 1}});
    bench_.receive(2, connected_status());
    bench_.receive_from_other_cluster(3, connected_status());
    bench_.deliver(event::View{{NodeId(1), 8}, {NodeId(1), NodeId(2), NodeId(3), NodeId(4)}});
    bench_.deliver(event::Connections{{NodeId(2), NodeId(3), NodeId(4)}});
    bench_.receive(4, connected_status());
    run_for(1'000'000, {2, 4});
    EXPECT_EQ(config().voters.size(), 4u);
}

// Otherwise the joint configuration could never complete, with these arbiters or any others.
TEST_F(VotersTest, ArbitersLostBeforeRecordingSetAreReplaced) {
    const auto ids = [this] {
        std::vector<ArbiterId> result;
        for (const ArbiterEndpoint& endpoint : config().arbitration.arbiters)
            result.push_back(endpoint.id);
        return result;
    };
    const std::vector<ArbiterId> first{ArbiterId(7), ArbiterId(8), ArbiterId(9)},
        later{ArbiterId(7), ArbiterId(18), ArbiterId(19)};
    bench_.deliver(event::ArbitersConfigured{{"a", "b", "c"}, true});
    for (size_t i = 0; i < 3; ++i)
        bench_.deliver(event::ArbiterConnection{std::string(1, char('a' + i)), first[i]});
    for (int i = 0; i < 40 && ids() != first; ++i) run_for(50'000);
    ASSERT_EQ(ids(), first);
    run_for(1'000'000);
    ASSERT_EQ(config().outgoing.size(), 3u) << "no arbiter has recorded an in-sync set";
    for (size_t i = 1; i < 3; ++i)
        bench_.deliver(event::ArbiterConnection{std::string(1, char('a' + i)), later[i]});
    for (int i = 0; i < 100 && ids() != later; ++i) run_for(50'000);
    EXPECT_EQ(ids(), later);
    EXPECT_EQ(config().outgoing.size(), 3u);
    EXPECT_FALSE(config().outgoing_arbitration);
}

TEST_F(VotersTest, PendingChangeIsReportedWithoutMaster) {
    set_nodelist_on_all_nodes({{NodeId(1), 1}, {NodeId(2), 1}, {NodeId(3), 3}});
    for (int i = 0; i < 10 && config().outgoing.empty(); ++i) run_for(50'000, {});
    ASSERT_EQ(config().outgoing.size(), 3u);
    bench_.deliver(event::View{{NodeId(1), 8}, {NodeId(1)}});
    run_for(3'000'000, {});
    EXPECT_FALSE(bench_.replica().is_master());
    ASSERT_EQ(voter_changes().size(), 1u);
    EXPECT_EQ(describe(voter_changes()[0].description),
              "joint configuration of the old voters 1, 2, 3 and the new voters 1, 2, 3 (3 votes)");
}

// A change to voters that cannot accept writes would stop all writes.
TEST_F(VotersTest, ChangeWaitsUntilNewVotersCanAcceptWrites) {
    Status hung = connected_status();
    hung.application = AppState::hung;
    set_nodelist_on_all_nodes({{NodeId(1), 1}, {NodeId(2), 1}});
    hung.nodelist = bench_.peer_status().nodelist;
    bench_.receive(2, hung);
    run_for(500'000);
    EXPECT_EQ(config().voters.size(), 3u);
    ASSERT_FALSE(voter_changes().empty());
    EXPECT_EQ(voter_changes().back().waits_for, Reason{ReasonCode::new_voters_not_ready});
}

// Only the lost node could confirm the write, and the write cannot be cancelled while that node is
// a voter.
TEST_F(VotersTest, UndecidableWriteDoesNotBlockRemovalOfLostVoter) {
    bench_.receive(3, connected_status());
    bench_.deliver(event::View{{NodeId(1), 8}, {NodeId(1), NodeId(2)}});
    bench_.deliver(event::Submit{Token(1), {Index(1), 5}, 1, 1, "x"});
    bench_.deliver(event::Flush{});
    bench_.sync();
    const Index stuck = bench_.view().last.index;
    const auto reject_for = [&](int rounds) {
        for (int i = 0; i < rounds; ++i) {
            run_for(50'000, {});
            const ReplicaView view = bench_.view();
            bench_.receive(2, HeartbeatResponse{view.state.ballot, bench_.last_heartbeat_id()});
            bench_.receive(2,
                           Ack{view.state.ballot, view.last.index, prior(stuck), {{stuck, "no"}}});
        }
    };
    reject_for(10);
    EXPECT_LT(bench_.view().confirmed, stuck);
    bench_.set_nodelist({{NodeId(1), 1}, {NodeId(2), 1}});
    bench_.receive(2, connected_status());
    reject_for(20);
    EXPECT_EQ(config().voters.size(), 2u);
    EXPECT_TRUE(config().outgoing.empty());
    const std::vector<Response> responses = bench_.take_responses();
    ASSERT_EQ(responses.size(), 1u);
    EXPECT_EQ(responses[0].kind, ResponseKind::cancelled);
}

TEST_F(VotersTest, RemovedMasterHandsOver) {
    set_nodelist_on_all_nodes({{NodeId(2), 1}, {NodeId(3), 1}});
    for (int i = 0; i < 60 && bench_.view().role == Role::master; ++i) run_for(50'000);
    EXPECT_EQ(bench_.view().role, Role::follower);
    EXPECT_EQ(config().voters.size(), 2u);
    EXPECT_TRUE(config().outgoing.empty());
    EXPECT_FALSE(bench_.take_sent<Transfer>().empty());
}

// The vote of a node with a new disk does not count as the vote of its old ledger.
TEST(Voters, VoteCountsOnlyForLedgerThatCastIt) {
    std::vector<EntryPtr> ledger = Bench::bootstrapped_ledger(3);
    auto joint = std::make_shared<Entry>();
    joint->index = Index(2);
    joint->epoch = Epoch(1);
    joint->kind = EntryKind::config;
    auto config = std::make_shared<Config>(*ledger[0]->config);
    config->outgoing = config->voters;
    config->voters[2].ledger = LedgerId(1'103);
    joint->config = config;
    ledger.push_back(joint);
    NodeState state = Bench::voter_state(1);
    Bench bench(3, state, ledger);
    bench.replace_disk(3);
    const Epoch epoch = bench.start_election();
    ASSERT_EQ(bench.view().role, Role::candidate);
    bench.receive(3, Vote{epoch, true, epoch, Position()});
    bench.sync();
    EXPECT_EQ(bench.view().role, Role::candidate)
        << "among the old voters, only node 1 has voted for node 1";
    bench.receive(2, Vote{epoch, true, epoch, Position()});
    bench.sync();
    EXPECT_EQ(bench.view().role, Role::master);
}

}  // namespace
}  // namespace assent
