// Tests the findings of `assentctl check` about the status of assentd.
#include "tests/unit/admin/diagnosis/findings_support.h"

namespace assent::diagnosis {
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
    EXPECT_EQ(find_problems(observed).at(0).severity, Severity::warning);
    EXPECT_NE(find_problems(observed)[0].cause.find("node 2 and node 3"), std::string::npos);
}

// Returns a cluster with the groups kv and jobs, whose third node failed four minutes ago.
TestFacts lose_third_node(assent_cause_t cause = ASSENT_CAUSE_NONE) {
    TestFacts observed = healthy_cluster();
    observed.now_ms = 1'240'000;
    observed.reports.mutable_hosts()->RemoveLast();
    observed.reports.add_contacts()->set_node(3);
    observed.reports.mutable_contacts(0)->set_time_ms(1'000'000);
    observed.status.voters[2].is_present = false;
    observed.status.elections = {{1'000'900, 1, 3, 600}};
    observed.status.can_write = !cause;
    observed.status.cause = cause;
    for (const char* group : {"kv", "jobs", kSettingsGroup}) {
        observed.status.group = group;
        observed.groups.push_back(observed.status);
    }
    observed.status = {};
    return observed;
}

TEST(Findings, ReportsLostNodeAndFailoverOnceForAllGroups) {
    TestFacts observed = lose_third_node();
    ASSERT_EQ(finding_ids(observed), Ids{"node-missing"});
    EXPECT_EQ(find_problems(observed)[0].cause, "node 3 has been offline for 4 min.");
    ASSERT_EQ(evaluate(observed).events.size(), 1u);
    EXPECT_EQ(evaluate(observed).events[0].text,
              "node 3 stopped responding; node 1 became master after 0.6 s");
    (*observed.running_conf)["runtime.members.3.status"] = "joined";
    EXPECT_EQ(find_problems(observed)[0].remedy, "Run 'systemctl start assentd' there.");
}

TEST(Findings, MentionsRecoveryOnlyIfWaitingCannotHelp) {
    for (const auto cause :
         {ASSENT_CAUSE_AWAITING_VOTERS_AFTER_BOOT, ASSENT_CAUSE_IN_SYNC_NODES_MISSING}) {
        const TestFacts observed = lose_third_node(cause);
        ASSERT_EQ(finding_ids(observed), Ids{"no-writes"});
        const Finding finding = find_problems(observed)[0];
        EXPECT_EQ(finding.groups, (Ids{"kv", "jobs"}));
        EXPECT_EQ(finding.remedy.find("The majority is lost") != std::string::npos,
                  cause == ASSENT_CAUSE_IN_SYNC_NODES_MISSING);
        EXPECT_EQ(finding.remedy.find("startup_wait_ms") != std::string::npos,
                  cause == ASSENT_CAUSE_AWAITING_VOTERS_AFTER_BOOT);
    }
}

TEST(Findings, KeepsTheBackupOfALostNode) {
    TestFacts observed = lose_third_node();
    observed.now_ms = 1'000'000'000;
    observed.groups[0].cluster_id = "1";
    EXPECT_EQ(finding_ids(observed), (Ids{"node-missing", "no-backup"}));
    observed.lost_groups = {observed.groups[0]};
    observed.lost_groups[0].last_backup_ms = observed.now_ms - 30 * 3'600'000;
    EXPECT_EQ(finding_ids(observed), Ids{"node-missing"});
    observed.backup_timer_time_ms = 1;
    EXPECT_EQ(find_problems(observed).at(1).severity, Severity::warning);
}

TEST(Findings, WarnsOfABackupTimerThatHasNeverSucceeded) {
    constexpr uint64_t kHourMs = 3'600'000;
    TestFacts observed = healthy_cluster();
    observed.now_ms = 1'000 * kHourMs;
    observed.status.cluster_id = "1";
    observed.status.group = "new";
    pb::HostCheck& peer = *observed.reports.mutable_hosts(1)->mutable_check();
    peer.set_backup_timer_time_ms(observed.now_ms - 25 * kHourMs);
    EXPECT_EQ(evaluate(observed).state, State::healthy);
    peer.set_backup_timer_time_ms(observed.now_ms - 26 * kHourMs);
    EXPECT_EQ(evaluate(observed).state, State::degraded);
    EXPECT_EQ(finding_ids(observed), Ids{"no-backup"});
    observed.groups = {observed.status};
    observed.groups[0].group = "old";
    observed.groups[0].last_backup_ms = observed.now_ms - kHourMs;
    EXPECT_EQ(evaluate(observed).state, State::healthy) << "the group is newer than the backup";
}

TEST(Findings, WarnsOfADisabledPacemakerOnlyIfItHasResources) {
    TestFacts observed = healthy_cluster();
    observed.votes->total = 3;
    observed.is_pacemaker_disabled = true;
    EXPECT_EQ(finding_ids(observed), Ids());
    observed.pacemaker.has_resources = true;
    EXPECT_EQ(finding_ids(observed), Ids{"unit-disabled"});
    EXPECT_EQ(evaluate(observed).state, State::degraded);
}

TEST(Findings, ReportsQuorumThatPacemakerLacksAndFailedDevice) {
    TestFacts observed = healthy_cluster();
    observed.votes->total = 1;
    observed.pacemaker.has_resources = true;
    observed.device_problem = "its vote is not counted. Reload corosync";
    EXPECT_EQ(finding_ids(observed), (Ids{"no-quorum", "device-silent"}));
}

TEST(Findings, DoesNotBlameTheFirewallForAHungDaemon) {
    TestFacts observed = healthy_cluster();
    observed.status.view.online_nodes = {1, 2, 3};
    observed.status.links = {make_link(3, false)};
    observed.status.voters[2].health = status::Health::silent;
    EXPECT_EQ(finding_ids(observed), Ids{"node-missing"});
}

