// Compares this ledger with those of other nodes, and handles conflicts (rules R3 and R16).
//
// In Raft, an epoch and an index identify an entry, and only unconfirmed entries can conflict.
// After a rollback of several nodes or of a running master, neither is true, and ledgers can have
// different histories. Every position therefore includes a digest of the ledger up to that entry.
// Conflicting unconfirmed entries are truncated as usual. If confirmed entries conflict, this node
// stops following, and it discards its ledger only if a quorum has the other history.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <map>
#include <utility>
#include <vector>

#include "consensus/core/components.h"
#include "consensus/core/message.h"
#include "consensus/core/reason.h"
#include "consensus/core/types.h"

namespace assent::core {

class DivergenceDetector {
  public:
    explicit DivergenceDetector(const Components& components);

    // Returns whether the current master's ledger contradicts entries that are confirmed here.
    bool has_diverged_from_master() const { return has_diverged_from_master_; }
    // Returns whether `member` has reported a confirmed entry that is still missing from this
    // ledger.
    bool is_missing_entries_of(const Member& member) const;
    // Returns whether this node or `voter` has found that their confirmed entries differ.
    bool has_different_history(const Voter& voter) const;
    // Returns the node that cannot be a candidate although its ledger is more recent than those of
    // all voters, or 0. This can happen after a restore or a rollback, and prevents any election.
    NodeId find_non_voter_ahead() const;
    // Returns a confirmed entry that the master appears to have, but whose content or outcome
    // differs there, if there is one.
    const EntryId& disputed_entry() const { return disputed_entry_; }
    // Returns whether list_diverged_nodes() may return any nodes. This is a cheap test.
    bool has_possible_divergence() const { return !unmatched_confirmed_positions_.empty(); }
    // Returns the nodes whose confirmed entries this node has found to differ from its own.
    std::vector<NodeId> list_diverged_nodes() const;
    // Returns a description of each voter in the view with another history, for the operator.
    std::vector<Reason> describe_other_histories() const;

    // Returns whether this ledger contains the master's entry at `previous`, so that `entries`
    // (possibly empty) can be appended after it. If this ledger has a different entry there,
    // handles the conflict.
    bool verify_previous_entry(const Position& previous, const std::vector<EntryPtr>& entries);
    // Returns whether appending the master's `entry` leaves all delivered outcomes unchanged. If it
    // does not, records that the histories have diverged.
    bool verify_outcomes_unchanged(const Entry& entry);
    // Returns whether this ledger contains `confirmed`, the last confirmed entry of a voter. If it
    // does not, records and logs that.
    bool verify_voter_history(const Header& header, const Position& confirmed);
    // Truncates the ledger from index `from`, where the master has a different entry whose epoch is
    // `master_entry_epoch`. Returns false and keeps the entries if truncation would be unsafe.
    bool truncate_conflict(Index from, Epoch master_entry_epoch);
    // Handles a conflict between the master's ledger and an entry that is confirmed here. The
    // ledgers differ at `index` or before it.
    void handle_confirmed_conflict(Index index);
    // If this node has diverged and a quorum has the master's history, requests an exit. The next
    // process moves this ledger to another directory and starts with an empty one.
    void maybe_quarantine_ledger();

    // Forgets a mismatch with the sender of `status` if that node has given up the entry.
    void handle_status(const Header& header, const Status& status);
    // Records the position of the master's EPOCH entry, which each heartbeat includes.
    void set_master_epoch_entry(const Position& position) { master_epoch_entry_ = position; }
    // Returns whether the next FETCH must start at the confirm index, and clears that request.
    bool take_refetch_request() { return std::exchange(needs_refetch_, false); }
    // Forgets everything that was learned about the previous master.
    void begin_epoch();

  private:
    // Returns the index of the delivered entry that `entry` cancels, or 0 if there is none.
    Index find_delivered_target(const Entry& entry) const;
    // Returns the index of a delivered entry whose CANCEL lies at or after `from`, or 0.
    Index find_outcome_depending_on(Index from) const;
    // Returns the index of a delivered entry whose outcome `entry` would change, or 0.
    Index find_outcome_changed_by(const Entry& entry) const;
    // Returns the last index that is known to be confirmed, here or by another host (rule R24).
    Index protected_index() const;
    // Sets disputed_entry() if the master lacks the last confirmed entry but cannot notice that.
    void dispute_hidden_loss(const Status& master);
    // Returns whether the master has all confirmed writes of this ledger, or has recorded their
    // loss.
    bool is_accounted_for_by(const Status& master) const;
    // Returns whether a quorum of the voters in this node's configuration has the master's history.
    bool has_quorum_adopted_master();
    // Returns whether `voter` is the master, or follows it and has the same history.
    bool shares_history_with_master(const Voter& voter) const;

    // Returns true if this ledger has no entries from the master's epoch, or if they begin with the
    // master's EPOCH entry. If they begin with a different entry, handles the conflict.
    bool verify_master_epoch();
    // Records that the master has the same entries as this node but a different outcome for the
    // entry at `index`.
    void handle_outcome_conflict(Index index);
    // Logs that the master has sent two different entries for `index`, and sends a STATUS from
    // which the master learns that it has been rolled back.
    void report_master_rollback(Index index);

    // Components that this class reads but does not modify.
    const Options& options_;
    const LossDetector& losses_;
    const Log& log_;
    const HardState& hard_state_;
    const Compaction& compaction_;
    const Follower& follower_;
    const OutcomeTracker& outcomes_;
    const ClusterView& view_;
    const PeerTable& peers_;
    const Reconfiguration& reconfiguration_;
    const MasterState& master_state_;
    // Components that this class modifies.
    UpdateBuilder& update_;
    Storage& storage_;
    ArbiterClient& arbiters_;
    StaleFlags& stale_;

    // The position of the master's EPOCH entry, or (0,0) until its first heartbeat arrives.
    Position master_epoch_entry_;
    // See has_diverged_from_master().
    bool has_diverged_from_master_ = false;
    // The lowest index that was passed to handle_confirmed_conflict(), or 0.
    Index conflict_index_;
    // See disputed_entry().
    EntryId disputed_entry_;
    // Whether the ledgers differ within one epoch. Comparing epochs then cannot locate the first
    // difference, so all unconfirmed entries must be fetched and compared.
    bool needs_refetch_ = false;
    // The last confirmed entry of each voter, if that entry was missing from this ledger.
    std::map<Member, Position> unmatched_confirmed_positions_;
};

}  // namespace assent::core
