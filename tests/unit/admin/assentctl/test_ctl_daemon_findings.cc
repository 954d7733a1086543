// Tests the findings of `assentctl check` about the status of assentd.
#include "ctl_check_support.h"

namespace assent::ctl {
namespace {

status::Link make_link(uint32_t node, bool is_up) {
    status::Link link;
    link.node = node;
    link.is_up = is_up;
    return link;
}

TEST(Findings, ReportsDivergedNodeAndMismatch) {
    TestFacts diverged = healthy_cluster();
    diverged.status.voters[1].health = status::Health::diverged;
    EXPECT_EQ(finding_ids(diverged), Ids{"diverged"});
    TestFacts differing = healthy_cluster();
    differing.status.mismatch = {8, {1, 2, 3}, "they differ"};
    EXPECT_EQ(finding_ids(differing), Ids{"replicas-differ"});
}

// assentd was started while corosync.conf still had one node.
TEST(Findings, ReportsNodesThatAreNotVoters) {
    TestFacts observed = healthy_cluster();
    observed.status.voters.pop_back();
    EXPECT_EQ(finding_ids(observed), Ids{"non-voters"});
    EXPECT_EQ(find_problems(observed)[0].severity, Severity::advice);
    observed.status.voters.pop_back();
    EXPECT_EQ(find_problems(observed).at(0).severity, Severity::outage);
    EXPECT_NE(find_problems(observed)[0].cause.find("node 2, node 3"), std::string::npos);
}

TEST(Findings, ReportsStoppedDaemonsAndOfflineVoters) {
    TestFacts observed = healthy_cluster();
    observed.status.voters[2].is_present = false;
    EXPECT_EQ(finding_ids(observed), Ids{"voter-missing"});
    EXPECT_NE(find_problems(observed)[0].remedy.find("start it on that host"), std::string::npos);
    (*observed.running_conf)["runtime.members.1.status"] = "joined";
    EXPECT_EQ(finding_ids(observed), Ids{"voter-missing"});
    EXPECT_NE(find_problems(observed)[0].cause.find("cannot reach node 3"), std::string::npos);
    observed.status.can_write = false;
    EXPECT_EQ(finding_ids(observed), Ids{"no-writes"});
    EXPECT_NE(find_problems(observed)[0].remedy.find("assentctl status"), std::string::npos);
    observed.status.is_quorate = false;
    EXPECT_NE(find_problems(observed)[0].remedy.find("authkey"), std::string::npos);
    TestFacts down;
    down.file_conf = conf(3);
    down.corosync_missing = true;
    down.assentd_error = "no socket";
    EXPECT_EQ(finding_ids(down), (Ids{"no-corosync", "no-assentd"}));
}

TEST(Findings, ReportsMissingConnectionToCorosyncMember) {
    TestFacts observed = healthy_cluster();
    observed.status.view.members = {1, 2, 3};
    observed.status.links = {make_link(2, true), make_link(3, false), make_link(4, false)};
    EXPECT_EQ(finding_ids(observed), Ids{"no-link"});
    EXPECT_EQ(find_problems(observed)[0].cause, "no TCP connection with node 3");
}

TEST(Findings, ReportsMissingAndUnreachableArbiters) {
    TestFacts observed = healthy_cluster(2);
    observed.status.arbiters = {};
    EXPECT_EQ(finding_ids(observed), Ids{"no-arbiters"});
    EXPECT_EQ(find_problems(observed)[0].severity, Severity::advice);
    observed.status.arbiters = {make_arbiter("third"), make_arbiter("fourth", false),
                                make_arbiter("fifth")};
    EXPECT_EQ(finding_ids(observed), Ids{"arbiter-missing"});
    EXPECT_EQ(find_problems(observed)[0].severity, Severity::advice);
    observed.status.arbiters[2] = make_arbiter("fifth", false);
    EXPECT_EQ(find_problems(observed)[0].severity, Severity::outage);
    EXPECT_NE(find_problems(observed)[0].cause.find("fourth, fifth"), std::string::npos);
}

TEST(Findings, ReportsArbitersOnClusterNodes) {
    TestFacts observed = healthy_cluster();
    set_key(observed, "assent.arbiters", "10.0.0.2:5409");
    EXPECT_EQ(finding_ids(observed), Ids{"arbiter-on-node"});
    EXPECT_NE(find_problems(observed)[0].consequence.find("node 2"), std::string::npos);
    set_key(observed, "assent.arbiters", "10.0.0.2:5409,10.0.0.20,third");
    EXPECT_EQ(finding_ids(observed), Ids()) << "the other two are enough";
}

TEST(Findings, NamesTheAbsentApplicationThatCostsTheRedundancy) {
    TestFacts observed = healthy_cluster();
    observed.status.tolerated_failures = 0;
    observed.status.critical_nodes = {1, 3};
    for (status::Member& voter : observed.status.voters) voter.health = status::Health::healthy;
    observed.status.voters[1].health = status::Health::absent;
    ASSERT_EQ(finding_ids(observed), Ids{"no-fault-tolerance"});
    EXPECT_TRUE(find_problems(observed)[0].remedy.starts_with("for node 2, start the application"));
}

TEST(Findings, ReportsIndispensableNodeWhenAllAreOnline) {
    TestFacts observed = healthy_cluster();
    observed.status.tolerated_failures = 0;
    observed.status.critical_nodes = {3};
    EXPECT_EQ(finding_ids(observed), Ids{"no-fault-tolerance"});
    EXPECT_NE(find_problems(observed)[0].cause.find("without node 3"), std::string::npos);
    observed.status.tolerated_failures = 1;
    EXPECT_EQ(finding_ids(observed), Ids());
    observed.status.tolerated_failures = 0;
    observed.status.voters[1].disk = status::DiskState::nearly_full;
    EXPECT_EQ(finding_ids(observed), Ids{"disk-full"}) << "only the root cause must be reported";
    // Without an arbiter, it is normal that both of two nodes are needed.
    TestFacts two = healthy_cluster(2);
    two.status.tolerated_failures = 0;
    two.status.critical_nodes = {1, 2};
    EXPECT_EQ(finding_ids(two), Ids{"no-fault-tolerance"})
        << "an arbiter should make two nodes redundant";
    two.status.arbiters = {};
    EXPECT_EQ(finding_ids(two), Ids{"no-arbiters"});
}

TEST(Findings, ReportsNodeOfAnotherCluster) {
    TestFacts observed = healthy_cluster();
    observed.status.foreign_node = 3;
    observed.status.config_problem = "node 3 belongs to another cluster";
    EXPECT_EQ(finding_ids(observed), Ids{"two-clusters"});
}

TEST(Findings, ReportsDamagedLedger) {
    TestFacts observed = healthy_cluster();
    observed.status.ledger_damage = "group jobs: segment-0000000001 is damaged";
    EXPECT_EQ(finding_ids(observed), Ids{"ledger-damaged"});
}

TEST(Findings, ReportsFullDisksThatStopWrites) {
    TestFacts observed = healthy_cluster();
    observed.status.can_write = false;
    observed.status.voters[0].disk = observed.status.voters[1].disk =
        status::DiskState::nearly_full;
    EXPECT_EQ(finding_ids(observed), (Ids{"disk-full", "no-writes"}));
    EXPECT_EQ(find_problems(observed)[1].remedy,
              "free space on those disks. If writes are still refused, run: assentctl status");
}

TEST(Findings, ReportsQuotasBeforeTheyAreReached) {
    TestFacts observed = healthy_cluster();
    observed.status.leases = {0, 0, 79 << 20, 100 << 20};
    observed.status.claims = {0, 0, 79 << 20, 100 << 20};
    EXPECT_EQ(finding_ids(observed), Ids());
    observed.status.leases->bytes = 80 << 20;
    EXPECT_EQ(finding_ids(observed), Ids{"lease-quota"});
    observed.status.claims->bytes = 80 << 20;
    EXPECT_EQ(finding_ids(observed), (Ids{"lease-quota", "claim-quota"}));
}

TEST(Findings, ReportsLedgerQuotaOnlyIfEntriesCannotBeDropped) {
    TestFacts observed = healthy_cluster();
    observed.status.application.state = status::Health::healthy;
    observed.status.ledger.bytes = 90 << 20;
    observed.status.ledger.quota_bytes = 100 << 20;
    observed.status.ledger.retain_bytes = 256 << 20;
    EXPECT_EQ(finding_ids(observed), Ids());
    observed.status.application.state = status::Health::absent;
    EXPECT_EQ(finding_ids(observed), Ids{"ledger-quota"});
    observed.status.application.state = status::Health::healthy;
    observed.status.ledger.retain_bytes = 10 << 20;
    EXPECT_EQ(finding_ids(observed), Ids{"ledger-quota"});
}

TEST(Findings, ReportsOverdueCheckpoint) {
    TestFacts observed = healthy_cluster();
    observed.status.application.is_checkpoint_overdue = true;
    EXPECT_EQ(finding_ids(observed), Ids{"checkpoint-overdue"});
}

TEST(Findings, ReportsSlowDisk) {
    TestFacts observed = healthy_cluster();
    observed.status.voters[0].disk = status::DiskState::slow;
    observed.status.voters[0].sync_us = 412'000;
    EXPECT_EQ(finding_ids(observed), Ids{"disk-slow"});
    EXPECT_NE(find_problems(observed)[0].cause.find("node 1 (412 ms)"), std::string::npos);
}

TEST(Findings, ReportsPacketLoss) {
    TestFacts observed = healthy_cluster();
    observed.status.voters[0].packet_loss_percent = 50;
    EXPECT_EQ(finding_ids(observed), Ids{"packet-loss"});
}

TEST(Findings, ReportsPathThatDropsLargePackets) {
    TestFacts observed = healthy_cluster();
    observed.status.links = {make_link(2, true)};
    observed.status.links[0].address = "10.0.0.2:5407";
    observed.status.links[0].has_small_packets = true;
    EXPECT_EQ(finding_ids(observed), Ids{"path-mtu"});
    EXPECT_NE(find_problems(observed)[0].cause.find("node 2 at 10.0.0.2:5407"), std::string::npos);
}

}  // namespace
}  // namespace assent::ctl
