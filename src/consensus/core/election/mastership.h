// Begins and ends this node's term as master, and decides when it must step down (rules R1, R2 and
// R6). The master's state is spread over several components, and begin() and end() reset them all.
// Mastership is never stored on disk, so it ends when the process exits.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <map>
#include <vector>

#include "consensus/core/arbiters/arbiter_record.h"
#include "consensus/core/components.h"
#include "consensus/core/log_line.h"
#include "consensus/core/types.h"

namespace assent::core {

class Mastership {
  public:
    explicit Mastership(const Components& components);

    // Makes this node master, proposes the EPOCH entry, and sends the first heartbeat.
    void begin(std::vector<VoterId> electors, std::map<ArbiterId, ArbiterRecord> arbiter_votes);
    // Ends the mastership without notifying other nodes, and logs `cause`. Queued writes and reads
    // are refused. Clients whose writes were already proposed continue to wait for the outcome,
    // which the next master decides.
    void end(const LogText& cause);
    // Ends the mastership, and lets other nodes campaign first. The caller must have announced this
    // with a STEP_DOWN or TRANSFER message.
    void resign(const LogText& cause);
    // Broadcasts STEP_DOWN and resigns.
    void step_down(const LogText& cause);
    // Broadcasts STEP_DOWN and ends the mastership in order to campaign again in a higher epoch.
    void step_down_for_reelection(const LogText& cause);
    // If this node is a master whose EPOCH entry is not stored, steps down and removes the entries
    // of its epoch, because they would make a rolled-back ledger look the most recent (rule R15).
    void revoke_unstored_epoch();

    // Performs the master's periodic work: sends heartbeats, and steps down or hands over if
    // needed.
    void handle_tick();
    // Resets the timeout for storing an EPOCH entry to its initial value.
    void reset_epoch_entry_backoff() { epoch_entry_timeout_count_ = 0; }

  private:
    // Returns whether the responding voters and the arbiters would be enough to elect this master.
    bool has_electoral_support() const;
    // Returns whether the EPOCH entry is not stored and no voter has made progress for too long.
    bool has_epoch_entry_timed_out() const;

    // Components that this class reads but does not modify.
    const Options& options_;
    const Log& log_;
    const HardState& hard_state_;
    const ClusterView& view_;
    // Components that this class modifies.
    Context& context_;
    UpdateBuilder& update_;
    Outbox& outbox_;
    Proposer& proposer_;
    ProgressTracker& progress_;
    FetchServer& fetch_server_;
    Election& election_;
    Handover& handover_;
    Heartbeats& heartbeats_;
    ReadQueue& reads_;
    Reconfiguration& reconfiguration_;
    ArbiterClient& arbiters_;
    InSyncTracker& in_sync_;
    MasterState& master_state_;
    Storage& storage_;

    // The number of consecutive masterships that ended because the EPOCH entry was not stored.
    uint32_t epoch_entry_timeout_count_ = 0;
};

}  // namespace assent::core
