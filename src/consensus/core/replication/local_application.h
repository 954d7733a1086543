// Tracks the application on this node: its health, the entries that it has accepted or rejected,
// and the entries that it has applied (rule R5).
//
// Unlike a Raft state machine, the application takes part in the decision. It is asked to prepare
// each write, and the write is confirmed only if the applications of a quorum accept it.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "consensus/core/components.h"
#include "consensus/core/event.h"
#include "consensus/core/options.h"
#include "consensus/core/replication/prepare_log.h"
#include "consensus/core/types.h"
#include "consensus/core/update.h"

namespace assent::core {

class LocalApplication {
  public:
    // `accepted_index` is the accepted index that was found on disk.
    LocalApplication(const Components& components, Index accepted_index);

    // Returns the application's health.
    AppState state() const { return state_; }
    // Returns whether the application responds to prepare requests, even if it rejects them.
    bool is_responsive() const { return can_accept_writes(state_); }
    // Returns the progress of the snapshot that the application is receiving, if any.
    const LoadProgress& snapshot_progress() const { return snapshot_progress_; }
    // Returns how many times an application has attached since the process started.
    uint64_t attach_count() const { return attach_count_; }
    // Returns the index up to which all entries are accepted. This may not be durable yet.
    Index accepted_index() const { return accepted_index_; }
    // Returns the index up to which the application has applied the entries.
    Index applied_index() const { return applied_index_; }
    // Returns the last index that has been removed from the beginning of the ledger, or 0.
    Index compacted_index() const { return compacted_index_; }
    // Returns whether the application needs a snapshot because the ledger no longer has the next
    // entry that it must apply.
    bool needs_snapshot() const { return applied_index_ < compacted_index_; }
    // Returns whether appended entries currently count as accepted without a prepare request. That
    // is the case for a built-in application that is responsive and not too far behind.
    bool is_accepting_implicitly() const;
    // Returns the application's message for each undecided entry that it has rejected.
    const std::map<Index, std::string>& rejected() const { return prepare_log_.rejected(); }
    // Returns the rejections that may be reported to the master, lowest index first and at most
    // kMaxRejections of them.
    std::vector<Rejection> reportable_rejections() const;
    // Returns when rejected entries will next be prepared again, or kNever.
    int64_t next_deadline_us() const { return retry_at_us_; }

    // Records that the ledger on disk begins at index `first`.
    void set_first_ledger_index(Index first) { compacted_index_ = prior(first); }
    // Records a change in the application's health.
    void handle_state_change(AppState state);
    // Records the progress of an incoming snapshot, which other nodes display.
    void handle_snapshot_progress(const LoadProgress& progress);
    // Records the application's responses to prepare requests.
    void handle_prepare_results(const event::PrepareResults& results);
    // Handles a new or restarted application, and prepares all undelivered writes again.
    void handle_attached(const event::ApplicationAttached& attached);
    // Records that the application has applied the entries up to and including `upto`.
    void handle_applied(Index upto);

    // Advances the accepted index over the consecutive entries that are accepted or need no
    // acceptance.
    void advance_accepted_index();
    // Prepares the rejected entries again once per master timeout, because the reason for a
    // rejection may be temporary.
    void retry_rejected_entries();
    // Leaves the `rejecting` state if the application has not rejected a write for a long time.
    void expire_rejection_streak();
    // Forgets the responses for the entries from index `from` onwards, and withdraws those entries
    // from the application.
    void truncate_from(Index from);
    // Restarts from a compaction point at `index`, after which the application needs a snapshot.
    void reset_to(Index index);

  private:
    // Counts consecutive rejections and switches between the `healthy` and `rejecting` states.
    void update_rejection_streak(bool has_accepted, size_t rejections);

    // Components that this class reads but does not modify.
    const Options& options_;
    const Context& context_;
    const Log& log_;
    const Storage& storage_;
    // Components that this class modifies.
    UpdateBuilder& update_;
    OutcomeTracker& outcomes_;
    StaleFlags& stale_;

    // These fields are documented at their accessors.
    AppState state_ = AppState::healthy;
    LoadProgress snapshot_progress_;
    uint64_t attach_count_ = 0;
    Index accepted_index_;
    Index applied_index_;
    Index compacted_index_;

    // The responses for the entries above the accepted index.
    PrepareLog prepare_log_;
    // When the rejected entries will next be prepared again.
    int64_t retry_at_us_ = kNever;
    // The number of rejections since the last acceptance.
    size_t rejection_streak_ = 0;
    // When the application last rejected an entry.
    int64_t last_rejection_us_ = 0;
};

}  // namespace assent::core
