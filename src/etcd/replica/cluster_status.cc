#include "etcd/replica/cluster_status.h"

#include "common/status/status.h"

namespace assent::etcd {
namespace {

// assentd's buckets have the same bounds, but are cumulative.
DurationHistogram convert_histogram(const status::Histogram& source) {
    DurationHistogram histogram{{}, source.count, source.sum_us};
    for (size_t i = 0; i < std::min(histogram.buckets.size(), source.buckets.size()); ++i)
        histogram.buckets[i] = source.buckets[i].second - (i ? source.buckets[i - 1].second : 0);
    return histogram;
}

}  // namespace

ClusterStatus parse_cluster_status(std::string_view json) {
    const status::Status source = status::parse_status(json).value_or(status::Status());
    ClusterStatus out;
    out.node = source.node;
    out.name = source.names.cluster;
    out.master = source.master;
    out.is_in_corosync = status::has_node(source.view.online_nodes, source.node);
    out.is_out_of_space = source.cause == ASSENT_CAUSE_DISKS_FULL;
    out.confirmed_index = source.index.confirmed;
    out.fencing_number = source.fencing_number;
    for (const status::Participant& member : list_participants(source)) {
        if (member.node) out.members.push_back({member.node, member.name, member.address});
    }
    for (const status::Link& link : source.links) {
        out.links.push_back({link.node, link.is_up, link.sent_bytes, link.received_bytes,
                             link.failures, convert_histogram(link.round_trip)});
    }
    out.ledger_syncs = convert_histogram(source.latency.disk);
    return out;
}

}  // namespace assent::etcd
