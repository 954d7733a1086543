// Makes all changes to the ledger. Each change is applied to the in-memory Log immediately and
// reported to the components that track entries. At the end of the step, the changes are combined
// into one persist request for the ledger thread.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <memory>
#include <vector>

#include "consensus/core/compaction_point.h"
#include "consensus/core/components.h"
#include "consensus/core/event.h"
#include "consensus/core/log_line.h"
#include "consensus/core/storage/stamp_clock.h"
#include "consensus/core/types.h"

namespace assent::core {

class Storage {
  public:
    // `accepted_index` is the accepted index that was found on disk.
    Storage(const Components& components, Index accepted_index);

    // Returns the index up to which this ledger is known to match the current master's ledger.
    Index matched_index() const;
    // Returns the index up to which the ledger is both durable and matched. This is the highest
    // index that this node may acknowledge, count towards a majority, or serve to other nodes.
    Index matched_durable_index() const;
    // Returns the index up to which the entries are durable, matched and durably accepted.
    Index matched_accepted_index() const;
    // Returns the highest epoch from which this process has truncated entries, or 0 if none.
    Epoch highest_truncated_epoch() const { return highest_truncated_epoch_; }
    // Returns how much space is left on the ledger's disk.
    DiskSpace disk_space() const { return disk_space_; }
    // Returns whether the disk has space for `entry`. On a full disk, every kind of entry except a
    // write may use the reserved space, because a master cannot be established without those
    // entries.
    bool has_space_for(const Entry& entry) const;
    const StampClock& stamp_clock() const { return stamp_clock_; }

    // Must be called when the replica starts.
    void start();
    // Appends an entry that was created by another node. It must directly follow the last entry.
    void append(const EntryPtr& entry);
    // Computes the digest of an entry that was created by this node, and appends the entry.
    void append_own_entry(const std::shared_ptr<Entry>& entry);
    // Creates and appends a CONFIG entry without proposing it, in order to bootstrap a cluster.
    // `announced` holds the confirm index and the stored index to record in the entry.
    // `fencing_number` is the entry's minimum number.
    void append_config(Epoch epoch, Config&& config, DecidedIndexes announced = {},
                       uint64_t fencing_number = 0);
    // Removes the entries from index `from` onwards, none of which may be confirmed. Clients that
    // are waiting for them are told that the outcome is unknown. `cause` is logged.
    void truncate_from(Index from, const LogText& cause);
    // Adds `point` to this step's persist request, which allows the entries up to it to be deleted.
    void save_compaction_point(const CompactionPointPtr& point);
    // Discards all entries and continues the ledger after `point`.
    void reset_to(const CompactionPointPtr& point);
    // Drops the entries up to and including `upto` from memory. They remain on disk.
    void release_entries(Index upto);

    // Adds a persist request with this step's changes to the update, if anything has changed.
    void issue_persist();
    // Records that all persist requests up to and including `seq` have been synced.
    void complete_persist(PersistSeq seq);
    // Records a change in the free space on the ledger's disk.
    void handle_disk_space(DiskSpace space);

  private:
    // Reports that the entries from index `from` onwards may get different outcomes than the
    // application received before this process started. That happens only after a rollback.
    void report_invalidated_outcomes(Index from);
    // Reports that the outcome of the write at `target` may change, because its CANCEL entry is
    // being appended or truncated.
    void report_invalidated_cancel_target(Index target);

    // Components that this class reads but does not modify.
    const Options& options_;
    const Context& context_;
    const Follower& follower_;
    const LedgerTrust& trust_;
    const MasterState& master_state_;
    // Components that this class modifies.
    UpdateBuilder& update_;
    Log& log_;
    Durability& durability_;
    HardState& hard_state_;
    OutcomeTracker& outcomes_;
    LocalApplication& application_;
    StaleFlags& stale_;

    // The entries that have been appended in this step.
    std::vector<EntryPtr> appended_entries_;
    // The lowest index that has been truncated in this step, or 0 if none.
    Index truncated_from_;
    // The compaction point to write in this step, or null if there is none.
    CompactionPointPtr new_compaction_point_;
    // Whether the ledger has been discarded in this step.
    bool was_ledger_reset_ = false;
    // The accepted index that was included in the most recent persist request.
    Index saved_accepted_index_;
    // These fields are documented at their accessors.
    Epoch highest_truncated_epoch_;
    DiskSpace disk_space_ = DiskSpace::sufficient;
    StampClock stamp_clock_;
};

}  // namespace assent::core
