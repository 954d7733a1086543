// etcd's API on top of a replica.
#pragma once

#include <memory>

#include "common/base/loop.h"
#include "etcd/api/access_control.h"
#include "etcd/replica/local_node.h"
#include "etcd/replica/replica.h"
#include "etcd/rpc/call_statistics.h"
#include "etcd/store/validation.h"

namespace assent::etcd {

struct ServiceOptions {
    // The time after which a call fails with kTimedOut. The JSON timeout is short because Patroni
    // waits for only a third of its retry_timeout. The gRPC timeout must be longer than a failover,
    // because gRPC clients never retry a write.
    int64_t json_timeout_us = 1'200'000;
    int64_t grpc_timeout_us = 7'000'000;
    // The interval of the progress notifications for idle watchers that request them.
    int64_t watch_progress_interval_us = 5'000'000;
    RequestLimits limits;
    // Whether the operator has chosen the URLs that MemberList reports.
    bool has_configured_urls = false;
    // The counters of the transports.
    std::shared_ptr<CallStatistics> statistics = std::make_shared<CallStatistics>();
};

// Use the service only on the loop's thread. Destroy the server first and the replica afterwards,
// without running the loop in between.
class EtcdService : public Service {
  public:
    static std::unique_ptr<EtcdService> create(Loop& loop, Replica& replica, LocalNode& node,
                                               ServiceOptions options, AccessPolicy policy);
    // Replaces the policy. Open watches of clients that have lost their access end.
    virtual void set_access_policy(AccessPolicy policy) = 0;
};

}  // namespace assent::etcd
