// Validates the configuration files, and compares them with the running configuration and with the
// files on other nodes.
#include <fmt/format.h>

#include <algorithm>
#include <cmath>

#include "admin/diagnosis/host/problem_finder.h"
#include "common/base/failure.h"
#include "common/settings/config.h"
#include "common/settings/keys.h"
#include "common/settings/syntax.h"
#include "corosync/query.h"
#include "corosync/section_values.h"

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
    // corosync also rejects a valid file that lacks this host's address, which has its own finding.
    if (facts_.file_error.empty() || facts_.is_unlisted) return;
    add_local("conf-broken", Severity::warning,
              "corosync cannot restart on $NODES, because it rejects corosync.conf",
              "Correct that error, and keep corosync running until then");
    findings_.back() = quote_message(findings_.back(), facts_.file_error);
}

void ProblemFinder::check_assent_conf() {
    if (!facts_.daemon_options_error.empty()) {
        add_local("conf-broken", Severity::warning,
                  "assentd cannot restart on $NODES, because it rejects its options",
                  "Correct ASSENTD_OPTIONS in /etc/default/assentd");
        findings_.back() = quote_message(findings_.back(), facts_.daemon_options_error);
    }
    std::string problem = facts_.assent_conf_error;
    try {
        settings::validate_settings(facts_.assent_conf, facts_.assent_conf_path);
    } catch (const Failure& failure) {
        problem = failure.what();
    }
    if (!problem.empty())
        return add_local("conf-broken", Severity::warning,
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

std::optional<std::string> ProblemFinder::address_in_use(NodeId id, uint32_t link) const {
    for (const Node& node : facts_.running_nodes) {
        if (node.id == id && node.addresses.contains(link)) return node.addresses.at(link);
    }
    return std::nullopt;
}

// Describes each address in `file` that is not the one in use. corosync resolves all names again at
// every start and reload, so a name can change its address although the file has not changed.
std::vector<std::string> ProblemFinder::list_address_changes(const Section& file) const {
    std::vector<std::string> changes;
    for (const Node& wanted : list_all_nodes(file)) {
        const auto current = std::ranges::find(nodes_, wanted.id, &Node::id);
        if (!wanted.id || current == nodes_.end()) continue;
        for (const auto& [link, text] : wanted.configured) {
            if (!current->configured.contains(link)) continue;
            const auto lookup = facts_.resolved_addresses.find(text);
            const auto in_use = address_in_use(wanted.id, link);
            const bool is_resolved = in_use && lookup != facts_.resolved_addresses.end();
            const std::string from = is_resolved ? *in_use : current->configured.at(link);
            const std::string to = is_resolved ? lookup->second.value_or("an unknown name") : text;
            if (from != to)
                changes.push_back(
                    fmt::format("{} from {} to {}", names_.describe(wanted.id.value), from, to));
        }
    }
    return changes;
}

void ProblemFinder::check_loaded_conf(const Section& file, const Section& running) {
    // A reload or a restart must not be recommended for a file that corosync rejects.
    if (!facts_.file_error.empty()) return;
    if (const std::vector<std::string> changes = list_address_changes(file); !changes.empty())
        return add_local(
            "not-reloaded", Severity::warning,
            "corosync on $NODES cannot load corosync.conf, which changes the address of " +
                join_list(changes),
            "Restore the old address in that file, /etc/hosts or DNS, and see \"Change an "
            "address\" in the runbook");
    const bool is_refused = find_number(running, "config.reload_status").value_or(1) != 1;
    const bool is_aborted = get_number(running, "config.totemconfig_reload_in_progress") &&
                            !get_number(running, "config.reload_in_progress");
    if (is_refused || is_aborted)
        return add_local(
            "not-reloaded", Severity::warning, "The last reload of corosync on $NODES has failed",
            "Run 'corosync-cfgtool -R', and read corosync's log if the finding remains");
    // Other hosts do not repeat this finding, because every change of the nodelist causes it briefly,
    // and because they report a file that differs from theirs.
    if (const std::vector<std::string> keys = list_unloaded_keys(file, running); !keys.empty())
        add("not-reloaded", Severity::warning,
            "corosync.conf on $NODES has changes that corosync has not loaded: " + join_list(keys),
            "Copy one corosync.conf to all nodes, and run 'corosync-cfgtool -R', or restart "
            "corosync if the finding remains",
            {facts_.node});
}

void ProblemFinder::check_host_differences() {
    // The parts of corosync.conf, in the order of Host.config_digests. assent.conf follows them.
    static constexpr const char* kParts[] = {"the section totem", "the nodelist",
                                             "the section quorum"};
    constexpr int kAssentConfPart = 3;
    // This is far above both the accuracy of NTP and the usual delay of a report.
    constexpr double kMaxClockOffsetS = 10;
    if (facts_.reports.hosts().empty()) return;
    const pb::Host& own = facts_.reports.hosts(0);
    const std::string own_name = names_.describe(own.node());
    for (const pb::Host& host : facts_.reports.hosts()) {
        const auto differs = [&](int part) {
            return part < std::min(own.config_digests_size(), host.config_digests_size()) &&
                   host.config_digests(part) != own.config_digests(part);
        };
        std::vector<std::string> parts;
        for (int part = 0; part < kAssentConfPart; part++)
            if (differs(part)) parts.emplace_back(kParts[part]);
        if (!parts.empty() && facts_.file_error.empty())
            add("not-reloaded", Severity::warning,
                fmt::format("The nodes cannot load one configuration, because corosync.conf on "
                            "$NODES differs from that on {} in {}",
                            own_name, join_list(parts)),
                "Copy one corosync.conf to all nodes, and run 'corosync-cfgtool -R'",
                {host.node()});
        if (differs(kAssentConfPart))
            add("files-differ", Severity::warning,
                fmt::format("assent.conf on $NODES sets another port or tls than on {}", own_name),
                "Make them equal on all nodes, and restart assentd", {host.node()});
        // A host with an agent reports the error in its file itself.
        if (own.config_digests_size() && !host.config_digests_size() && !host.has_check())
            add("conf-broken", Severity::warning,
                "corosync.conf or assent.conf on $NODES is invalid or missing",
                "Run 'assentctl check' there", {host.node()});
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
