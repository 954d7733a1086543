// Serves linearizable reads on the master (rule R8; Ongaro's thesis, section 6.4).
//
// A read is assigned a read index, which is the confirm index when it arrives. It is released once
// this node has proved that it was still master after the read arrived, either by its read lease or
// by a round of heartbeats. The caller then waits until the application has applied the read index.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <deque>

#include "consensus/core/components.h"
#include "consensus/core/types.h"

namespace assent::core {

class ReadQueue {
  public:
    explicit ReadQueue(const Components& components);

    // Returns whether this master's confirm index covers everything that earlier masters confirmed.
    bool is_confirm_index_current() const;

    // Queues a read, or refuses it if this node is not master or the queue is full.
    void handle_read(Token token);
    // Releases the reads that are ready, and requests a heartbeat round for the others.
    void release_ready_reads();
    // Releases the waiting reads if the read lease is valid. Returns whether the lease is valid and
    // no read remains.
    bool release_under_read_lease();
    // If the read identified by `token` is waiting, removes it from the queue and responds to it.
    void cancel_read(Token token);
    // Refuses all waiting reads, so that their clients retry on the next master.
    void end_mastership();

  private:
    struct WaitingRead {
        Token token;
        // The read index, or 0 if the confirm index was not yet current when the read arrived.
        Index read_index;
        // The ID of the first heartbeat sent after the read arrived.
        uint64_t heartbeat_id;
    };

    // Components that this class reads but does not modify.
    const Context& context_;
    const Canceller& canceller_;
    const OutcomeTracker& outcomes_;
    const ReadLease& read_lease_;
    const MasterState& master_state_;
    // Components that this class modifies.
    UpdateBuilder& update_;
    Heartbeats& heartbeats_;

    // The reads that have not been released, oldest first.
    std::deque<WaitingRead> waiting_reads_;
};

}  // namespace assent::core
