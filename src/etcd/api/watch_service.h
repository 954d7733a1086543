// The Watch service.
#pragma once

#include <functional>
#include <memory>
#include <string_view>

#include "common/base/loop.h"
#include "etcd/replica/replica.h"
#include "etcd/rpc/call.h"

namespace assent::etcd {

// Use the service only on the loop's thread.
class WatchService {
  public:
    // Returns whether the client of `call` may currently read the range.
    using CheckAccess = std::function<Status(const Call& call, KeyRange range)>;

    struct Options {
        // How long a new watcher may wait for the store to become current.
        int64_t json_timeout_us;
        int64_t grpc_timeout_us;
        int64_t progress_interval_us;
        // The node is stale when it knows no master and no read barrier has succeeded for this long.
        // JSON watches and streams that require a leader then end.
        int64_t stale_after_us = 5'000'000;
        // How long a watcher has to receive the events that a compaction has discarded.
        int64_t compaction_grace_us = 10'000'000;
        // A node that knows a master is stale too if it has also applied nothing for this long.
        int64_t max_stall_us = 30'000'000;
    };

    WatchService(Loop& loop, Replica& replica, const Options& options, CheckAccess check_access);
    ~WatchService();

    // Starts a watch stream whose first pb::WatchRequest is `request`.
    void start_call(const CallPtr& call, std::string_view request);
    // Cancels the watchers for which CheckAccess now fails. The service does so itself when the
    // users or roles change.
    void recheck_access();

    size_t stream_count() const;
    size_t watcher_count() const;
    uint64_t sent_event_count() const;

  private:
    class Impl;
    std::unique_ptr<Impl> impl_;
};

}  // namespace assent::etcd
