// Decides whether this ledger can be trusted. Raft assumes that stable storage never loses a synced
// write, but a disk can be damaged or reverted, and a running machine can be reverted together with
// its memory. Other hosts remember what such a node has forgotten.
//
// LedgerTrust receives that evidence and answers questions. It saves its conclusions in the hard
// state, and it can request an exit. It changes no other component, so its callers act on the
// answers. The rules of doc/internals/protocol.md are implemented in these files:
//
//   rollback.cc     R15 and R23: this node may have forgotten votes and acknowledgements
//   divergence.cc   R16: another ledger contradicts entries that are confirmed here
//   loss.cc         R24: this ledger lacks confirmed entries
#pragma once

#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "consensus/core/arbiters/arbiter_record.h"
#include "consensus/core/components.h"
#include "consensus/core/log_line.h"
#include "consensus/core/message.h"
#include "consensus/core/recovered_ledger.h"
#include "consensus/core/storage/log.h"

namespace assent::core {

// The consequences of new evidence for this node's role. Election::enforce() applies them.
struct [[nodiscard]] Verdict {
    // A rollback has just been detected, so the votes of this process are invalid.
    bool voids_votes = false;
    // This node must be neither master nor a candidate.
    bool must_resign = false;
    // This node must not act in a lower epoch.
    Epoch min_ballot{};
    // The reason for `must_resign` or `min_ballot`.
    LogText cause{};
};

class LedgerTrust {
  public:
    // Remembers the ballot and the ledger that were found on disk.
    LedgerTrust(const Components& components, const RecoveredLedger& recovered);

    // Questions about elections and acknowledgements

    // Returns why this node must refuse the candidate, or an empty text.
    LogText find_objection(const VoteRequest& request) const;
    bool can_campaign() const;
    // Returns whether a peer or an arbiter may still report a rollback. Until then, this node
    // neither votes nor campaigns.
    bool is_check_pending() const;
    // Returns the latest time at which is_check_pending() becomes false. It can be kNever.
    int64_t check_deadline_us() const;
    // Returns whether `node` has checked this process for a rollback, or is the local node.
    bool is_checked_by(NodeId node) const;
    // Returns whether this node has booted, and must not acknowledge entries or heartbeats either.
    bool is_silent() const;
    // Returns whether this process exits after its next sync, and must ignore all messages.
    bool is_exiting() const { return bool(exit_message_); }
    // Explains for whom this node waits after a boot, or returns an empty reason.
    Reason explain_wait() const;
    // Returns false if this node is known to remember every entry that it has accepted.
    bool may_have_forgotten_acceptances() const;
    // Returns whether the node `absent` has been unreachable for the whole wait since the voter
    // `booted` has started. Always false if that voter is known to have lost data.
    bool has_wait_expired(const Voter& booted, NodeId absent) const;

    // Questions about the ledger's contents

    // Returns the last entry of this ledger that is known to be confirmed. EPOCH entries are
    // skipped, because a history that has only added such entries can be abandoned without a loss.
    EntryId confirmed() const;
    // Returns whether some host has seen the write at `index` decided, and no LOSS entry names it.
    bool is_known_as_decided(Index index) const;
    // Returns a confirmed entry that this ledger lacks and has not given up, if there is one.
    EntryId missing() const;
    // Explains why missing() keeps this node from becoming master. Requires such an entry.
    Reason explain_missing() const;
    // Returns the entries that this node has given up, and whose loss it must record as master.
    std::vector<Loss> list_unrecorded_losses() const;
    // Returns whether a forced recovery has continued `cluster` without its confirmed `entry`, and
    // no LOSS entry names that entry yet.
    bool has_recovery_lost(const ClusterId& cluster, const EntryId& entry) const;
    // Describes this ledger with all losses, including those that are not recorded yet.
    LedgerOutline make_outline() const;
    // Adds this ledger's outline and the evidence for other nodes to a STATUS.
    void describe_ledger(Status& status) const;
    // Returns the index of the last entry that was on disk at startup.
    Index last_index_at_start() const { return log_at_start_.last_index(); }
    // Returns the state with which the next process starts after ExitKind::rejoin.
    NodeState make_rejoin_state(Epoch highest_known_epoch) const;

    // Questions about other histories

    // Returns whether the current master's ledger contradicts entries that are confirmed here.
    bool has_diverged_from_master() const { return comparison_.has_diverged; }
    // Returns whether the vote of `voter_id` has named a confirmed entry that this ledger still
    // lacks.
    bool is_missing_entries_of(const VoterId& voter_id) const;
    // Returns whether this node or `voter` has found that their confirmed entries differ.
    bool has_different_history(const Voter& voter) const;
    // Returns the nodes whose confirmed entries this node has found to differ from its own.
    std::vector<NodeId> list_diverged_nodes() const;
    // Returns a description of each voter in the view with another history, for the operator.
    std::vector<Reason> describe_other_histories() const;

