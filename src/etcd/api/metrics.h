// The page /metrics, in the text format of Prometheus.
#pragma once

#include <cstdint>
#include <string>

#include "etcd/replica/local_node.h"
#include "etcd/replica/replica.h"
#include "etcd/rpc/call_statistics.h"

namespace assent::etcd {

// The numbers that the replica does not know. The totals count this process's calls.
struct ServiceMetrics {
    uint64_t failed_write_total = 0;
    uint64_t refusal_total = 0;
    uint64_t master_change_total = 0;
    uint64_t sent_event_total = 0;
    uint64_t pending_writes = 0;
    uint64_t watch_streams = 0;
    uint64_t watchers = 0;
    uint64_t lock_waiters = 0;
};

std::string format_metrics(const Replica& replica, const LocalNode& node,
                           const CallStatistics& calls, const ServiceMetrics& metrics);

}  // namespace assent::etcd
