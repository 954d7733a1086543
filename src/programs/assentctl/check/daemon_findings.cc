// Checks the status that assentd reports: voters, connections, arbiters, disks and quotas.
#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <numeric>
#include <set>

#include "base/failure.h"
#include "corosync/addresses.h"
#include "corosync/cmap_adapter.h"
#include "corosync/conf_file.h"
#include "corosync/config.h"
#include "corosync/settings.h"
#include "programs/assentctl/check/problem_finder.h"
#include "programs/assentctl/check/section_values.h"
#include "programs/assentctl/check/split_findings.h"
#include "programs/assentctl/output/status_text.h"

namespace assent::ctl {

void ProblemFinder::check_daemon() {
    if (facts_.corosync_missing)
        add("no-corosync", Severity::outage, "this host is not participating in the cluster",
            facts_.is_unlisted ? "corosync cannot start, because no node in corosync.conf has an "
                                 "address of this host"
                               : "corosync is not running on this host",
            facts_.is_unlisted ? "check the host's addresses. If the node was removed or replaced, "
                                 "see 'Reuse a host' in the runbook"
                               : "run: systemctl start corosync. The corosync log shows why it "
                                 "stopped");
    if (!facts_.assentd_error.empty())
        add("no-assentd", Severity::outage,
            "this host is not replicating writes, serving clients or voting as a quorum device",
            facts_.assentd_error,
            "run: systemctl start assentd. If that fails, run: systemctl status assentd");
    if (!facts_.status_errors.empty())
        add("no-status", Severity::outage, "a group is not available on this node",
            join_list(facts_.status_errors), "see the log of assentd: journalctl -u assentd");
}

void ProblemFinder::check_group() {
    if (!status_.is_object()) return;
    const size_t first_finding = findings_.size();
    check_foreign_cluster();
    check_divergence();
    check_rejected_settings();
    check_quarantine();
    check_full_disks();
    check_quotas();
    check_slow_disks();
    check_path_mtu();
    check_non_voters();
    check_connections();
    check_arbiter_conflicts();
    check_arbiter_availability();
    check_arbiter_disks();
    check_split_groups();
    const Json can_write = status_.value("can_write", Json());
    const Json reason = status_.value("reason", Json());
    if (can_write.is_boolean() && !can_write.get<bool>())
        add("no-writes", Severity::outage, "writes are currently refused",
            reason.is_string() && !reason.get<std::string>().empty()
                ? escape_text(reason.get<std::string>())
                : "the reason is unknown",
            remedy_for_refused_writes());
    if (!check_missing_voters()) check_fault_tolerance();
    const Json group = status_.value("group", Json());
    for (size_t i = first_finding; i < findings_.size() && group.is_string(); ++i)
        findings_[i].group = escape_text(group.get<std::string>());
}

// Returns true if `node` is in corosync's membership, or if the membership is unknown. cmap
// lists only the nodes that corosync has seen since it started.
bool ProblemFinder::is_member(const std::string& node) const {
    const auto members = conf_.lower_bound("runtime.members.");
    const bool is_membership_known =
        members != conf_.end() && members->first.starts_with("runtime.members.");
    return !is_membership_known ||
           get_value(conf_, "runtime.members." + node + ".status") == "joined";
}

// Reports voters that are offline. Returns true if there are any.
bool ProblemFinder::check_missing_voters() {
    std::vector<std::string> unreachable, absent;
    for (const Json& voter : status_.value("voters", Json::array())) {
        if (!voter.is_object() || voter.value("present", Json()) != Json(false)) continue;
        const std::string node = voter.value("node", Json()).dump();
        (is_member(node) ? absent : unreachable).push_back("node " + node);
    }
    if (unreachable.empty() && absent.empty()) return false;
    if (has_finding("no-writes")) return true;
    const char* const consequence = "one more failure may stop all writes";
    // Prefer the cluster tools, because starting corosync alone would not start Pacemaker, and the
    // node could not take over resources.
    const std::string start = facts_.tools.has_pcs ? "pcs cluster start; systemctl start assentd"
                              : facts_.tools.has_crmsh
                                  ? "crm cluster start; systemctl start assentd"
                                  : "systemctl start corosync assentd";
    if (!unreachable.empty())
        add("voter-missing", Severity::outage, consequence,
            "corosync on this host cannot reach " + join_list(unreachable),
            "check that the host and its network are up, then run on that host: " + start);
    if (!absent.empty())
        add("voter-missing", Severity::outage, consequence,
            "assentd is not participating on " + join_list(absent),
            "start it on that host: " + start);
    return true;
}

std::string ProblemFinder::remedy_for_refused_writes() const {
    const bool quorate = status_.value("quorate", Json()) != Json(false);
    if (quorate && has_finding("disk-full"))
        return "free space on those disks. If writes are still refused, run: assentctl status";
    if (quorate) return "run 'assentctl status' to see which nodes or applications are missing";
    if (has_finding("arbiter-missing"))
        return "start the arbiters or the other nodes. If they are permanently lost, run: "
               "assentctl recover plan";
    return "start corosync on the other nodes. If it is running, check that its UDP port (5405) is "
           "open and that /etc/corosync/authkey is the same on all nodes. If the nodes are "
           "permanently lost, run: assentctl recover plan";
}

void ProblemFinder::check_connections() {
    std::vector<std::string> disconnected_nodes;
    for (const Json& link : find_broken_links(status_))
        disconnected_nodes.push_back("node " + link.value("node", Json()).dump());
    if (disconnected_nodes.empty()) return;
    add("no-link", Severity::outage,
        "requests from clients on one side of the connection cannot reach the master and are "
        "refused",
        "no TCP connection with " + join_list(disconnected_nodes),
        "check that assentd is running there, that its port (5407) is open, and that the 'port' "
        "setting is the same on all nodes");
}

void ProblemFinder::check_path_mtu() {
    std::vector<std::string> paths;
    for (const Json& link : status_.value("links", Json::array())) {
        if (!link.is_object() || link.value("small_packets", Json()) != Json(true)) continue;
        const Json address = link.value("address", Json());
        paths.push_back(fmt::format("node {} at {}", link.value("node", Json()).dump(),
                                    address.is_string() ? address.get<std::string>() : "?"));
    }
    if (paths.empty()) return;
    add("path-mtu", Severity::advice,
        "large writes and snapshot transfers on this path are slower, and corosync may also lose "
        "packets",
        fmt::format("packets larger than 1,200 bytes do not reach {}, but smaller ones do, so the "
                    "path's MTU is lower than that of the local interface",
                    join_list(paths)),
        "find the largest packet size that gets through by running 'ping -M do -s 1400 ADDRESS' "
        "with decreasing sizes. "
        "Then set the interface's MTU and 'netmtu' in corosync.conf accordingly");
}

void ProblemFinder::check_arbiter_conflicts() {
    const Json arbiter_list = status_.value("arbiters", Json::array());
    if (!arbiter_list.is_array()) return;
    std::vector<std::string> refusing_arbiters, clone_reports, duplicates;
    for (const Json& arbiter : arbiter_list) {
        if (!arbiter.is_object() || !arbiter.value("address", Json()).is_string()) continue;
        const std::string address = arbiter["address"].get<std::string>();
        if (arbiter.value("refused_as_clone", Json()) == Json(true))
            refusing_arbiters.push_back(address);
        if (const Json clone_addresses = arbiter.value("refused_clones", Json());
            clone_addresses.is_string())
            clone_reports.push_back(fmt::format("arbiter {} refuses a clone at {}", address,
                                                clone_addresses.get<std::string>()));
        if (arbiter.value("duplicate_of", Json()).is_string()) duplicates.push_back(address);
    }
    if (!refusing_arbiters.empty())
        add("arbiter-refuses-clone", Severity::outage,
            "an arbiter refuses this node as a clone of another cluster",
            "a cluster with the same key and node IDs was already connected to " +
                join_list(refusing_arbiters),
            "if this cluster is the clone, disconnect it from the original cluster's arbiters. If "
            "this cluster is the original, stop the clone and then restart assentd on this node. "
            "See "
            "assent-arbiterd(8)");
    if (!clone_reports.empty())
        add("cluster-cloned", Severity::outage,
            "a clone of this cluster could take its place at the arbiter while this cluster is "
            "down",
            join_list(clone_reports),
            "stop the clone, or disconnect it from the arbiter. See assent-arbiterd(8)");
    if (!duplicates.empty())
        add("arbiter-duplicate", Severity::outage,
            "one arbiter is configured under several addresses, but it counts only once",
            "the same arbiter responds at " + join_list(duplicates),
            "keep one address per arbiter in the settings. If the arbiter's host was cloned, wipe "
            "the clone: see assent-arbiterd(8)");
}

void ProblemFinder::check_arbiter_availability() {
    const Json arbiter_list = status_.value("arbiters", Json::array());
    if (!arbiter_list.is_array()) return;
    if (arbiter_list.empty() && nodes_.size() == 2 && !has_tie_breaker_conflict()) {
        add("no-arbiters", Severity::advice, "the loss of either host will stop all writes",
            "the cluster has two nodes and no arbiter to record which of them is in sync",
            "install assent-arbiterd on one or three other hosts (see assent-arbiterd(8)), and use "
            "this configuration on both nodes. Do not combine arbiters with corosync-qdevice or "
            "two_node");
        findings_.back().configuration = make_safe_configuration(current_setup(), true);
    }
    std::vector<std::string> unreachable_arbiters;
    for (const Json& arbiter : arbiter_list) {
        if (!arbiter.is_object() || arbiter.value("reachable", Json()) != Json(false)) continue;
        // An arbiter that refuses this node is reported as "arbiter-refuses-clone".
        if (arbiter.value("refused_as_clone", Json()) == Json(true)) continue;
        const Json address = arbiter.value("address", Json());
        unreachable_arbiters.push_back(address.is_string() ? address.get<std::string>() : "?");
    }
    if (unreachable_arbiters.empty()) return;
    const bool too_many_unreachable = 2 * unreachable_arbiters.size() >= arbiter_list.size();
    add("arbiter-missing", too_many_unreachable ? Severity::outage : Severity::advice,
        too_many_unreachable ? "the next host failure may stop all writes"
                             : "if another arbiter fails, too few may remain",
        fmt::format("{} arbiters are configured, but this node cannot reach {}",
                    arbiter_list.size(), join_list(unreachable_arbiters)),
        "check that assent-arbiterd is running there, that its port (5409) is open, and that it "
        "has the key printed by 'assentctl arbiter key'");
}

void ProblemFinder::check_arbiter_disks() {
    const Json arbiter_list = status_.value("arbiters", Json::array());
    std::vector<std::string> problems;
    size_t working_count = 0;
    for (const Json& arbiter : arbiter_list) {
        if (!arbiter.is_object()) continue;
        if (arbiter.value("can_store", Json()) == Json(true)) ++working_count;
        const Json address = arbiter.value("address", Json());
        const Json problem = arbiter.value("problem", Json());
        if (!address.is_string() || !problem.is_string() || problem == Json("")) continue;
        problems.push_back(
            fmt::format("{} ({})", address.get<std::string>(), problem.get<std::string>()));
    }
    if (problems.empty() || has_finding("arbiter-on-node")) return;
    const bool has_majority = 2 * working_count > arbiter_list.size();
    add("arbiter-disk", has_majority ? Severity::advice : Severity::outage,
        has_majority ? "if another arbiter fails, too few may remain"
                     : "the next host failure may stop all writes",
        "these arbiters may be unable to store a vote: " + join_list(problems),
        "check the disk, its free space and the system log on those hosts. To replace a disk, see "
        "'Move or restore an arbiter' in the runbook");
}

void ProblemFinder::check_split_groups() {
    if (status_.value("in_sync_for_all_groups", Json()) != Json::array()) return;
    add("groups-split", Severity::outage,
        "after a split or the loss of a node, some groups may be unable to write",
        "no node is in sync for all groups and runs their applications",
        "start assentd and the applications of all groups on all nodes, and wait until they have "
        "caught up. The status of each group shows the nodes that it needs");
}

void ProblemFinder::check_foreign_cluster() {
    const Json other = status_.value("foreign_node", Json());
    if (!other.is_number()) return;
    add("two-clusters", Severity::danger,
        "two separate clusters are accepting writes, each from its own clients",
        fmt::format("node {} belongs to a different cluster than this node", other.dump()),
        "decide which cluster to keep (see cluster_id in 'assentctl -o json status'). If you do "
        "not need the other cluster's data, stop assentd on its nodes, move the group's directory "
        "in /var/lib/assent aside, and start assentd again");
}

void ProblemFinder::check_divergence() {
    std::vector<std::string> diverged_nodes;
    for (const Json& node : find_diverged_nodes(status_))
        diverged_nodes.push_back("node " + node.dump());
    if (!diverged_nodes.empty()) {
        add("diverged", Severity::danger,
            "a replica has incorrect data, so it does not count towards a majority",
            "the store's digest differs from that of the majority on " + join_list(diverged_nodes),
            "run 'assentctl snapshot save FILE' on a healthy node, and 'assentctl snapshot restore "
            "FILE' on each diverged node. See 'A replica has diverged' in the runbook");
    }
    const Json mismatch = status_.value("mismatch", Json());
    if (!mismatch.is_object()) return;
    add("replicas-differ", Severity::danger,
        "reads return different data depending on which node serves them",
        fmt::format("nodes {} report different digests at index {}, and no digest has a majority",
                    mismatch.value("nodes", Json()).dump(), mismatch.value("index", Json()).dump()),
        "if an application is attached, check that it is deterministic. Decide which node has the "
        "correct data, run "
        "'assentctl snapshot save FILE' there, and 'assentctl snapshot restore FILE' on the other "
        "nodes");
}

void ProblemFinder::check_full_disks() {
    std::vector<std::string> full_nodes;
    for (const Json& voter : status_.value("voters", Json::array())) {
        const Json disk = voter.is_object() ? voter.value("disk", Json("")) : Json("");
        if (disk == Json("nearly full"))
            full_nodes.push_back("node " + voter.value("node", Json()).dump());
    }
    if (full_nodes.empty()) return;
    add("disk-full", Severity::outage,
        "the affected nodes are not accepting new writes and are falling behind",
        "the disk that holds /var/lib/assent is nearly full, or the ledger has reached its quota, "
        "on " +
            join_list(full_nodes),
        "free disk space or enlarge the file system. Run 'assentctl ledger status' on those nodes "
        "to see the size of the ledger and why its entries are retained");
}

// Returns status[object][key] as a number, or 0 if it is missing, for example because assentd is
// older.
uint64_t ProblemFinder::status_number(const char* object, const char* key) const {
    const Json fields = status_.value(object, Json());
    const Json field = fields.is_object() ? fields.value(key, Json()) : Json();
    return field.is_number_integer() ? field.get<uint64_t>() : 0;
}

// Adds a finding if at least 80% of the quota in status[object] is in use.
void ProblemFinder::check_quota(const char* id, const char* object, const char* consequence,
                                const char* remedy) {
    const uint64_t used_bytes = status_number(object, "bytes");
    const uint64_t quota = status_number(object, "quota_bytes");
    if (!quota || used_bytes < quota / 5 * 4) return;
    add(id, Severity::outage, consequence,
        fmt::format("{} MiB of the {} MiB quota for the {} is in use", used_bytes >> 20,
                    quota >> 20, object),
        remedy);
}

void ProblemFinder::check_quotas() {
    check_quota(
        "lease-quota", "leases",
        "new leases and leased keys will be refused once their quota is reached",
        "find unused leases with 'assentctl lease list', and end them with 'assentctl lease end'");
    check_quota(
        "claim-quota", "claims", "new claims will be refused once their quota is reached",
        "find unused claims with 'assentctl claims', and end them with 'assentctl release'");
    // Entries that are retained only for other nodes are dropped before the quota is reached.
    const bool is_mostly_retained_entries =
        status_number("ledger", "bytes") / 5 * 4 <= status_number("ledger", "retain_bytes");
    const Json application = status_.value("application", Json());
    const bool is_applying =
        application.is_object() && application.value("state", Json()) == Json("healthy");
    if (application.is_object() && application.value("checkpoint_overdue", Json()) == Json(true)) {
        add("checkpoint-overdue", Severity::outage,
            "this node will refuse writes once its ledger reaches its quota",
            "the application has not delivered the checkpoint that assentd requested, so the "
            "ledger cannot drop old entries",
            "check the application's log and the free space on its disk");
    }
    if (has_finding("disk-full") || (is_mostly_retained_entries && is_applying)) return;
    check_quota("ledger-quota", "ledger",
                "this node will refuse writes once its ledger reaches its quota",
                "run 'assentctl ledger status' to see why entries are kept, or raise "
                "assent.ledger_quota_bytes");
}

// Reports the voters whose disk is much slower than those of the other nodes.
void ProblemFinder::check_slow_disks() {
    std::vector<std::string> slow_nodes;
    for (const Json& voter : status_.value("voters", Json::array())) {
        if (!voter.is_object() || voter.value("disk", Json()) != Json("slow")) continue;
        const Json us = voter.value("sync_us", Json());
        slow_nodes.push_back(fmt::format("node {} ({} ms)", voter.value("node", Json()).dump(),
                                         us.is_number_unsigned() ? us.get<uint64_t>() / 1000 : 0));
    }
    if (slow_nodes.empty()) return;
    add("disk-slow", Severity::advice,
        "writes will be delayed by the slow disk whenever another node is offline",
        fmt::format("syncing the disk that holds /var/lib/assent is much slower on {} than on the "
                    "other nodes",
                    join_list(slow_nodes)),
        "check the load of that disk (iostat -x 1) and its health (smartctl -a)");
}

// Reports data that was quarantined after disks were restored from a backup (rule R16).
void ProblemFinder::check_quarantine() {
    const Json directories = status_.value("quarantined", Json::array());
    if (!directories.is_array() || directories.empty() || !directories.front().is_string()) return;
    add("data-quarantined", Severity::advice,
        "the quarantined directory may hold the only copy of confirmed writes, and it uses disk "
        "space",
        "this node found data that is damaged or conflicts with that of the other nodes, and "
        "quarantined it in " +
            escape_text(directories.front().get<std::string>()),
        "read the file \"why\" in that directory, and inspect any ledger in it with 'assentctl -o "
        "json ledger dump --dir DIRECTORY'. Then remove the directory");
}

// Reports that assentd could not apply new settings and is still using the old ones.
void ProblemFinder::check_rejected_settings() {
    const Json problem = status_.value("config_problem", Json());
    if (!problem.is_string() || problem.get<std::string>().empty() || has_finding("stale-cmap-keys") ||
        has_finding("conf-broken") || has_finding("two-clusters") ||
        has_finding("assent-conf-broken") || has_finding("settings-lost"))
        return;
    add("settings-rejected", Severity::outage,
        "assentd is not using the settings in the configuration files",
        escape_text(problem.get<std::string>()),
        "test the files with 'assentd -t', then reload or restart assentd, one node at a time");
}

// Reports that the cluster cannot survive another failure even though all voters are online. The
// cause is an unhealthy application or connection, an unusable arbiter, or unequal votes.
void ProblemFinder::check_fault_tolerance() {
    const Json needed_nodes = status_.value("critical_nodes", Json::array());
    const size_t min_nodes = status_.value("arbiters", Json::array()).empty() ? 3 : 2;
    if (status_.value("tolerated_failures", Json()) != Json(0) || !needed_nodes.is_array() ||
        nodes_.size() < min_nodes)
        return;
    std::vector<std::string> names;
    for (const Json& node : needed_nodes) names.push_back("node " + node.dump());
    if (names.empty() || has_finding("no-writes") || has_finding("disk-full") ||
        has_finding("device-silent"))
        return;
    const auto is_arbiter_outage = [](const Finding& finding) {
        return finding.id.starts_with("arbiter-") && finding.severity == Severity::outage;
    };
    if (std::ranges::any_of(findings_, is_arbiter_outage)) return;
    if (const Json reason = status_.value("tolerance_reason", Json());
        reason.is_string() && reason != Json("")) {
        return add("no-fault-tolerance", Severity::outage, "one more failure will stop all writes",
                   escape_text(reason.get<std::string>()),
                   "check the arbiters in 'assentctl status' on each node");
    }
    add("no-fault-tolerance", Severity::outage, "one more failure will stop all writes",
        "no write can be confirmed without " + join_list(names),
        "check the voters in 'assentctl status' for an unhealthy application or connection, or for "
        "a node that has more votes than the others. The vote counts were taken from corosync when "
        "the cluster first started");
}

// Reports nodes in the nodelist that are not voters, for example because they were offline for
// longer than remove_voter_after_ms or have not caught up.
void ProblemFinder::check_non_voters() {
    const Json voters = status_.value("voters", Json::array());
    if (!voters.is_array() || voters.empty()) return;
    const Json members = status_.value("view", Json::object()).value("members", Json::array());
    std::vector<std::string> non_voters;
    bool absent = false;
    for (const Node& node : nodes_) {
        const bool votes = std::any_of(voters.begin(), voters.end(), [&](const Json& voter) {
            return voter.is_object() && voter.value("node", Json()) == Json(node.id.value);
        });
        if (votes || !node.votes || !node.id) continue;
        non_voters.push_back(fmt::format("node {}", node.id.value));
        absent |= members.is_array() && !members.empty() &&
                  std::find(members.begin(), members.end(), Json(node.id.value)) == members.end();
    }
    if (non_voters.empty()) return;
    const bool is_half_or_more = 2 * non_voters.size() >= nodes_.size();
    add("non-voters", is_half_or_more || absent ? Severity::outage : Severity::advice,
        "only some of the cluster's nodes confirm writes, so confirmed writes could be lost if "
        "those nodes fail permanently",
        fmt::format("of the {} nodes, the following are not currently voters: {}", nodes_.size(),
                    join_list(non_voters)),
        absent ? "start corosync and assentd on those nodes. They will then become voters "
                 "automatically"
               : "run 'assentctl members' to see what they are waiting for");
}

}  // namespace assent::ctl
