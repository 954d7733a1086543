// Checks that corosync and assentd are running, and applies the rules of src/admin/diagnosis.
#include <fmt/format.h>

#include <algorithm>

#include "admin/assentctl/check/problem_finder.h"
#include "admin/assentctl/check/section_values.h"
#include "admin/assentctl/check/split_findings.h"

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
    if (facts_.is_corosync_unresponsive)
        add("corosync-hung", Severity::outage,
            "the other nodes may have dropped this host, and its status may be outdated",
            "corosync on this host did not respond in time",
            "repeat the check, because corosync also pauses while it forms a ring. If the problem "
            "remains, read the corosync log, and run: systemctl restart corosync");
    if (!facts_.assentd_error.empty())
        add("no-assentd", Severity::outage,
            "this host is not replicating writes, serving clients or voting as a quorum device",
            facts_.assentd_error,
            "run: systemctl start assentd. If that fails, run: systemctl status assentd");
    if (!facts_.status_errors.empty())
        add("no-status", Severity::outage, "a group is not available on this node",
            join_list(facts_.status_errors),
            "follow the advice in the cause, or see the log of assentd: journalctl -u assentd");
}

// Returns true if `node` is in corosync's membership, or if the membership is unknown. cmap
// lists only the nodes that corosync has seen since it started.
bool ProblemFinder::is_member(uint64_t node) const {
    const auto members = conf_.lower_bound("runtime.members.");
    const bool is_membership_known =
        members != conf_.end() && members->first.starts_with("runtime.members.");
    return !is_membership_known ||
           get_value(conf_, fmt::format("runtime.members.{}.status", node)) == "joined";
}

diagnosis::HostFacts ProblemFinder::describe_host() const {
    diagnosis::HostFacts host;
    for (const Node& node : nodes_) host.nodelist.push_back({node.id.value, node.votes != 0});
    host.is_reachable = [this](uint64_t node) { return is_member(node); };
    // Prefer the cluster tools, because starting corosync alone would not start Pacemaker, and the
    // node could not take over resources.
    if (facts_.tools.has_pcs || facts_.tools.has_crmsh)
        host.start_command = fmt::format("{} cluster start; systemctl start assentd",
                                         facts_.tools.has_pcs ? "pcs" : "crm");
    host.prevents_arbiters = nodes_.empty() || has_tie_breaker_conflict();
    for (const Finding& finding : findings_) host.known_problems.push_back(finding.id);
    return host;
}

// A problem that several groups share is reported only for the first of them.
void ProblemFinder::check_groups() {
    const diagnosis::HostFacts host = describe_host();
    for (const status::Status& group : facts_.groups) {
        for (const diagnosis::Problem& problem : diagnosis::find_problems(group, host)) {
            const std::string cause = escape_text(problem.cause);
            const auto is_same = [&](const Finding& known) {
                // A problem that the settings share with another group needs no second finding.
                return known.id == problem.id &&
                       (known.cause == cause || group.group == kSettingsGroup);
            };
            if (problem.severity > Severity::advice || std::ranges::any_of(findings_, is_same))
                continue;
            add(problem.id.c_str(), problem.severity, problem.consequence, cause,
                escape_text(problem.remedy));
            Finding& finding = findings_.back();
            // Every group reports the damage of all ledgers, and the cause names the affected one.
            if (problem.id != "ledger-damaged") finding.group = escape_text(group.group);
            if (problem.id != "no-arbiters" || facts_.is_conf_owned) continue;
            finding.remedy += ". Use this configuration on both nodes";
            finding.configuration = make_safe_configuration(current_setup(), true);
        }
    }
}

void ProblemFinder::check_cpg_groups() {
    const auto describe = [this](const CpgGroups::mapped_type& members) {
        const auto [node, pid] = members.front();
        return fmt::format("process {} on {}{}", pid, name_node(node),
                           members.size() > 1 ? fmt::format(" and {} more", members.size() - 1)
                                              : "");
    };
    for (const auto& [name, members] : facts_.switched_groups)
        add("cpg-group-split", Severity::danger,
            "two parts of one program run without seeing each other",
            fmt::format("CPG group '{}' has members on libcpg ({}) and on libassent-cpg ({})",
                        escape_text(name), describe(facts_.libcpg_groups.at(name)),
                        describe(members)),
            "stop the program on all nodes, and then start it with the same library everywhere");
}

}  // namespace assent::ctl
