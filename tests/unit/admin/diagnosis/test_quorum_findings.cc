// Tests the findings of `assentctl check` about corosync's quorum and totem settings.
#include <nlohmann/json.hpp>

#include "admin/diagnosis/host/split_findings.h"
#include "common/settings/syntax.h"
#include "tests/unit/admin/diagnosis/findings_support.h"

namespace assent::diagnosis {
namespace {

TEST(Findings, ReportsNothingForHealthyCluster) {
    for (uint32_t nodes : {1, 2, 3, 5}) EXPECT_EQ(finding_ids(healthy_cluster(nodes)), Ids());
}

TEST(Findings, ReportsTwoNodeOptionWithThreeNodes) {
    TestFacts observed = healthy_cluster();
    set_key(observed, "quorum.two_node", "1");
    EXPECT_EQ(finding_ids(observed), Ids{"two-node"});
    EXPECT_EQ(find_problems(observed)[0].severity, Severity::danger);
    // Without root privileges, only the file is available.
    observed.running_conf.reset();
    observed.votes.reset();
    EXPECT_EQ(finding_ids(observed), Ids{"two-node"});
}

TEST(Findings, ReportsMissingQuorumProvider) {
    TestFacts observed = healthy_cluster();
    observed.file_conf->erase("quorum.provider");
    observed.running_conf->erase("quorum.provider");
    EXPECT_EQ(finding_ids(observed), Ids{"no-quorum-provider"});
}

// Two partitions can both get quorum if the votes of some nodes, and the votes of the other nodes
// plus the device, each reach the lowered quorum.
TEST(Findings, ReportsExplicitDeviceVotesThatCanLowerQuorum) {
    const auto with_device = [](uint32_t nodes, uint32_t votes) {
        TestFacts observed = healthy_cluster(nodes);
        set_key(observed, "quorum.device.model", "net");
        if (votes) set_key(observed, "quorum.device.votes", std::to_string(votes));
        const uint32_t all = nodes + (votes ? votes : nodes - 1);
        observed.votes = VoteCounts{all, all, all / 2 + 1};
        return observed;
    };
    EXPECT_EQ(finding_ids(with_device(2, 1)), Ids{"two-tie-breakers"});
    EXPECT_EQ(finding_ids(with_device(4, 1)), Ids{"quorum-without-store"});
    EXPECT_EQ(finding_ids(with_device(3, 0)), Ids{"two-tie-breakers"});
    EXPECT_EQ(finding_ids(with_device(3, 1)), Ids{"device-votes"});
    EXPECT_EQ(finding_ids(with_device(3, 2)), (Ids{"device-votes", "two-tie-breakers"}));
    TestFacts lowered = with_device(3, 2);
    lowered.votes->expected = 4;
    EXPECT_NE(find_problems(lowered).at(0).remedy.find("expected_votes: 5"), std::string::npos);
    TestFacts with_expected_votes = with_device(3, 1);
    set_key(with_expected_votes, "quorum.expected_votes", "4");
    EXPECT_EQ(finding_ids(with_expected_votes), Ids());
}

TestFacts with_assent_device(uint32_t nodes = 2) {
    TestFacts observed = healthy_cluster(nodes);
    set_key(observed, "quorum.device.model", "assent");
    observed.votes = VoteCounts{2 * nodes - 1, 2 * nodes - 1, nodes};
    return observed;
}

TEST(Findings, ReportsQdeviceUnitThatBreaksPcs) {
    TestFacts observed = with_assent_device();
    EXPECT_EQ(finding_ids(observed), Ids());
    observed.tools.has_pcs = true;
    for (QdeviceUnit unit : {QdeviceUnit::missing, QdeviceUnit::masked, QdeviceUnit::unprotected}) {
        observed.tools.qdevice_unit = unit;
        EXPECT_EQ(finding_ids(observed), Ids{"device-pcs"});
    }
    observed.tools.qdevice_unit = QdeviceUnit::skipped;
    EXPECT_EQ(finding_ids(observed), Ids());
    TestFacts without_device = healthy_cluster();
    without_device.tools.has_pcs = true;
    EXPECT_EQ(finding_ids(without_device), Ids());
}

// Leaves out the findings about splits, which a wrong device configuration causes as well.
std::vector<Finding> device_findings(const TestFacts& facts) {
    std::vector<Finding> findings = find_problems(facts);
    std::erase_if(findings,
                  [](const Finding& finding) { return !finding.id.starts_with("device-"); });
    return findings;
}

Ids device_ids(const TestFacts& facts) {
    Ids all;
    for (const Finding& finding : device_findings(facts)) all.push_back(finding.id);
    return all;
}

TEST(Findings, ReportsOptionsThatCorosyncRejectsWithDevice) {
    for (const char* option : {"two_node", "auto_tie_breaker", "last_man_standing",
                               "allow_downscale", "expected_votes"}) {
        TestFacts observed = with_assent_device();
        set_key(observed, std::string("quorum.") + option, "1");
        EXPECT_EQ(device_ids(observed), Ids{"device-conflict"}) << option;
        set_key(observed, std::string("quorum.") + option, "0");
        EXPECT_EQ(device_ids(observed), Ids()) << option;
    }
    TestFacts uneven = with_assent_device();
    set_key(uneven, "nodelist.node.0.quorum_votes", "2");
    EXPECT_EQ(device_ids(uneven), Ids{"device-conflict"});
    TestFacts too_low = with_assent_device();
    set_key(too_low, "quorum.device.votes", "1");
    set_key(too_low, "quorum.expected_votes", "2");
    EXPECT_EQ(device_ids(too_low), Ids{"device-conflict"});
}

TEST(Findings, ReportsFixedDeviceVotesIfOutdatedOrManagedByTools) {
    TestFacts observed = with_assent_device();
    set_key(observed, "quorum.device.votes", "1");
    set_key(observed, "quorum.expected_votes", "3");
    EXPECT_EQ(device_ids(observed), Ids());
    observed.tools.has_crmsh = true;
    ASSERT_EQ(device_ids(observed), Ids{"device-fixed-votes"});
    EXPECT_EQ(device_findings(observed).at(0).severity, Severity::advice);
    observed.tools.has_crmsh = false;
    set_key(observed, "quorum.expected_votes", "4");
    ASSERT_EQ(device_ids(observed), Ids{"device-fixed-votes"});
    EXPECT_EQ(device_findings(observed).at(0).severity, Severity::warning);

    // corosync requires fixed numbers if a node has several votes.
    set_key(observed, "nodelist.node.0.quorum_votes", "2");
    observed.tools.has_crmsh = true;
    EXPECT_EQ(device_ids(observed), Ids());
}

TEST(Findings, ReportsQuorumDeviceThatDoesNotVote) {
    TestFacts observed = healthy_cluster(3);
    set_key(observed, "quorum.device.model", "net");
    set_key(observed, "quorum.device.votes", "1");
    set_key(observed, "quorum.expected_votes", "4");
    observed.votes = VoteCounts{
        .expected = 4, .highest_expected_votes = 4, .quorum = 3, .total = 3, .device_votes = 1};
    EXPECT_EQ(finding_ids(observed), Ids{"device-silent"});
    observed.votes->is_device_voting = true;
    EXPECT_EQ(finding_ids(observed), Ids());
}

TEST(Findings, ReportsQuorumThatRemainsFromLargerCluster) {
    TestFacts observed = healthy_cluster();
    observed.votes = VoteCounts{3, 3, 3, 3};
    EXPECT_EQ(finding_ids(observed), Ids{"expected-votes"});
}

TEST(Findings, ReportsExpectedVotesThatDifferFromNodelist) {
    TestFacts observed = healthy_cluster();
    // The file of another node expects 5 votes.
    observed.votes = VoteCounts{3, 5, 3};
    EXPECT_EQ(finding_ids(observed), Ids{"expected-votes"});
    EXPECT_EQ(find_problems(observed)[0].severity, Severity::warning);
    EXPECT_EQ(find_problems(observed)[0].remedy.find("remove"), std::string::npos)
        << "there is nothing to remove here";
    observed.votes = VoteCounts{2, 2, 2, 2};
    EXPECT_EQ(find_problems(observed).at(0).severity, Severity::danger);
    set_key(observed, "quorum.last_man_standing", "1");
    EXPECT_EQ(finding_ids(observed), Ids());
}

TEST(Findings, ReportsReloadThatWouldUndoLastManStanding) {
    TestFacts observed = healthy_cluster(4);
    set_key(observed, "quorum.last_man_standing", "1");
    set_key(observed, "assent.remove_voter_after_ms", "5000");
    observed.votes =
        VoteCounts{.expected = 3, .highest_expected_votes = 3, .quorum = 2, .total = 3};
    EXPECT_EQ(finding_ids(observed), Ids()) << "three of four votes already form a majority";
    observed.votes =
        VoteCounts{.expected = 2, .highest_expected_votes = 2, .quorum = 2, .total = 2};
    EXPECT_EQ(finding_ids(observed), Ids{"reload-loses-quorum"});
    EXPECT_NE(find_problems(observed)[0].remedy.find("quorumtool -e 2"), std::string::npos);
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

TEST(Findings, ReportsSlowTokenTimeout) {
    TestFacts observed = healthy_cluster();
    (*observed.running_conf)["runtime.config.totem.token"] = "3650";
    (*observed.running_conf)["runtime.config.totem.consensus"] = "4380";
    EXPECT_EQ(finding_ids(observed), Ids{"slow-token"});
    EXPECT_NE(find_problems(observed)[0].cause.find("8.0 s"), std::string::npos);
}

TEST(Findings, ReportsCommonClusterNameWithQnetd) {
    TestFacts observed = healthy_cluster(2);
    set_key(observed, "quorum.device.model", "net");
    set_key(observed, "quorum.device.votes", "1");
    observed.votes = VoteCounts{3, 3, 2};
    set_key(observed, "totem.cluster_name", "debian");
    EXPECT_EQ(finding_ids(observed), (Ids{"two-tie-breakers", "qnetd-cluster-name"}));
}

}  // namespace
}  // namespace assent::diagnosis
