// Tests the findings about the sides of a split.
#include "admin/check/cluster_tools.h"
#include "admin/diagnosis/host/split_findings.h"
#include "common/settings/document.h"
#include "tests/unit/admin/diagnosis/findings_support.h"

namespace assent::diagnosis {
namespace {

using check::parse_pacemaker_policy;

const Section kArbiter = {{"assent.arbiters", "third"}};
const Section kLastMan = {{"assent.arbiters", "third"}, {"assent.arbiter_votes", "last_man"}};
const Section kTwoNode = {{"quorum.two_node", "1"}};
const Section kTieBreaker = {{"quorum.auto_tie_breaker", "1"}};
const Section kWaitForAll = {{"quorum.wait_for_all", "1"}};
const Section kLastManStanding = {{"quorum.last_man_standing", "1"}};
const Section kFfsplit = {{"quorum.device.model", "net"}, {"quorum.device.votes", "1"}};
const Section kLms = {{"quorum.device.model", "net"}};
const Section kOwnDevice = {{"quorum.device.model", "assent"}};

Section expecting(uint32_t votes) { return {{"quorum.expected_votes", std::to_string(votes)}}; }
Section device_with(uint32_t votes) { return {{"quorum.device.votes", std::to_string(votes)}}; }
Section first_node_with(uint32_t votes) {
    return {{"nodelist.node.0.quorum_votes", std::to_string(votes)}};
}

// Returns the facts after an operator has applied a finding's configuration and run its commands.
TestFacts with_remedy(TestFacts observed, const Finding& finding) {
    const Section shown = parse_corosync_conf(finding.configuration);
    for (Section* keys : {&*observed.file_conf, &*observed.running_conf}) {
        if (shown.contains("quorum.provider"))
            std::erase_if(*keys,
                          [](const auto& entry) { return entry.first.starts_with("quorum."); });
    }
    for (const auto& [key, value] : shown) set_key(observed, key, value);
    if (finding.configuration.find("assentctl arbiter add") != std::string::npos) {
        set_key(observed, "assent.arbiters", "third");
        observed.status.arbiters = {make_arbiter("third")};
    }
    const auto words = split_list(finding.remedy + " " + finding.configuration, " .='\n");
    for (size_t i = 0; i + 3 < words.size(); ++i)
        if (words[i] == "config" && words[i + 1] == "set")
            set_key(observed, "assent." + words[i + 2], words[i + 3]);
    return observed;
}

TEST(SplitFindings, ConfigurationGivesTheDeviceOnlyTheVotesOfTheArbiters) {
    const Section qdevice = {{"quorum.device.model", "net"}, {"quorum.device.votes", "1"}};
    EXPECT_EQ(find_problems(cluster_with(2, {qdevice}))[0].configuration.find(" votes:"),
              std::string::npos);
    EXPECT_NE(find_problems(cluster_with(4, {qdevice}))[0].configuration.find(" votes: 1"),
              std::string::npos);
}

TEST(SplitFindings, RemedyTakesCrmshIntoAccount) {
    TestFacts observed = cluster_with(2, {{{"quorum.two_node", "1"}}});
    observed.tools.has_crmsh = true;
    const Finding finding = find_problems(observed)[0];
    EXPECT_NE(finding.configuration.find("two_node: 0\n    two_node: 0\n"), std::string::npos);
}

struct SplitCase {
    const char* name;
    uint32_t nodes;
    std::vector<Section> settings;
};

void expect_outage(const char* id, const std::vector<SplitCase>& cases) {
    for (const SplitCase& split_case : cases) {
        SCOPED_TRACE(split_case.name);
        const TestFacts observed = cluster_with(split_case.nodes, split_case.settings);
        ASSERT_EQ(finding_ids(observed), Ids{id});
        const Finding finding = find_problems(observed)[0];
        EXPECT_EQ(finding.severity, Severity::warning);
        EXPECT_EQ(finding_ids(with_remedy(observed, finding)), Ids()) << finding.configuration;
    }
}

TEST(SplitFindings, ReportsTieBreakersThatCanChooseOppositeSides) {
    expect_outage(
        "two-tie-breakers",
        {{"ffsplit and an arbiter", 2, {kFfsplit, kArbiter}},
         {"lms and an arbiter", 2, {kLms, kArbiter}},
         {"two_node and an arbiter", 2, {kTwoNode, kArbiter}},
         {"auto_tie_breaker and an arbiter", 2, {kTieBreaker, kArbiter}},
         {"ffsplit and an arbiter on four nodes", 4, {kFfsplit, kArbiter}},
         {"auto_tie_breaker and an arbiter on four nodes", 4, {kTieBreaker, kArbiter}},
         {"lms can prefer a minority", 3, {kLms}},
         {"last_man without a device", 3, {kLastMan}},
         {"last_man with ffsplit", 3, {kFfsplit, expecting(4), kLastMan}},
         {"last_man with a device that the majority does not need",
          5,
          {kOwnDevice, device_with(0), kLastMan}},
         {"two_node overrides unequal votes", 2, {kTwoNode, first_node_with(2), kArbiter}},
         {"unequal votes that can tie", 3, {kFfsplit, first_node_with(2), kArbiter}},
         {"allow_downscale with low expected votes",
          5,
          {{{"quorum.allow_downscale", "1"}}, expecting(3)}}});
}

TEST(SplitFindings, ReportsQuorumOnSideWithoutMajority) {
    expect_outage("quorum-without-store",
                  {{"ffsplit", 2, {kFfsplit}},
                   {"lms", 2, {kLms}},
                   {"two_node", 2, {kTwoNode}},
                   {"auto_tie_breaker", 2, {kTieBreaker}},
                   {"ffsplit on four nodes", 4, {kFfsplit}},
                   {"auto_tie_breaker on four nodes", 4, {kTieBreaker}},
                   {"auto_tie_breaker after two failures", 3, {kTieBreaker, kWaitForAll}},
                   {"last_man_standing", 4, {kLastManStanding}},
                   {"voters shrink too late",
                    5,
                    {kLastManStanding, {{"assent.remove_voter_after_ms", "60000"}}}},
                   {"arbiters disable shrinking",
                    5,
                    {kLastManStanding, kArbiter, {{"assent.remove_voter_after_ms", "1000"}}}}});
}

TEST(SplitFindings, ReportsOwnDeviceThatCannotGiveQuorumToTheMajority) {
    expect_outage("store-without-quorum", {{"no arbiters", 3, {kOwnDevice}},
                                           {"too few votes for last_man",
                                            3,
                                            {kOwnDevice, device_with(1), expecting(4), kLastMan}}});
}

TEST(SplitFindings, AcceptsSafeConfigurations) {
    const std::vector<SplitCase> cases = {
        {"own device", 2, {kOwnDevice, kArbiter}},
        {"own device with explicit votes", 2, {kOwnDevice, device_with(1), expecting(3), kArbiter}},
        {"own device with two_node switched off",
         2,
         {kOwnDevice, kArbiter, {{"quorum.two_node", "0"}}}},
        {"own device on three nodes", 3, {kOwnDevice, kArbiter}},
        {"own device on four nodes", 4, {kOwnDevice, kArbiter}},
        {"own device with last_man", 5, {kOwnDevice, kLastMan}},
        {"an arbiter and no tie-breaker in corosync", 2, {kArbiter}},
        {"an even cluster without tie-breakers", 4, {}},
        {"an arbiter without a tie to break", 3, {kArbiter}},
        {"unequal votes", 3, {first_node_with(3)}},
        {"ffsplit without a tie to break", 3, {kFfsplit, expecting(4)}},
        {"auto_tie_breaker that corosync disables", 3, {kTieBreaker}},
        {"last_man_standing on three nodes", 3, {kLastManStanding}},
        {"last_man_standing with shrinking voters",
         5,
         {kLastManStanding, {{"assent.remove_voter_after_ms", "5000"}}}},
        {"a large cluster", 64, {}}};
    for (const SplitCase& split_case : cases)
        EXPECT_EQ(finding_ids(cluster_with(split_case.nodes, split_case.settings)), Ids())
            << split_case.name;
}

// Covers the advice to add an arbiter as well, which used to lead into two tie-breakers.
TEST(SplitFindings, EveryPrintedConfigurationIsFreeOfOutages) {
    for (uint32_t nodes = 2; nodes <= 6; nodes++) {
        for (const Section& quorum :
             {Section(), kTieBreaker, kLastManStanding, kFfsplit, kLms, kOwnDevice, kTwoNode}) {
            for (const Section& arbiters : {Section(), kArbiter, kLastMan}) {
                for (const Section& votes : {Section(), first_node_with(2), first_node_with(0)}) {
                    const TestFacts before = cluster_with(nodes, {quorum, arbiters, votes});
                    for (const Finding& finding : find_problems(before)) {
                        if (finding.configuration.empty()) continue;
                        for (const Finding& left : find_problems(with_remedy(before, finding)))
                            EXPECT_EQ(left.severity, Severity::advice)
                                << finding.cause << "\n"
                                << finding.configuration << left.cause;
                    }
                }
            }
        }
    }
}

TEST(SplitFindings, DoesNotAdviseStartingConflictingQdevice) {
    TestFacts observed = cluster_with(2, {kFfsplit, kArbiter});
    observed.votes = VoteCounts{
        .expected = 3, .highest_expected_votes = 3, .quorum = 2, .total = 2, .device_votes = 1};
    ASSERT_EQ(finding_ids(observed), (Ids{"two-tie-breakers", "device-silent"}));
    EXPECT_EQ(find_problems(observed)[1].remedy.find("start"), std::string::npos);
}

TEST(SplitFindings, WarnsBeforeReloadOfConflictingFile) {
    TestFacts observed = cluster_with(2, {kArbiter});
    (*observed.file_conf)["quorum.two_node"] = "1";
    ASSERT_EQ(finding_ids(observed), (Ids{"two-tie-breakers", "not-reloaded"}));
    EXPECT_TRUE(find_problems(observed)[0].cause.ends_with(
        "has read the changed corosync.conf on node 1."));
    observed.running_conf.reset();
    EXPECT_EQ(finding_ids(observed), Ids{"two-tie-breakers"});
}

TEST(SplitFindings, ReportsOldTieBreakerThatSurvivedReload) {
    TestFacts observed = cluster_with(2, {kOwnDevice, kArbiter});
    observed.votes = VoteCounts{
        .expected = 3, .highest_expected_votes = 3, .quorum = 2, .total = 3, .device = "Qdevice"};
    EXPECT_EQ(finding_ids(observed), Ids{"two-tie-breakers"});
    observed.votes->device = "";
    (*observed.running_conf)["runtime.votequorum.qdevice_can_operate"] = "0";
    EXPECT_EQ(finding_ids(observed), Ids{"store-without-quorum"});
    (*observed.running_conf)["runtime.votequorum.atb_type"] = "1";
    ASSERT_EQ(finding_ids(observed), Ids{"two-tie-breakers"});
    EXPECT_NE(find_problems(observed)[0].remedy.find("restart corosync"), std::string::npos);
}

TEST(SplitFindings, ReportsPacemakerThatFencesWithoutQuorum) {
    const auto parse_options = [](const std::string& options) {
        return parse_pacemaker_policy(
                   "warning: a < b\n<pacemaker-result><summary><cluster_options " + options +
                   "/></summary></pacemaker-result>")
            .value();
    };
    TestFacts observed = cluster_with(2, {kOwnDevice, kArbiter});
    observed.pacemaker = parse_options("no-quorum-policy='ignore' stonith-enabled='true'");
    EXPECT_EQ(finding_ids(observed), Ids{"fencing-ignores-quorum"});
    for (const char* options : {"no-quorum-policy='stop' stonith-enabled='true'",
                                "no-quorum-policy='ignore' stonith-enabled='false'",
                                "no-quorum-policy='ignore' fencing-enabled='false'"})
        EXPECT_FALSE(parse_options(options).fences_without_quorum) << options;
    EXPECT_FALSE(
        parse_pacemaker_policy("<pacemaker-result><status code='102'/></pacemaker-result>"));
}

TEST(SplitFindings, AdvisesOwnDeviceOnlyIfPacemakerHasResources) {
    TestFacts observed = cluster_with(2, {kArbiter});
    observed.pacemaker.has_resources = true;
    ASSERT_EQ(finding_ids(observed), Ids{"store-without-quorum"});
    EXPECT_EQ(find_problems(observed)[0].severity, Severity::advice);
}

// Returns the status of a group on node 1. `votes` has the votes of nodes 1, 2, and so on.
status::Status group_status(const char* name, uint32_t master, const std::vector<uint32_t>& votes) {
    status::Status status = healthy_cluster(uint32_t(votes.size())).status;
    status.group = name;
    status.state = master == 1 ? status::NodeState::master : status::NodeState::follower;
    if (master == 1) status.in_sync = {1};
    for (size_t i = 0; i < votes.size(); i++) status.voters[i].votes = votes[i];
    return status;
}

Ids group_ids(HostFacts observed, const std::vector<status::Status>& groups) {
    observed.groups = groups;
    Ids all;
    const pb::HostCheck result = check_host(observed);
    for (const auto& finding : result.findings()) all.push_back(finding.id());
    return all;
}

TEST(SplitFindings, AcceptsMastersOnDifferentNodes) {
    EXPECT_EQ(group_ids(cluster_with(2, {kOwnDevice, kArbiter}),
                        {group_status("kv", 1, {1, 1}), group_status("etcd", 2, {1, 1})}),
              Ids());
}

TEST(SplitFindings, ReportsGroupThatCountsOtherVotesThanCorosync) {
    EXPECT_EQ(group_ids(cluster_with(3, {}), {group_status("kv", 1, {1, 1, 1})}), Ids());
    EXPECT_EQ(group_ids(cluster_with(3, {}), {group_status("kv", 1, {1, 1})}),
              Ids{"group-votes-differ"});
    EXPECT_EQ(group_ids(cluster_with(3, {}), {group_status("kv", 1, {3, 1, 1})}),
              Ids{"group-votes-differ"});
    EXPECT_EQ(group_ids(cluster_with(4, {}), {group_status("kv", 1, {1, 1, 1})}), Ids())
        << "any three of the four nodes include two of the three voters";

    status::Status without_arbiters = group_status("etcd", 1, {1, 1});
    without_arbiters.in_sync.clear();
    EXPECT_EQ(group_ids(cluster_with(2, {kOwnDevice, kArbiter}),
                        {group_status("kv", 1, {1, 1}), without_arbiters}),
              Ids{"group-votes-differ"});
}

}  // namespace
}  // namespace assent::diagnosis
