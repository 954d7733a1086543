// Ends the leases of the built-in application when they are due, and tells those who wait for a claim of their turn.
//
// A renewal is a write. A node that has applied it waits a whole ttl on its own clock, and then asks for the lease to end unless it was
// renewed since. The holder counts half a ttl from before it sent that renewal (lib/holder.h). So nothing rests on clocks that agree, nor
// on who is master: the master does it only so that not all do.
#pragma once

#include <functional>
#include <map>
#include <set>

#include "app/application.h"
#include "group/ports.h"

namespace assent {

class LeaseKeeper {
  public:
    struct Hooks {
        std::function<bool()> is_master;
        std::function<bool(NodeId)> in_ring;
        // Writes what ends these, each unless it was renewed since; written() is called when that is over, however it went.
        std::function<void(const std::vector<Lease>&)> end;
        std::function<void(Index)> wants;  // see Host::wants
        // Returns whether the local store is known to differ from the majority's.
        std::function<bool()> is_store_diverged = [] { return false; };
    };
    LeaseKeeper(std::string group, NodeId self, const Ports& ports, Hooks hooks)
        : group_(std::move(group)), self_(self), ports_(ports), hooks_(std::move(hooks)) {}

    // The application has applied everything up to there.
    void on_applied(Index upto, const std::vector<LeaseChange>& changes);
    void on_process_gone(uint32_t pid);
    void written();
    void tick();

    void wait(uint64_t session, const pb::Request& request);
    void on_session_closed(uint64_t session);
    // Then a lease that ends is to be applied at once, and not with the next batch.
    bool is_urgent() const { return !waiters_.empty() || writing_; }

  private:
    struct Kept {
        Lease lease;
        int64_t seen_us = 0;       // its last renewal
        int64_t retry_us = 0;      // its end is not asked for again before
        bool orphaned = false;     // its process is gone, or its host has booted again
        int64_t look_us = kNever;  // in schedule_: it is not due before
    };
    struct Owner {
        int64_t in_ring_us = 0;  // when it last was
        size_t leases = 0;
    };
    struct Waiter {
        uint64_t session;
        uint64_t request;
        int64_t until_us;
    };
    using Waiters = std::multimap<Index, Waiter>;  // by lease

    void set(const Lease& lease, int64_t now_us);
    void forget(Index id);
    bool is_process_here(const Lease& lease) const;
    void unwatch(const Lease& lease);
    int64_t due_us(const Kept& kept) const;
    void schedule(Kept& kept);
    void end_due(int64_t now_us);
    void tell(Index from, Index upto);
    void reply(const Waiter& waiter, pb::Code code, uint64_t number, const char* reason);

    const std::string group_;
    const NodeId self_;
    const Ports ports_;
    const Hooks hooks_;
    Index applied_;
    std::map<Index, Kept> leases_;
    std::map<uint32_t, std::set<Index>> by_pid_;  // of this host
    std::map<NodeId, Owner> hosts_;               // with which leases end
    std::set<std::pair<int64_t, Index>> schedule_;
    int64_t master_since_us_ = kNever;
    bool writing_ = false;
    Waiters waiters_;
};

}  // namespace assent
