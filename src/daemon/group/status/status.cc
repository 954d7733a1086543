#include "daemon/group/status/status.h"

#include <algorithm>

#include "common/status/causes.h"
#include "consensus/core/status/conversions.h"
#include "consensus/core/text.h"
#include "daemon/group/status/descriptions.h"

namespace assent {

namespace {

// Calls `visit` for the voters and for the observers.
void for_each_participant(auto& lists, const auto& visit) {
    std::ranges::for_each(lists.voters, visit);
    std::ranges::for_each(lists.observers, visit);
}

std::string describe_loading(const SnapshotProgress& loading, int64_t now_us) {
    const LoadProgress& progress = loading.received;
    const uint64_t per_second =
        progress.bytes * 1'000'000 / uint64_t(std::max<int64_t>(now_us - loading.since_us, 1));
    std::string text = fmt::format("{} MiB", progress.bytes >> 20);
    if (progress.estimated_total_bytes > progress.bytes)
        text += fmt::format(" of about {}", progress.estimated_total_bytes >> 20);
    text += fmt::format(" from {:node}, {} MiB/s", loading.from, per_second >> 20);
    if (progress.estimated_total_bytes > progress.bytes && per_second)
        text += fmt::format(", {} s left",
                            (progress.estimated_total_bytes - progress.bytes) / per_second);
    return text;
}

std::string describe_local_retention(const status::Status& status,
                                     const ports::LedgerStats& ledger) {
    const Index needed(status.application.durable);
    if (status.application.is_checkpoint_overdue)
        return fmt::format("the local application (its checkpoint is overdue at durable index {})",
                           needed);
    if (!needed) return "the local application (it has not reported a durable index yet)";
    if (needed < ledger.compaction_point)
        return fmt::format("the local application (its durable index is {})", needed);
    return "nothing (the newest entries are always kept)";
}

// Describes what prevents the oldest ledger entries from being compacted. This mirrors the ledger's
// compaction rule.
std::string describe_retention(const status::Status& status, const ports::LedgerStats& ledger,
                               NodeId held_for) {
    if (!status.index.first) return "nothing (the ledger is empty)";
    const char* const backlog = "a subscriber that is behind (see 'assentctl member list')";
    if (ledger.backlog_held_upto) return backlog;
    if (ledger.is_space_low)
        return describe_local_retention(status, ledger) +
               "; there is not enough disk space to keep entries for offline nodes";
    if (ledger.exceeds_retention && held_for)
        return fmt::format("{:node}, which is catching up", held_for);
    if (ledger.exceeds_retention && status.backlog.bytes > ledger.retain_bytes) return backlog;
    if (ledger.exceeds_retention) return describe_local_retention(status, ledger);
    std::string text = fmt::format(
        "nodes that may be offline: at least the last {} MiB (assent.ledger_retain_bytes)",
        ledger.retain_bytes >> 20);
    const char* separator = "; currently needed by ";
    std::multimap<uint32_t, bool> presence;
    for_each_participant(status, [&](const status::Participant& participant) {
        // For an offline node, use the last progress that it reported.
        const bool is_known =
            participant.durable && (participant.is_present || *participant.durable);
        if (is_known && *participant.durable + 1 >= status.index.first &&
            *participant.durable < ledger.compaction_point.value)
            presence.emplace(participant.node, participant.is_present);
    });
    for (const auto& [node, is_present] : presence)
        text += fmt::format("{}{:node}{}", std::exchange(separator, ", "), NodeId(node),
                            is_present ? "" : " (offline)");
    return text;
}

// Returns a warning that two clusters are running side by side, each with its own clients.
std::string describe_foreign_cluster(NodeId other) {
    return fmt::format(
        "{:node} has an unrelated history of the group, and may accept writes independently. "
        "Decide which history to keep (compare 'assentctl status -g GROUP'), and stop "
        "assentd on the nodes that have the other history",
        other);
}

void fill_application_report(status::Application& out, const pb::ApplicationReport& report) {
    if (report.active_version()) {
        out.active_version = report.active_version();
        out.is_upgrade_held = report.is_upgrade_held();
    }
    out.pending_version = report.pending_version();
    for (const pb::ApplicationReport::Fault& fault : report.faults()) {
        const bool is_known = fault.kind() <= uint32_t(status::FaultKind::task_failed);
        out.faults.push_back({status::FaultKind(is_known ? fault.kind() : 0), fault.message(),
                              fault.index(), fault.count()});
    }
    for (const pb::ApplicationReport::Method& method : report.methods())
        out.methods.push_back(
            {method.name(), method.calls(), method.errors(), method.duration_us()});
}

}  // namespace

CatchUpMeter::Rate CatchUpMeter::snapshot_rate(const status::Participant::SnapshotTransfer& loading,
                                               const Sample& previous, int64_t now_us) {
    Rate rate;
    // No rate is available if the transfer has just started or restarted.
    if (!previous.loaded_bytes || loading.bytes <= previous.loaded_bytes) return rate;
    rate.bytes_per_second = (loading.bytes - previous.loaded_bytes) * 1'000'000 /
                            uint64_t(now_us - previous.last_progress_us);
    if (loading.estimated_bytes > loading.bytes && rate.bytes_per_second)
        rate.seconds_left = (loading.estimated_bytes - loading.bytes) / rate.bytes_per_second;
    return rate;
}

void CatchUpMeter::sample(int64_t now_us, const status::Participants& participants) {
    const int64_t elapsed_us = now_us - std::exchange(last_sample_us_, now_us);
    const std::map<uint32_t, Rate> previous_rates = std::exchange(rates_, {});
    const std::map<uint32_t, Sample> before = std::exchange(samples_, {});
    const auto per_second = [elapsed_us](uint64_t entries) {
        return entries * 1'000'000 / uint64_t(elapsed_us);
    };
    for (const status::Participant& participant : list_participants(participants)) {
        // Skip absent participants, because a lost ledger has the same node ID as its replacement.
        if (!participant.is_present || !participant.accepted) continue;
        Sample& now =
            samples_[participant.node] = {*participant.accepted, *participant.lag,
                                          participant.loading ? participant.loading->bytes : 0,
                                          now_us};
        const auto previous = before.find(participant.node);
        if (previous == before.end() || previous->second.accepted > now.accepted) continue;
        Rate& rate = rates_[participant.node];
        if (participant.loading) {
            // The participant reports once per second on its own schedule, so a sample may show no
            // progress.
            const bool is_unchanged = now.loaded_bytes == previous->second.loaded_bytes;
            if (is_unchanged) now.last_progress_us = previous->second.last_progress_us;
            if (!is_unchanged)
                rate = snapshot_rate(*participant.loading, previous->second, now_us);
            else if (now_us - now.last_progress_us < kStallTimeoutUs &&
                     previous_rates.contains(participant.node))
                rate = previous_rates.at(participant.node);
            continue;
        }
        rate.per_second = per_second(now.accepted - previous->second.accepted);
        const uint64_t catch_up_per_second =
            previous->second.lag > now.lag ? per_second(previous->second.lag - now.lag) : 0;
        // A lag of less than one second's worth of entries is caused by writes in flight, so no
        // estimate is needed.
        if (now.lag <= rate.per_second) continue;
        if (catch_up_per_second) rate.seconds_left = now.lag / catch_up_per_second;
    }
}

void CatchUpMeter::fill_status(status::Participants& out) const {
    for_each_participant(out, [this](status::Participant& participant) {
        const auto rate = rates_.find(participant.node);
        if (rate == rates_.end()) return;
        participant.entries_per_second = rate->second.per_second;
        participant.seconds_left = rate->second.seconds_left;
        participant.bytes_per_second = rate->second.bytes_per_second;
    });
}

void fill_availability(status::Status& out, const WriteAvailability& availability) {
    out.can_write = availability.can_write;
    out.can_read = availability.can_read;
    Reason reason = availability.reason;
    const auto has_lost_ledger = [&out](NodeId node) {
        const auto voter = std::ranges::find(out.voters, node.value, &status::Participant::node);
        return voter != out.voters.end() && voter->health == status::Health::different_ledger;
    };
    if (reason.code == ReasonCode::in_sync_nodes_missing)
        reason.number = std::ranges::all_of(reason.nodes, has_lost_ledger);
    out.reason = describe(reason);
    if (availability.reason)
        out.cause = status::select_cause(out.master ? pb::NO_MAJORITY : pb::NO_MASTER,
                                         to_cause(availability.reason));
    out.tolerated_failures = availability.tolerated_failures;
    out.critical_nodes = to_numbers(availability.critical_nodes);
    out.tolerance_reason = describe(availability.tolerance_reason);
    for (const VoterChange& step : availability.voter_changes)
        out.voter_changes.push_back(
            {step.node.value, describe(step.description), describe(step.waits_for)});
}

void fill_participants(status::Status& out, const std::vector<Node>& nodelist,
                       const Reports& reports) {
    for_each_participant(out, [&](status::Participant& participant) {
        const NodeId id(participant.node);
        if (const auto node = std::ranges::find(nodelist, id, &Node::id); node != nodelist.end()) {
            participant.name = node->name;
            if (!node->configured.empty()) participant.address = node->configured.begin()->second;
        }
        if (reports.versions.contains(id)) participant.version = reports.versions.at(id);
        if (!participant.is_present || !reports.times.contains(id)) return;
        const NodeTimes& times = reports.times.at(id);
        if (times.disk) participant.disk_latency = times.disk;
        if (times.application) participant.application_latency = times.application;
        if (times.ack) participant.ack_latency = times.ack;
    });
    if (const NodeId self(out.node); reports.versions.contains(self))
        out.version = reports.versions.at(self);
    if (reports.bottleneck) out.bottleneck = {reports.bottleneck.value, reports.bottleneck_reason};
    if (out.foreign_node && out.config_problem.empty())
        out.config_problem = describe_foreign_cluster(NodeId(out.foreign_node));
}

void fill_application(status::Status& out, const ApplicationStatus& local,
                      const SnapshotProgress& loading, int64_t now_us) {
    status::Application& application = out.application;
    application.state = to_health(local.state);
    application.reason = local.reason;
    if (loading.from) application.reason += "; " + describe_loading(loading, now_us);
    application.rebuild_error = loading.last_error;
    if (!loading.last_error.empty()) application.reason += "; " + loading.last_error;
    application.durable = local.durable.value;
    application.is_checkpoint_overdue = local.is_checkpoint_overdue;
    application.awaits_import = local.awaits_import;
    application.lacks_snapshots = local.lacks_snapshots;
    if (local.report) fill_application_report(application, *local.report);
    // The built-in application's version is a store format, which "application.format" reports.
    if (application.kind != status::ApplicationKind::attached)
        for_each_participant(out, [](status::Participant& participant) {
            participant.application_version = 0;
        });
}

// An application that is part of a mismatch still accepts writes, but is not shown as healthy.
void fill_mismatch(status::Status& out, const Mismatch& mismatch) {
    out.mismatch = {mismatch.index.value, to_numbers(mismatch.nodes), describe_mismatch(mismatch)};
    if (out.application.state == status::Health::healthy) {
        out.application.state = status::Health::inconsistent;
        out.application.reason = "its contents differ from another node's";
    }
    for_each_participant(out, [&out](status::Participant& participant) {
        if (participant.health == status::Health::healthy &&
            status::has_node(out.mismatch->nodes, participant.node))
            participant.health = status::Health::inconsistent;
    });
}

void fill_stalled_applications(status::Status& out, const std::vector<NodeId>& nodes) {
    for (status::Participant& voter : out.voters) {
        if (voter.health == status::Health::healthy &&
            std::ranges::contains(nodes, NodeId(voter.node)))
            voter.health = status::Health::slow;
    }
    if (out.application.state != status::Health::healthy ||
        !std::ranges::contains(nodes, NodeId(out.node)))
        return;
    out.application.state = status::Health::slow;
    out.application.reason =
        "the application is late in applying writes, so their replies do not wait for it";
}

void fill_ledger(status::Status& out, const ports::LedgerStats& ledger, Index first,
                 NodeId held_for) {
    out.index.first = first.value;
    out.quarantined = ledger.quarantined;
    out.replaced_data = ledger.replaced;
    out.ledger = {ledger.kept_bytes,
                  ledger.retain_bytes,
                  ledger.quota_bytes,
                  ledger.free_bytes,
                  describe_retention(out, ledger, held_for),
                  ledger.fsync_p99_us};
}

std::string describe_mismatch(const Mismatch& mismatch) {
    return fmt::format(
        "the replicas have diverged: nodes {} report different digests or results at index "
        "{}, and none has a majority. Decide which node has the correct data, run 'assentctl "
        "backup DIRECTORY' there, and pass that file to 'assentctl repair replica' on the other "
        "nodes",
        join_node_names(mismatch.nodes, ", "), mismatch.index);
}

StatusKeys make_status_keys(const status::Status& status) {
    StatusKeys keys;
    auto put = [&](const std::string& key, StatusValue value) {
        keys[status.group + "." + key] = std::move(value);
    };
    const Percentiles writes = status.latency.write.last_minute.value_or(Percentiles());
    put("state", to_string(status.state));
    put("reason", status.reason);
    put("master", status.master);
    put("epoch", status.epoch);
    put("quorate", uint8_t(status.is_quorate));
    put("can_write", uint8_t(status.can_write));
    put("can_read", uint8_t(status.can_read));
    put("tolerated_failures", status.tolerated_failures);
    put("index.last", status.index.last);
    put("index.stored", status.index.stored);
    put("index.confirmed", status.index.confirmed);
    put("index.applied", status.index.applied);
    put("writes.confirmed", status.writes.confirmed);
    put("writes.cancelled", status.writes.cancelled);
    put("writes.unknown", status.writes.unknown);
    put("reads.master", status.reads.master);
    put("reads.forwarded", status.reads.forwarded);
    put("reads.local", status.reads.local);
    put("latency.write_p50_us", writes.p50_us);
    put("latency.write_p99_us", writes.p99_us);
    put("latency.fsync_p99_us", status.ledger.fsync_p99_us);
    put("replication.path", to_string(status.replication.path));
    put("replication.reason", to_string(status.replication.reason));
    put("replication.proposals.cpg", status.replication.proposals.cpg);
    put("replication.proposals.tcp", status.replication.proposals.tcp);
    put("replication.acks.cpg", status.replication.acks.cpg);
    put("replication.acks.tcp", status.replication.acks.tcp);
    put("application.state", to_string(status.application.state));
    put("application.reason", status.application.reason);
    for (const status::Participant& voter : status.voters) {
        const std::string prefix = fmt::format("voter.{}.", voter.node);
        put(prefix + "present", uint8_t(voter.is_present));
        if (voter.accepted) put(prefix + "accepted", *voter.accepted);
        if (voter.lag) put(prefix + "lag", *voter.lag);
    }
    return keys;
}

}  // namespace assent
