#include "group/status/status.h"

#include <algorithm>
#include <array>
#include <nlohmann/json.hpp>

#include "base/hex.h"
#include "core/text.h"
#include "group/status/descriptions.h"

namespace assent {

namespace {

using Json = nlohmann::ordered_json;

// Formats the ring ID in the same way as corosync.
std::string format_ring_id(const RingId& ring) {
    return fmt::format("{:x}.{:x}", ring.representative.value, ring.sequence);
}

Json node_list_json(const std::vector<NodeId>& nodes) {
    Json list = Json::array();
    for (NodeId n : nodes) list.push_back(n.value);
    return list;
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

Json percentiles_json(const Percentiles& percentiles) {
    return percentiles ? Json{{"p50", percentiles.p50_us}, {"p99", percentiles.p99_us}} : Json();
}

Json latency_json(const LatencyStats& stats) {
    return {{"last_minute_us", percentiles_json(stats.last_minute)},
            {"count", stats.all.count},
            {"sum_us", stats.all.sum_us},
            {"buckets_us", stats.all.buckets}};
}

Json bottleneck_json(const Reports& reports) {
    return reports.bottleneck
               ? Json{{"node", reports.bottleneck.value}, {"reason", reports.bottleneck_reason}}
               : Json();
}

// An application that is part of a mismatch still accepts writes, but is not shown as healthy.
std::string application_state(const GroupStatus& status, NodeId node, const std::string& state) {
    const bool has_mismatch = status.mismatch && std::count(status.mismatch->nodes.begin(),
                                                            status.mismatch->nodes.end(), node);
    return has_mismatch && state == to_string(AppState::healthy) ? "inconsistent" : state;
}

Json mismatch_json(const std::optional<Mismatch>& mismatch) {
    return mismatch ? Json{{"index", mismatch->index.value},
                           {"nodes", node_list_json(mismatch->nodes)},
                           {"reason", describe_mismatch(*mismatch)}}
                    : Json();
}

Json member_json(const GroupStatus& status, const Progress& progress) {
    const bool known = is_progress_known(status, progress);
    Json json;
    json["node"] = progress.node.value;
    for (const Node& n : status.cluster.nodes) {
        if (n.id != progress.node) continue;
        if (!n.name.empty()) json["name"] = n.name;
        if (!n.configured.empty()) json["address"] = n.configured.begin()->second;
    }
    if (const auto reported = status.reports.versions.find(progress.node);
        reported != status.reports.versions.end())
        json["version"] = reported->second;
    json["ledger_id"] = format_hex(progress.ledger.value);
    json["votes"] = progress.votes;
    json["present"] = progress.present;
    json["durable"] = known ? Json(progress.durable.value) : Json();
    json["accepted"] = known ? Json(progress.accepted.value) : Json();
    json["lag"] = known ? Json(lag_of(status.view, progress)) : Json();
    const auto rate = status.rates.find(progress.node);
    json["per_second"] = rate == status.rates.end() ? Json() : Json(rate->second.per_second);
    json["seconds_left"] = rate == status.rates.end() ? Json() : Json(rate->second.seconds_left);
    json["loading"] = progress.loading == LoadProgress()
                          ? Json()
                          : Json{{"bytes", progress.loading.bytes},
                                 {"estimated_bytes", progress.loading.estimated_total_bytes}};
    json["bytes_per_second"] =
        rate == status.rates.end() ? Json() : Json(rate->second.bytes_per_second);
    json["application"] = application_state(status, progress.node, progress.application);
    // The built-in application's version is a store format, which "application.format" reports.
    if (progress.application_version && status.application_kind == std::string_view("attached"))
        json["application_version"] = progress.application_version;
    json["disk"] = !progress.has_space ? "nearly full" : progress.slow_disk ? "slow" : "";
    json["sync_us"] = progress.sync_us ? Json(progress.sync_us) : Json();
    if (progress.loss_percent) json["packet_loss_percent"] = progress.loss_percent;
    const auto reported = status.reports.times.find(progress.node);
    const NodeTimes times =
        progress.present && reported != status.reports.times.end() ? reported->second : NodeTimes();
    json["disk_us"] = percentiles_json(times.disk);
    json["application_us"] = percentiles_json(times.application);
    json["ack_us"] = percentiles_json(times.ack);
    return json;
}

Json member_list_json(const GroupStatus& status, bool voters) {
    Json list = Json::array();
    for (const Progress& progress : status.view.peers) {
        if (progress.voter == voters && (voters || status.view.state.cluster))
            list.push_back(member_json(status, progress));
    }
    return list;
}

void add_report(const pb::ApplicationReport& report, Json& application) {
    if (report.active_version()) {
        application["active_version"] = report.active_version();
        application["upgrade_held"] = report.is_upgrade_held();
    }
    for (const pb::ApplicationReport::Method& method : report.methods()) {
        application["methods"].push_back({{"name", method.name()},
                                          {"calls", method.calls()},
                                          {"errors", method.errors()},
                                          {"duration_us", method.duration_us()}});
    }
}

Json voter_changes_json(const GroupStatus& status) {
    Json list = Json::array();
    for (const VoterChange& step : status.view.availability.voter_changes) {
        list.push_back({{"node", step.node ? Json(step.node.value) : Json()},
                        {"change", describe(step.description)},
                        {"waits_for", describe(step.waits_for)}});
    }
    return list;
}

// Returns another address that leads to the same arbiter, or null if there is none.
Json duplicate_address_json(const std::vector<ArbiterStatus>& all, const ArbiterStatus& arbiter) {
    for (const ArbiterStatus& other : all) {
        if (arbiter.id && other.id == arbiter.id && other.address != arbiter.address)
            return other.address;
    }
    return {};
}

Json arbiters_json(const GroupStatus& status) {
    Json list = Json::array();
    for (const ArbiterStatus& arbiter : status.view.arbiters) {
        const auto found = status.arbiter_conflicts.find(arbiter.address);
        const auto conflict =
            found == status.arbiter_conflicts.end() ? ports::ArbiterConflict() : found->second;
        list.push_back({{"address", arbiter.address},
                        {"id", arbiter.id ? Json(format_hex(arbiter.id.value)) : Json()},
                        {"reachable", arbiter.reachable},
                        {"can_store", arbiter.reachable && arbiter.problem.empty()},
                        {"problem", arbiter.problem},
                        {"up_to_date", arbiter.up_to_date && !conflict.is_refused_as_clone},
                        {"refused_as_clone", conflict.is_refused_as_clone},
                        {"refused_clones",
                         conflict.refused_clones.empty() ? Json() : Json(conflict.refused_clones)},
                        {"duplicate_of", duplicate_address_json(status.view.arbiters, arbiter)}});
    }
    return list;
}

// The buckets have the same bounds as those of latency_json().
Json round_trip_json(const net::PeerTraffic& traffic) {
    const auto& samples = traffic.round_trips_us;
    Json buckets = Json::array();
    uint64_t count = 0;
    for (size_t i = 0; i + 1 < samples.kBucketCount; ++i) {
        count += samples.count_in_bucket(i);
        if (samples.upper_bound_of(i) >= 64) buckets.push_back({samples.upper_bound_of(i), count});
    }
    return {{"count", samples.count()},
            {"sum_us", traffic.round_trip_sum_us},
            {"buckets_us", buckets}};
}

Json connections_json(const GroupStatus& status) {
    Json list = Json::array();
    for (const net::PeerConnectionState& connection : status.connections)
        list.push_back({{"node", connection.node.value},
                        {"up", connection.up},
                        {"address", connection.address},
                        {"reason", connection.error},
                        {"key_source", connection.keys},
                        {"small_packets", connection.small_segments},
                        {"sent_bytes", connection.traffic.sent_bytes},
                        {"received_bytes", connection.traffic.received_bytes},
                        {"failures", connection.traffic.failures},
                        {"round_trip", round_trip_json(connection.traffic)}});
    return list;
}

Json replication_json(const ReplicationStatus& replication) {
    return {{"mode", replication.is_cpg_mode ? "cpg" : "auto"},
            {"proposals", {{"cpg", replication.proposals.cpg}, {"tcp", replication.proposals.tcp}}},
            {"acks", {{"cpg", replication.acks.cpg}, {"tcp", replication.acks.tcp}}},
            {"fallbacks",
             {{"too_large", replication.fallbacks.too_large},
              {"silent", replication.fallbacks.silent},
              {"backlogged", replication.fallbacks.backlogged},
              {"follows_master", replication.fallbacks.follows_master}}}};
}

// Names and reasons may contain arbitrary bytes, so invalid UTF-8 is replaced with U+FFFD.
std::string serialize(const Json& json) {
    return json.dump(-1, ' ', false, Json::error_handler_t::replace);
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

std::string node_state_name(const ReplicaView& view) {
    if (!view.state.cluster || view.members.empty()) return "waiting";
    if (view.role == Role::master) return "master";
    if (view.observer) return "observer";
    return view.role == Role::candidate ? "candidate" : "follower";
}

std::string format_cluster_id(const ClusterId& id) {
    return id ? format_hex(id.high) + format_hex(id.low) : std::string();
}

std::string describe_mismatch(const Mismatch& mismatch) {
    return fmt::format(
        "the replicas have diverged: nodes {} report different digests of their contents at index "
        "{}, and no digest has a majority. Decide which node has the correct data, run 'assentctl "
        "snapshot save' there, and restore that file on the other nodes",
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

}  // namespace

std::string status_json(const GroupStatus& status) {
    const ReplicaStatus& view = status.view;
    Json json;
    json["schema"] = 1;
    json["group"] = status.group;
    json["cluster_id"] = format_cluster_id(view.state.cluster);
    json["history_id"] = format_cluster_id(status.history);
    json["fencing_number"] = status.fencing_number;
    json["restoring"] = status.is_restoring;
    json["last_backup_ms"] = status.last_backup_ms;
    if (const Ancestor& old = view.config.ancestor; old.cluster)
        json["ancestor"] = {{"cluster_id", format_cluster_id(old.cluster)},
                            {"index", old.last_index.value}};
    json["node"] = status.node.value;
    if (const auto own = status.reports.versions.find(status.node);
        own != status.reports.versions.end())
        json["version"] = own->second;
    json["state"] = node_state_name(view);
    json["reason"] = describe(view.availability.reason);
    json["quorate"] = view.quorate;
    json["epoch"] = view.state.ballot.value;
    json["master"] = view.master ? Json(view.master.value) : Json();
    json["can_write"] = view.availability.can_write;
    json["can_read"] = view.availability.can_read;
    json["tolerated_failures"] = view.availability.tolerated_failures;
    json["critical_nodes"] = node_list_json(view.availability.critical_nodes);
    json["tolerance_reason"] = describe(view.availability.tolerance_reason);
    json["in_sync"] = node_list_json(view.in_sync);
    json["in_sync_for_all_groups"] =
        status.nodes_serving_all_groups ? node_list_json(*status.nodes_serving_all_groups) : Json();
    json["arbiters"] = arbiters_json(status);
    json["view"] = {{"ring", format_ring_id(view.ring)},
                    {"members", node_list_json(view.members)},
                    {"changes", view.ring_changes}};
    json["dead_paths"] = Json::array();
    for (const auto& [arbiter, b] : view.broken_links)
        json["dead_paths"].push_back(node_list_json({arbiter, b}));
    json["index"] = {{"first", status.first.value},       {"last", view.last.index.value},
                     {"durable", view.durable.value},     {"stored", view.stored.value},
                     {"confirmed", view.confirmed.value}, {"applied", view.applied.value}};
    json["foreign_node"] = view.foreign_node ? Json(view.foreign_node.value) : Json();
    json["config_problem"] = !status.config_problem.empty() || !view.foreign_node
                                 ? status.config_problem
                                 : describe_foreign_cluster(view.foreign_node);
    json["ledger_damage"] = status.ledger_damage;
    json["lacks_confirmed_writes"] = view.lacks_confirmed_entries;
    json["losses"] = Json::array();
    for (const Loss& loss : view.losses) {
        json["losses"].push_back({{"epoch", loss.last.position.epoch.value},
                                  {"index", loss.last.position.index.value},
                                  {"holder", loss.holder ? Json(loss.holder.value) : Json()},
                                  {"time_ms", loss.time_ms}});
    }
    json["quarantined"] = status.ledger.quarantined;
    json["replaced_data"] = status.ledger.replaced;
    json["mismatch"] = mismatch_json(status.mismatch);
    json["voters"] = member_list_json(status, true);
    json["observers"] = member_list_json(status, false);
    json["voter_changes"] = voter_changes_json(status);
    json["bottleneck"] = bottleneck_json(status.reports);
    json["links"] = connections_json(status);
    json["replication"] = replication_json(status.replication);
    json["application"] = {{"kind", status.application_kind},
                           {"state", application_state(status, status.node,
                                                       to_string(status.application.state))},
                           {"reason", application_reason(status)},
                           {"applied", view.applied.value},
                           {"durable", status.application.durable.value}};
    if (status.application_format) json["application"]["format"] = status.application_format;
    if (status.application.is_checkpoint_overdue) json["application"]["checkpoint_overdue"] = true;
    if (status.application.report) add_report(*status.application.report, json["application"]);
    json["ledger"] = {{"bytes", status.ledger.kept_bytes},
                      {"retain_bytes", status.ledger.retain_bytes},
                      {"quota_bytes", status.ledger.quota_bytes},
                      {"disk_free_bytes", status.ledger.free_bytes},
                      {"retention_reason", describe_retention(status)}};
    if (const std::optional<LeaseUsage>& usage = status.leases) {
        json["leases"] = {{"count", usage->leases},
                          {"keys", usage->keys},
                          {"bytes", usage->lease_bytes},
                          {"quota_bytes", usage->lease_quota_bytes}};
        json["claims"] = {{"held", usage->claims_held},
                          {"waiting", usage->claims_waiting},
                          {"bytes", usage->claim_bytes},
                          {"quota_bytes", usage->claim_quota_bytes}};
    }
    json["writes"] = {{"confirmed", view.writes_confirmed},
                      {"cancelled", view.writes_cancelled},
                      {"unknown", status.requests.unknown}};
    json["reads"] = {{"master", status.requests.reads_master},
                     {"forwarded", status.requests.reads_forwarded},
                     {"local", status.requests.reads_local}};
    json["master_changes"] = status.master_changes;
    json["sessions"] = status.sessions;
    json["latency"] = {{"write", latency_json(status.latency.write)},
                       {"read", latency_json(status.latency.read)},
                       {"disk", latency_json(status.latency.disk)},
                       {"application", latency_json(status.latency.application)}};
    return serialize(json);
}

std::string members_json(const GroupStatus& status) {
    Json json;
    json["schema"] = 1;
    json["group"] = status.group;
    json["cluster_id"] = format_cluster_id(status.view.state.cluster);
    json["reason"] = describe(status.view.availability.reason);
    json["voters"] = member_list_json(status, true);
    json["observers"] = member_list_json(status, false);
    json["in_sync"] = node_list_json(status.view.in_sync);
    json["arbiters"] = arbiters_json(status);
    json["voter_changes"] = voter_changes_json(status);
    json["bottleneck"] = bottleneck_json(status.reports);
    return serialize(json);
}

StatusKeys status_keys(const GroupStatus& status) {
    const ReplicaStatus& view = status.view;
    StatusKeys keys;
    auto put = [&](const std::string& key, StatusValue value) {
        keys[status.group + "." + key] = std::move(value);
    };
    put("state", node_state_name(view));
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
    put("application.state",
        application_state(status, status.node, to_string(status.application.state)));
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