    // Evidence. Each verify function records a contradiction, and then returns false.

    // Compares this node's state with the sender's, and with what the sender remembers about it.
    Verdict handle_status(const Header& header, const Status& status);
    // `is_in_config` is false if this node's configuration does not include the arbiter.
    Verdict handle_arbiter_record(const std::string& address, const ArbiterRecord& record,
                                  bool is_in_config);
    // Starts waiting for the nodes that join the view. Call it before the view is updated.
    void handle_view(const std::vector<NodeId>& online_nodes);
    // Records the position of the master's EPOCH entry, which each heartbeat includes.
    void set_master_epoch_entry(const Position& position) { comparison_.epoch_entry = position; }
    // Verifies that this master has the entry that `follower` has acknowledged.
    bool verify_ack(NodeId follower, const Position& acknowledged);
    // Verifies that this candidate has `confirmed`, the last confirmed entry of a voter.
    bool verify_voter_history(const Header& header, const Position& confirmed);
    // Verifies that this ledger has the master's entry at `previous`, so that `entries` (possibly
    // empty) can follow it. The result is also false if this ledger is merely too short.
    bool verify_previous_entry(const Position& previous, const std::vector<EntryPtr>& entries);
    // Verifies that the entries from index `from`, where the master differs, are undecided.
    bool verify_truncation(Index from);
    // Verifies that appending the master's `entry` leaves all delivered outcomes unchanged.
    bool verify_outcomes_unchanged(const Entry& entry);
    // Verifies that the history of the master's compaction point has all confirmed entries of this
    // ledger, or that this ledger has the point.
    bool verify_compaction_point(const CompactionPoint& point);
    // Returns whether the next FETCH must start at the confirm index, and clears that request.
    bool take_refetch_request() { return std::exchange(comparison_.needs_refetch, false); }
    // Records or withdraws an operator's consent to lose the entries that are missing now.
    void set_loss_accepted(bool is_accepted);
    // Gives up the forgotten outcome of the write at `index`, as an operator has asked this master.
    void give_up_outcome(Index index) {
        add_evidence({.entry = find_last_write(index), .is_disputed = true});
    }

    // The course of a step

    void start();
    // Judges the evidence. Call it in every step.
    Verdict review();
    // Updates the hard state. Call it after that verdict is enforced, before the persist request.
    void save_conclusions();
    // Requests a quarantine if this node has diverged and a quorum has the master's history.
    // Returns whether that decision needs current records from the arbiters.
    bool maybe_quarantine_ledger();
    // Forgets everything that was learned about the previous master.
    void begin_epoch() { comparison_ = {}; }
    // Ends all doubts, because a forced recovery has made this ledger authoritative.
    void reset_for_new_cluster();

  private:
    // One peer's reports about this process.
    struct Witness {
        // The end of the peer's ledger when it first checked this process for a rollback.
        std::optional<Position> first_last;
        int64_t last_report_us = 0;
        // Whether the last report preceded the detection of a rollback. A machine that is resumed
        // with its memory has such reports from before its snapshot.
        bool may_be_outdated = false;
        // The period during which the peer has kept dropping this process's messages.
        std::optional<int64_t> first_drop_us;
        int64_t last_drop_us = 0;
    };
    // A confirmed entry that this ledger lacks.
    struct Evidence {
        EntryId entry;
        // The node that has the entry, or 0 if it is unknown.
        NodeId holder{};
        // The holder lacks a confirmed entry of this ledger in turn.
        bool is_forked = false;
        // The source has a more recent configuration, so this node's quorum proves nothing.
        bool outranks_this_node = false;
        // This ledger appears to have the entry, but its content or its outcome differs.
        bool is_disputed = false;
        bool is_accepted_by_operator = false;
    };
    // How this ledger compares with that of the current master.
    struct Comparison {
        // The master's EPOCH entry, or (0,0) until its first heartbeat arrives.
        Position epoch_entry;
        bool has_diverged = false;
        // The lowest index that was passed to handle_confirmed_conflict(), or 0.
        Index conflict_index;
        // A confirmed entry whose loss the master cannot notice by itself.
        EntryId disputed_entry;
        // The ledgers differ within one epoch. Comparing epochs then cannot locate the first
        // difference, so all unconfirmed entries must be fetched and compared.
        bool needs_refetch = false;
    };

