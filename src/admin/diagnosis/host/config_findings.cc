// Validates the configuration files, and compares them with the running configuration and with the
// files on other nodes.
#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <numeric>
#include <set>

#include "admin/diagnosis/host/problem_finder.h"
#include "admin/diagnosis/host/section_values.h"
#include "admin/diagnosis/host/split_findings.h"
#include "common/base/failure.h"
#include "common/settings/config.h"
#include "common/settings/keys.h"
#include "common/settings/syntax.h"
#include "corosync/addresses.h"
#include "corosync/cmap_adapter.h"
#include "corosync/query.h"

namespace assent::diagnosis {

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
        add_local("conf-broken", Severity::warning,
                  "corosync.conf on $NODES is invalid, so corosync cannot restart: " +
                      facts_.file_error,
                  "Correct the file, and test it with 'corosync -t'");
    if (!facts_.missing_key_file.empty())
        add_local("authkey-missing", Severity::warning,
                  fmt::format("corosync cannot start on $NODES, because {} does not exist",
                              facts_.missing_key_file),
                  "Copy that file from another node");
}

void ProblemFinder::check_assent_conf() {
    std::string problem = facts_.assent_conf_error;
    try {
        settings::validate_settings(facts_.assent_conf, facts_.assent_conf_path);
    } catch (const Failure& failure) {
        problem = failure.what();
    }
    if (!problem.empty())
        return add_local("assent-conf-broken", Severity::warning,
                         "assent.conf on $NODES is invalid, so assentd cannot restart: " + problem,
                         "Correct the file, and run 'systemctl reload assentd'");
    if (!facts_.cluster_settings) return;
    const auto ignored = settings::list_ignored_keys(facts_.assent_conf, *facts_.cluster_settings);
    if (!ignored.empty())
        add_local("settings-ignored", Severity::advice,
                  fmt::format("The cluster's settings override {} in {} on $NODES",
                              join_list(ignored), facts_.assent_conf_path),
                  "Delete those keys from the file, and change them with 'assentctl config set'");
}

void ProblemFinder::check_reloads(const Section& running) {
    const uint32_t status = get_number(running, "config.reload_status");
    if (facts_.file_conf) check_address_changes(*facts_.file_conf, running);
    if (!get_value(running, "config.reload_status").empty() && status != 1 &&
        !has_finding(findings_, "address-changed") && !has_finding(findings_, "name-resolution"))
        add_local("reload-refused", Severity::warning,
                  fmt::format("corosync on $NODES rejected its last reload with error {}, and uses "
                              "an older configuration",
                              status),
                  "Correct the error that its log reports, and run 'corosync-cfgtool -R'");
    if (get_number(running, "config.totemconfig_reload_in_progress") &&
        !get_number(running, "config.reload_in_progress"))
        add_local("reload-stuck", Severity::warning,
                  "corosync on $NODES ignores changes to votes and quorum, because an invalid file "
                  "aborted its last reload",
                  "Test corosync.conf with 'corosync -t', and run 'corosync-cfgtool -R'");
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
    add_local("name-resolution", Severity::warning,
              "corosync on $NODES cannot reload or restart safely, because " + join_list(problems),
              "Correct /etc/hosts or DNS, and run 'corosync-cfgtool -R'");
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
            changed_addresses.push_back(fmt::format("{} from {} to {}",
                                                    names_.describe(current.id.value),
                                                    old_address->second, text));
        }
    }
    if (changed_addresses.empty()) return;
    add_local(
        "address-changed", Severity::warning,
        "corosync on $NODES rejects every reload, because corosync.conf changes the address of " +
            join_list(changed_addresses),
        "Restore the old address, and see \"Change an address\" in the runbook");
}

void ProblemFinder::check_unapplied_changes(const Section& file, const Section& running) {
    for (const char* related_finding_id : {"conf-broken", "device-conflict", "address-changed",
                                           "name-resolution", "reload-refused", "reload-stuck"}) {
        if (has_finding(findings_, related_finding_id)) return;
    }
    const std::vector<std::string> differing_settings = list_unloaded_keys(file, running);
    if (differing_settings.empty()) return;
    // Other hosts do not repeat this finding, because every change of the nodelist causes it briefly,
    // and because they report a file that differs from theirs.
    add("not-reloaded", Severity::warning,
        "corosync.conf on $NODES has changes that corosync has not loaded: " +
            join_list(differing_settings),
        fmt::format("{}, or restart corosync if the finding remains", kCopyAndReload),
        {facts_.node});
}

void ProblemFinder::check_host_differences() {
    // The parts of the configuration, in the order of Host.config_digests.
    static constexpr const char* kParts[] = {"corosync's section totem", "corosync's nodelist",
                                             "corosync's section quorum",
                                             "port or tls in assent.conf"};
    // This is far above both the accuracy of NTP and the usual delay of a report.
    constexpr double kMaxClockOffsetS = 10;
    if (facts_.reports.hosts().empty()) return;
    const pb::Host& own = facts_.reports.hosts(0);
    const std::string own_name = names_.describe(own.node());
    for (const pb::Host& host : facts_.reports.hosts()) {
        std::vector<std::string> parts;
        for (int i = 0; i < std::min({own.config_digests_size(), host.config_digests_size(), 4});
             i++)
            if (host.config_digests(i) != own.config_digests(i)) parts.emplace_back(kParts[i]);
        // A host with an agent reports the error in its file itself.
        if (own.config_digests_size() && !host.config_digests_size() && !host.has_check())
            parts.emplace_back("a file is invalid or missing");
        if (!parts.empty())
            add("files-differ", Severity::warning,
                fmt::format("The configuration files on $NODES differ from those on {}: {}",
                            own_name, join_list(parts)),
                "Make them equal on all nodes, and run 'corosync-cfgtool -R'", {host.node()});
        if (const double offset_s = double(host.clock_offset_ms()) / 1000;
            std::abs(offset_s) >= kMaxClockOffsetS)
            add("clocks-differ", Severity::warning,
                fmt::format("The clock of $NODES is {:.0f} s {} that of {}", std::abs(offset_s),
                            offset_s > 0 ? "ahead of" : "behind", own_name),
                "Run an NTP client such as chrony on every node", {host.node()});
        if (host.version() != own.version())
            add("versions-differ", Severity::advice,
                fmt::format("assentd has version {} on $NODES, but {} on {}", host.version(),
                            own.version(), own_name),
                "Upgrade the remaining nodes, one at a time", {host.node()});
    }
}

}  // namespace assent::diagnosis
