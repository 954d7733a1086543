// Tests the findings of `assentctl check` about the configuration files.
#include "tests/unit/admin/diagnosis/findings_support.h"

namespace assent::diagnosis {
namespace {

TEST(Findings, ReportsChangedAddress) {
    TestFacts observed = healthy_cluster();
    (*observed.file_conf)["nodelist.node.2.ring0_addr"] = "10.0.0.33";
    EXPECT_EQ(finding_ids(observed), Ids{"not-reloaded"});
    (*observed.running_conf)["config.reload_status"] = "7";
    EXPECT_EQ(finding_ids(observed), Ids{"not-reloaded"});
    EXPECT_NE(find_problems(observed)[0].cause.find("node 3 from 10.0.0.3 to 10.0.0.33"),
              std::string::npos);
}

TEST(Findings, ComparesAddressesByLinkNumber) {
    TestFacts observed = healthy_cluster();
    for (const std::string node : {"0", "1", "2"}) {
        set_key(observed, "nodelist.node." + node + ".ring1_addr", "10.1.0.1" + node);
        observed.file_conf->erase("nodelist.node." + node + ".ring0_addr");
    }
    EXPECT_EQ(finding_ids(observed), Ids{"not-reloaded"});
}

TEST(Findings, AcceptsGeneratedNodeIds) {
    TestFacts observed = healthy_cluster();
    set_key(observed, "totem.transport", "udpu");
    observed.file_conf->erase("nodelist.node.2.nodeid");
    EXPECT_EQ(finding_ids(observed), (Ids{"no-crypto", "not-reloaded"}))
        << "the ID changes from 3 at the next restart";
    (*observed.running_conf)["nodelist.node.2.nodeid"] = "167772163";
    observed.status.voters[2].node = 167772163;
    EXPECT_EQ(finding_ids(observed), Ids{"no-crypto"});
    set_key(observed, "nodelist.node.2.ring0_addr", "larch");
    EXPECT_EQ(finding_ids(observed), Ids{"no-crypto"});
    observed.running_conf.reset();
    observed.votes.reset();
    (*observed.file_conf)["quorum.expected_votes"] = "3";
    EXPECT_EQ(finding_ids(observed), Ids{"no-crypto"})
        << "a node without a known ID still has a vote";
}

// Returns a healthy cluster in which corosync has resolved node 3's name to 10.0.0.3.
TestFacts with_named_node() {
    TestFacts observed = healthy_cluster();
    set_key(observed, "nodelist.node.2.ring0_addr", "larch");
    observed.running_nodes = {Node{NodeId(3), "", {{0, "larch"}}, 1, {{0, "10.0.0.3"}}}};
    observed.resolved_addresses = {{"larch", "10.0.0.3"}, {"10.0.0.3", "10.0.0.3"}};
    return observed;
}

TEST(Findings, ReportsNameThatNoLongerResolvesToAddressInUse) {
    TestFacts observed = with_named_node();
    EXPECT_EQ(finding_ids(observed), Ids());
    observed.resolved_addresses["larch"] = "10.0.0.33";
    EXPECT_EQ(finding_ids(observed), Ids{"not-reloaded"});
    EXPECT_NE(find_problems(observed)[0].cause.find("10.0.0.3 to 10.0.0.33"), std::string::npos);
    observed.resolved_addresses["larch"] = std::nullopt;
    (*observed.running_conf)["config.reload_status"] = "7";
    EXPECT_EQ(finding_ids(observed), Ids{"not-reloaded"});
}

TEST(Findings, ReplacingNameWithItsAddressIsNotAnAddressChange) {
    TestFacts observed = with_named_node();
    (*observed.file_conf)["nodelist.node.2.ring0_addr"] = "10.0.0.3";
    EXPECT_EQ(finding_ids(observed), Ids{"not-reloaded"});
}

TEST(Findings, ReportsArbiterAtResolvedAddressOfNode) {
    TestFacts observed = with_named_node();
    set_key(observed, "assent.arbiters", "10.0.0.3");
    EXPECT_EQ(finding_ids(observed), Ids{"arbiter-on-node"});
}

TEST(Findings, ReportsRefusedAndAbortedReloads) {
    TestFacts observed = healthy_cluster();
    (*observed.running_conf)["config.reload_status"] = "1";
    EXPECT_EQ(finding_ids(observed), Ids());
    (*observed.running_conf)["config.reload_status"] = "7";
    EXPECT_EQ(finding_ids(observed), Ids{"not-reloaded"});
    (*observed.running_conf)["config.reload_status"] = "1";
    (*observed.running_conf)["config.totemconfig_reload_in_progress"] = "1";
    EXPECT_EQ(finding_ids(observed), Ids{"not-reloaded"});
    // The reload is still in progress, which is not a problem.
    (*observed.running_conf)["config.reload_in_progress"] = "1";
    EXPECT_EQ(finding_ids(observed), Ids());
}

TEST(Findings, ReportsFileThatDiffersFromRunningConfiguration) {
    TestFacts observed = healthy_cluster();
    (*observed.file_conf)["quorum.wait_for_all"] = "1";
    EXPECT_EQ(finding_ids(observed), Ids{"not-reloaded"});
    observed = healthy_cluster();
    observed.file_conf.reset();
    observed.file_error = "corosync.conf, line 3: neither a key nor a section";
    EXPECT_EQ(finding_ids(observed), Ids{"conf-broken"});
}

TEST(Findings, RecommendsNeitherReloadNorRestartForFileThatCorosyncRejects) {
    TestFacts observed = healthy_cluster();
    (*observed.file_conf)["totem.token"] = "10s";
    observed.file_error = "line 5: the token is not a number";
    ASSERT_EQ(finding_ids(observed), Ids{"conf-broken"});
    EXPECT_NE(find_problems(observed)[0].cause.find(observed.file_error), std::string::npos);
}

TEST(Findings, ReportsInvalidAndIgnoredKeysInAssentConf) {
    TestFacts observed = healthy_cluster();
    set_key(observed, "assent.groups", "kv,jobs");
    observed.assent_conf = {{"port", "5500"}, {"groups", "kv jobs"}, {"heartbeat_ms", "100"}};
    EXPECT_EQ(finding_ids(observed), Ids());
    observed.assent_conf["arbiters"] = "10.0.0.2";
    EXPECT_EQ(finding_ids(observed), Ids{"settings-ignored"});
    observed.assent_conf["port"] = "none";
    EXPECT_EQ(finding_ids(observed), Ids{"conf-broken"});
}

constexpr int64_t kDayMs = 86'400'000, kNowMs = 20'000 * kDayMs;

TEST(Findings, ReportsWhatTheAgentsObserve) {
    const auto inspect = [](void (*change)(pb::HostState&)) {
        TestFacts observed = healthy_cluster();
        observed.now_ms = kNowMs;
        for (pb::Host& host : *observed.reports.mutable_hosts()) {
            pb::HostState state;
            state.mutable_inspection()->set_authkey_digest(7);
            state.mutable_inspection()->add_certificates()->set_expires_ms(kNowMs + 31 * kDayMs);
            if (host.node() == 3) change(state);
            host.set_state(state.SerializeAsString());
        }
        std::string text;
        for (const Finding& finding : find_problems(observed)) {
            EXPECT_NE(finding.cause.find("node 3"), std::string::npos);
            text += finding.id + " " + to_string(finding.severity);
        }
        return text;
    };
    using State = pb::HostState;
    const std::pair<const char*, void (*)(State&)> cases[] = {
        {"", [](State&) {}},
        {"agent-stopped warning", [](State& s) { s.clear_inspection(); }},
        {"agent-failing warning", [](State& s) { s.mutable_inspection()->set_agent_error("x"); }},
        {"files-differ warning", [](State& s) { s.mutable_inspection()->set_authkey_digest(8); }},
        {"link-down warning", [](State& s) { s.mutable_inspection()->add_dead_links(); }},
        {"unit-disabled warning",
         [](State& s) { s.mutable_inspection()->add_disabled_units("x"); }},
        {"certificate-expires advice",
         [](State& s) { s.mutable_inspection()->add_certificates()->set_expires_ms(kNowMs + 1); }},
        {"certificate-expires warning",
         [](State& s) { s.mutable_inspection()->add_certificates()->set_expires_ms(kNowMs); }}};
    for (const auto& [expected, change] : cases) EXPECT_EQ(inspect(change), expected);
}

TEST(Findings, ReportsGroupThatNoNodeHasSavedForAWeek) {
    TestFacts observed = healthy_cluster();
    observed.now_ms = kNowMs;
    observed.status.group = "kv";
    for (status::Participant& voter : observed.status.voters) voter.votes = 1;
    EXPECT_EQ(finding_ids(observed), Ids()) << "the group is not bootstrapped";
    observed.status.cluster_id = "12ab";
    observed.status.last_backup_ms = kNowMs - 8 * kDayMs;
    EXPECT_EQ(finding_ids(observed), Ids{"no-backup"});
    status::Status other = observed.status;
    other.last_backup_ms = kNowMs - 6 * kDayMs;
    observed.peer_groups = {other};
    EXPECT_EQ(finding_ids(observed), Ids());
}

TEST(Findings, ReportsSettingsThatDaemonCouldNotApply) {
    TestFacts observed = healthy_cluster();
    observed.status.config_problem = "";
    EXPECT_EQ(finding_ids(observed), Ids());
    observed.status.config_problem = "there is no key \"assent.heartbeat\"";
    EXPECT_EQ(finding_ids(observed), Ids{"settings-rejected"});
    EXPECT_NE(find_problems(observed)[0].cause.find("assent.heartbeat"), std::string::npos);
}

TEST(Findings, ReportsDifferentFilesAndVersions) {
    TestFacts observed = healthy_cluster();
    observed.reports.mutable_hosts(2)->set_config_digests(2, 7);
    EXPECT_EQ(finding_ids(observed), Ids{"not-reloaded"});
    EXPECT_NE(find_problems(observed)[0].cause.find("section quorum"), std::string::npos);
    observed.reports.mutable_hosts(2)->clear_config_digests();
    EXPECT_EQ(finding_ids(observed), Ids{"conf-broken"});
    observed = healthy_cluster();
    observed.reports.mutable_hosts(2)->set_config_digests(3, 7);
    EXPECT_EQ(finding_ids(observed), Ids{"files-differ"});
    observed = healthy_cluster();
    observed.reports.mutable_hosts(1)->set_version("2.0");
    EXPECT_EQ(finding_ids(observed), Ids{"versions-differ"});
    observed = healthy_cluster();
    observed.reports.mutable_hosts(1)->set_clock_offset_ms(-9'000);
    EXPECT_EQ(finding_ids(observed), Ids{});
    observed.reports.mutable_hosts(1)->set_clock_offset_ms(-10'000);
    EXPECT_EQ(finding_ids(observed), Ids{"clocks-differ"});
}

}  // namespace
}  // namespace assent::diagnosis
