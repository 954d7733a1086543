// Tracks which entries are decided, and delivers their outcomes to the application and to waiting
// clients (rules R7 and R10).
//
// Raft's commit index corresponds to two indexes here. The stored index covers the entries that a
// quorum has made durable, which can no longer be lost. The confirm index follows it, and covers
// the entries whose outcome is final: a write is either confirmed, because a quorum of applications
// accepted it, or cancelled by a later CANCEL entry that has been stored.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <algorithm>
#include <deque>
#include <map>
#include <string>

#include "consensus/core/compaction_point.h"
#include "consensus/core/components.h"
#include "consensus/core/recovered_ledger.h"
#include "consensus/core/sequence_window.h"
#include "consensus/core/types.h"

namespace assent::core {

class OutcomeTracker {
  public:
    // An undelivered entry that determines the outcome of a client's write.
    struct PendingWrite {
        Index index;
        // The hash of the write's data, or 0 if the entry is a CANCEL in place of the write.
        uint32_t hash;
    };
    // The number of writes with each outcome since the process started.
    struct Counters {
        uint64_t confirmed = 0;
        uint64_t cancelled = 0;
    };

    // Starts from the state that was found on disk, and moves the client table out of `recovered`.
    OutcomeTracker(const Components& components, RecoveredLedger& recovered);
    // Tracks the undecided entries that were found on disk. Call once, after restoring the log.
    void track_recovered_entries();

    // Returns the highest index that is known to be durable on a quorum.
    Index stored_index() const { return stored_index_; }
    // Returns the highest index up to which all outcomes are known to be final.
    Index confirm_index() const { return confirm_index_; }
    // Returns the index up to which outcomes have been delivered to the application.
    Index delivered_index() const { return delivered_index_; }
    // Returns an index that is at least as high as every CANCEL entry that cancelled a delivered
    // write. After a compaction point has been installed, it can lie beyond the end of the ledger.
    Index cancel_horizon() const { return cancel_horizon_; }
    // Returns the total accounted size of the entries delivered so far.
    uint64_t delivered_bytes() const { return delivered_bytes_; }
    // Returns the accounted size of the entries that a quorum has not stored yet.
    uint64_t unstored_bytes() const;
    // Returns the accounted size of the entries that have not been delivered yet.
    uint64_t undelivered_bytes() const;
    // Returns the accounted size of the entries that have been delivered but not applied yet.
    uint64_t unapplied_bytes() const;
    // Returns the outcome counters.
    const Counters& counters() const { return counters_; }

    // Returns the outcomes of the delivered writes, by client and sequence number.
    const ClientTable& clients() const { return clients_; }
    // Returns the last MEMBERS entry that has been delivered, or null if there is none.
    const EntryPtr& delivered_members() const { return delivered_members_; }
    // Returns the highest stamped_version() of the delivered entries.
    uint32_t max_stamped_version() const { return max_stamped_version_; }
    // Returns the last MEMBERS entry of the ledger, or null if there is none.
    const EntryPtr& latest_members() const {
        return pending_members_.empty() ? delivered_members_ : pending_members_.back();
    }
    // Returns the undelivered writes of `client`, by sequence number. Requires mastership.
    const SequenceWindow<PendingWrite>& pending_writes(const ClientId& client) const;
    // Returns the CANCEL entry that targets the undelivered entry at `target`, or null if there is
    // none. The CANCEL may not be stored yet.
    const Entry* find_cancel(Index target) const;
    // Returns the CANCEL entry that targets `target` if it lies at or below `stored`, otherwise
    // null.
    EntryPtr find_stored_cancel(Index target, Index stored) const;
    // Returns the rejection message in the delivered CANCEL entry at `cancel_index`, or an empty
    // string if it is no longer known.
    std::string cancel_message(Index cancel_index) const;
    // Returns whether any client is waiting for the outcome of an entry.
    bool has_waiters() const { return !waiters_.empty(); }

    // Raises the stored index to `stored` if that is higher.
    void advance_stored_index(Index stored) { stored_index_ = std::max(stored_index_, stored); }
    // Raises the confirm index and the stored index, and schedules the newly decided entries for
    // delivery. The caller must have verified that, up to `indexes.stored`, this ledger matches the
    // ledger from which the indexes came. Inconsistent indexes are ignored.
    void advance(const DecidedIndexes& indexes);
    // Delivers the decided entries that are durable on this node, and responds to the clients that
    // are waiting for them.
    void deliver_decided_entries();
    // Records that the application has applied the entries up to and including `applied`.
    void record_applied(Index applied);

    // Build and discard the table of pending writes, which only a master consults.
    void begin_mastership();
    void end_mastership() { pending_writes_.clear(); }
    // Adds a newly appended entry to the tables of CANCEL and MEMBERS entries.
    void track_entry(const EntryPtr& entry);
    // Adds `entry` to the pending writes if it contains or replaces a client's write. The master
    // calls this before it appends the entry, so that a duplicate in the same batch is detected.
    void add_pending_write(const Entry& entry);
    // Forgets the entries from index `from` onwards, which must still be in the log, and tells
    // their clients that the outcome is unknown.
    void truncate_from(Index from);
    // Replaces all state with that of `point`, and tells all waiting clients that the outcome is
    // unknown.
    void reset_to(const CompactionPoint& point);

    // Registers a client request that is answered when the entry now at `index` has been decided.
    void add_waiter(Index index, Token token);
    // If the request identified by `token` is waiting, responds that the outcome is unknown.
    void cancel_waiter(Token token);
    // Tells all waiting clients that the outcome is unknown, so that they query another node.
    void release_all_waiters();

  private:
    // A group of entries that were delivered together and have not all been applied.
    struct UnappliedBatch {
        Index last;
        // The value of `delivered_bytes_` before the first entry of the group.
        uint64_t delivered_bytes_before;
    };

    // Delivers the entry at `index`, taking the CANCEL entries up to `stored` into account.
    void deliver_entry(Index index, Index stored);
    // Reverses track_entry() and add_pending_write(). Returns the hash of the write's data, or 0 if
    // it is not known.
    uint32_t untrack_entry(const Entry& entry);

    // Components that this class reads but does not modify.
    const Log& log_;
    const Durability& durability_;
    // Components that this class modifies.
    UpdateBuilder& update_;

    // These fields are documented at their accessors.
    Index confirm_index_;
    Index stored_index_;
    Index delivered_index_;
    Index cancel_horizon_;
    uint64_t delivered_bytes_;
    ClientTable clients_;
    EntryPtr delivered_members_;
    uint32_t max_stamped_version_;
    // The MEMBERS entries that have not been delivered, oldest first.
    std::vector<EntryPtr> pending_members_;
    std::map<ClientId, SequenceWindow<PendingWrite>> pending_writes_;
    Counters counters_;

    // The confirm indexes whose entries are waiting to be delivered, each paired with the stored
    // index at the time.
    std::deque<DecidedIndexes> delivery_queue_;
    // The CANCEL entries that target undelivered entries, by the index of the target.
    std::map<Index, EntryPtr> cancels_;
    // The most recent CANCEL entries that took effect, by their own index.
    std::map<Index, EntryPtr> recent_cancels_;
    // The delivered entries that the application has not applied yet, oldest first.
    std::deque<UnappliedBatch> unapplied_batches_;
    // The client requests that are waiting for an outcome, sorted by the index of the entry.
    std::deque<std::pair<Index, Token>> waiters_;
};

}  // namespace assent::core
