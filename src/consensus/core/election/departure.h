// Prepares an orderly stop of this node (rule R26). A master hands over if it can, and no node
// starts an election.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include "consensus/core/components.h"
#include "consensus/core/types.h"
#include "consensus/core/update.h"

namespace assent::core {

class Departure {
  public:
    explicit Departure(const Components& components);

    // Returns whether this node expects to stop soon, and must therefore not start an election.
    bool is_leaving() const;
    // Returns whether the stop should wait for a successor.
    bool is_waiting() const;
    // Returns when the departure ends, or kNever.
    int64_t next_deadline_us() const { return is_leaving() ? leaving_until_us_ : kNever; }

    // Begins the departure. It ends by itself after a few seconds if the node does not stop.
    void begin();
    // Ends the departure, because the node has left corosync and may rejoin.
    void end() { leaving_until_us_ = 0; }
    // Starts the handover of a departing master. Call this after every event.
    void advance();

  private:
    // Components that this class reads but does not modify.
    const Context& context_;
    const MasterState& master_state_;
    // Components that this class modifies.
    Handover& handover_;

    // When the departure ends, or 0 if there is none.
    int64_t leaving_until_us_ = 0;
    bool has_tried_handover_ = false;
};

}  // namespace assent::core
