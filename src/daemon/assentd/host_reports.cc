#include "daemon/assentd/host_reports.h"

#include <algorithm>

#include "common/base/clock.h"
#include "common/base/crc32c.h"
#include "common/base/failure.h"
#include "common/base/version.h"
#include "common/settings/agent_report.h"
#include "common/settings/keys.h"
#include "consensus/wire/arbiter_codec.h"
#include "corosync/cmap_adapter.h"

namespace assent {

namespace {

constexpr size_t kMaxVersionLength = 64;
constexpr int kMaxReportedGroups = 256;
// pb::Host::config_digests covers three sections of corosync.conf, and assent.conf.
constexpr int kSectionCount = 4;

// Returns a checksum of the parsed keys and values, so whitespace and comments do not affect it.
uint32_t digest(const Section& section) {
    uint32_t sum = 0;
    for (const auto& [key, value] : section) sum = crc32c(key + ":" + value + "\n", sum);
    return sum;
}

// Returns false only if `node` is definitely not in the file. An entry whose ID corosync generates
// from a host name could be any node, because that ID is unknown here.
bool might_contain_node(const Section& keys, NodeId node) {
    const Cluster cluster = parse_nodelist(section_of(keys, "nodelist"), section_of(keys, "totem"));
    return cluster.nodes.empty() || !cluster.unidentified.empty() || cluster.has_node(node);
}

// Moves each group's status from `previous` to `current` if the new report does not include one.
void carry_over_statuses(pb::Host& previous, pb::Host& current) {
    auto& earlier = *previous.mutable_groups();
    for (pb::GroupReport& report : *current.mutable_groups()) {
        const auto found = std::ranges::find(earlier, report.group(), &pb::GroupReport::group);
        if (!report.status().empty() || found == earlier.end()) continue;
        report.mutable_status()->swap(*found->mutable_status());
        report.set_status_ms(found->status_ms());
    }
}

}  // namespace

HostReports::HostReports(NodeId self, std::string conf, std::string assent_conf, SendFn send)
    : conf_(std::move(conf)), assent_conf_(std::move(assent_conf)), send_(std::move(send)) {
    begin_run();
    local_report_.set_node(self.value);
    local_report_.set_version(software_version());
    local_report_.set_needs_agent(conf_ == kCorosyncConfPath);
}

void HostReports::begin_run() { run_ = uint64_t(wall_now_ms()) << 20 ^ uint64_t(raw_now_us()); }

void HostReports::refresh(std::vector<pb::GroupReport> groups, pb::HostState state,
                          const pb::Reservation& reservation) {
    reload_digests();
    state.set_run(run_);
    if (auto inspection =
            settings::read_agent_report<pb::HostInspection>(settings::kInspectionPath))
        *state.mutable_inspection() = std::move(*inspection);
    local_report_.clear_check();
    verdict_ = {status::ClusterState::unknown, {{"agent-stopped", status::Severity::warning}}};
    if (auto check = settings::read_agent_report<pb::HostCheck>(settings::kCheckPath);
        check && local_report_.needs_agent()) {
        verdict_ = wire::verdict_of(check->verdict());
        check->clear_verdict();
        *local_report_.mutable_check() = std::move(*check);
    }
    local_report_.set_is_drained(reservation.node() == local_report_.node() &&
                                 reservation.run() == run_ &&
                                 reservation.expires_ms() > wall_now_ms());
    local_report_.set_state(state.SerializeAsString());
    pb::Host previous;
    previous.mutable_groups()->Swap(local_report_.mutable_groups());
    for (pb::GroupReport& report : groups) *local_report_.add_groups() = std::move(report);
    for (const NodeId node : connected_) send_report(node);
    carry_over_statuses(previous, local_report_);
}

void HostReports::send_report(NodeId to) {
    local_report_.set_wall_ms(uint64_t(wall_now_ms()));
    send_(to, local_report_);
    local_report_.clear_wall_ms();
}

void HostReports::reload_digests() try {
    const bool conf_changed = conf_watch_.take_change();
    if (!assent_conf_watch_.take_change() && !conf_changed) return;
    local_report_.clear_config_digests();
    is_in_conf_file_ = true;
    const Section keys = parse_corosync_conf(read_conf_text(conf_));
    if (keys.empty()) return;
    is_in_conf_file_ = might_contain_node(keys, NodeId(local_report_.node()));
    const Section file = read_assent_conf(assent_conf_);
    for (const char* name : {"totem", "nodelist", "quorum"})
        local_report_.add_config_digests(digest(section_of(keys, name)));
    // These are the only keys in assent.conf that must be equal on all nodes.
    const settings::Values values(file);
    local_report_.add_config_digests(digest({{values.text("port"), values.text("tls")}}));
} catch (const Failure&) {
    // Ignore the error, because `assentctl check` on this host reports it.
}

void HostReports::on_connections(const std::vector<NodeId>& up) {
    for (const NodeId node : up) {
        if (std::ranges::contains(connected_, node)) continue;
        send_report(node);
        record_contact(node, /*is_up=*/true);
    }
    for (const NodeId node : std::exchange(connected_, up))
        if (!std::ranges::contains(up, node)) record_contact(node, /*is_up=*/false);
}

// The limit applies to each node, so that an unstable node cannot displace the loss of another.
void HostReports::record_contact(NodeId node, bool is_up) {
    constexpr int kMaxContactsPerNode = 4;
    using Contact = pb::Hosts::Contact;
    const auto count = std::ranges::count(contacts_, node.value, &Contact::node);
    if (is_up ? count == 0 : !report_times_ms_.contains(node)) return;
    if (count == kMaxContactsPerNode)
        contacts_.erase(std::ranges::find(contacts_, node.value, &Contact::node));
    if (is_up) report_times_ms_[node] = uint64_t(wall_now_ms());
    Contact& contact = contacts_.emplace_back();
    contact.set_node(node.value);
    contact.set_is_up(is_up);
    contact.set_time_ms(report_times_ms_[node]);
}

void HostReports::on_report(NodeId from, const std::string& bytes) {
    pb::Host host;
    const bool is_valid =
        host.ParseFromString(bytes) &&
        (host.config_digests_size() == 0 || host.config_digests_size() == kSectionCount);
    if (!is_valid || host.groups_size() > kMaxReportedGroups ||
        host.version().size() > kMaxVersionLength)
        return;
    host.set_node(from.value);
    host.set_clock_offset_ms(host.wall_ms() ? int64_t(host.wall_ms() - uint64_t(wall_now_ms()))
                                            : 0);
    host.clear_wall_ms();
    carry_over_statuses(peer_reports_[from], host);
    peer_reports_[from] = std::move(host);
    report_times_ms_[from] = uint64_t(wall_now_ms());
}

pb::Hosts HostReports::report_with_history() const {
    pb::Hosts hosts = current_reports();
    for (const auto& [node, report] : peer_reports_)
        if (!std::ranges::contains(connected_, node)) *hosts.add_lost_hosts() = report;
    hosts.mutable_contacts()->Add(contacts_.begin(), contacts_.end());
    hosts.set_now_ms(uint64_t(wall_now_ms()));
    return hosts;
}

pb::Hosts HostReports::current_reports(bool lists_missing) const {
    pb::Hosts hosts;
    *hosts.add_hosts() = local_report_;
    for (const NodeId node : connected_) {
        const auto received = peer_reports_.find(node);
        if (received != peer_reports_.end())
            *hosts.add_hosts() = received->second;
        else if (lists_missing)
            hosts.add_hosts();
    }
    return hosts;
}

}  // namespace assent
