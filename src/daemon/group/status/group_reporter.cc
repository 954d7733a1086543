#include "daemon/group/status/group_reporter.h"

#include "daemon/group/history.h"

namespace assent {

GroupReporter::GroupReporter(const Sources& sources) : group_(sources) {
    status_.group = group_.options.name;
    status_.last_backup_ms = group_.options.last_backup_ms;
}

void GroupReporter::record_election(NodeId master, int64_t now_us) {
    constexpr size_t kMaxElections = 4;
    std::vector<status::Status::Election>& elections = status_.elections;
    const uint32_t previous = elections.empty() ? 0 : elections.back().master;
    const int64_t contact_us = std::exchange(last_master_contact_us_, now_us);
    // A node without corosync repeatedly drops and follows a master whose messages still arrive.
    if (master.value == previous && now_us - contact_us < group_.options.hang_timeout_us) return;
    if (elections.size() == kMaxElections) elections.erase(elections.begin());
    elections.push_back({uint64_t(group_.ports.clock.wall_ms()), master.value, previous,
                         previous ? uint64_t(now_us - contact_us) / 1000 : 0});
    ++status_.master_changes;
}

bool GroupReporter::is_own_application_bottleneck(int64_t now_us) const {
    constexpr uint64_t kMinSlowdown = 4;
    const uint64_t cost_us = group_.driver.write_cost_us();
    if (!group_.core.is_master() || !cost_us) return false;
    // A follower that applies writes just as slowly can still accept them quickly.
    for (const auto& [node, times] : reports_.times)
        if (node != group_.options.node && times.write_cost_us > cost_us / kMinSlowdown)
            return false;
    // The latency of writes does not show the backlog, because other nodes can supply the results.
    const Latencies& own = group_.driver.latencies(now_us);
    const std::optional<Bottleneck> found =
        timings_.bottleneck(group_.options.node, group_.core.config(), own, own, now_us);
    return found && found->node == group_.options.node;
}

void GroupReporter::end_batch() {
    status_json_.clear();
    participants_json_.clear();
}

status::Status GroupReporter::report_core_status() const {
    status::Status out = status_;
    group_.replica.fill_status(out);
    return out;
}

status::Status GroupReporter::status() const {
    const int64_t now_us = group_.ports.clock.raw_us();
    status::Status out = report_core_status();
    fill_availability(out,
                      group_.cohort.apply_stopped_writes(group_.replica.evaluate_availability()));
    out.names = status::LocalNames::get();
    fill_participants(out, nodelist_, reports_);
    catch_up_meter_.fill_status(out);
    out.replication = group_.transport.report_replication();
    out.links = group_.ports.peers.connections();
    for (status::Arbiter& arbiter : out.arbiters) {
        if (group_.ports.arbiters) group_.ports.arbiters->fill_status(arbiter);
    }

    ApplicationStatus local = group_.driver.status();
    if (group_.driver.is_catching_up() && group_.core.master() &&
        local.state == AppState::healthy) {
        local.state = AppState::behind;
        local.reason = group_.driver.check_state().error();
    }
    out.application.kind = status::parse_application_kind(group_.driver.kind());
    out.application.format = group_.driver.format();
    fill_application(out, local, group_.peer_snapshots.progress(), now_us);
    out.application.min_version = group_.driver.min_version();
    out.application.compared_index =
        group_.comparisons.find_matching_digest(group_.core.master()).value;
    if (const auto mismatch = find_mismatch()) fill_mismatch(out, *mismatch);
    fill_stalled_applications(out, group_.agreement.list_stalled_nodes());
    if (const std::optional<LeaseUsage> usage = group_.driver.lease_usage()) {
        out.leases = usage->leases;
        out.claims = usage->claims;
    }

    out.backlog = group_.backlogs.report();
    fill_ledger(out, group_.ports.ledger.stats(), group_.core.first(), ledger_held_for_);
    out.history_id = format_cluster_id(find_current_history_id(group_.core));
    out.fencing_number = group_.core.last_fencing_number();
    out.is_restoring = group_.cohort.record().is_pending();
    out.reads = group_.requests.counters().reads;
    out.writes.unknown = group_.requests.counters().unknown;
    out.latency = {group_.requests.write_latencies().report(now_us),
                   group_.requests.read_latencies().report(now_us), timings_.disk().report(now_us),
                   group_.driver.apply_latencies().report(now_us)};
    return out;
}

const std::string& GroupReporter::status_json(bool participants_only) {
    std::string& json = participants_only ? participants_json_ : status_json_;
    if (json.empty())
        json = participants_only ? to_json(status::Participants(status())) : to_json(status());
    return json;
}

pb::GroupReport GroupReporter::report(bool with_status) {
    const int64_t now_us = group_.ports.clock.raw_us();
    const Latencies& application = group_.driver.latencies(now_us);
    pb::GroupReport group_report;
    group_report.set_group(status_.group);
    *group_report.mutable_disk() = to_proto_times(timings_.disk().recent_percentiles(now_us));
    *group_report.mutable_application() = to_proto_times(application.recent_percentiles(now_us));
    for (const auto& [node, acks] : timings_.acks()) {
        pb::AckTimes& ack = *group_report.add_acks();
        ack.set_node(node.value);
        *ack.mutable_times() = to_proto_times(acks.recent_percentiles(now_us));
    }
    group_report.set_stall_us(timings_.stall_us(now_us));
    group_report.set_write_cost_us(group_.driver.write_cost_us());
    group_report.set_has_writers(bool(
        group_.requests.write_latencies().recent_percentiles(now_us, Timings::kRecentWindowUs)));
    if (group_.core.is_master()) identify_bottleneck(application, now_us, group_report);
    bottleneck_log_.record(status_.group, NodeId(group_report.bottleneck()),
                           group_report.bottleneck_reason());
    if (with_status) add_status_if_changed(group_report, now_us);
    return group_report;
}

// The status has several kilobytes, so an idle group repeats it only rarely.
void GroupReporter::add_status_if_changed(pb::GroupReport& report, int64_t now_us) {
    constexpr int64_t kRepeatIntervalUs = 60'000'000;
    const status::Status current = status();
    StatusKeys summary = make_status_keys(current);
    // The other nodes derive findings from these fields.
    summary["facts"] =
        fmt::format("{} {} {} {} {} {} {} {}", current.is_disk_stalled, current.last_backup_ms,
                    current.config_problem, current.ledger_damage, current.quarantined.size(),
                    current.application.faults.size(), current.application.is_checkpoint_overdue,
                    std::ranges::count_if(current.arbiters, &status::Arbiter::is_reachable));
    if (summary == reported_summary_ && now_us < repeat_status_us_) return;
    reported_summary_ = std::move(summary);
    repeat_status_us_ = now_us + kRepeatIntervalUs;
    report.set_status(status_json(false));
}

void GroupReporter::identify_bottleneck(const Latencies& application, int64_t now_us,
                                        pb::GroupReport& report) {
    if (const NodeId node = find_starved_node(reports_, group_.options.node,
                                              group_.core.availability().critical_nodes)) {
        report.set_bottleneck(node.value);
        report.set_bottleneck_reason(describe_starvation(reports_.times[node]));
    } else if (const auto slow =
                   timings_.bottleneck(group_.options.node, group_.core.config(),
                                       group_.requests.write_latencies(), application, now_us)) {
        if (has_stopped_application(report_core_status(), slow->node)) return;
        report.set_bottleneck(slow->node.value);
        report.set_bottleneck_reason(describe_bottleneck(*slow, reports_.times[slow->node]));
    }
}

}  // namespace assent
