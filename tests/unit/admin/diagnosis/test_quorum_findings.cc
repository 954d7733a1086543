// Tests the findings of `assentctl check` about corosync's quorum and totem settings.
#include "common/settings/syntax.h"
#include "tests/unit/admin/diagnosis/findings_support.h"

namespace assent::diagnosis {
namespace {

TEST(Findings, ReportsNothingForHealthyCluster) {
    for (uint32_t nodes : {1, 2, 3, 5}) EXPECT_EQ(finding_ids(healthy_cluster(nodes)), Ids());
}

const Section kArbiter{{"assent.arbiters", "third"}};
const Section kLastMan{{"assent.arbiters", "third"}, {"assent.arbiter_votes", "last_man"}};
const Section kDevice{{"quorum.device.model", "assent"},
                      {"quorum.device.timeout", "600000"},
                      {"quorum.device.sync_timeout", "3000"}};
const Section kQdevice{{"quorum.device.model", "net"}, {"quorum.device.votes", "1"}};

std::optional<Finding> find_unsupported(const TestFacts& facts) {
    for (const Finding& finding : find_problems(facts))
        if (finding.id == "quorum-unsupported") return finding;
    return std::nullopt;
}

TEST(QuorumSection, AcceptsSupportedSections) {
    const std::pair<uint32_t, std::vector<Section>> cases[] = {
        {2, {}},
        {2, {kArbiter}},
        {2, {kDevice}},
        {2, {kArbiter, kDevice, {{"quorum.two_node", "0"}}}},
        {3, {kArbiter}},
        {3, {kArbiter, kDevice}},
        {3, {kLastMan, kDevice}},
        {4, {kArbiter, kDevice, {{"quorum.device.votes", "1"}, {"quorum.expected_votes", "5"}}}},
        {2, {kQdevice}},
        {4, {kQdevice}},
        {3, {{{"quorum.device.model", "net"}}}}};
    for (const auto& [nodes, settings] : cases) {
        const auto finding = find_unsupported(cluster_with(nodes, settings));
        EXPECT_FALSE(finding) << nodes << " nodes: " << finding->cause;
    }
}

TEST(QuorumSection, ReportsOtherSectionsAndPrintsOneThatItAccepts) {
    struct Case {
        uint32_t nodes;
        std::vector<Section> settings;
        const char* cause;
        Severity severity = Severity::warning;
    };
    const Case cases[] = {
        {3, {{{"quorum.provider", ""}}}, "provider", Severity::danger},
        {3, {{{"quorum.two_node", "1"}}}, "two_node", Severity::danger},
        {2, {{{"quorum.two_node", "1"}}}, "two_node"},
        {4, {kArbiter, {{"quorum.auto_tie_breaker", "1"}}}, "auto_tie_breaker"},
        {5, {{{"quorum.last_man_standing", "1"}}}, "last_man_standing"},
        {2, {kArbiter, kQdevice}, "corosync-qdevice"},
        {3, {kQdevice}, "expects 3 of 4", Severity::danger},
        {3, {{{"quorum.expected_votes", "5"}}}, "expects 5 of 3"},
        {3, {kLastMan}, "has no quorum"},
        {3, {kDevice}, "needs an arbiter"},
        {4, {kLastMan, kDevice, {{"quorum.device.votes", "1"}}}, "fewer votes"},
        {3, {kArbiter, kDevice, {{"nodelist.node.0.quorum_votes", "2"}}}, "lacks the votes"},
        {2, {kArbiter, kDevice, {{"quorum.device.timeout", "3000"}}}, "too short"},
        {2, {kArbiter, kDevice, {{"quorum.device.sync_timeout", "2000"}}}, "sync_timeout"}};
    for (const Case& test : cases) {
        SCOPED_TRACE(test.cause);
        TestFacts facts = cluster_with(test.nodes, test.settings);
        const auto finding = find_unsupported(facts);
        ASSERT_TRUE(finding);
        EXPECT_NE(finding->cause.find(test.cause), std::string::npos) << finding->cause;
        EXPECT_EQ(finding->severity, test.severity);

        for (Section* keys : {&*facts.file_conf, &*facts.running_conf})
            std::erase_if(*keys,
                          [](const auto& item) { return item.first.starts_with("quorum."); });
        for (const auto& [key, value] : parse_corosync_conf(finding->configuration))
            set_key(facts, key, value);
        if (finding->configuration.find("arbiter add") != std::string::npos)
            set_key(facts, "assent.arbiters", "third");
        EXPECT_FALSE(find_unsupported(facts)) << finding->configuration;
    }
}

TEST(QuorumSection, CorrectsTimeoutWithoutChangingTheVotes) {
    for (const uint32_t nodes : {3, 4}) {
        const TestFacts facts =
            cluster_with(nodes, {kArbiter, kDevice, {{"quorum.device.timeout", "3000"}}});
        const std::string text = find_unsupported(facts).value().configuration;
        EXPECT_NE(text.find("model: assent"), std::string::npos) << text;
        EXPECT_EQ(text.find("votes:"), std::string::npos) << text;
    }
}

TEST(QuorumSection, NeedsDeviceOnlyIfPacemakerHasResources) {
    TestFacts facts = cluster_with(2, {kArbiter});
    facts.pacemaker.has_resources = true;
    EXPECT_EQ(find_unsupported(facts).value().severity, Severity::advice);
}

TEST(QuorumSection, NeverSuggestsWhatMakesSbdResetHosts) {
    const Section settings{{"quorum.two_node", "1"}, {"assent.master_timeout_ms", "4000"}};
    const std::string text = find_unsupported(cluster_with(2, {settings})).value().configuration;
    EXPECT_NE(text.find("two_node: 0\n"), std::string::npos) << text;
    EXPECT_NE(text.find("sync_timeout: 3000\n"), std::string::npos) << text;
    EXPECT_NE(text.find("--unset master_timeout_ms"), std::string::npos) << text;
}

TEST(QuorumSection, RequiresRestartForOptionThatOutlastsReload) {
    TestFacts facts = cluster_with(2, {kArbiter, kDevice});
    (*facts.running_conf)["runtime.votequorum.qdevice_can_operate"] = "0";
    EXPECT_NE(find_unsupported(facts).value().remedy.find("restart corosync"), std::string::npos);
}

TEST(Findings, ReportsFencingWithoutQuorum) {
    TestFacts observed = healthy_cluster();
    observed.pacemaker.fences_without_quorum = true;
    EXPECT_EQ(finding_ids(observed), Ids{"fencing-ignores-quorum"});
}

TestFacts with_assent_device() {
    TestFacts observed = cluster_with(2, {kArbiter, kDevice});
    observed.votes = VoteCounts{.expected = 3, .quorum = 2, .device_votes = 1};
    return observed;
}

TEST(Findings, ReportsQdeviceUnitThatBreaksPcs) {
    TestFacts observed = with_assent_device();
    EXPECT_EQ(finding_ids(observed), Ids());
    observed.tools.has_pcs = true;
    for (QdeviceUnit unit : {QdeviceUnit::missing, QdeviceUnit::masked, QdeviceUnit::unprotected}) {
        observed.tools.qdevice_unit = unit;
        EXPECT_EQ(finding_ids(observed), Ids{"unit-disabled"});
    }
    observed.tools.qdevice_unit = QdeviceUnit::skipped;
    EXPECT_EQ(finding_ids(observed), Ids());
    TestFacts without_device = healthy_cluster();
    without_device.tools.has_pcs = true;
    EXPECT_EQ(finding_ids(without_device), Ids());
}

TEST(Findings, ReportsQuorumDeviceThatDoesNotVote) {
    TestFacts observed = healthy_cluster(3);
    set_key(observed, "quorum.device.model", "net");
    set_key(observed, "quorum.device.votes", "1");
    set_key(observed, "quorum.expected_votes", "4");
    observed.votes = VoteCounts{.expected = 4, .quorum = 3, .total = 3, .device_votes = 1};
    EXPECT_EQ(finding_ids(observed), Ids{"device-silent"});
    observed.votes->is_device_voting = true;
    EXPECT_EQ(finding_ids(observed), Ids());
}

TEST(Findings, SingleNodeNeedsNoVoteOfItsDevice) {
    TestFacts observed = healthy_cluster(1);
    set_key(observed, "quorum.device.model", "assent");
    observed.device_problem = "its vote is not counted. Reload corosync";
    EXPECT_EQ(finding_ids(observed), Ids());
}

TEST(Findings, ReportsQuorumThatRemainsFromLargerCluster) {
    TestFacts observed = healthy_cluster();
    observed.votes = VoteCounts{3, 3, 3};
    EXPECT_EQ(finding_ids(observed), Ids{"expected-votes"});
}

TEST(Findings, ReportsQuorumThatAnOperatorHasLowered) {
    TestFacts observed = healthy_cluster();
    observed.votes = VoteCounts{1, 1, 1};
    ASSERT_EQ(finding_ids(observed), Ids{"expected-votes"});
    EXPECT_EQ(find_problems(observed)[0].severity, Severity::danger);
}

TEST(Findings, ReportsMissingEncryption) {
    TestFacts observed = healthy_cluster();
    set_key(observed, "totem.crypto_cipher", "none");
    EXPECT_EQ(finding_ids(observed), Ids{"no-crypto"});
    EXPECT_NE(find_problems(observed)[0].cause.find("writes and assent's keys"), std::string::npos);
    set_key(observed, "totem.secauth", "on");
    EXPECT_EQ(finding_ids(observed), Ids{"no-crypto"})
        << "an explicit cipher setting takes precedence";
    set_key(observed, "totem.crypto_cipher", "aes256");
    set_key(observed, "totem.transport", "udpu");
    EXPECT_EQ(finding_ids(observed), Ids{"no-crypto"});
}

}  // namespace
}  // namespace assent::diagnosis
