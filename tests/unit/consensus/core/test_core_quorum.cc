// Tests of majority calculations over the voters of a CONFIG entry.
#include <gtest/gtest.h>

#include <set>

#include "consensus/core/quorum.h"

namespace assent {
namespace {

Config make_config(std::vector<uint32_t> votes, std::vector<uint32_t> outgoing = {}) {
    Config config;
    uint32_t node = 0;
    for (uint32_t v : votes) config.voters.push_back({NodeId(++node), LedgerId(100 + node), v});
    node = 0;
    for (uint32_t v : outgoing)
        config.outgoing.push_back({NodeId(++node), LedgerId(100 + node), v});
    return config;
}

bool has_majority(const Config& config, std::set<uint32_t> nodes) {
    return is_majority(config, [&](const Voter& v) { return nodes.count(v.node.value) != 0; });
}

TEST(Majority, RequiresMoreThanHalfOfVotes) {
    EXPECT_FALSE(has_majority(make_config({1, 1, 1}), {1}));
    EXPECT_TRUE(has_majority(make_config({1, 1, 1}), {1, 3}));
    EXPECT_FALSE(has_majority(make_config({1, 1, 1, 1}), {1, 2}));
    EXPECT_TRUE(has_majority(make_config({1, 1, 1, 1}), {1, 2, 4}));
    EXPECT_TRUE(has_majority(make_config({1}), {1}));
    EXPECT_FALSE(has_majority(make_config({}), {}));
}

TEST(Majority, WeighsNodesByVotes) {
    EXPECT_TRUE(has_majority(make_config({3, 1, 1}), {1}));
    EXPECT_FALSE(has_majority(make_config({3, 1, 1}), {2, 3}));
    EXPECT_FALSE(has_majority(make_config({2, 1, 1}), {1}));
}

TEST(Majority, JointConfigRequiresOldAndNewVoters) {
    Config joint = make_config({1, 1, 1, 1, 1}, {1, 1, 1});
    EXPECT_FALSE(has_majority(joint, {3, 4, 5}));
    EXPECT_FALSE(has_majority(joint, {1, 2}));
    EXPECT_TRUE(has_majority(joint, {1, 2, 5}));
}

TEST(Majority, QuorumValueIsHighestValueReachedByMajority) {
    auto quorum_value = [](const Config& config, std::vector<uint64_t> values) {
        return highest_quorum_value<Index>({config, {}},
                                           [&](const Voter& v) {
                                               return Index(values.at(v.node.value - 1));
                                           })
            .value;
    };
    EXPECT_EQ(quorum_value(make_config({1, 1, 1}), {9, 5, 7}), 7u);
    EXPECT_EQ(quorum_value(make_config({1, 1, 1, 1}), {9, 5, 7, 8}), 7u);
    EXPECT_EQ(quorum_value(make_config({3, 1, 1}), {2, 9, 9}), 2u);
    EXPECT_EQ(quorum_value(make_config({1, 1, 1}, {1, 1}), {9, 5, 7}), 5u);
    EXPECT_EQ(quorum_value(make_config({}), {}), 0u);
}

TEST(Voter, IsIdentifiedByNodeAndLedgerId) {
    Config config = make_config({1, 1}, {1, 1, 1});
    EXPECT_NE(find_voter(config, NodeId(2), LedgerId(102)), nullptr);
    // Node 2 with a replaced disk is not a voter.
    EXPECT_EQ(find_voter(config, NodeId(2), LedgerId(7)), nullptr);
    EXPECT_NE(find_voter(config, NodeId(3), LedgerId(103)), nullptr);
}

}  // namespace
}  // namespace assent
