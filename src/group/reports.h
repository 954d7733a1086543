// What the nodes tell each other of a group, so that `status` on any of them shows all.
#pragma once

#include <map>
#include <string>

#include "group/timings.h"
#include "proto/host.pb.h"

namespace assent {

struct Reports {
    std::map<NodeId, std::string> versions;  // of assentd
    std::map<NodeId, NodeTimes> times;
    NodeId holds_up;  // as the master says; 0: no node does
    std::string why;
};

// `master`: only its word on acks, and on who holds up writes, counts.
Reports reports_of(const pb::Hosts& hosts, const std::string& group, NodeId master);
pb::Times times_of(const Percentiles& p);
// A node whose assentd hardly gets a processor, where somebody waits for it: it has writers, or is `needed` for the master's. Its own
// stopwatches miss that, as requests wait before it has read them. 0: there is none.
NodeId starved(const Reports& reports, NodeId master, const std::vector<NodeId>& needed);
std::string starved_in_words(const NodeTimes& times);
// A clause for people. `times`: of that node.
std::string in_words(const Bottleneck& bottleneck, const NodeTimes& times);

}  // namespace assent
