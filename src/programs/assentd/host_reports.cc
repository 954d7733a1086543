#include "programs/assentd/host_reports.h"

#include <algorithm>
#include <cstdlib>
#include <fstream>
#include <sstream>

#include "base/clock.h"
#include "base/crc32c.h"
#include "base/failure.h"
#include "base/version.h"
#include "corosync/cmap_adapter.h"
#include "corosync/conf_file.h"
#include "corosync/settings.h"

namespace assent {

namespace {

constexpr size_t kMaxVersionLength = 64;
// The sections whose digests are stored in pb::Host::config_digests, in this order.
const char* const kSections[] = {"totem", "nodelist", "quorum", "assent"};
constexpr int kSectionCount = 4;

// Returns a checksum of the parsed keys and values, so whitespace and comments do not affect it.
uint32_t digest(const Section& section) {
    uint32_t sum = 0;
    for (const auto& [key, value] : section) sum = crc32c(key + ":" + value + "\n", sum);
    return sum;
}

// Removes the differences that are allowed between nodes: per-node keys and list separators. Only
// the 'assent' section has such keys.
Section without_per_node_differences(Section section) {
    std::erase_if(section, [](const auto& item) {
        return item.first == "listen" || item.first.ends_with(".priority");
    });
    return normalized_settings(std::move(section));
}

// Returns false only if `node` is definitely not in the file. An entry whose ID corosync generates
// from a host name could be any node, because that ID is unknown here.
bool might_contain_node(const Section& keys, NodeId node) {
    const Cluster cluster = parse_nodelist(section_of(keys, "nodelist"), section_of(keys, "totem"));
    return cluster.nodes.empty() || !cluster.unidentified.empty() || cluster.has_node(node);
}

// Moves each group's status from `previous` to `current` if the new report does not include one.
void carry_over_statuses(pb::Host& previous, pb::Host& current) {
    for (int i = 0; i < std::min(previous.groups_size(), current.groups_size()); ++i) {
        pb::GroupReport& report = *current.mutable_groups(i);
        if (!report.status().empty() || report.group() != previous.groups(i).group()) continue;
        report.mutable_status()->swap(*previous.mutable_groups(i)->mutable_status());
        report.set_status_ms(previous.groups(i).status_ms());
    }
}

}  // namespace

HostReports::HostReports(NodeId self, std::string conf, std::string assent_conf, SendFn send)
    : conf_(std::move(conf)), assent_conf_(std::move(assent_conf)), send_(std::move(send)) {
    local_report_.set_node(self.value);
    local_report_.set_version(software_version());
}

void HostReports::refresh(std::vector<pb::GroupReport> groups) {
    const bool changed = reload_digests();
    if (!changed && groups.empty()) return;
    pb::Host previous = local_report_;
    local_report_.clear_groups();
    for (pb::GroupReport& report : groups) *local_report_.add_groups() = std::move(report);
    for (const NodeId node : connected_) send_report(node);
    carry_over_statuses(previous, local_report_);
}

void HostReports::send_report(NodeId to) {
    local_report_.set_wall_ms(uint64_t(wall_now_ms()));
    send_(to, local_report_);
    local_report_.clear_wall_ms();
}

// Recomputes the digests if a configuration file has changed. Returns true if it recomputed them.
bool HostReports::reload_digests() {
    const bool conf_changed = conf_watch_.take_change();
    if (!assent_conf_watch_.take_change() && !conf_changed) return false;
    local_report_.clear_config_digests();
    is_in_conf_file_ = true;
    std::ifstream file(conf_);
    std::stringstream text;
    if (file) text << file.rdbuf();
    try {
        if (file) {
            const Section keys = parse_corosync_conf(text.str());
            is_in_conf_file_ = might_contain_node(keys, NodeId(local_report_.node()));
            const Section settings = read_assent_conf(assent_conf_);
            for (const std::string name : kSections)
                local_report_.add_config_digests(digest(without_per_node_differences(
                    name == "assent" && !settings.empty() ? settings : section_of(keys, name))));
        }
    } catch (const Failure&) {
        // Ignore the error, because `assentctl check` on this host reports it.
    }
    return true;
}

void HostReports::on_connections(const std::vector<NodeId>& up) {
    for (const NodeId node : up) {
        if (std::find(connected_.begin(), connected_.end(), node) == connected_.end())
            send_report(node);
    }
    connected_ = up;
}

void HostReports::on_report(NodeId from, const std::string& bytes) {
    pb::Host host;
    const bool is_valid =
        host.ParseFromString(bytes) &&
        (host.config_digests_size() == 0 || host.config_digests_size() == kSectionCount);
    if (!is_valid || host.version().size() > kMaxVersionLength) return;
    host.set_node(from.value);
    host.set_clock_offset_ms(host.wall_ms() ? int64_t(host.wall_ms() - uint64_t(wall_now_ms()))
                                            : 0);
    host.clear_wall_ms();
    carry_over_statuses(peer_reports_[from], host);
    peer_reports_[from] = std::move(host);
}

pb::Hosts HostReports::current_reports() const {
    pb::Hosts hosts;
    *hosts.add_hosts() = local_report_;
    for (const NodeId node : connected_) {
        const auto received = peer_reports_.find(node);
        if (received != peer_reports_.end()) *hosts.add_hosts() = received->second;
    }
    return hosts;
}

}  // namespace assent
