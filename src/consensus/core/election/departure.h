// Prepares an orderly stop of this node (rule R26). A master hands over if it can. Otherwise it
// steps down and closes its epoch on the arbiters, so that any node with all of its entries can
// continue alone. This class also reads such a record on behalf of a node that has returned.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <optional>

#include "consensus/core/arbiters/arbiter_record.h"
#include "consensus/core/components.h"
#include "consensus/core/types.h"

namespace assent::core {

class Departure {
  public:
    explicit Departure(const Components& components);

    // Returns whether this node expects to stop soon, and must therefore not start an election.
    bool is_leaving() const;
    // Returns whether the stop should wait for a successor or for the arbiters.
    bool is_waiting() const;
    // Returns when advance() must be called again, or kNever.
    int64_t next_deadline_us() const;

    // Begins the departure. It ends by itself after a few seconds if the node does not stop.
    void begin();
    // Ends the departure, because the node has left corosync and may rejoin.
    void end();
    // Performs the next steps of the departure, if there is one. Call this after every event.
    void advance();

    // Appends the EPOCH entries with which `set` ends, if this ledger lacks only those entries.
    void copy_final_entries(const InSyncSet& set);

  private:
    // Steps down, and prepares the set that closes the epoch.
    void close_epoch();
    // Returns the end of everything that this master or an earlier one may have stored.
    EpochEnd describe_end() const;
    // Sends the closing set to the arbiters that lack it, until it is recorded or the wait ends.
    void send_closing_set();
    // Returns the final entries of `set`, or none unless they continue this ledger.
    std::vector<EntryPtr> rebuild_final_entries(const InSyncSet& set) const;

    // Components that this class reads but does not modify.
    const Context& context_;
    const Log& log_;
    const HardState& hard_state_;
    const OutcomeTracker& outcomes_;
    const InSyncTracker& in_sync_;
    const MasterState& master_state_;
    // Components that this class modifies.
    UpdateBuilder& update_;
    Storage& storage_;
    Election& election_;
    Handover& handover_;
    Mastership& mastership_;
    ArbiterClient& arbiters_;

    // When the departure ends, or 0 if there is none.
    int64_t leaving_until_us_ = 0;
    bool has_tried_handover_ = false;
    // The set that a majority of the arbiters has yet to record, and the end of that wait.
    std::optional<InSyncSet> closing_set_;
    int64_t closing_deadline_us_ = 0;
};

}  // namespace assent::core
