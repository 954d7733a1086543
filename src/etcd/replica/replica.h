// This node's replica of the store, as the services see it.
#pragma once

#include <functional>
#include <utility>

#include "etcd/store/store.h"

namespace assent::etcd {

// Use a replica only on the loop's thread. Each callback is called exactly once, possibly before
// the method returns, unless the replica is destroyed first. Every request has a deadline.
class Replica {
  public:
    // `result` is valid only if the status is ok. The callback may modify or move it.
    using WriteDone = std::function<void(const Status& status, pb::CommandResult& result)>;
    using ReadDone = std::function<void(const Status& status)>;
    // Receives the remaining seconds of a lease, or -1 if the lease does not exist.
    using TimeDone = std::function<void(const Status& status, int64_t ttl_s)>;

    struct State {
        // This node's ID and the master's, or 0 if unknown.
        uint32_t node = 0;
        uint32_t master = 0;
        // The cluster ID for etcd's response headers. It is never 0.
        uint64_t cluster_id = 1;
        // The ledger index of the last applied write.
        uint64_t applied = 0;
        // Whether this node is the master and has applied all writes of earlier masters.
        bool is_master = false;
        // False while assentd is down or reports the store as invalid, and after a restore until
        // the revision has been raised.
        bool is_serving = false;
        // Whether store() cannot be brought up to date, but forward() may reach another node.
        bool is_forwarding = false;
        // Increases whenever a snapshot replaces the store.
        uint64_t generation = 0;
    };

    virtual ~Replica() = default;

    // Returns the local store. Do not keep the reference, because a snapshot replaces the store.
    virtual const Store& store() const = 0;
    virtual const State& state() const = 0;

    // Replicates a command that has passed validate_command(). The commands of one batch of the
    // loop share a ledger entry. After kTimedOut, the command may still take effect. The renewal of a
    // short lease normally needs no entry, and therefore waits for no disk.
    virtual void write(pb::Command command, int64_t timeout_us, WriteDone done) = 0;
    // Like write(), but the result comes from the master, possibly through another node's daemon, so store() need not reflect it. It also
    // accepts a transaction that only reads.
    virtual void forward(pb::Command command, int64_t timeout_us, WriteDone done) {
        write(std::move(command), timeout_us, std::move(done));
    }
    // Calls `done` when store() contains every write that was confirmed before this call.
    virtual void wait_until_current(int64_t timeout_us, ReadDone done) = 0;
    // Reads the remaining time of a lease from the master.
    virtual void read_time_to_live(int64_t lease, int64_t timeout_us, TimeDone done) = 0;

    // Calls `hook` at most once per batch of the loop, after the store or the state has changed
    // and before the transports write. The hook stays registered for the replica's lifetime.
    virtual void add_change_hook(std::function<void()> hook) = 0;
    // Like Store::set_compaction_listener(), but also for the stores of later snapshots.
    virtual void set_compaction_listener(std::function<void(int64_t)> listener) = 0;
};

// Removes the requests whose `deadline_us` has passed, and appends their `done` to `expired`.
void take_expired_requests(auto& requests, int64_t now_us, auto& expired) {
    for (auto& request : requests) {
        if (request.deadline_us <= now_us) expired.push_back(std::exchange(request.done, nullptr));
    }
    std::erase_if(requests, [](const auto& request) { return !request.done; });
}

}  // namespace assent::etcd
