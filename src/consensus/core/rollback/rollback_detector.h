// Detects that this node's ledger has been rolled back, for example by restoring a backup or a
// virtual machine snapshot, and restricts the node until it has caught up (rule R15).
//
// Raft assumes that stable storage never loses a synced write. A rolled-back node violates that
// assumption without knowing it, because it has forgotten votes and acknowledgements on which
// others rely. Its peers and the arbiters remember what it reported, so after starting, a node
// waits briefly for their records. If those show more progress than it has on disk, it marks itself
// as rolled back. If the running process itself has been rolled back, it exits.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "consensus/core/arbiters/arbiter_record.h"
#include "consensus/core/components.h"
#include "consensus/core/log_line.h"
#include "consensus/core/message.h"
#include "consensus/core/recovered_ledger.h"
#include "consensus/core/storage/log.h"
#include "consensus/core/types.h"

namespace assent::core {

class RollbackDetector {
  public:
    // Remembers the ballot and the ledger that were found on disk.
    RollbackDetector(const Components& components, const RecoveredLedger& recovered);

    // Returns whether a peer or an arbiter may still report a rollback. Until then, this node
    // neither votes nor campaigns. This includes the wait after a boot (rule R23).
    bool is_check_pending() const;
    // Returns the latest time at which is_check_pending() becomes false. The result is 0 or in the
    // past if no check is pending.
    int64_t check_deadline_us() const;
    // Returns whether `node` has checked this incarnation for a rollback. Always true for the local
    // node.
    bool is_checked_by(NodeId node) const { return checked_by_.contains(node); }
    // Returns false if this node is known to remember every entry that it has accepted.
    bool may_have_forgotten_acceptances() const;
    // Returns whether the rollback rules allow a vote for a candidate whose ledger ends at
    // `candidate_last`. Always true if this node is not marked as rolled back.
    bool can_vote_for(Position candidate_last) const;
    // Returns the index of the last entry that was on disk at startup.
    Index last_index_at_start() const { return log_at_start_.last_index(); }
    // Returns the highest incarnation of this ledger that was lost in a rollback, or 0 if none.
    Incarnation replaced_incarnation() const { return replaced_incarnation_; }

    // Starts waiting for the arbiters' records.
    void start();
    // Starts waiting for a rollback check from each node in `new_members` that is joining the view
    // and has not checked this node yet. Call this before the view is updated.
    void expect_checks_from(const std::vector<NodeId>& new_members);
    // Compares this node's state with what the sender of `status` remembers about it. May mark the
    // node as rolled back, raise its ballot, or request an exit.
    void check_peer_status(const Header& header, const Status& status);
    // Marks this node as rolled back if it is a member of `set` but has never seen the set's epoch.
    void check_arbiter_record(const std::string& address, const InSyncSet& set);
    // Requests an exit, because `peer` has proved that this process was rolled back while it was
    // running. The state in memory cannot be trusted, but the next process goes through the normal
    // rollback check.
    void exit_after_live_rollback(NodeId peer, const LogText& evidence);
    // Clears the rolled-back mark once this node has caught up with the current master.
    void maybe_finish_recovery();
    // Forgets the recovery target of the previous epoch.
    void begin_epoch() { durable_index_before_restart_ = Index(); }
    // Clears the rolled-back mark after a forced recovery, which makes this ledger authoritative.
    void reset_for_new_cluster();

  private:
    // A period during which a peer has repeatedly reported that it is dropping this process's
    // messages.
    struct DropPeriod {
        int64_t first_us;
        int64_t last_us;
    };

    // Returns the index up to which entries must be durable and confirmed on this node before it
    // counts as caught up, or nothing if that index is not known yet.
    std::optional<Index> recovery_target() const;
    // Returns the evidence in `status` that the running process was rolled back, or an empty cause
    // if there is none. `reported` is the progress that the sender has received from this process.
    LogText find_live_rollback_evidence(const Status& status,
                                        const ReportedProgress& reported) const;
    // Returns whether earlier incarnations reported more progress than was on disk at startup.
    bool is_ahead_of_startup_state(const ReportedProgress& reported) const;

    // Requests an exit if the sender of `status` has been dropping this process's messages for too
    // long.
    void check_dropped_messages(NodeId sender, const Status& status);
    // Handles a report from `peer` that it has seen incarnation `later` of this ledger, which is
    // newer than the running incarnation.
    void handle_later_incarnation(NodeId peer, Incarnation later);
    // Durably marks this node as rolled back, and abandons any campaign or unestablished mastership
    // that it began before the rollback was detected.
    void mark_rolled_back(const LogText& cause);

    // Components that this class reads but does not modify.
    const Options& options_;
    const Context& context_;
    const Log& log_;
    const Follower& follower_;
    const OutcomeTracker& outcomes_;
    const ClusterView& view_;
    const PeerTable& peers_;
    const ArbiterClient& arbiters_;
    const MasterState& master_state_;
    // Components that this class modifies.
    UpdateBuilder& update_;
    Outbox& outbox_;
    HardState& hard_state_;
    Storage& storage_;
    Election& election_;
    Mastership& mastership_;
    StartupWait& startup_wait_;
    LossDetector& losses_;
    StaleFlags& stale_;

    // The ledger's epochs and last position, the ballot and the accepted index, all as of startup.
    const Log log_at_start_;
    const Epoch ballot_at_start_;
    const Index accepted_index_at_start_;
    // The nodes that have checked this incarnation for a rollback, including this node.
    std::set<NodeId> checked_by_;
    // The deadlines for the peers' rollback checks and for the arbiters' records.
    int64_t peer_deadline_us_ = 0;
    int64_t arbiter_deadline_us_ = 0;
    // See replaced_incarnation().
    Incarnation replaced_incarnation_;
    // The current drop period of each peer that has reported one.
    std::map<NodeId, DropPeriod> drop_periods_;
    // The last epoch in which this process caught up with a master, or 0 if it has not yet. Losses
    // from that epoch and earlier ones have been repaired.
    Epoch caught_up_epoch_;
    // The highest index that this node reported as durable in this epoch before it restarted,
    // according to its peers. Recovery is not complete until the ledger reaches it again.
    Index durable_index_before_restart_;
};

}  // namespace assent::core
