// Validates the configuration files, and compares them with the running configuration and with the
// files on other nodes.
#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <numeric>
#include <set>

#include "common/base/failure.h"
#include "corosync/addresses.h"
#include "corosync/cmap_adapter.h"
#include "corosync/query.h"
#include "common/settings/syntax.h"
#include "common/settings/config.h"
#include "common/settings/keys.h"
#include "admin/assentctl/check/problem_finder.h"
#include "admin/assentctl/check/section_values.h"
#include "admin/assentctl/check/split_findings.h"

namespace assent::ctl {

// Returns assent's settings, or the defaults if the settings are invalid. Another check reports
// invalid settings.
DaemonConfig ProblemFinder::parse_config_or_defaults() const {
    try {
        Section values = settings::select_host_settings(facts_.assent_conf);
        values.merge(facts_.cluster_settings.value_or(Section()));
        return parse_config(values);
    } catch (const Failure&) {
        return parse_config({});
    }
}

void ProblemFinder::check_corosync_conf() {
    if (!facts_.file_error.empty())
        add("conf-broken", Severity::outage, "corosync will fail to restart on this host",
            facts_.file_error,
            "fix the file and test it with 'corosync -t' before you reload or restart corosync");
    if (facts_.file_conf && !section_of(*facts_.file_conf, "assent").empty())
        add("obsolete-section", Severity::advice, "some settings have no effect",
            "assentd does not read the 'assent' section of corosync.conf",
            "delete that section on all nodes, and change the settings with 'assentctl config'");
}

void ProblemFinder::check_assent_conf() {
    std::string problem = facts_.assent_conf_error;
    try {
        settings::validate_settings(facts_.assent_conf, facts_.assent_conf_path);
    } catch (const Failure& failure) {
        problem = failure.what();
    }
    if (!problem.empty())
        return add("assent-conf-broken", Severity::outage,
                   "assentd will fail to restart on this host", problem,
                   "fix the file, test it with 'assentd -t', then run: systemctl reload assentd");
    if (!facts_.cluster_settings) return;
    const auto ignored = settings::list_ignored_keys(facts_.assent_conf, *facts_.cluster_settings);
    if (!ignored.empty())
        add("settings-ignored", Severity::advice, "some settings have no effect",
            fmt::format("{} provides only initial values, and the cluster has others for {}",
                        facts_.assent_conf_path, join_list(ignored)),
            "delete those keys from the file, and change them with 'assentctl config set'");
}

void ProblemFinder::check_reloads(const Section& running) {
    const uint32_t status = get_number(running, "config.reload_status");
    if (facts_.file_conf) check_address_changes(*facts_.file_conf, running);
    if (!get_value(running, "config.reload_status").empty() && status != 1 &&
        !has_finding("address-changed") && !has_finding("name-resolution"))
        add("reload-refused", Severity::outage,
            "corosync is running with an older configuration than the one in corosync.conf",
            fmt::format("corosync rejected the last reload (error {})", status),
            "find the reason in corosync's log, fix corosync.conf on all nodes, then run: "
            "corosync-cfgtool -R");
    if (get_number(running, "config.totemconfig_reload_in_progress") &&
        !get_number(running, "config.reload_in_progress"))
        add("reload-stuck", Severity::outage,
            "corosync ignores all further changes to votes and quorum",
            "corosync's last reload was aborted because this host's corosync.conf was invalid",
            "test the file with 'corosync -t', then run: corosync-cfgtool -R");
}

std::optional<std::string> ProblemFinder::address_in_use(NodeId id, uint32_t link) const {
    for (const Node& node : facts_.running_nodes) {
        if (node.id == id && node.addresses.contains(link)) return node.addresses.at(link);
    }
    return std::nullopt;
}

// Returns the address that the running corosync uses for `configured`, a name or address from the
// file. Returns nullopt if the running configuration has no such entry on this link.
std::optional<std::string> ProblemFinder::address_in_use(const std::string& configured,
                                                         uint32_t link) const {
    for (const Node& node : facts_.running_nodes) {
        const auto running = node.configured.find(link);
        if (running != node.configured.end() && running->second == configured)
            return address_in_use(node.id, link);
    }
    return std::nullopt;
}

// Reports host names that no longer resolve to the address in use. This matters because corosync
// resolves all names again at every start and reload.
void ProblemFinder::check_name_resolution() {
    if (!facts_.file_conf) return;
    std::vector<std::string> problems;
    for (const Node& node : list_all_nodes(*facts_.file_conf)) {
        for (const auto& [link, name] : node.configured) {
            const auto lookup = facts_.resolved_addresses.find(name);
            if (lookup == facts_.resolved_addresses.end()) continue;
            const std::optional<std::string>& resolved = lookup->second;
            const auto active_address = address_in_use(name, link);
            if (!resolved) {
                problems.push_back(fmt::format("{} does not resolve", name));
            } else if (active_address && *active_address != *resolved) {
                problems.push_back(fmt::format("{} resolves to {} but corosync uses {}", name,
                                               *resolved, *active_address));
            }
        }
    }
    if (problems.empty()) return;
    add("name-resolution", Severity::outage,
        "corosync on this host will refuse every reload, and might not rejoin the cluster after a "
        "restart",
        join_list(problems),
        "correct /etc/hosts or DNS on all nodes, or replace the host names in corosync.conf with "
        "the addresses shown by 'corosync-cfgtool -n'. Then run: corosync-cfgtool -R");
}

void ProblemFinder::check_address_changes(const Section& file, const Section& running) {
    std::vector<std::string> changed_addresses;
    const Cluster wanted = parse_nodelist(section_of(file, "nodelist"), section_of(file, "totem"));
    for (const Node& current : list_all_nodes(running)) {
        const Node* next = wanted.find(current.id);
        if (!next) continue;
        for (const auto& [link, text] : next->configured) {
            const auto old_address = current.configured.find(link);
            if (old_address == current.configured.end() || old_address->second == text) continue;
            // corosync accepts a change if the new value, such as a host name, resolves to the same
            // address.
            const auto lookup = facts_.resolved_addresses.find(text);
            const auto active_address = address_in_use(current.id, link);
            if (active_address && lookup != facts_.resolved_addresses.end() &&
                lookup->second == active_address)
                continue;
            changed_addresses.push_back(
                fmt::format("node {} from {} to {}", current.id.value, old_address->second, text));
        }
    }
    if (changed_addresses.empty()) return;
    add("address-changed", Severity::outage,
        "corosync will reject every reload, so no other change in the file can take effect",
        "corosync.conf changes an address that is in use: " + join_list(changed_addresses),
        "restore the old address on all nodes and run 'corosync-cfgtool -R'. To change an address, "
        "restart corosync on all nodes, or use a second link while you remove and re-add the "
        "first");
}

void ProblemFinder::check_unapplied_changes(const Section& file, const Section& running) {
    for (const char* related_finding_id :
         {"conf-broken", "address-changed", "name-resolution", "reload-refused", "reload-stuck"}) {
        if (has_finding(related_finding_id)) return;
    }
    const std::vector<std::string> differing_settings = list_unloaded_keys(file, running);
    if (differing_settings.empty()) return;
    add("not-reloaded", Severity::outage,
        "corosync's settings on this host will change at its next restart",
        "corosync.conf has changed since it was read: " + join_list(differing_settings),
        fmt::format("{}. If any keys are still listed afterwards, restart corosync to apply them",
                    kCopyAndReload));
}

void ProblemFinder::check_host_differences() {
    // The section names, in the same order as the digests in Host.conf.
    static constexpr const char* kSections[] = {"totem", "nodelist", "quorum", "assent"};
    // This is far above both the accuracy of NTP and the usual delay of a report.
    constexpr double kMaxClockOffsetS = 10;
    if (facts_.hosts.empty()) return;
    const pb::Host& local_host = facts_.hosts.front();
    std::set<std::string> versions;
    std::vector<std::string> differing_nodes, node_versions, wrong_clocks;
    for (const pb::Host& host : facts_.hosts) {
        versions.insert(host.version());
        node_versions.push_back(fmt::format("node {} has {}", host.node(), host.version()));
        if (const double offset_s = double(host.clock_offset_ms()) / 1000;
            std::abs(offset_s) >= kMaxClockOffsetS)
            wrong_clocks.push_back(fmt::format("node {} is {:.0f} s {}", host.node(),
                                               std::abs(offset_s),
                                               offset_s > 0 ? "ahead" : "behind"));
        std::string sections;
        for (int i = 0; i < local_host.config_digests_size() && i < 4; i++) {
            if (i < host.config_digests_size() &&
                host.config_digests(i) != local_host.config_digests(i))
                sections += std::string(" ") + kSections[i];
        }
        if (local_host.config_digests_size() && !host.config_digests_size())
            sections = " (invalid or missing)";
        if (!sections.empty())
            differing_nodes.push_back(fmt::format("node {}:{}", host.node(), sections));
    }
    if (!differing_nodes.empty())
        add("files-differ", Severity::outage,
            "the effective votes, members or settings depend on which node restarts or reloads "
            "next",
            fmt::format("corosync.conf or assent.conf differs from the one on node {}; {}",
                        local_host.node(), join_list(differing_nodes)),
            std::string(kCopyAndReload) + ". In assent.conf, the keys port and tls must be equal");
    if (!wrong_clocks.empty())
        add("clocks-differ", Severity::outage,
            "the time that applications see jumps when the master changes, and fencing numbers may "
            "repeat after a restore",
            fmt::format("compared with the clock of node {}, {}", local_host.node(),
                        join_list(wrong_clocks)),
            "correct the clock that is wrong, and run an NTP client such as chrony on every node");
    if (versions.size() > 1)
        add("versions-differ", Severity::advice, "features of the newer version remain disabled",
            "the nodes run different versions of assentd: " + join_list(node_versions),
            "upgrade all nodes to the newest version, one at a time");
}

}  // namespace assent::ctl