TEST(Findings, ReportsStoppedDaemons) {
    TestFacts down;
    down.file_conf = conf(3);
    down.corosync_missing = true;
    down.daemon_error.emplace().set_code(pb::NOT_REACHABLE);
    EXPECT_EQ(finding_ids(down), (Ids{"no-corosync", "no-assentd"}));
    down.is_unlisted = true;
    EXPECT_EQ(finding_ids(down), Ids{"address-missing"});
}

TEST(Findings, RepeatsOutageOfAnotherHostAsWarning) {
    TestFacts observed = healthy_cluster(), other;
    other.corosync_missing = true;
    *observed.reports.mutable_hosts(2)->mutable_check() = check_host(other);
    observed.status.voters[2].is_present = false;
    ASSERT_EQ(finding_ids(observed), Ids{"no-corosync"});
    EXPECT_EQ(find_problems(observed)[0].cause, "corosync is not running on node 3.");
    EXPECT_EQ(evaluate(observed).state, diagnosis::State::degraded);
}

TEST(Findings, BlamesTheNodeThatAllDeadLinksShare) {
    TestFacts observed = healthy_cluster();
    pb::HostState state;
    state.mutable_inspection();
    observed.reports.mutable_hosts(2)->set_state(state.SerializeAsString());
    state.mutable_inspection()->add_dead_links()->set_node(3);
    for (const int i : {0, 1})
        observed.reports.mutable_hosts(i)->set_state(state.SerializeAsString());
    ASSERT_EQ(finding_ids(observed), Ids{"link-down"});
    EXPECT_EQ(find_problems(observed)[0].cause, "corosync's link 0 is down on node 3.");
}

TEST(Findings, ReportsMissingConnectionToCorosyncMember) {
    TestFacts observed = healthy_cluster();
    observed.status.view.online_nodes = {1, 2, 3};
    observed.status.links = {make_link(2, true), make_link(3, false), make_link(4, false)};
    EXPECT_EQ(finding_ids(observed), Ids{"no-connection"});
    EXPECT_EQ(find_problems(observed)[0].cause,
              "assentd has no TCP connection between node 1 and node 3.");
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
    EXPECT_EQ(find_problems(observed)[0].severity, Severity::warning);
    observed.status.arbiters[1].refusal = "it has another version";
    EXPECT_NE(find_problems(observed)[0].cause.find("another version"), std::string::npos);
    observed.status.arbiters[2].rejects_key = true;
    EXPECT_EQ(finding_ids(observed), (Ids{"arbiter-missing", "arbiter-lacks-key"}));
}

TEST(Findings, ReportsArbitersOnClusterNodes) {
    TestFacts observed = healthy_cluster();
    set_key(observed, "assent.arbiters", "10.0.0.2:5409");
    EXPECT_EQ(finding_ids(observed), Ids{"arbiter-on-node"});
    EXPECT_NE(find_problems(observed)[0].cause.find("node 2"), std::string::npos);
    set_key(observed, "assent.arbiters", "10.0.0.2:5409,10.0.0.20,third");
    EXPECT_EQ(finding_ids(observed), Ids()) << "the other two are enough";
}

TEST(Findings, NamesTheAbsentApplicationThatCostsTheRedundancy) {
    TestFacts observed = healthy_cluster();
    observed.status.tolerated_failures = 0;
    observed.status.critical_nodes = {1, 3};
    for (status::Participant& voter : observed.status.voters)
        voter.health = status::Health::healthy;
    observed.status.voters[1].health = status::Health::absent;
    ASSERT_EQ(finding_ids(observed), Ids{"node-unhealthy"});
    EXPECT_TRUE(find_problems(observed)[0].remedy.starts_with("Start the application"));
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
    observed.status.cause = ASSENT_CAUSE_DISKS_FULL;
    ASSERT_EQ(finding_ids(observed), Ids{"disk-full"});
    EXPECT_EQ(find_problems(observed)[0].severity, Severity::outage);
}

TEST(Findings, ReportsQuotasBeforeTheyAreReached) {
    TestFacts observed = healthy_cluster();
    observed.status.leases = {0, 0, 79 << 20, 100 << 20};
    observed.status.claims = {0, 0, 79 << 20, 100 << 20};
    EXPECT_EQ(finding_ids(observed), Ids());
    observed.status.leases->bytes = 80 << 20;
    EXPECT_EQ(finding_ids(observed), Ids{"lease-quota"});
    observed.status.claims->bytes = 80 << 20;
    EXPECT_EQ(finding_ids(observed), Ids(2, "lease-quota"));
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
    EXPECT_EQ(finding_ids(observed), Ids{"node-slow"});
    EXPECT_NE(find_problems(observed)[0].cause.find("node 1 needs 412 ms"), std::string::npos);
}

TEST(Findings, ReportsPacketLoss) {
    TestFacts observed = healthy_cluster();
    observed.status.voters[0].packet_loss_percent = 50;
    EXPECT_EQ(finding_ids(observed), Ids{"network-unstable"});
}

TEST(Findings, ReportsPathThatDropsLargePackets) {
    TestFacts observed = healthy_cluster();
    observed.status.links = {make_link(2, true)};
    observed.status.links[0].address = "10.0.0.2:5407";
    observed.status.links[0].has_small_packets = true;
    EXPECT_EQ(finding_ids(observed), Ids{"path-mtu"});
    EXPECT_NE(find_problems(observed)[0].cause.find("node 2"), std::string::npos);
}

}  // namespace
}  // namespace assent::diagnosis
