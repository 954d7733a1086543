// Ends the client leases of the built-in application when they expire, and notifies waiting clients
// when their claim is granted.
//
// A renewal is a write. After applying it, a node waits for a full TTL on its lease clock. It then
// submits a write that ends the lease unless the lease has been renewed in the meantime. The holder
// relies on the lease for only half a TTL, measured from before it sent the renewal
// (libassent/holder.h). Safety therefore depends neither on synchronized clocks nor on which node
// is master. Only the master ends expired leases, but that is merely to avoid duplicate writes.
#pragma once

#include <functional>
#include <map>
#include <set>

#include "common/base/lease_clock.h"
#include "daemon/app/application.h"
#include "daemon/group/ports.h"
#include "proto/restore.pb.h"

namespace assent {

class LeaseKeeper {
  public:
    struct Hooks {
        std::function<bool()> is_master;
        std::function<bool(NodeId)> is_in_ring;
        // Submits a write that ends each of the leases unless it has been renewed since. The owner
        // must call on_write_finished() when that write completes, whether or not it succeeded.
        std::function<void(const std::vector<Lease>&)> submit_expiry;
        // See ApplicationDriver::request_apply().
        std::function<void(Index)> request_apply;
        // Returns whether the local store is known to differ from the majority's.
        std::function<bool()> is_store_diverged = [] { return false; };
        // Returns whether the group can accept a renewal. Otherwise, no time counts against leases.
        std::function<bool()> can_accept_renewals = [] { return true; };
    };
    LeaseKeeper(std::string group, NodeId self, const Ports& ports, Hooks hooks)
        : group_(std::move(group)), self_(self), ports_(ports), hooks_(std::move(hooks)) {}

    // Processes the lease changes of the entries up to `upto`, which the application has applied.
    void on_applied(Index upto, const std::vector<LeaseChange>& changes);
    void on_process_exited(uint32_t pid);
    void on_write_finished();
    void tick();

    // Handles a LockWait request. Replies when the claim is granted, the lease ends, or the
    // request times out.
    void wait_for_claim(uint64_t session, const pb::Request& request);
    void on_session_closed(uint64_t session);
    // Returns the holders of claims in the applied state.
    pb::LeaseHolders list_holders() const;
    // Returns whether a write that ends leases should be applied immediately instead of being
    // batched.
    bool is_urgent() const { return !waiters_.empty() || is_write_pending_; }

  private:
    // All times are readings of `clock_`, except for the deadlines of waiters.
    struct TrackedLease {
        Lease lease;
        // The time at which this node applied the last renewal.
        int64_t last_renewal_us = 0;
        // The earliest time at which the write that ends the lease may be retried.
        int64_t retry_at_us = 0;
        // Whether the owning process has exited or its host has rebooted.
        bool is_orphaned = false;
        // The key of the lease in schedule_. The lease does not expire before this time.
        int64_t next_check_us = kNever;
    };
    struct OwnerHost {
        // The last time at which the host was seen in the ring.
        int64_t last_in_ring_us = 0;
        size_t leases = 0;
    };
    struct Waiter {
        uint64_t session;
        uint64_t request;
        int64_t deadline_us;
    };
    // The waiting clients by lease ID.
    using Waiters = std::multimap<Index, Waiter>;

    int64_t read_lease_clock_us() const { return clock_.read_us(ports_.clock.raw_us()); }
    void track_lease(const Lease& lease, int64_t now_us);
    void untrack_lease(Index id);
    bool is_bound_to_local_process(const Lease& lease) const;
    void unwatch(const Lease& lease);
    int64_t expiry_time_us(const TrackedLease& tracked) const;
    void schedule(TrackedLease& tracked);
    void end_expired_leases(int64_t now_us);
    void notify_waiters(Index from, Index upto);
    void reply(const Waiter& waiter, pb::Code code, uint64_t fencing_number, const char* reason);

    const std::string group_;
    const NodeId self_;
    const Ports ports_;
    const Hooks hooks_;
    LeaseClock clock_;
    Index applied_;
    std::map<Index, TrackedLease> leases_;
    // The leases that are bound to processes on this host.
    std::map<uint32_t, std::set<Index>> leases_by_pid_;
    // The hosts to which leases are bound.
    std::map<NodeId, OwnerHost> hosts_;
    std::set<std::pair<int64_t, Index>> schedule_;
    int64_t master_since_us_ = kNever;
    bool is_write_pending_ = false;
    Waiters waiters_;
};

}  // namespace assent
