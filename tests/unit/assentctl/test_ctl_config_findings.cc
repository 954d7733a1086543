// Tests the findings of `assentctl check` about the configuration files.
#include "ctl_check_support.h"

namespace assent::ctl {
namespace {

TEST(Findings, ReportsChangedAddress) {
    TestFacts observed = healthy_cluster();
    (*observed.file_conf)["nodelist.node.2.ring0_addr"] = "10.0.0.33";
    EXPECT_EQ(finding_ids(observed), Ids{"address-changed"});
    (*observed.running_conf)["config.reload_status"] = "7";
    EXPECT_EQ(finding_ids(observed), Ids{"address-changed"});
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
    EXPECT_EQ(finding_ids(observed), Ids{"name-resolution"});
    observed.resolved_addresses["larch"] = std::nullopt;
    (*observed.running_conf)["config.reload_status"] = "7";
    EXPECT_EQ(finding_ids(observed), Ids{"name-resolution"});
}

TEST(Findings, ReplacingNameWithItsAddressIsNotAnAddressChange) {
    TestFacts observed = with_named_node();
    (*observed.file_conf)["nodelist.node.2.ring0_addr"] = "10.0.0.3";
    EXPECT_EQ(finding_ids(observed), Ids{"not-reloaded"});
}

TEST(Findings, ReportsArbiterAtResolvedAddressOfNode) {
    TestFacts observed = with_named_node();
    set_key(observed, "assent.arbiter_1", "10.0.0.3");
    EXPECT_EQ(finding_ids(observed), Ids{"arbiter-on-node"});
}

TEST(Findings, ReportsRefusedAndAbortedReloads) {
    TestFacts observed = healthy_cluster();
    (*observed.running_conf)["config.reload_status"] = "1";
    EXPECT_EQ(finding_ids(observed), Ids());
    (*observed.running_conf)["config.reload_status"] = "7";
    EXPECT_EQ(finding_ids(observed), Ids{"reload-refused"});
    (*observed.running_conf)["config.reload_status"] = "1";
    (*observed.running_conf)["config.totemconfig_reload_in_progress"] = "1";
    EXPECT_EQ(finding_ids(observed), Ids{"reload-stuck"});
    // The reload is still in progress, which is not a problem.
    (*observed.running_conf)["config.reload_in_progress"] = "1";
    EXPECT_EQ(finding_ids(observed), Ids());
}

TEST(Findings, ReportsFileThatDiffersFromRunningConfiguration) {
    TestFacts observed = healthy_cluster();
    (*observed.file_conf)["quorum.wait_for_all"] = "1";
    EXPECT_EQ(finding_ids(observed), Ids{"not-reloaded"});
    observed = healthy_cluster();
    (*observed.running_conf)["assent.lease_msec"] = "1";
    EXPECT_EQ(finding_ids(observed), Ids{"stale-cmap-keys"});
    // assentd reports the same problem, which must not add a second finding.
    observed.status.config_problem = "there is no key assent.lease_msec";
    EXPECT_EQ(finding_ids(observed), Ids{"stale-cmap-keys"});
    observed = healthy_cluster();
    // assentd reads this key from corosync, which has not reloaded the file.
    (*observed.file_conf)["assent.client_port"] = "5408";
    EXPECT_EQ(finding_ids(observed), Ids{"not-reloaded"});
    observed = healthy_cluster();
    // The key is misspelled, so advising a reload would be wrong.
    (*observed.file_conf)["assent.heartbeat"] = "100";
    EXPECT_EQ(finding_ids(observed), Ids{"conf-broken"});
    observed = healthy_cluster();
    observed.file_conf.reset();
    observed.file_error = "corosync.conf, line 3: neither a key nor a section";
    EXPECT_EQ(finding_ids(observed), Ids{"conf-broken"});
}

TEST(Findings, UsesTheSettingsOfAssentConf) {
    TestFacts observed = healthy_cluster();
    observed.assent_conf = {{"port", "5407"}};
    EXPECT_EQ(finding_ids(observed), Ids());
    observed.assent_conf["port"] = "5500";
    EXPECT_EQ(finding_ids(observed), Ids{"assent-conf-broken"});
    observed.file_conf->erase("assent.port");
    EXPECT_EQ(finding_ids(observed), Ids()) << "keys that only cmap has are ignored";
    observed.assent_conf["arbiter_1"] = "10.0.0.2";
    EXPECT_EQ(finding_ids(observed), Ids{"arbiter-on-node"});
    observed.assent_conf["port"] = "none";
    EXPECT_EQ(finding_ids(observed), Ids{"assent-conf-broken"});
}

TEST(Findings, ReportsLostSectionInsteadOfStaleKeys) {
    TestFacts observed = healthy_cluster();
    observed.file_conf->erase("assent.port");
    (*observed.running_conf)["assent.groups"] = "kv,jobs";
    EXPECT_EQ(finding_ids(observed), Ids{"settings-lost"});
}

TEST(Findings, ReportsSettingsThatOtherToolsCannotParse) {
    TestFacts observed = healthy_cluster();
    set_key(observed, "assent.groups", "kv my-jobs");
    EXPECT_EQ(finding_ids(observed), Ids{"conf-not-portable"});
    (*observed.file_conf)["assent.groups"] = "kv,my-jobs";
    EXPECT_EQ(finding_ids(observed), Ids()) << "other separators need no reload";
    set_key(observed, "assent.my-jobs.priority", "1");
    EXPECT_EQ(finding_ids(observed), Ids{"conf-not-portable"});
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
    observed.hosts[2].set_config_digests(2, 7);
    EXPECT_EQ(finding_ids(observed), Ids{"files-differ"});
    EXPECT_NE(find_problems(observed)[0].cause.find("node 3: quorum"), std::string::npos);
    observed.hosts[2].clear_config_digests();
    EXPECT_EQ(finding_ids(observed), Ids{"files-differ"});
    observed = healthy_cluster();
    observed.hosts[1].set_version("2.0");
    EXPECT_EQ(finding_ids(observed), Ids{"versions-differ"});
    observed = healthy_cluster();
    observed.hosts[1].set_clock_offset_ms(-9'000);
    EXPECT_EQ(finding_ids(observed), Ids{});
    observed.hosts[1].set_clock_offset_ms(-10'000);
    EXPECT_EQ(finding_ids(observed), Ids{"clocks-differ"});
}

}  // namespace
}  // namespace assent::ctl
