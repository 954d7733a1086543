// Tests of rules R12 and R13: the quorums for decisions and elections in a cluster with arbiters,
// and the requests that an arbiter grants.
#include <gtest/gtest.h>

#include <set>

#include "consensus/core/arbiters/arbiter_record.h"
#include "consensus/core/quorum.h"
#include "replica_bench.h"

namespace assent {
namespace {

VoterId member(uint32_t node) { return {NodeId(node), LedgerId(100 + node)}; }

Config two_node_config(uint32_t votes = 1) {
    Config config;
    for (uint32_t n : {1, 2}) config.voters.push_back({NodeId(n), LedgerId(100 + n), 1});
    config.arbitration = {votes, {{"a", ArbiterId(7)}, {"b", ArbiterId(8)}, {"c", ArbiterId()}}};
    return config;
}

auto is_one_of(std::set<uint32_t> nodes) {
    return [nodes](const Voter& voter) { return nodes.count(voter.node.value) != 0; };
}

TEST(ArbiterQuorum, ArbitersBreakTieBetweenTwoNodes) {
    const Config config = two_node_config();
    const VoterSet half{config.voters, config.arbitration};
    EXPECT_FALSE(is_majority(config, is_one_of({1})));
    EXPECT_TRUE(is_majority(config, is_one_of({1, 2})));
    EXPECT_TRUE(is_majority_with_arbiters(half, is_one_of({1})));
    EXPECT_FALSE(is_majority_with_arbiters(half, is_one_of({})));
}

TEST(ArbiterQuorum, MajorityIsCountedOverAllConfiguredArbiters) {
    const Arbitration arbitration = two_node_config().arbitration;
    // Two arbiters are a majority, although the third has never been reached.
    EXPECT_TRUE(is_arbiter_majority(arbitration, [](ArbiterId) { return true; }));
    EXPECT_FALSE(is_arbiter_majority(arbitration, [](ArbiterId id) { return id == ArbiterId(7); }));
}

TEST(ArbiterQuorum, DecisionRequiresEveryMemberOfInSyncSet) {
    const Config config = two_node_config();
    const std::vector<VoterId> alone{member(1)}, both{member(1), member(2)}, non_voter{member(3)};
    EXPECT_TRUE(is_quorum({config, alone}, is_one_of({1})));
    EXPECT_FALSE(is_quorum({config, alone}, is_one_of({2})));
    EXPECT_FALSE(is_quorum({config, both}, is_one_of({1})));
    EXPECT_FALSE(is_quorum({config, non_voter}, is_one_of({3})));
    const auto acknowledged_index = [](const Voter& voter) {
        return Index(voter.node.value == 1 ? 9 : 5);
    };
    EXPECT_EQ(highest_quorum_value<Index>({config, alone}, acknowledged_index), Index(9));
    EXPECT_EQ(highest_quorum_value<Index>({config, {}}, acknowledged_index), Index(5));
}

ArbiterVoteRequest vote_request(uint64_t epoch, uint32_t candidate, std::vector<uint32_t> voters,
                                uint64_t last_epoch) {
    ArbiterVoteRequest result{Epoch(epoch), member(candidate), {}, Epoch(last_epoch)};
    for (uint32_t n : voters) result.voters.push_back(member(n));
    return result;
}

InSyncSet in_sync_set(uint64_t epoch, uint64_t generation, std::vector<uint32_t> nodes) {
    InSyncSet result{Epoch(epoch), generation, {}};
    for (uint32_t n : nodes) result.voter_ids.push_back(member(n));
    return result;
}

TEST(Arbiter, GrantsOneVotePerEpoch) {
    ArbiterRecord record;
    EXPECT_TRUE(apply_arbiter_request(record, vote_request(3, 1, {1}, 2)));
    // A repeated request is granted again.
    EXPECT_TRUE(apply_arbiter_request(record, vote_request(3, 1, {1}, 2)));
    EXPECT_FALSE(apply_arbiter_request(record, vote_request(3, 2, {2}, 2)));
    EXPECT_FALSE(apply_arbiter_request(record, vote_request(2, 2, {2}, 2)));
    EXPECT_TRUE(apply_arbiter_request(record, vote_request(4, 2, {2}, 2)));
    EXPECT_EQ(record.voted_for, member(2));
}

TEST(Arbiter, VotesOnlyForCandidateWithLatestConfirmedWrites) {
    ArbiterRecord record;
    ASSERT_TRUE(apply_arbiter_request(record, in_sync_set(5, 1, {1})));
    // Node 2 is not in the in-sync set.
    EXPECT_FALSE(apply_arbiter_request(record, vote_request(6, 2, {2}, 5)));
    // Node 1, which is in the set, has voted for node 2.
    EXPECT_TRUE(apply_arbiter_request(record, vote_request(6, 2, {1, 2}, 5)));
    // The ledger of node 2 ends in a later epoch than that of the set.
    EXPECT_TRUE(apply_arbiter_request(record, vote_request(7, 2, {2}, 6)));
    ArbiterRecord wiped = record;
    wiped.in_sync.voter_ids[0].ledger = LedgerId(1);
    // A node with a different ledger ID is a different member.
    EXPECT_FALSE(apply_arbiter_request(wiped, vote_request(8, 1, {1}, 5)));
}

TEST(Arbiter, RecordsOnlyNewerInSyncSet) {
    ArbiterRecord record;
    ASSERT_TRUE(apply_arbiter_request(record, in_sync_set(5, 2, {1})));
    EXPECT_FALSE(apply_arbiter_request(record, in_sync_set(5, 1, {1, 2})));
    EXPECT_FALSE(apply_arbiter_request(record, in_sync_set(4, 9, {1, 2})));
    // This set has the same epoch and generation as the recorded one, but different members.
    EXPECT_FALSE(apply_arbiter_request(record, in_sync_set(5, 2, {2})));
    EXPECT_TRUE(apply_arbiter_request(record, in_sync_set(5, 2, {1})));
    ASSERT_TRUE(apply_arbiter_request(record, vote_request(7, 1, {1}, 5)));
    // The epoch of this set is below the arbiter's ballot.
    EXPECT_FALSE(apply_arbiter_request(record, in_sync_set(6, 1, {1, 2})));
    EXPECT_TRUE(apply_arbiter_request(record, in_sync_set(7, 1, {1, 2})));
}

// Node 1 of a cluster with two nodes and one arbiter. Its ledger ends with a write of epoch 1.
struct TwoNodesWithArbiterTest : testing::Test {
    static std::vector<EntryPtr> ledger() { return Bench::ledger_with_arbiter(2, 1); }
    static void connect(Bench& bench, std::vector<uint32_t> present) {
        event::View view;
        view.ring = RingId{NodeId(1), 4};
        for (uint32_t n : present) view.online_nodes.push_back(NodeId(n));
        bench.deliver(view);
        bench.deliver(event::ArbiterConnection{"a", ArbiterId(7)});
    }
    ArbiterRecord record;
};

TEST_F(TwoNodesWithArbiterTest, InSyncNodeContinuesAloneWithArbiter) {
    Bench bench{2, Bench::voter_state(1), ledger(), Bench::default_options()};
    record.in_sync = in_sync_set(1, 1, {1, 2});
    connect(bench, {1});
    bench.run_with_arbiters(1'000'000, record);
    EXPECT_EQ(bench.view().role, Role::master);
    EXPECT_EQ(bench.view().confirmed, bench.view().last.index);
    EXPECT_EQ(record.in_sync.voter_ids, std::vector<VoterId>{member(1)});
}

TEST_F(TwoNodesWithArbiterTest, NodeOutsideInSyncSetWaitsForPeer) {
    Bench bench{2, Bench::voter_state(1), ledger(), Bench::default_options()};
    record.in_sync = in_sync_set(1, 2, {2});
    connect(bench, {1});
    bench.run_with_arbiters(5'000'000, record);
    EXPECT_EQ(bench.view().role, Role::follower);
    EXPECT_EQ(bench.view().state.ballot, Epoch(1))
        << "a node that cannot win must not start an election";
    EXPECT_NE(describe(bench.availability().reason).find("node 2 has the latest confirmed writes"),
              std::string::npos);
}

// The node's disk was rolled back, which only the arbiter's record reveals.
TEST_F(TwoNodesWithArbiterTest, RolledBackNodeStaysFollower) {
    Bench bench{2, Bench::voter_state(1), ledger(), Bench::default_options()};
    record.in_sync = in_sync_set(4, 1, {1});
    connect(bench, {1});
    bench.run_with_arbiters(5'000'000, record);
    EXPECT_EQ(bench.view().role, Role::follower);
}

// Node 2 may have confirmed the write alone, so it must not be cancelled. The master therefore
// confirms it with the acceptance of node 2 and leaves the in-sync set.
TEST_F(TwoNodesWithArbiterTest, MasterLeavesInSyncSetWhenItRejectsPossiblyConfirmedWrite) {
    Bench bench{2, Bench::voter_state(1), ledger(), Bench::options_with_application(), Index(2)};
    record.in_sync = in_sync_set(1, 2, {2});
    connect(bench, {1, 2});
    bench.deliver(event::Connections{{NodeId(2)}});
    bench.deliver(event::ApplicationAttached{Index(0)});
    Status other = bench.peer_status();
    other.ballot = Epoch(1);
    other.last = {Epoch(1), Index(3)};
    bench.receive(2, other);
    bench.run_with_arbiters(300'000, record);
    const Epoch epoch = bench.view().state.ballot;
    bench.receive(2, Vote{epoch, true, epoch, other.last});
    ASSERT_EQ(bench.view().role, Role::master);
    bench.deliver(event::PrepareResults{{}, {{Index(3), "against the rules"}}});
    for (int i = 0; i < 40; ++i) {
        bench.run_as_master(50'000, {2});
        bench.run_with_arbiters(10'000, record);
    }
    EXPECT_EQ(bench.view().role, Role::master);
    EXPECT_EQ(record.in_sync.voter_ids, std::vector<VoterId>{member(2)});
    EXPECT_EQ(bench.view().confirmed, bench.view().last.index);
    EXPECT_EQ(bench.status().writes.cancelled, 0u);
}

}  // namespace
}  // namespace assent
