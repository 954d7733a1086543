// Reports the hazards that the agents observe on their hosts, and missing backups.
#include <fmt/chrono.h>

#include "admin/plans/agents.h"
#include "admin/assentctl/check/problem_finder.h"
#include "admin/assentctl/check/section_values.h"

namespace assent::ctl {

static constexpr int64_t kDayMs = 86'400'000;

std::string ProblemFinder::name_node(uint32_t id) const {
    for (const Node& node : nodes_)
        if (node.id.value == id && !node.name.empty()) return escape_text(node.name);
    return fmt::format("node {}", id);
}

void ProblemFinder::check_inspection(const std::string& host, const pb::HostInspection& found) {
    if (!found.agent_error().empty())
        add("agent-failing", Severity::outage,
            "corosync.conf does not follow the cluster's settings",
            fmt::format("on {}, {}", host, escape_text(found.agent_error())),
            "remove the cause, after which the agent continues by itself");
    if (!found.removal_notice().empty())
        add("host-removed", Severity::outage, host + " keeps its data, but serves no clients",
            escape_text(found.removal_notice()),
            fmt::format("run 'assentctl cluster join TOKEN' or 'assentctl cluster leave' on {}",
                        host));
    for (const pb::RemovalConflict& conflict : found.removal_conflicts()) {
        const std::string cause = escape_text(admin::describe_conflict(conflict));
        if (std::ranges::count(findings_, cause, &Finding::cause)) continue;
        if (conflict.kind() == pb::RemovalConflict::OTHER_CLOSED)
            add("removed-host-running", Severity::outage,
                "corosync on the removed hosts can form a second quorum", cause,
                "run 'assentctl cluster join TOKEN' or 'assentctl cluster leave' on that host");
        else
            add("removal-conflict", Severity::danger,
                "two clusters may confirm writes and grant the same claims", cause,
                "stop the clients of one side, and see 'A removed host returns' in the runbook");
    }
    for (const std::string& unit : found.disabled_units())
        add("unit-disabled", Severity::advice,
            fmt::format("{} will not serve after its next boot", host),
            fmt::format("{} is not enabled there", escape_text(unit)),
            fmt::format("run on {}: systemctl enable {}", host, escape_text(unit)));
    for (const auto& certificate : found.certificates()) {
        const bool has_expired = certificate.expires_ms() <= facts_.now_ms;
        if (certificate.expires_ms() > facts_.now_ms + 30 * kDayMs) continue;
        add("certificate-expires", has_expired ? Severity::outage : Severity::advice,
            fmt::format("TLS clients {} connect to {}",
                        has_expired ? "cannot" : "will soon fail to", host),
            fmt::format("{} is valid until {:%Y-%m-%d}", escape_text(certificate.path()),
                        fmt::gmtime(std::time_t(certificate.expires_ms() / 1000))),
            "renew the certificate, and restart the program that uses it");
    }
    for (const auto& link : found.dead_links())
        add("link-down", Severity::outage, "the failure of another link would split the cluster",
            fmt::format("corosync's link {} from {} to {} is down", link.link(), host,
                        name_node(link.node())),
            "check that link's cables, addresses and UDP port. 'corosync-cfgtool -n' shows its "
            "state");
}

void ProblemFinder::check_hosts() {
    std::map<uint32_t, pb::HostState> states;
    for (const pb::Host& host : facts_.hosts) states[host.node()].ParseFromString(host.state());
    const uint32_t self = facts_.hosts.empty() ? 0 : facts_.hosts.front().node();
    const bool uses_agents =
        facts_.has_agent_state ||
        std::ranges::any_of(states, [](const auto& item) { return item.second.has_inspection(); });
    std::map<uint32_t, std::vector<std::string>> hosts_by_key;
    states[self];
    for (const auto& [node, state] : states) {
        const std::string name = node ? name_node(node) : "this host";
        if (node && uses_agents && !state.has_inspection())
            add("agent-stopped", Severity::outage, "nodes can be neither added nor removed",
                fmt::format("assent-agent is not running on {}", name),
                fmt::format("run on {}: systemctl enable --now assent-agent", name));
        pb::HostInspection found = state.inspection();
        // This host's own facts are newer, but only root can read the key.
        if (node == self && facts_.inspection) {
            found = *facts_.inspection;
            found.set_agent_error(state.inspection().agent_error());
            *found.mutable_removal_conflicts() = state.inspection().removal_conflicts();
            if (!found.authkey_digest())
                found.set_authkey_digest(state.inspection().authkey_digest());
        }
        check_inspection(name, found);
        if (found.authkey_digest()) hosts_by_key[found.authkey_digest()].push_back(name);
    }
    if (hosts_by_key.size() > 1)
        add("authkeys-differ", Severity::outage,
            "corosync will split when a node restarts or reloads it",
            fmt::format("the key file on {} differs from that on {}",
                        join_list(hosts_by_key.begin()->second),
                        join_list(hosts_by_key.rbegin()->second)),
            "copy /etc/corosync/authkey from a node on which it was not changed. If 'assentctl "
            "cluster rekey' was interrupted, start all agents instead");
}

// Only the nodes that are online can report their backups.
void ProblemFinder::check_backups() {
    if (facts_.hosts.empty()) return;
    std::vector<std::string> names;
    auto backups_ms = admin::find_last_backups(facts_.hosts, facts_.groups);
    for (const status::Status& group : facts_.groups) {
        if (group.group != kSettingsGroup && !group.cluster_id.empty() &&
            int64_t(backups_ms[group.group]) < facts_.now_ms - 7 * kDayMs)
            names.push_back(group.group);
    }
    if (names.empty()) return;
    add("no-backup", Severity::advice,
        "a mistaken deletion or the loss of all disks would be permanent",
        "no node has made a backup in the last 7 days of group " + join_list(names),
        "to make one now, run: assentctl backup /var/backups/assent. To make one every day, run: "
        "systemctl enable --now assent-backup.timer");
}

}  // namespace assent::ctl
