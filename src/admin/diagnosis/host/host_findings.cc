// Checks that corosync runs, and reports the hazards that the agents observe on their hosts.
#include <fmt/chrono.h>

#include <set>

#include "admin/diagnosis/host/problem_finder.h"

namespace assent::diagnosis {

static Finding explain_disabled_unit(const std::string& unit, uint32_t node) {
    return {"unit-disabled",
            Severity::warning,
            unit + " is disabled or masked on $NODES, so it would not start after a power cut",
            fmt::format("Run 'systemctl unmask {0}; systemctl enable {0}' there", unit),
            {node}};
}

std::string describe_conflict(const pb::RemovalConflict& conflict) {
    const std::string host = fmt::format("node {} at {}", conflict.node(), conflict.address());
    switch (conflict.kind()) {
        case pb::RemovalConflict::OTHER_CLOSED:
            return host + " was removed and has closed its groups, but was running when last asked";
        case pb::RemovalConflict::OTHER_OPEN:
            return host + " was removed, but still considers itself a node of the cluster";
        case pb::RemovalConflict::SELF_REMOVED:
            return host + " reports that a node of this cluster was removed, but cannot prove it";
        default: return fmt::format("this cluster and that of {} have removed each other", host);
    }
}

void ProblemFinder::check_corosync() {
    if (facts_.is_unlisted || !facts_.missing_addresses.empty())
        add_local(
            "address-missing", facts_.is_unlisted ? Severity::outage : Severity::warning,
            facts_.missing_addresses.empty()
                ? "No node in corosync.conf has an address of this host"
                : fmt::format(
                      "$NODES no longer has the address {}, which corosync.conf assigns to it",
                      join_list(facts_.missing_addresses)),
            facts_.missing_addresses.empty()
                ? "Restore the host's address, or see \"Reuse a host\" in the runbook"
                : "Restore that address, or see \"Change an address\" in the runbook");
    // Starting corosync alone would not start Pacemaker, so the node could not take over resources.
    if (facts_.corosync_missing && !facts_.is_unlisted)
        add_local("no-corosync", Severity::outage, "corosync is not running on $NODES",
                  fmt::format("Run '{}' there", facts_.tools.has_pcs ? "pcs cluster start"
                                                : facts_.tools.has_crmsh
                                                    ? "crm cluster start"
                                                    : "systemctl start corosync"));
    if (facts_.is_corosync_unresponsive)
        add_local("no-corosync", Severity::warning, "corosync on $NODES does not respond",
                  "If that lasts longer than the formation of a ring, run 'systemctl restart "
                  "corosync' there");
    if (facts_.pacemaker.has_resources && facts_.votes &&
        facts_.votes->total < facts_.votes->quorum)
        add_local("no-quorum", Severity::warning,
                  "corosync has no quorum on $NODES, so Pacemaker starts no resources there",
                  "Start the other nodes, or see \"Force corosync's quorum\" in the runbook");
    const bool is_withheld = facts_.votes && facts_.votes->total < facts_.votes->quorum;
    if (facts_.is_quorum_forced && is_withheld)
        add_local("quorum-forced", Severity::danger,
                  "The forced quorum on $NODES is suspended, because an absent node has been "
                  "running or a further node is missing",
                  "Repair the network, or switch the absent nodes off and repeat 'assentctl repair "
                  "force-quorum'");
    else if (facts_.is_quorum_forced)
        add_local("quorum-forced", Severity::danger,
                  "corosync's quorum is forced on $NODES, which may therefore run resources and "
                  "fence the other nodes",
                  "Keep those nodes off until they can reach $NODES, or run 'assentctl repair "
                  "force-quorum --end'");
}

void ProblemFinder::check_inspection(uint32_t node, const pb::HostInspection& found) {
    constexpr int64_t kCertificateNoticeMs = 30 * int64_t(86'400'000);
    const char* const release_host =
        "Run 'assentctl cluster join TOKEN' or 'assentctl cluster leave' on that host";
    // A host without corosync or with an invalid file has its own finding. Another host reports the
    // error itself, provided that its check is recent.
    const pb::Host* host = facts_.find_host(node);
    const bool is_covered = node == facts_.node ? !facts_.running_conf || facts_.is_unlisted ||
                                                      !facts_.file_error.empty()
                                                : host && host->has_check();
    if (!found.agent_error().empty() && !is_covered)
        findings_.push_back(
            quote_message({.id = "agent-failing",
                           .severity = Severity::warning,
                           .cause = "assent-agent on $NODES cannot apply the cluster's settings",
                           .remedy = "Remove that cause, after which the agent continues by itself",
                           .nodes = {node},
                           .is_local = node == facts_.node},
                          found.agent_error()));
    if (!found.removal_notice().empty())
        add("host-removed", node == facts_.node ? Severity::outage : Severity::warning,
            "$NODES serves no clients: " + found.removal_notice(), release_host, {node});
    for (const pb::RemovalConflict& conflict : found.removal_conflicts()) {
        if (conflict.kind() == pb::RemovalConflict::OTHER_CLOSED)
            add("host-removed", Severity::warning,
                "A removed host can form a second quorum: " + describe_conflict(conflict),
                release_host);
        else
            add("two-clusters", Severity::danger,
                "Two clusters may confirm writes: " + describe_conflict(conflict),
                "Stop the clients of one side, and see \"A removed host returns\" in the runbook");
    }
    for (const std::string& unit : found.disabled_units())
        findings_.push_back(explain_disabled_unit(unit, node));
    for (const auto& certificate : found.certificates()) {
        const bool has_expired = certificate.expires_ms() <= int64_t(facts_.now_ms);
        if (certificate.expires_ms() > int64_t(facts_.now_ms) + kCertificateNoticeMs) continue;
        add("certificate-expires", has_expired ? Severity::warning : Severity::advice,
            fmt::format("The certificate {} on $NODES {} on {:%Y-%m-%d}", certificate.path(),
                        has_expired ? "expired" : "expires",
                        fmt::gmtime(std::time_t(certificate.expires_ms() / 1000))),
            "Renew it, and restart the program that uses it", {node});
    }
}

// Each link gets one finding, which blames the node that all broken paths have in common.
void ProblemFinder::check_links(const std::map<uint32_t, pb::HostInspection>& inspections) {
    std::map<uint32_t, std::set<std::set<uint32_t>>> paths_by_link;
    for (const auto& [node, found] : inspections)
        for (const auto& link : found.dead_links())
            paths_by_link[link.link()].insert({node, link.node()});
    for (const auto& [link, paths] : paths_by_link) {
        std::map<uint32_t, size_t> counts;
        for (const std::set<uint32_t>& path : paths)
            for (const uint32_t end : path) ++counts[end];
        status::Nodes all, common;
        for (const auto& [node, count] : counts) {
            all.push_back(node);
            if (count == paths.size()) common.push_back(node);
        }
        add("link-down", Severity::warning,
            fmt::format("corosync's link {} is down {} $NODES", link,
                        common.size() == 1 ? "on" : "between"),
            fmt::format(
                "Check the cables and the firewall for the addresses ring{}_addr in corosync.conf",
                link),
            common.empty() ? all : common);
    }
}

void ProblemFinder::check_hosts() {
    std::map<uint32_t, pb::HostInspection> inspections;
    for (const pb::Host& host : facts_.reports.hosts())
        if (pb::HostState state; state.ParseFromString(host.state()))
            inspections[host.node()] = state.inspection();
    // This host's own facts are newer, but lack those that only the agent has.
    if (facts_.inspection) {
        pb::HostInspection& own = inspections[facts_.node];
        const pb::HostInspection reported = std::exchange(own, *facts_.inspection);
        own.set_agent_error(reported.agent_error());
        *own.mutable_removal_conflicts() = reported.removal_conflicts();
    }
    std::map<uint32_t, status::Nodes> nodes_by_key;
    for (const auto& [node, found] : inspections) {
        check_inspection(node, found);
        if (found.authkey_digest()) nodes_by_key[found.authkey_digest()].push_back(node);
    }
    if (facts_.pacemaker.has_resources && facts_.is_pacemaker_disabled)
        findings_.emplace_back(explain_disabled_unit("pacemaker", facts_.node)).is_local = true;
    check_links(inspections);
    // A host may never learn that its removal was completed.
    if (facts_.is_leaving && !has_finding(findings_, "host-removed", facts_.node) &&
        std::ranges::none_of(facts_.groups, &status::Status::can_write))
        add_local("host-removed", Severity::outage,
                  "$NODES has lost contact with the cluster during its removal",
                  "If 'assentctl status' on another node no longer lists it, run 'assentctl "
                  "cluster leave' on $NODES");
    if (nodes_by_key.size() > 1)
        add("files-differ", Severity::warning,
            fmt::format("corosync's authkey on {} differs from that on {}, so the next restart or "
                        "reload splits the cluster",
                        describe_nodes(names_, nodes_by_key.begin()->second),
                        describe_nodes(names_, nodes_by_key.rbegin()->second)),
            "Unless 'cluster rekey' is unfinished, copy the older /etc/corosync/authkey to the "
            "other nodes");
}

void ProblemFinder::check_cpg_groups() {
    const auto describe = [this](const CpgGroups::mapped_type& members) {
        const auto [node, pid] = members.front();
        return fmt::format("process {} on {}{}", pid, names_.describe(node),
                           members.size() > 1 ? fmt::format(" and {} more", members.size() - 1)
                                              : "");
    };
    for (const auto& [name, members] : facts_.switched_groups)
        add("cpg-group-split", Severity::danger,
            fmt::format("CPG group '{}' has members on libcpg ({}) and on libassent-cpg ({}), "
                        "which do not see each other",
                        name, describe(facts_.libcpg_groups.at(name)), describe(members)),
            "Stop the program on all nodes, and then start it with the same library everywhere");
}

}  // namespace assent::diagnosis
