// Tests how the verdicts of a site are combined. tests/cluster/programs/test_exporter.py covers
// real nodes.
#include <gtest/gtest.h>

#include "arbiter/arbiterd/site.h"
#include "arbiter/connection/site_text.h"
#include "arbiter_support.h"

namespace assent::arbiter {
namespace {

using status::ClusterState, status::Severity;

// Starts with a healthy site of two nodes.
class ArbiterSite : public testing::Test {
  protected:
    ArbiterSite() {
        cluster_.last_contact_ms = 1;
        for (const uint32_t node : {1, 2})
            nodes_.push_back(
                {node, "", "1.0", "",
                 wire::NodeSummary{{{1, "alpha"}, {2, "beta"}}, {ClusterState::healthy}}});
    }
    std::string describe() const {
        const pb::Site site = describe_site(cluster_, facts_);
        std::string text = name_state(site.state()) + (": " + site.reason());
        for (const auto& finding : site.findings())
            text += fmt::format("{}:{} ", to_string(get_severity(finding)), finding.id());
        for (const auto& node : site.nodes())
            text += fmt::format("[{} {}]", node.name(), name_state(node.state()));
        return text;
    }

    ClusterRecord cluster_;
    SiteFacts facts_;
    std::vector<Server::Node>& nodes_ = facts_.connections;
};

TEST_F(ArbiterSite, HasTheWorstVerdictAndEachFindingOnce) {
    EXPECT_EQ(describe(), "healthy: [alpha healthy][beta healthy]");
    nodes_[0].summary->verdict = {ClusterState::degraded,
                                  {{"no-backup", Severity::advice},
                                   {"no-corosync", Severity::warning}}};
    nodes_[1].summary->verdict = {ClusterState::outage, {{"no-corosync", Severity::outage}}};
    EXPECT_EQ(describe(),
              "outage: outage:no-corosync advice:no-backup [alpha degraded][beta outage]");
    nodes_[1].summary.reset();
    EXPECT_EQ(describe(),
              "degraded: warning:no-corosync advice:no-backup [alpha degraded][beta dark]");
}

TEST_F(ArbiterSite, IsNotHealthyWhileANodeHasNoVerdict) {
    nodes_[1].summary->verdict = {};
    EXPECT_EQ(describe(), "unknown: [alpha healthy][beta unknown]");
}

TEST_F(ArbiterSite, IsNotDarkDirectlyAfterAStart) {
    nodes_.clear();
    EXPECT_EQ(describe(), "dark: No node reaches the arbiter.");
    facts_.is_starting = true;
    EXPECT_TRUE(describe().starts_with("unknown")) << describe();
}

TEST(ArbiterSummary, LargestReportOfAssentdFitsIntoAFrame) {
    constexpr uint64_t kMax = UINT64_MAX;
    wire::ArbiterRequestFrame frame;
    GroupReadiness group{{kMax, kMax}, LedgerId(kMax), true, {}, kMax};
    group.confirmed.position.epoch = Epoch(kMax);
    group.confirmed.position.index = Index(kMax);
    frame.report = NodeReport(17, group);
    frame.summary = wire::NodeSummary();
    for (int i = 0; i < 100; ++i) {
        frame.summary->names[~i] = std::string(255, 'n');
        frame.summary->verdict.add_finding(fmt::format("{:<32}", i), Severity::advice);
    }
    const std::string bytes = wire::encode(frame);
    EXPECT_LE(bytes.size(), wire::kMaxArbiterFrameBytes);
    const wire::NodeSummary decoded = wire::decode_arbiter_request(bytes)->summary.value();
    EXPECT_EQ(decoded.names.size(), 64u);
    EXPECT_EQ(decoded.verdict.findings.size(), 32u);
    EXPECT_EQ(decoded.verdict.findings.begin()->first, "0" + std::string(31, '-'));
}

}  // namespace
}  // namespace assent::arbiter