    // rollback.cc
    int64_t silent_until_us() const;
    std::vector<NodeId> list_other_voters() const;
    std::vector<NodeId> list_awaited_nodes() const;
    bool is_most_recent_of_all(Position candidate_last) const;
    std::vector<NodeId> list_nodes_ahead_of(Position candidate_last) const;
    bool is_possible_master(NodeId node, const Status& status) const;
    bool is_ahead_of_startup_state(const ReportedProgress& reported) const;
    LogText find_live_rollback_evidence(const Status& status,
                                        const ReportedProgress& reported) const;
    std::optional<Index> recovery_target() const;
    Verdict check_observations(NodeId sender, const Status& status);
    Verdict handle_later_incarnation(NodeId peer, Incarnation later);
    Verdict mark_rolled_back(const LogText& cause);
    void check_dropped_messages(NodeId sender, const Status& status);
    void exit_after_live_rollback(NodeId peer, const LogText& evidence);
    void announce_silence();
    void maybe_finish_recovery();
    void mark_caught_up();

    // divergence.cc
    Index find_delivered_target(const Entry& entry) const;
    Index find_outcome_depending_on(Index from) const;
    Index find_outcome_changed_by(const Entry& entry) const;
    Index protected_index() const;
    bool is_accounted_for_by(const Status& master) const;
    bool shares_history_with_master(const Voter& voter) const;
    bool has_same_epoch_starts(const CompactionPoint& point) const;
    bool has_same_writes(const CompactionPoint& point) const;
    bool verify_master_epoch();
    void handle_confirmed_conflict(Index index);
    void handle_outcome_conflict(Index index);
    void report_master_rollback(Index index);
    void save_contested_write();
    void dispute_hidden_loss(const Status& master);

    // loss.cc
    EntryId find_last_write(Index index) const;
    bool contains(const EntryId& entry) const;
    bool is_recorded_as_lost(const EntryId& entry) const;
    bool is_given_up(const Evidence& evidence) const;
    bool is_missing(const Evidence& evidence) const;
    const Evidence* find_missing() const;
    bool has_confirmed_entries(const LedgerOutline& candidate) const;
    bool has_forked_from(const Status& status) const;
    bool is_outranked_by(NodeId node, const Status& status) const;
    bool is_obstructing_holder(const Evidence& evidence) const;
    LedgerOutline make_outline_with_losses(Index last_loss) const;
    void collect_evidence(const Header& header, const Status& status);
    void add_evidence(Evidence evidence);
    void discard_settled_evidence();
    void save_missing_entry(const EntryId& entry);
    void save_confirmed_entry();

    // Components that this class reads but does not modify.
    const Options& options_;
    const Context& context_;
    const Log& log_;
    const Durability& durability_;
    const Storage& storage_;
    const Compaction& compaction_;
    const Follower& follower_;
    const OutcomeTracker& outcomes_;
    const MasterState& master_state_;
    const ClusterView& view_;
    const PeerTable& peers_;
    const ArbiterClient& arbiters_;
    // The outputs.
    UpdateBuilder& update_;
    HardState& hard_state_;
    StaleFlags& stale_;

    // The ledger's epochs and last position, the ballot and the accepted index, all as of startup.
    const Log log_at_start_;
    const Epoch ballot_at_start_;
    const Index accepted_index_at_start_;

    std::map<NodeId, Witness> witnesses_;
    // When this node first was in the view. No voter can report before that.
    std::optional<int64_t> joined_us_;
    // The deadlines for the peers' rollback checks and for the arbiters' records.
    int64_t peer_deadline_us_ = 0;
    int64_t arbiter_deadline_us_ = 0;
    // A master has proved its quorum without this node since this process started.
    bool is_vouched_for_ = false;
    // The result of is_silent() in the previous step.
    bool was_silent_ = false;
    // The highest incarnation of this ledger that was lost in a rollback, or 0.
    Incarnation replaced_incarnation_;
    // The highest ballot, and the durable index in it, that earlier processes have reported.
    std::pair<Epoch, Index> durable_before_restart_;
    // The last epoch in which this process caught up with a master, or 0. Losses from that epoch
    // and earlier ones have been repaired.
    Epoch caught_up_epoch_;
    // Set once a peer has proved that this process was rolled back while it was running.
    LogText exit_message_;

    Comparison comparison_;
    // The confirmed entries after this position may exist only here, because this node confirmed
    // them alone.
    Position last_shared_;
    // The last confirmed entry of each voter, if that entry was missing from this ledger.
    std::map<VoterId, Position> unmatched_confirmed_positions_;

    // At most one element per epoch of each history.
    std::vector<Evidence> evidence_;
    // The last entry of this ledger whose confirmation another host or an earlier process has seen.
    EntryId witnessed_;
    // The missing entry that was last logged.
    EntryId logged_missing_;
    // The result of confirmed() when it was last sampled, and the time of its last change.
    EntryId sampled_confirmed_;
    int64_t confirmed_us_ = 0;
};

}  // namespace assent::core
