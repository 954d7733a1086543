// This node's daemon and disk, as the maintenance calls and the metrics see them.
#pragma once

#include <functional>
#include <string>

#include "etcd/replica/cluster_status.h"
#include "etcd/store/position.h"
#include "etcd/store/status.h"

namespace assent::etcd {

struct StorageStatistics {
    DurationHistogram flush_durations;
    // The size of the database's files.
    uint64_t disk_bytes = 0;
};

// Use a node only on the loop's thread. Each callback is called exactly once, possibly before the
// method returns, unless the node is destroyed first.
class LocalNode {
  public:
    using DoneFn = std::function<void(const Status& status)>;

    virtual ~LocalNode() = default;

    virtual const std::string& group() const = 0;
    // Returns the position of the replica's store.
    virtual const Position& position() const = 0;
    // Returns assentd's last status, which is about a second old at most. While assentd does not
    // respond, the status has no master.
    virtual const ClusterStatus& cluster() const = 0;
    virtual const StorageStatistics& storage_statistics() const = 0;

    // Calls `done` when cluster() is more recent than this call, or after two seconds. The caller
    // must bound the number of pending callbacks.
    virtual void refresh_cluster(std::function<void()> done) = 0;
    virtual void move_master(uint32_t node, int64_t timeout_us, DoneFn done) = 0;
    // Frees the disk space of the history that has been compacted.
    virtual void defragment(DoneFn done) = 0;
};

}  // namespace assent::etcd
