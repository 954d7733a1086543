#include "daemon/group/status/status.h"

#include <algorithm>

#include "common/base/hex.h"
#include "consensus/core/text.h"
#include "daemon/group/status/descriptions.h"
#include "common/status/causes.h"

namespace assent {

namespace {

// Formats the ring ID in the same way as corosync.
std::string format_ring_id(const RingId& ring) {
    return fmt::format("{:x}.{:x}", ring.representative.value, ring.sequence);
}

status::Nodes to_numbers(const std::vector<NodeId>& nodes) {
    status::Nodes numbers;
    for (const NodeId node : nodes) numbers.push_back(node.value);
    return numbers;
}

uint64_t lag_of(const ReplicaView& view, const Progress& progress) {
    const Index end = std::max(view.last.index, view.master_last_index);
    return end.value - std::min(progress.accepted, end).value;
}

// Returns whether this node knows the member's progress. The master knows the progress of all
// members. Any other node knows only its own progress, and only while there is a master.
bool is_progress_known(const GroupStatus& status, const Progress& progress) {
    return status.view.role == Role::master || (progress.node == status.node && status.view.master);
}

std::optional<status::Percentiles> report_percentiles(const Percentiles& percentiles) {
    if (!percentiles) return std::nullopt;
    return status::Percentiles{percentiles.p50_us, percentiles.p99_us};
}

status::Latency report_latency(const LatencyStats& stats) {
    return {{stats.all.count, stats.all.sum_us, stats.all.buckets},
            report_percentiles(stats.last_minute)};
}

// An application that is part of a mismatch still accepts writes, but is not shown as healthy.
status::Health report_health(const GroupStatus& status, NodeId node, std::string_view name) {
    const status::Health health = status::parse_health(name);
    const bool has_mismatch = status.mismatch && std::ranges::count(status.mismatch->nodes, node);
    return has_mismatch && health == status::Health::healthy ? status::Health::inconsistent
                                                             : health;
}

status::Member report_member(const GroupStatus& status, const Progress& progress) {
    status::Member member;
    member.node = progress.node.value;
    for (const Node& node : status.cluster.nodes) {
        if (node.id != progress.node) continue;
        member.name = node.name;
        if (!node.configured.empty()) member.address = node.configured.begin()->second;
    }
    if (status.reports.versions.contains(progress.node))
        member.version = status.reports.versions.at(progress.node);
    member.ledger_id = format_hex(progress.ledger.value);
    member.votes = progress.votes;
    member.is_present = progress.present;
    if (is_progress_known(status, progress)) {
        member.durable = progress.durable.value;
        member.accepted = progress.accepted.value;
        member.lag = lag_of(status.view, progress);
    }
    if (const auto rate = status.rates.find(progress.node); rate != status.rates.end()) {
        member.entries_per_second = rate->second.per_second;
        member.seconds_left = rate->second.seconds_left;
        member.bytes_per_second = rate->second.bytes_per_second;
    }
    if (progress.loading != LoadProgress())
        member.loading = {progress.loading.bytes, progress.loading.estimated_total_bytes};
    member.health = report_health(status, progress.node, progress.application);
    // The built-in application's version is a store format, which "application.format" reports.
    if (status::parse_application_kind(status.application_kind) ==
        status::ApplicationKind::attached)
        member.application_version = progress.application_version;
    member.disk = !progress.has_space  ? status::DiskState::nearly_full
                  : progress.slow_disk ? status::DiskState::slow
                                       : status::DiskState::healthy;
    member.sync_us = uint64_t(progress.sync_us);
    member.packet_loss_percent = progress.loss_percent;
    if (progress.present && status.reports.times.contains(progress.node)) {
        const NodeTimes& times = status.reports.times.at(progress.node);
        member.disk_latency = report_percentiles(times.disk);
        member.application_latency = report_percentiles(times.application);
        member.ack_latency = report_percentiles(times.ack);
    }
    return member;
}

status::Arbiter report_arbiter(const GroupStatus& status, const ArbiterStatus& source) {
    status::Arbiter arbiter;
    arbiter.address = source.address;
    if (source.id) arbiter.id = format_hex(source.id.value);
    arbiter.is_reachable = source.reachable;
    arbiter.can_store = source.reachable && source.problem.empty();
    arbiter.problem = source.problem;
    if (const auto found = status.arbiter_conflicts.find(source.address);
        found != status.arbiter_conflicts.end()) {
        arbiter.refuses_this_node_as_clone = found->second.is_refused_as_clone;
        arbiter.refused_clones = found->second.refused_clones;
        arbiter.has_retired_group = found->second.has_retired_group;
    }
    arbiter.is_up_to_date = source.up_to_date && !arbiter.refuses_this_node_as_clone;
    for (const ArbiterStatus& other : status.view.arbiters) {
        const bool is_duplicate =
            source.id && other.id == source.id && other.address != source.address;
        if (is_duplicate && arbiter.duplicate_of.empty()) arbiter.duplicate_of = other.address;
    }
    return arbiter;
}

status::Link report_link(const net::PeerConnectionState& connection) {
    const auto& samples = connection.traffic.round_trips_us;
    status::Histogram round_trip{samples.count(), connection.traffic.round_trip_sum_us, {}};
    // The buckets have the same bounds as those of the other latencies.
    uint64_t count = 0;
    for (size_t i = 0; i + 1 < samples.kBucketCount; ++i) {
        count += samples.count_in_bucket(i);
        if (samples.upper_bound_of(i) >= 64)
            round_trip.buckets.emplace_back(samples.upper_bound_of(i), count);
    }
    return {.node = connection.node.value,
            .is_up = connection.up,
            .has_small_packets = connection.small_segments,
            .address = connection.address,
            .reason = connection.error,
            .key_source = status::parse_key_source(connection.keys),
            .sent_bytes = connection.traffic.sent_bytes,
            .received_bytes = connection.traffic.received_bytes,
            .failures = connection.traffic.failures,
            .round_trip = std::move(round_trip)};
}

status::Membership report_membership(const GroupStatus& status) {
    const ReplicaStatus& view = status.view;
    status::Membership out;
    out.group = status.group;
    out.cluster_id = format_cluster_id(view.state.cluster);
    out.reason = describe(view.availability.reason);
    for (const Progress& progress : view.peers) {
        if (progress.voter || view.state.cluster)
            (progress.voter ? out.voters : out.observers)
                .push_back(report_member(status, progress));
    }
    out.in_sync = to_numbers(view.in_sync);
    for (const ArbiterStatus& arbiter : view.arbiters)
        out.arbiters.push_back(report_arbiter(status, arbiter));
    for (const VoterChange& step : view.availability.voter_changes)
        out.voter_changes.push_back(
            {step.node.value, describe(step.description), describe(step.waits_for)});
    if (status.reports.bottleneck)
        out.bottleneck = {status.reports.bottleneck.value, status.reports.bottleneck_reason};
    return out;
}

}  // namespace

CatchUpMeter::Rate CatchUpMeter::snapshot_rate(const LoadProgress& loading, const Sample& previous,
                                               int64_t now_us) {
    Rate rate;
    // No rate is available if the transfer has just started or restarted.
    if (!previous.loaded_bytes || loading.bytes <= previous.loaded_bytes) return rate;
    rate.bytes_per_second = (loading.bytes - previous.loaded_bytes) * 1'000'000 /
                            uint64_t(now_us - previous.last_progress_us);
    if (loading.estimated_total_bytes > loading.bytes && rate.bytes_per_second)
        rate.seconds_left = (loading.estimated_total_bytes - loading.bytes) / rate.bytes_per_second;
    return rate;
}

void CatchUpMeter::sample(int64_t now_us, const ReplicaStatus& view) {
    const int64_t elapsed_us = now_us - std::exchange(last_sample_us_, now_us);
    const std::map<NodeId, Rate> previous_rates = std::exchange(rates_, {});
    const std::map<NodeId, Sample> before = std::exchange(samples_, {});
    const auto per_second = [elapsed_us](uint64_t entries) {
        return entries * 1'000'000 / uint64_t(elapsed_us);
    };
    for (const Progress& progress : view.peers) {
        // Skip absent members, because a lost ledger has the same node ID as its replacement.
        if (!progress.present) continue;
        if (view.role != Role::master && (progress.node != view.state.node || !view.master))
            continue;
        Sample& now = samples_[progress.node] = {progress.accepted, lag_of(view, progress),
                                                 progress.loading.bytes, now_us};
        const auto previous = before.find(progress.node);
        if (previous == before.end() || previous->second.accepted > now.accepted) continue;
        Rate& rate = rates_[progress.node];
        if (progress.loading != LoadProgress()) {
            // The member reports once per second on its own schedule, so a sample may show no
            // progress.
            const bool is_unchanged = progress.loading.bytes == previous->second.loaded_bytes;
            if (is_unchanged) now.last_progress_us = previous->second.last_progress_us;
            if (!is_unchanged)
                rate = snapshot_rate(progress.loading, previous->second, now_us);
            else if (now_us - now.last_progress_us < kStallTimeoutUs &&
                     previous_rates.contains(progress.node))
                rate = previous_rates.at(progress.node);
            continue;
        }
        rate.per_second = per_second(now.accepted.value - previous->second.accepted.value);
        const uint64_t catch_up_per_second =
            previous->second.lag > now.lag ? per_second(previous->second.lag - now.lag) : 0;
        // A lag of less than one second's worth of entries is caused by writes in flight, so no
        // estimate is needed.
        if (now.lag <= rate.per_second) continue;
        if (catch_up_per_second) rate.seconds_left = now.lag / catch_up_per_second;
    }
}

status::NodeState get_node_state(const ReplicaView& view) {
    using enum status::NodeState;
    if (!view.state.cluster || view.members.empty()) return waiting;
    if (view.role == Role::master) return master;
    if (view.observer) return observer;
    return view.role == Role::candidate ? candidate : follower;
}

std::string format_cluster_id(const ClusterId& id) {
    return id ? format_hex(id.high) + format_hex(id.low) : std::string();
}

std::string describe_mismatch(const Mismatch& mismatch) {
    return fmt::format(
        "the replicas have diverged: nodes {} report different digests of their contents at index "
        "{}, and no digest has a majority. Decide which node has the correct data, run 'assentctl "
        "backup DIRECTORY' there, and pass that file to 'assentctl repair replica' on the other "
        "nodes",
        join_node_ids(mismatch.nodes, ", "), mismatch.index);
}

namespace {

std::string application_reason(const GroupStatus& status) {
    if (status.mismatch && status.application.state == AppState::healthy)
        return "its contents differ from another node's";
    if (!status.loading.from) return status.application.reason;
    const LoadProgress& progress = status.loading.received;
    const uint64_t per_second =
        progress.bytes * 1'000'000 / uint64_t(std::max<int64_t>(status.load_elapsed_us, 1));
    std::string text = fmt::format("{}; {} MiB", status.application.reason, progress.bytes >> 20);
    if (progress.estimated_total_bytes > progress.bytes)
        text += fmt::format(" of about {}", progress.estimated_total_bytes >> 20);
    text += fmt::format(" from node {}, {} MiB/s", status.loading.from, per_second >> 20);
    if (progress.estimated_total_bytes > progress.bytes && per_second)
        text += fmt::format(", {} s left",
                            (progress.estimated_total_bytes - progress.bytes) / per_second);
    return text;
}

std::string describe_local_retention(const GroupStatus& status) {
    const Index needed = status.application.durable;
    if (status.application.is_checkpoint_overdue)
        return fmt::format("the local application (its checkpoint is overdue at durable index {})",
                           needed);
    if (!needed) return "the local application (it has not reported a durable index yet)";
    if (needed < status.ledger.compaction_point)
        return fmt::format("the local application (its durable index is {})", needed);
    return "nothing (the newest entries are always kept)";
}

// Describes what prevents the oldest ledger entries from being compacted. This mirrors the ledger's
// compaction rule.
std::string describe_retention(const GroupStatus& status) {
    if (!status.first) return "nothing (the ledger is empty)";
    if (status.ledger.is_space_low)
        return describe_local_retention(status) +
               "; there is not enough disk space to keep entries for offline nodes";
    if (status.ledger.exceeds_retention && status.ledger_held_for)
        return fmt::format("node {}, which is catching up", status.ledger_held_for);
    if (status.ledger.exceeds_retention) return describe_local_retention(status);
    std::string text = fmt::format(
        "nodes that may be offline: at least the last {} MiB (assent.ledger_retain_bytes)",
        status.ledger.retain_bytes >> 20);
    const char* separator = "; currently needed by node ";
    for (const Progress& progress : status.view.peers) {
        // For an offline node, use the last progress that it reported.
        const bool known =
            is_progress_known(status, progress) && (progress.present || progress.durable);
        const bool needs_retained_entries = known && next(progress.durable) >= status.first &&
                                            progress.durable < status.ledger.compaction_point;
        if (!needs_retained_entries) continue;
        text += fmt::format("{}{}", std::exchange(separator, ", node "), progress.node);
        if (!progress.present) text += " (offline)";
    }
    return text;
}

// Returns a warning that two clusters are running side by side, each with its own clients.
std::string describe_foreign_cluster(NodeId other) {
    return fmt::format(
        "node {} belongs to another cluster, which may accept writes independently of this one. "
        "Decide which cluster to keep (compare cluster_id in 'assentctl -o json status'), and stop "
        "assentd on the nodes of the other cluster",
        other);
}

status::Application report_application(const GroupStatus& status) {
    status::Application out;
    out.kind = status::parse_application_kind(status.application_kind);
    out.state = report_health(status, status.node, to_string(status.application.state));
    out.reason = application_reason(status);
    out.applied = status.view.applied.value;
    out.durable = status.application.durable.value;
    out.format = status.application_format;
    out.is_checkpoint_overdue = status.application.is_checkpoint_overdue;
    out.awaits_import = status.application.awaits_import;
    if (!status.application.report) return out;
    const pb::ApplicationReport& report = *status.application.report;
    if (report.active_version()) {
        out.active_version = report.active_version();
        out.is_upgrade_held = report.is_upgrade_held();
    }
    out.pending_version = report.pending_version();
    for (const pb::ApplicationReport::Fault& fault : report.faults()) {
        const bool is_known = fault.kind() <= uint32_t(status::FaultKind::state_discarded);
        out.faults.push_back({status::FaultKind(is_known ? fault.kind() : 0), fault.message(),
                              fault.index(), fault.count()});
    }
    for (const pb::ApplicationReport::Method& method : report.methods())
        out.methods.push_back(
            {method.name(), method.calls(), method.errors(), method.duration_us()});
    return out;
}

}  // namespace

status::Status report_status(const GroupStatus& status) {
    const ReplicaStatus& view = status.view;
    status::Status out;
    static_cast<status::Membership&>(out) = report_membership(status);
    out.history_id = format_cluster_id(status.history);
    out.fencing_number = status.fencing_number;
    out.is_restoring = status.is_restoring;
    out.last_backup_ms = uint64_t(status.last_backup_ms);
    if (const Ancestor& old = view.config.ancestor; old.cluster)
        out.ancestor = {format_cluster_id(old.cluster), old.last_index.value};
    out.node = status.node.value;
    if (status.reports.versions.contains(status.node))
        out.version = status.reports.versions.at(status.node);
    out.state = get_node_state(view);
    if (view.availability.reason)
        out.cause = status::select_cause(view.master ? pb::NO_MAJORITY : pb::NO_MASTER,
                                         to_cause(view.availability.reason));
    out.is_quorate = view.quorate;
    out.epoch = view.state.ballot.value;
    out.master = view.master.value;
    out.can_write = view.availability.can_write;
    out.can_read = view.availability.can_read;
    out.tolerated_failures = view.availability.tolerated_failures;
    out.critical_nodes = to_numbers(view.availability.critical_nodes);
    out.tolerance_reason = describe(view.availability.tolerance_reason);
    if (status.nodes_serving_all_groups)
        out.in_sync_for_all_groups = to_numbers(*status.nodes_serving_all_groups);
    out.view = {format_ring_id(view.ring), to_numbers(view.members), view.ring_changes};
    for (const auto& [from, to] : view.broken_links)
        out.dead_paths.emplace_back(from.value, to.value);
    out.index = {status.first.value, view.last.index.value, view.durable.value,
                 view.stored.value,  view.confirmed.value,  view.applied.value};
    out.foreign_node = view.foreign_node.value;
    out.config_problem = !status.config_problem.empty() || !view.foreign_node
                             ? status.config_problem
                             : describe_foreign_cluster(view.foreign_node);
    out.ledger_damage = status.ledger_damage;
    out.lacks_confirmed_writes = view.lacks_confirmed_entries;
    for (const Loss& loss : view.losses)
        out.losses.push_back({loss.last.position.epoch.value, loss.last.position.index.value,
                              loss.holder.value, uint64_t(loss.time_ms)});
    out.quarantined = status.ledger.quarantined;
    out.replaced_data = status.ledger.replaced;
    if (const std::optional<Mismatch>& mismatch = status.mismatch)
        out.mismatch = {mismatch->index.value, to_numbers(mismatch->nodes),
                        describe_mismatch(*mismatch)};
    for (const net::PeerConnectionState& connection : status.connections)
        out.links.push_back(report_link(connection));
    out.replication = status.replication;
    out.application = report_application(status);
    out.ledger = {status.ledger.kept_bytes, status.ledger.retain_bytes, status.ledger.quota_bytes,
                  status.ledger.free_bytes, describe_retention(status)};
    if (const std::optional<LeaseUsage>& usage = status.leases) {
        out.leases = {usage->leases, usage->keys, usage->lease_bytes, usage->lease_quota_bytes};
        out.claims = {usage->claims_held, usage->claims_waiting, usage->claim_bytes,
                      usage->claim_quota_bytes};
    }
    out.writes = {view.writes_confirmed, view.writes_cancelled, status.requests.unknown};
    out.reads = {status.requests.reads_master, status.requests.reads_forwarded,
                 status.requests.reads_local};
    out.master_changes = status.master_changes;
    out.sessions = status.sessions;
    out.latency = {report_latency(status.latency.write), report_latency(status.latency.read),
                   report_latency(status.latency.disk), report_latency(status.latency.application)};
    return out;
}

std::string status_json(const GroupStatus& status) { return to_json(report_status(status)); }
std::string members_json(const GroupStatus& status) { return to_json(report_membership(status)); }

StatusKeys status_keys(const GroupStatus& status) {
    const ReplicaStatus& view = status.view;
    StatusKeys keys;
    auto put = [&](const std::string& key, StatusValue value) {
        keys[status.group + "." + key] = std::move(value);
    };
    put("state", to_string(get_node_state(view)));
    put("reason", describe(view.availability.reason));
    put("master", view.master.value);
    put("epoch", view.state.ballot.value);
    put("quorate", static_cast<uint8_t>(view.quorate));
    put("can_write", static_cast<uint8_t>(view.availability.can_write));
    put("can_read", static_cast<uint8_t>(view.availability.can_read));
    put("tolerated_failures", view.availability.tolerated_failures);
    put("index.last", view.last.index.value);
    put("index.stored", view.stored.value);
    put("index.confirmed", view.confirmed.value);
    put("index.applied", view.applied.value);
    put("writes.confirmed", view.writes_confirmed);
    put("writes.cancelled", view.writes_cancelled);
    put("writes.unknown", status.requests.unknown);
    put("reads.master", status.requests.reads_master);
    put("reads.forwarded", status.requests.reads_forwarded);
    put("reads.local", status.requests.reads_local);
    put("latency.write_p50_us", status.latency.write.last_minute.p50_us);
    put("latency.write_p99_us", status.latency.write.last_minute.p99_us);
    put("latency.fsync_p99_us", status.ledger.fsync_p99_us);
    put("replication.path", to_string(status.replication.path));
    put("replication.reason", to_string(status.replication.reason));
    put("replication.proposals.cpg", status.replication.proposals.cpg);
    put("replication.proposals.tcp", status.replication.proposals.tcp);
    put("replication.acks.cpg", status.replication.acks.cpg);
    put("replication.acks.tcp", status.replication.acks.tcp);
    put("application.state",
        to_string(report_health(status, status.node, to_string(status.application.state))));
    put("application.reason", application_reason(status));
    for (const Progress& progress : view.peers) {
        std::string voter = fmt::format("voter.{}.", progress.node);
        if (!progress.voter) continue;
        put(voter + "present", static_cast<uint8_t>(progress.present));
        if (!is_progress_known(status, progress)) continue;
        put(voter + "accepted", progress.accepted.value);
        put(voter + "lag", lag_of(view, progress));
    }
    return keys;
}

}  // namespace assent
