// The replica that is attached to assentd through libassent.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "common/base/failure.h"
#include "common/base/loop.h"
#include "etcd/replica/local_node.h"
#include "etcd/replica/replica.h"

namespace assent::etcd {

struct ReplicaOptions {
    std::string group = "etcd";
    std::string socket = "/run/assent/assentd.sock";
    // The daemons that take forward() while this node's daemon cannot, and their key file.
    std::vector<std::string> other_daemons;
    std::string other_daemons_key;
    // The directory of the database.
    std::string directory;
    // The master replicates its own value of the quota.
    uint64_t quota_bytes = kDefaultQuotaBytes;
    // The master compacts history that is older than this. With 0, only clients compact.
    int64_t history_retention_s = 3600;
    // Called at most once a second while entries are applied, even if they delay the loop's timers.
    std::function<void()> on_progress = [] {};
};

// Besides serving requests, the replica saves the store, transfers snapshots, and on the master
// expires leases, compacts history and enables new versions.
class AttachedReplica : public Replica, public LocalNode {
  public:
    // Receives an error after which the program must exit.
    using FatalFn = std::function<void(const Failure&)>;

    // Loads the store, which blocks, and starts to attach. Create the replica before the server, so
    // that responses are written in the batch that produces them. Throws Failure.
    static std::unique_ptr<AttachedReplica> create(Loop& loop, const ReplicaOptions& options,
                                                   FatalFn on_fatal);
};

}  // namespace assent::etcd
