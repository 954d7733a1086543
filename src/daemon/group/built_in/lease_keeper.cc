#include "daemon/group/built_in/lease_keeper.h"

#include <algorithm>

#include "common/base/log.h"
#include "common/status/causes.h"
#include "daemon/group/messages.h"
#include "daemon/group/restore/messages.h"

namespace assent {

namespace {

constexpr size_t kMaxLeasesPerWrite = 128;
constexpr int64_t kExpiryRetryUs = 200'000;
// How long the lease clock runs after a tick. A longer gap means that the daemon was not running.
constexpr int64_t kLeaseClockRunUs = 500'000;
constexpr size_t kMaxWaiters = 65'536;
constexpr uint64_t kMaxWaitMs = 600'000;

}  // namespace

// ---- Lease changes from the application

void LeaseKeeper::on_applied(Index upto, const std::vector<LeaseChange>& changes) {
    const Index before = std::exchange(applied_, upto);
    if (changes.empty() && waiters_.empty()) return;
    const int64_t now_us = read_lease_clock_us();
    bool is_reset = false;
    for (const LeaseChange& change : changes) {
        if (change.kind == LeaseChange::Kind::set) track_lease(change.lease, now_us);
        if (change.kind == LeaseChange::Kind::ended) untrack_lease(change.lease.id);
        if (change.kind != LeaseChange::Kind::reset) continue;
        while (!leases_.empty()) untrack_lease(leases_.begin()->first);
        is_reset = true;
    }
    notify_waiters(is_reset ? Index() : next(before), upto);
    for (const LeaseChange& change : changes) {
        if (change.lease.id) notify_waiters(change.lease.id, change.lease.id);
    }
    end_expired_leases(now_us);
}

void LeaseKeeper::track_lease(const Lease& lease, int64_t now_us) {
    TrackedLease& tracked = leases_[lease.id];
    if (tracked.lease.renewal_index != lease.renewal_index) {
        tracked.last_renewal_us = now_us;
        tracked.retry_at_us = 0;
    }
    const bool has_new_binding = !tracked.lease.id || tracked.lease.scope != lease.scope;
    if (has_new_binding) unwatch(tracked.lease);
    tracked.lease = lease;
    if (has_new_binding && lease.scope != LeaseScope::session) {
        const BootIdentity boot = ports_.processes ? ports_.processes->boot() : BootIdentity();
        tracked.is_orphaned = lease.node == self_ && boot.id && lease.boot.id != boot.id;
        if (lease.scope == LeaseScope::host)
            ++hosts_.emplace(lease.node, OwnerHost{now_us}).first->second.leases;
        if (is_bound_to_local_process(lease)) {
            leases_by_pid_[lease.pid].insert(lease.id);
            ports_.processes->watch(lease.pid);
        }
    }
    if (expiry_time_us(tracked) < tracked.next_check_us) schedule(tracked);
}

void LeaseKeeper::untrack_lease(Index id) {
    const auto found = leases_.find(id);
    if (found == leases_.end()) return;
    unwatch(found->second.lease);
    schedule_.erase({found->second.next_check_us, id});
    leases_.erase(found);
}

pb::LeaseHolders LeaseKeeper::list_holders() const {
    pb::LeaseHolders holders;
    for (const auto& [id, tracked] : leases_) {
        const Lease& lease = tracked.lease;
        const bool needs_renewals =
            lease.scope == LeaseScope::session || lease.scope == LeaseScope::process;
        // A lease without a claim counts too, because its keys can serve as locks.
        pb::LastingLease holder;
        holder.set_id(lease.id.value);
        holder.set_fencing_number(lease.fencing_number);
        holder.set_node(lease.node.value);
        holder.set_ttl_us(needs_renewals ? uint64_t(lease.ttl_us) : UINT64_MAX);
        restore::add_holder(holders, holder);
    }
    return holders;
}

// ---- Local processes

bool LeaseKeeper::is_bound_to_local_process(const Lease& lease) const {
    return lease.scope == LeaseScope::process && lease.node == self_ && lease.pid &&
           ports_.processes && lease.boot == ports_.processes->boot();
}

void LeaseKeeper::unwatch(const Lease& lease) {
    if (lease.scope == LeaseScope::host && --hosts_.at(lease.node).leases == 0)
        hosts_.erase(lease.node);
    const auto found = leases_by_pid_.find(lease.pid);
    if (found == leases_by_pid_.end() || !found->second.erase(lease.id) || !found->second.empty())
        return;
    leases_by_pid_.erase(found);
    ports_.processes->unwatch(lease.pid);
}

void LeaseKeeper::on_process_exited(uint32_t pid) {
    const auto exited_leases = leases_by_pid_.extract(pid);
    if (!exited_leases) return;
    for (const Index id : exited_leases.mapped()) {
        leases_.at(id).is_orphaned = true;
        schedule(leases_.at(id));
    }
    end_expired_leases(read_lease_clock_us());
}

// ---- Expiry

// Returns the time at which the lease expires. A new master gives holders a quarter of the TTL to
// renew, because the beginning of the outage was counted before any node noticed it.
int64_t LeaseKeeper::expiry_time_us(const TrackedLease& tracked) const {
    const Lease& lease = tracked.lease;
    if (tracked.is_orphaned) return tracked.retry_at_us;
    if (master_since_us_ == kNever || lease.scope == LeaseScope::boot) return kNever;
    int64_t expiry_us =
        std::max(tracked.last_renewal_us + lease.ttl_us, master_since_us_ + lease.ttl_us / 4);
    if (lease.scope == LeaseScope::host)
        expiry_us =
            std::max(expiry_us, std::max(hosts_.at(lease.node).last_in_ring_us, master_since_us_) +
                                    lease.ttl_us);
    return std::max(expiry_us, tracked.retry_at_us);
}

void LeaseKeeper::schedule(TrackedLease& tracked) {
    schedule_.erase({tracked.next_check_us, tracked.lease.id});
    tracked.next_check_us = expiry_time_us(tracked);
    if (tracked.next_check_us != kNever) schedule_.emplace(tracked.next_check_us, tracked.lease.id);
}

void LeaseKeeper::tick() {
    const int64_t raw_us = ports_.clock.raw_us();
    clock_.run_for(hooks_.can_accept_renewals() ? kLeaseClockRunUs : 0, raw_us);
    const int64_t now_us = clock_.read_us(raw_us);
    if (hooks_.is_master() != (master_since_us_ != kNever)) {
        master_since_us_ = hooks_.is_master() ? now_us : kNever;
        for (auto& [id, tracked] : leases_) schedule(tracked);
    }
    for (auto& [node, host] : hosts_) {
        if (hooks_.is_in_ring(node)) host.last_in_ring_us = now_us;
    }
    end_expired_leases(now_us);
    std::vector<Waiter> timed_out;
    std::erase_if(waiters_, [&](const auto& item) {
        if (raw_us >= item.second.deadline_us) timed_out.push_back(item.second);
        return raw_us >= item.second.deadline_us;
    });
    for (const Waiter& waiter : timed_out)
        reply(waiter, pb::TIMED_OUT, 0, "timed out: another client holds the lock");
}

// Only one expiry write is in flight at a time. Its result can be ignored, because any lease that
// it fails to end is retried later.
void LeaseKeeper::end_expired_leases(int64_t now_us) {
    if (is_write_pending_) return;
    std::vector<Lease> expired_leases;
    while (!schedule_.empty() && now_us >= schedule_.begin()->first &&
           expired_leases.size() < kMaxLeasesPerWrite) {
        TrackedLease& tracked = leases_.at(schedule_.begin()->second);
        if (now_us >= expiry_time_us(tracked)) {
            if (!tracked.retry_at_us && tracked.lease.fencing_number)
                ASSENT_LOG(LOG_INFO, "group {}: ending the lock with fencing number {}: {}", group_,
                           tracked.lease.fencing_number,
                           tracked.is_orphaned ? "its process has exited"
                                               : "it was not renewed in time");
            tracked.retry_at_us = now_us + kExpiryRetryUs;
            expired_leases.push_back(tracked.lease);
        }
        schedule(tracked);
    }
    if (expired_leases.empty()) return;
    is_write_pending_ = true;
    hooks_.submit_expiry(expired_leases);
}

void LeaseKeeper::on_write_finished() { is_write_pending_ = false; }

// ---- Clients that wait for a claim

void LeaseKeeper::wait_for_claim(uint64_t session, const pb::Request& request) {
    const uint64_t wait_ms =
        request.deadline_ms() ? std::min(request.deadline_ms(), kMaxWaitMs) : kMaxWaitMs;
    const Waiter waiter{session, request.id(), ports_.clock.raw_us() + int64_t(wait_ms) * 1000};
    if (waiters_.size() >= kMaxWaiters)
        return reply(waiter, pb::BUSY, 0, "too many clients are waiting for locks on this node");
    const Index id(request.lock_wait().lease_id());
    waiters_.emplace(id, waiter);
    hooks_.request_apply(id);
    notify_waiters(id, id);
}

// Replies to the waiters whose lease ID is between `from` and `upto` and whose lease has obtained
// its claim or has ended. The waiters are collected first, because a reply may close a session.
void LeaseKeeper::notify_waiters(Index from, Index upto) {
    std::vector<std::pair<Waiter, uint64_t>> ready_waiters;
    for (auto it = waiters_.lower_bound(from);
         it != waiters_.end() && it->first <= std::min(upto, applied_);) {
        const auto tracked = leases_.find(it->first);
        if (tracked != leases_.end() && !tracked->second.lease.fencing_number) {
            ++it;
            continue;
        }
        ready_waiters.emplace_back(it->second, tracked == leases_.end()
                                                   ? 0
                                                   : tracked->second.lease.fencing_number);
        it = waiters_.erase(it);
    }
    for (const auto& [waiter, number] : ready_waiters) {
        // A diverged store may grant a claim that another client holds on the other nodes.
        if (hooks_.is_store_diverged()) {
            reply(waiter, pb::OTHER_ERROR, 0,
                  "cannot report the state of the lock: this node's store has diverged. Renew the "
                  "lease to get its state");
        } else {
            reply(waiter, number ? pb::DONE : pb::NO_SUCH_KEY, number,
                  number ? "" : "the lease has ended");
        }
    }
}

void LeaseKeeper::reply(const Waiter& waiter, pb::Code code, uint64_t fencing_number,
                        const char* reason) {
    pb::Reply reply = make_reply(code, reason);
    if (code == pb::TIMED_OUT) reply.set_cause(ASSENT_CAUSE_LOCK_HELD);
    if (code == pb::BUSY) reply.set_cause(ASSENT_CAUSE_OVERLOADED);
    reply.set_index(fencing_number);
    ports_.clients.complete(waiter.session, waiter.request, std::move(reply));
}

void LeaseKeeper::on_session_closed(uint64_t session) {
    std::erase_if(waiters_, [session](const auto& item) { return item.second.session == session; });
}

}  // namespace assent
