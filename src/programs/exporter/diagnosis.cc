// Turns the status of a group into the findings that the status page shows.
#include "programs/exporter/diagnosis.h"

#include <fmt/format.h>

#include <algorithm>

#include "programs/exporter/number_format.h"

namespace assent::exporter {
namespace {

using Findings = std::vector<Finding>;

// Capitalizes a message from assentd and appends a period. A leading program name stays in lower
// case.
std::string to_sentence(std::string clause) {
    if (clause.empty()) return clause;
    const bool starts_with_program_name =
        clause.starts_with("assent") || clause.starts_with("corosync");
    if (!starts_with_program_name && clause[0] >= 'a' && clause[0] <= 'z')
        clause[0] = char(clause[0] - 'a' + 'A');
    return clause.ends_with('.') || clause.ends_with('?') ? clause : clause + ".";
}

std::string format_nodes(const StatusValue& nodes, const char* separator) {
    std::string text;
    for (const StatusValue& node : nodes.items())
        text += fmt::format("{}node {}", text.empty() ? "" : separator, node.as_uint());
    return text;
}

// Returns a label such as "Node 2 (beta)". It includes the node ID, because messages from assentd
// identify nodes by ID.
std::string describe_member(const Member& member) {
    const std::string name = member.row["name"].as_string();
    return name.empty() ? fmt::format("Node {}", member.node)
                        : fmt::format("Node {} ({})", member.node, name);
}

std::string describe_progress(const StatusValue& row) {
    std::string text = "The node is receiving the entries that it missed";
    if (const StatusValue loading = row["loading"]) {
        text = fmt::format("The node is receiving a snapshot: {}",
                           format_size(loading["bytes"].as_uint()));
        if (loading["estimated_bytes"].is_true())
            text += fmt::format(" of about {}", format_size(loading["estimated_bytes"].as_uint()));
    } else if (row["lag"].is_true()) {
        text = fmt::format("The node is {} entries behind",
                           format_count(double(row["lag"].as_uint())));
        if (row["per_second"].is_true())
            text += fmt::format(" and is processing {} entries per second",
                                format_count(double(row["per_second"].as_uint())));
    }
    if (row["seconds_left"].is_true())
        text += fmt::format("; about {} s remaining", row["seconds_left"].as_uint());
    return text + ".";
}

void check_member(const StatusValue& status, const Member& member, Findings& findings) {
    const Finding condition = diagnose_member(member);
    if (condition.severity != Severity::good) {
        const bool is_local_node = member.node == status["node"].as_uint();
        const std::string reason =
            is_local_node ? to_sentence(status["application"]["reason"].as_string()) : "";
        const bool is_absent_or_catching_up =
            condition.severity == Severity::busy || !member.row["present"].is_true();
        findings.push_back({std::min(condition.severity, Severity::warning),
                            describe_member(member) +
                                (is_absent_or_catching_up ? " is " : " cannot accept writes: ") +
                                condition.summary,
                            reason.empty() ? condition.details : reason + " " + condition.details});
    }
    if (!member.row["present"].is_true()) return;
    if (status["bottleneck"]["node"].as_uint() == member.node) {
        findings.push_back({Severity::warning, describe_member(member) + " is delaying writes",
                            to_sentence(status["bottleneck"]["reason"].as_string())});
    } else if (member.row["disk"].as_string() == "slow") {
        findings.push_back(
            {Severity::warning, describe_member(member) + " has a slow disk",
             fmt::format("A sync takes {} on that node, which is much longer than on the other "
                         "nodes. Check whether other programs are using the disk.",
                         format_duration(double(member.row["sync_us"].as_uint())))});
    }
    if (member.row["disk"].as_string() == "nearly full") {
        findings.push_back(
            {Severity::warning, describe_member(member) + " is low on disk space",
             "The disk is nearly full, or the ledger has reached its quota. Free some disk space, "
             "or run 'assentctl ledger status' on that node to see why entries are retained."});
    }
}

void check_network(const StatusValue& status, Findings& findings) {
    // The number of ring changes per minute that indicates an unstable network. A normal cluster
    // start also causes a few changes.
    constexpr uint64_t kUnstableRingChanges = 6;
    for (const StatusValue& link : status["links"].items()) {
        const uint64_t node = link["node"].as_uint();
        // A node outside the view is already reported as unreachable by check_member().
        if (link["up"].is_true() || !has_node(status["view"]["members"], node)) continue;
        findings.push_back({Severity::warning, fmt::format("No connection to node {}", node),
                            to_sentence(link["reason"].as_string())});
    }
    for (const StatusValue& path : status["dead_paths"].items()) {
        findings.push_back(
            {Severity::warning, "No network path between " + format_nodes(path, " and "),
             "Other nodes can reach both of them. Check the network between these two nodes."});
    }
    if (const uint64_t ring_changes = status["view"]["changes"].as_uint();
        ring_changes >= kUnstableRingChanges) {
        findings.push_back(
            {Severity::warning,
             fmt::format("The corosync membership changed {} times in the last minute",
                         ring_changes),
             "The corosync log shows which node keeps leaving and rejoining."});
    }
    if (const StatusValue nodes = status["in_sync_for_all_groups"];
        nodes && nodes.items().empty()) {
        findings.push_back({Severity::warning, "No node is in sync for all groups",
                            "Start assentd and the applications of all groups on all nodes."});
    }
    for (const StatusValue& arbiter : status["arbiters"].items()) {
        const std::string name = "Arbiter " + arbiter["address"].as_string();
        if (arbiter["refused_as_clone"].is_true())
            findings.push_back({Severity::warning,
                                name + " rejects this node as a clone of another cluster",
                                "See 'Clones of a cluster' in assent-arbiterd(8)."});
        else if (const std::string clones = arbiter["refused_clones"].as_string(); !clones.empty())
            findings.push_back({Severity::warning,
                                name + " rejects a clone of this cluster at " + clones,
                                "Stop the clone, or disconnect it from the arbiter."});
        else if (const std::string other = arbiter["duplicate_of"].as_string(); !other.empty())
            findings.push_back(
                {Severity::warning, name + " is the same arbiter as " + other,
                 "The arbiter has only one vote. Configure only one address for each arbiter."});
        else if (!arbiter["reachable"].is_true())
            findings.push_back(
                {Severity::warning, name + " is not responding",
                 "Check that assent-arbiterd is running on that host and has this cluster's key."});
        else if (const std::string problem = arbiter["problem"].as_string(); !problem.empty())
            findings.push_back(
                {Severity::warning, name + " may be unable to store a vote", to_sentence(problem)});
        else if (!arbiter["up_to_date"].is_true())
            findings.push_back(
                {Severity::busy, name + " has not recorded the current in-sync set yet",
                 "Do not rely on this arbiter's vote until it has recorded the set."});
    }
}

void check_configuration(const StatusValue& status, Findings& findings) {
    if (const std::string mismatch = status["mismatch"]["reason"].as_string(); !mismatch.empty())
        findings.push_back({Severity::bad, "The replicas have diverged", to_sentence(mismatch)});
    if (const std::string problem = status["config_problem"].as_string(); !problem.empty())
        findings.push_back(
            {Severity::warning, "The configuration needs attention", to_sentence(problem)});
    for (const StatusValue& directory : status["quarantined"].items()) {
        findings.push_back(
            {Severity::warning, "Damaged or conflicting data was quarantined",
             fmt::format(
                 "The data is in {}. See the file \"why\" in that directory for the reason.",
                 directory.as_string())});
    }
    for (const StatusValue& step : status["voter_changes"].items()) {
        const std::string node_prefix =
            step["node"] ? fmt::format("node {}: ", step["node"].as_uint()) : "";
        findings.push_back({Severity::busy, "A voter change is in progress",
                            to_sentence(node_prefix + step["change"].as_string() + "; " +
                                        step["waits_for"].as_string())});
    }
}

// Returns true if the voters that are present hold at most half of the votes.
bool lacks_majority(const StatusValue& status) {
    uint64_t present_votes = 0, total_votes = 0;
    for (const StatusValue& voter : status["voters"].items()) {
        total_votes += voter["votes"].as_uint();
        if (voter["present"].is_true()) present_votes += voter["votes"].as_uint();
    }
    return total_votes > 0 && 2 * present_votes <= total_votes;
}

// Returns true if writes succeed now but would stop after one more node failure. A single-node
// cluster is excluded, because it is not expected to be redundant.
bool lacks_redundancy(const StatusValue& status) {
    return status["can_write"].is_true() && !status["tolerated_failures"].is_true() &&
           status["voters"].items().size() > 1;
}

std::string describe_fault_tolerance(const StatusValue& status) {
    const uint64_t tolerated_failures = status["tolerated_failures"].as_uint();
    if (tolerated_failures == 1) return "The cluster can tolerate the failure of any one node.";
    if (tolerated_failures > 1)
        return fmt::format("The cluster can tolerate the failure of any {} nodes.",
                           tolerated_failures);
    const std::string needed = format_nodes(status["critical_nodes"], " or ");
    if (needed.empty()) return "The cluster cannot tolerate another failure.";
    return fmt::format("The cluster cannot tolerate another failure: writes will stop if {} fails.",
                       needed);
}

Finding make_headline(const StatusValue& status, const Findings& findings) {
    if (!status["can_write"].is_true()) {
        return {Severity::bad,
                lacks_majority(status) ? "No majority: this node cannot write"
                                       : "This node cannot write",
                to_sentence(status["reason"].as_string())};
    }
    if (findings.empty() && status["master"].as_uint() != status["node"].as_uint()) {
        return {Severity::good, "Healthy, as seen from this node",
                fmt::format("Writes are being confirmed. Only the master (node {}) can report "
                            "whether other nodes are lagging.",
                            status["master"].as_uint())};
    }
    if (findings.empty())
        return {Severity::good, "Healthy",
                "Writes are being confirmed. " + describe_fault_tolerance(status)};
    return {findings.front().severity, findings.front().summary,
            "Writes are still being confirmed. " + describe_fault_tolerance(status)};
}

}  // namespace

const char* css_class(Severity severity) {
    return severity == Severity::good      ? "good"
           : severity == Severity::busy    ? "busy"
           : severity == Severity::warning ? "warning"
                                           : "bad";
}

std::string display_name(const Member& member) {
    const std::string name = member.row["name"].as_string();
    return name.empty() ? fmt::format("node {}", member.node) : name;
}

Finding diagnose_member(const Member& member) {
    const StatusValue& row = member.row;
    const std::string state = row["application"].as_string();
    if (!row["present"].is_true())
        return {
            Severity::bad, "unreachable",
            "The node is unreachable from here. Check that its host is up and that corosync and "
            "assentd are running on it."};
    const bool is_reducing_lag = state == "healthy" && row["seconds_left"].is_true();
    if (row["loading"] || state == "behind" || state == "loading" || is_reducing_lag)
        return {Severity::busy, "catching up", describe_progress(row)};
    if (state == "healthy") return {Severity::good, state};
    const std::string advice =
        "For details, run 'assentctl status' on that node and read its assentd log.";
    if (state == "absent")
        return {Severity::warning, "no application",
                "Start the application that attaches to this group."};
    if (state == "no link")
        return {Severity::warning, "no connection",
                "Check that the firewall allows TCP connections between that node and the master."};
    if (state == "silent")
        return {Severity::warning, state,
                "The node is still a corosync member, but its assentd is not responding."};
    const bool is_application_state = state == "hung" || state == "failed" || state == "diverged";
    return {Severity::warning, is_application_state ? "application " + state : state, advice};
}

Diagnosis diagnose(const GroupSample& group) {
    if (!group.status) return {{Severity::bad, "No status from assentd", to_sentence(group.error)}};
    Findings findings;
    for (const Member& member : list_members(group.status))
        check_member(group.status, member, findings);
    check_network(group.status, findings);
    check_configuration(group.status, findings);
    if (findings.empty() && lacks_redundancy(group.status)) {
        const std::string reason = group.status["tolerance_reason"].as_string();
        findings.push_back(
            {Severity::warning, "The cluster has no redundancy",
             !reason.empty() ? to_sentence(reason)
                             : "A two-node cluster needs an arbiter; see assent-arbiterd(8). Run "
                               "'assentctl check' for more advice."});
    }
    std::ranges::stable_sort(findings, std::greater(), &Finding::severity);
    return {make_headline(group.status, findings), findings};
}

}  // namespace assent::exporter
