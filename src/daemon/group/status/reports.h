// The per-group reports that nodes exchange, so that `assentctl status` on any node can show the
// versions and latencies of all nodes.
#pragma once

#include <map>
#include <string>

#include "consensus/core/types.h"
#include "daemon/group/status/timings.h"
#include "proto/host.pb.h"

namespace assent {

struct Reports {
    // The version of assentd on each node.
    std::map<NodeId, std::string> versions;
    std::map<NodeId, NodeTimes> times;
    // The node that delays writes according to the master, or 0 if there is none.
    NodeId bottleneck;
    std::string bottleneck_reason;
};

// Extracts the reports for `group`. Ack latencies and the bottleneck are taken only from the report
// of `master`.
Reports extract_reports(const pb::Hosts& hosts, const std::string& group, NodeId master);
pb::Times to_proto_times(const Percentiles& percentiles);
// Returns a node whose daemon is starved of CPU time and is delaying writes, or 0 if there is none.
// A node can delay writes if clients write through it or if it is in `needed`. Its own latency
// measurements cannot detect starvation, because the delay occurs before the daemon reads a
// request.
NodeId find_starved_node(const Reports& reports, NodeId master, const std::vector<NodeId>& needed);
std::string describe_starvation(const NodeTimes& times);
// Returns whether the application of `node` is absent or hung. Such a node is not a bottleneck: it
// accepts no writes at all, and its latencies date from before the failure.
bool has_stopped_application(const status::Participants& participants, NodeId node);
// Describes the bottleneck and its likely cause. `times` holds the latencies of the slow node.
std::string describe_bottleneck(const Bottleneck& bottleneck, const NodeTimes& times);

// Logs a node that consecutive reports have identified as the bottleneck.
class BottleneckLog {
  public:
    void record(const std::string& group, NodeId node, const std::string& reason);

  private:
    NodeId bottleneck_;
    unsigned report_count_ = 0;
};

}  // namespace assent
