// Grants read leases to the master, and ensures that the resulting promise survives a restart
// (rule R8). Only the longest duration is stored on disk, not each grant, so renewals need no sync.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include "consensus/core/components.h"
#include "consensus/core/message.h"
#include "consensus/core/reads/read_lease_promise.h"
#include "consensus/core/types.h"

namespace assent::core {

class ReadLeaseGrantor {
  public:
    explicit ReadLeaseGrantor(const Components& components);

    // Returns the promise that currently restricts this node's vote.
    const ReadLeasePromise& promise() const { return promise_; }
    // Returns whether the master of `epoch` has stepped down and released its lease.
    bool is_released(Epoch epoch) const { return released_epoch_ == epoch; }
    // Also compares the master, because an epoch can have two after a rollback (rule R16).
    bool is_released_by(NodeId master, Epoch epoch) const {
        return is_released(epoch) && released_by_ == master;
    }

    // Blocks this node's vote until any lease that it granted before the restart has expired.
    void start();
    // Handles the lease request in a heartbeat, and returns whether a lease was granted. The
    // response must not be sent until the hard state is durable.
    bool handle_request(const Header& header, const Heartbeat& heartbeat);
    // Grants a lease of `duration_us` to one incarnation of `holder`. Updates the hard state if the
    // lease is longer than the duration recorded there.
    void grant(NodeId holder, Incarnation incarnation, int64_t duration_us);
    // Lowers the duration in the hard state once all longer leases have expired, so that one long
    // lease does not delay every future restart.
    void maybe_shorten_startup_wait();
    // Ends the current promise. Call only if the holder is known to have stopped serving reads.
    void revoke() { promise_.revoke(); }
    // Records that the master of `epoch` has stepped down, so that its delayed heartbeats are not
    // granted a lease.
    void mark_released(NodeId master, Epoch epoch) {
        released_by_ = master;
        released_epoch_ = epoch;
    }
    // If `node` holds the lease and its process is known to have exited, revokes the grants that
    // are not delegated and schedules an election.
    void revoke_if_holder_exited(NodeId node);

  private:
    // Components that this class reads but does not modify.
    const Context& context_;
    const PeerTable& peers_;
    const MasterState& master_state_;
    // Components that this class modifies.
    UpdateBuilder& update_;
    Outbox& outbox_;
    HardState& hard_state_;
    Election& election_;

    // The promise that results from the grants so far.
    ReadLeasePromise promise_;
    // The latest epoch whose master has stepped down, and that master.
    Epoch released_epoch_;
    NodeId released_by_;
};

}  // namespace assent::core
