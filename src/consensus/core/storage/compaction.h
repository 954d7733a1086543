// Creates and installs compaction points (rule R11). A compaction point is the metadata of a Raft
// snapshot (Raft paper, section 7): the position, epochs, configurations and client table that
// result from a prefix of the ledger. The application's state is transferred separately.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include "consensus/core/compaction_point.h"
#include "consensus/core/components.h"
#include "consensus/core/types.h"

namespace assent::core {

class Compaction {
  public:
    // `point` is the newest compaction point that was found on disk, or null if there is none.
    Compaction(const Components& components, CompactionPointPtr point);

    // Returns the newest compaction point, or null if there is none.
    const CompactionPointPtr& latest_point() const { return latest_point_; }

    // Creates a compaction point at the delivered index, if enough data has been delivered since
    // the previous one.
    void maybe_create_point();
    // Handles a compaction point that `server` sent in place of entries that it has deleted.
    // Installs the point unless this ledger already contains it. Returns false if the point is
    // invalid or contradicts confirmed entries, in which case the ledger is unchanged.
    bool handle_received_point(NodeId server, const CompactionPointPtr& point);
    // Discards the ledger and everything derived from it, and continues after `point`. The
    // application then needs a snapshot.
    void install_point(const CompactionPointPtr& point);

  private:
    // Components that this class reads but does not modify.
    const Options& options_;
    const Log& log_;
    const HardState& hard_state_;
    // Components that this class modifies.
    UpdateBuilder& update_;
    Storage& storage_;
    OutcomeTracker& outcomes_;
    LocalApplication& application_;
    LedgerTrust& trust_;

    // The newest compaction point, or null if there is none.
    CompactionPointPtr latest_point_;
    // The value of OutcomeTracker::delivered_bytes() when `latest_point_` was set.
    uint64_t delivered_bytes_at_point_ = 0;
};

}  // namespace assent::core
