#include "daemon/group/status/reports.h"

#include <algorithm>

#include "common/base/log.h"
#include "consensus/core/text.h"

namespace assent {

namespace {

Percentiles percentiles_of(const pb::Times& times) { return {times.p50(), times.p99()}; }

std::string format_milliseconds(uint64_t us) {
    return us < 10'000 ? fmt::format("{}.{} ms", us / 1000, us / 100 % 10)
                       : fmt::format("{} ms", us / 1000);
}

}  // namespace

Reports extract_reports(const pb::Hosts& hosts, const std::string& group, NodeId master) {
    Reports reports;
    for (const pb::Host& host : hosts.hosts()) {
        const NodeId node(host.node());
        reports.versions[node] = host.version();
        for (const pb::GroupReport& report : host.groups()) {
            if (report.group() != group) continue;
            reports.times[node].disk = percentiles_of(report.disk());
            reports.times[node].application = percentiles_of(report.application());
            reports.times[node].stall_us = report.stall_us();
            reports.times[node].has_writers = report.has_writers();
            reports.times[node].write_cost_us = report.write_cost_us();
            if (node != master) continue;
            for (const pb::AckTimes& ack : report.acks())
                reports.times[NodeId(ack.node())].ack = percentiles_of(ack.times());
            reports.bottleneck = NodeId(report.bottleneck());
            reports.bottleneck_reason = report.bottleneck_reason();
        }
    }
    return reports;
}

pb::Times to_proto_times(const Percentiles& percentiles) {
    pb::Times times;
    times.set_p50(percentiles.p50_us);
    times.set_p99(percentiles.p99_us);
    return times;
}

NodeId find_starved_node(const Reports& reports, NodeId master, const std::vector<NodeId>& needed) {
    const auto own = reports.times.find(master);
    // All writes pass through the master. If no writes have reached it recently, no node can be
    // delaying them.
    if (own == reports.times.end() || !own->second.has_writers) return {};
    for (const auto& [node, times] : reports.times) {
        const bool is_awaited = times.has_writers || std::ranges::contains(needed, node);
        if (is_awaited && times.stall_us >= Timings::kSlowThresholdUs) return node;
    }
    return {};
}

std::string describe_starvation(const NodeTimes& times) {
    return fmt::format("its assentd stalls for {} at a time: check its CPU load",
                       format_milliseconds(times.stall_us));
}

bool has_stopped_application(const status::Participants& participants, NodeId node) {
    return std::ranges::any_of(list_participants(participants),
                               [node](const status::Participant& participant) {
                                   return participant.node == node.value &&
                                          (participant.health == status::Health::absent ||
                                           participant.health == status::Health::hung);
                               });
}

// The node's own measurements cover a whole minute, so a recent slowdown shows up only in their
// 99th percentile.
std::string describe_bottleneck(const Bottleneck& bottleneck, const NodeTimes& times) {
    const auto explains_delay = [&bottleneck](uint64_t us) { return 3 * us >= bottleneck.node_us; };
    const bool disk =
        explains_delay(times.disk.p50_us) ||
        (!explains_delay(times.application.p50_us) && explains_delay(times.disk.p99_us));
    const char* cause = disk ? "check its disk"
                        : explains_delay(times.application.p99_us)
                            ? "check its application"
                            : "its disk and application are not the bottleneck, so check its CPU "
                              "load and the network";
    return fmt::format("it takes {} per write, while the fastest node takes {}: {}",
                       format_milliseconds(bottleneck.node_us),
                       format_milliseconds(bottleneck.fastest_us), cause);
}

void BottleneckLog::record(const std::string& group, NodeId node, const std::string& reason) {
    // The number of consecutive reports after which a bottleneck is logged.
    constexpr unsigned kMinReportsToLog = 10;
    if (node != bottleneck_) {
        if (report_count_ >= kMinReportsToLog)
            ASSENT_NOTICE("group {}: {:node} is no longer delaying writes", group, bottleneck_);
        bottleneck_ = node;
        report_count_ = 0;
    }
    if (node && ++report_count_ == kMinReportsToLog)
        ASSENT_WARNING("group {}: {:node} is delaying writes: {}", group, node, reason);
}

}  // namespace assent
