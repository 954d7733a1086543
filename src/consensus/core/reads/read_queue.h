// Serves linearizable reads on the master (rule R8; Ongaro's thesis, section 6.4).
//
// A read is assigned a read index, which is the confirm index when it arrives. It is released once
// a round of heartbeats has proved that this node was still master after the read arrived. The
// caller then waits until the application has applied the read index.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <deque>
#include <vector>

#include "consensus/core/components.h"
#include "consensus/core/event.h"
#include "consensus/core/types.h"

namespace assent::core {

class ReadQueue {
  public:
    explicit ReadQueue(const Components& components);

    // Returns whether this master's confirm index covers everything that earlier masters confirmed.
    bool is_confirm_index_current() const;

    // Queues the reads and starts a round for them. Refuses a read if this node is not master or
    // the queue is full.
    void handle_reads(const std::vector<event::Read>& reads);
    // Releases the reads that are ready, and requests a heartbeat round for the others.
    void release_ready_reads();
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
    const Canceller& canceller_;
    const OutcomeTracker& outcomes_;
    const MasterState& master_state_;
    // Components that this class modifies.
    UpdateBuilder& update_;
    Heartbeats& heartbeats_;

    // The reads that have not been released, oldest first.
    std::deque<WaitingRead> waiting_reads_;
};

}  // namespace assent::core
