// Tests the judgement of a site. tests/cluster/programs/test_exporter.py covers the common states.
#include <gtest/gtest.h>

#include "arbiter/arbiterd/site.h"
#include "arbiter/connection/site_text.h"
#include "arbiter_support.h"

namespace assent::arbiter {
namespace {

// Starts with a healthy site of two nodes.
class ArbiterSite : public testing::Test {
  protected:
    ArbiterSite() {
        cluster_.last_contact_ms = 1;
        cluster_.groups[kGroup] = {"kv", {{}, {}, {Epoch(1), 1, {kVoter1, kVoter2}}}};
        for (const VoterId& member : {kVoter1, kVoter2})
            nodes_.push_back({member.node.value, "", "1.0", "",
                              NodeReport{{kGroup, member.ledger, true}},
                              wire::NodeSummary{{{1, "alpha"}, {2, "beta"}}, {}}});
    }
    std::string judge() const {
        const pb::Site site = judge_site(cluster_, facts_);
        return name_state(site.state()) + (": " + site.reason());
    }

    ClusterRecord cluster_;
    SiteFacts facts_;
    std::vector<Server::Node>& nodes_ = facts_.connections;
};

TEST_F(ArbiterSite, IgnoresObserversAndRecordsOfRemovedOrRestoredGroups) {
    cluster_.groups[{7, 7}] = {"removed", {{}, {}, {Epoch(1), 1, {kVoter1}}}};
    cluster_.groups[{8, 8}] = {"kv", {kAbandonedEpoch, {}, {}}};
    nodes_.push_back({3, "", "", "", NodeReport{{kGroup, LedgerId(33)}}});
    EXPECT_EQ(judge(), "healthy: ");
}

TEST_F(ArbiterSite, IsDegradedIfTheArbiterCannotVoteForAGroup) {
    cluster_.groups[kGroup].record.ballot = kAbandonedEpoch;
    EXPECT_TRUE(judge().starts_with("degraded: A node runs a copy of group kv")) << judge();
    cluster_.groups.clear();
    EXPECT_TRUE(judge().starts_with("degraded: A group has not recorded")) << judge();
}

TEST_F(ArbiterSite, NodeWithReplacedDiskIsNotInSync) {
    nodes_[1].report->front().ledger = LedgerId(99);
    EXPECT_EQ(judge(), "one-node: The site depends on alpha. beta is not in sync.");
}

TEST_F(ArbiterSite, IsBlockedOnlyIfAllNodesRefuseWrites) {
    nodes_[0].summary->unwritable_groups = {"_settings", "kv"};
    EXPECT_EQ(judge(), "degraded: alpha refuses writes to group kv.");
    nodes_[1].summary = nodes_[0].summary;
    EXPECT_EQ(judge(), "blocked: Writes to group kv are refused.");
}

TEST_F(ArbiterSite, MissingNodesAreNotJudgedDirectlyAfterAStart) {
    facts_.is_starting = true;
    EXPECT_EQ(judge(), "healthy: ");
    while (!nodes_.empty()) {
        nodes_.pop_back();
        EXPECT_TRUE(judge().starts_with("unknown")) << judge();
    }
    facts_.is_starting = false;
    EXPECT_EQ(judge(), "dark: No node has connected since the arbiter started.");
}

TEST(ArbiterSummary, LargestReportOfAssentdFitsIntoAFrame) {
    constexpr uint64_t kMax = UINT64_MAX;
    wire::ArbiterRequestFrame frame;
    GroupReadiness group{{kMax, kMax}, LedgerId(kMax), true, {}, kMax};
    group.confirmed.position.epoch = Epoch(kMax);
    group.confirmed.position.index = Index(kMax);
    frame.report = NodeReport(17, group);
    frame.summary = wire::NodeSummary();
    for (char i = 0; i < 17; ++i) frame.summary->unwritable_groups.emplace(64, i);
    for (uint32_t i = 0; i < 100; ++i) frame.summary->voters[~i] = std::string(255, 'n');
    const std::string bytes = wire::encode(frame);
    EXPECT_LE(bytes.size(), wire::kMaxArbiterFrameBytes);
    EXPECT_EQ(wire::decode_arbiter_request(bytes)->summary.value().voters.size(), 64u);
}

}  // namespace
}  // namespace assent::arbiter
