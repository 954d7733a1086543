// Maintains the in-sync set on the master of a group with arbiters (rule R14).
//
// The in-sync set consists of voters that have every confirmed entry. Once the arbiters have
// recorded it, its voters together form a quorum even if they are not a majority. That is safe
// because the arbiters then vote only for a candidate that has the vote of an in-sync voter or a
// ledger from a later epoch (rule R13). An in-sync voter that delays writes for half the master
// timeout is removed.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <deque>
#include <map>
#include <set>
#include <vector>

#include "consensus/core/arbiters/arbiter_record.h"
#include "consensus/core/components.h"
#include "consensus/core/event.h"
#include "consensus/core/quorum.h"
#include "consensus/core/types.h"

namespace assent::core {

class InSyncTracker {
  public:
    // A set that has been sent to the arbiters.
    struct ProposedSet {
        InSyncSet set;
        // The arbiters that have acknowledged it.
        std::set<ArbiterId> recorded_by;
        int64_t proposed_at_us = 0;
    };

    explicit InSyncTracker(const Components& components);

    // Returns the rule for decisions: a majority of the voters, or all of required_voters(). The
    // result is valid until the configuration or the set changes.
    QuorumRule quorum() const;
    // Returns the nodes that together form a quorum, sorted. The list is empty if no in-sync set is
    // in effect.
    const std::vector<VoterId>& required_voters() const { return required_voters_; }
    // Returns the nodes that are about to join the in-sync set. All decisions wait for these nodes
    // so that they can catch up.
    const std::vector<VoterId>& joining_voters() const { return joining_voters_; }
    // Returns the last set that the arbiters have recorded, followed by any newer set that is still
    // pending. Until the first set of the epoch is recorded, the result contains only that first
    // set.
    const std::deque<ProposedSet>& proposed_sets() const { return proposed_sets_; }
    // Returns whether each proposed set has an in-sync voter in the view other than this node, so
    // that the arbiters could elect a successor without this node's vote.
    bool has_other_voter_in_view() const;
    // Returns when a follower will count as silent unless it responds, or kNever. The master must
    // call review() at that time, because after a cut link, the follower bids only 100 ms later.
    int64_t next_deadline_us() const;

    // Reviews the set, and sends a changed set to the arbiters. Call only on the
    // master. The review runs four times per heartbeat interval at most, and at next_deadline_us().
    void review();
    // Makes the next call of review() run regardless of the interval.
    void schedule_review() { next_review_us_ = 0; }
    // Handles an arbiter's `response` to `request`. Steps down if the arbiters now support another
    // master. Call only on the master.
    void handle_arbiter_response(ArbiterId id, const ArbiterRequest& request,
                                 const event::ArbiterResponse& response);
    // Suspends the set if the new configuration has arbiters that have not recorded it.
    void handle_config_changed();
    // Forgets the delays and exclusions of `node`, because it is new or has a new ledger.
    void forget_node(NodeId node) { timings_.erase(node); }
    // Resets all state.
    void end_mastership();

  private:
    // Tracks how quickly a node accepts entries and when it was last excluded from the set.
    struct NodeTiming {
        // The index that the node must accept next, and when that target was set.
        Index target_index;
        int64_t target_set_at_us = 0;
        // When the node was last excluded (0 if never), and how long it must wait after that before
        // it can be readmitted.
        int64_t excluded_at_us = 0;
        int64_t backoff_us = 0;
    };

    // Returns whether a majority of the arbiters has recorded `proposed`.
    bool is_recorded(const ProposedSet& proposed) const;
    // Returns whether the arbiter `id` has yet to record the newest set, or waits for that set
    // after a start (rule R23). Any other request to such an arbiter would displace the set.
    bool needs_newest_set(ArbiterId id) const;
    // Returns whether `voter_ids` omits a voter that the newest set contains. Before the first set
    // of an epoch, every voter is treated as in sync.
    bool is_exclusion(const std::vector<VoterId>& voter_ids) const;
    // Returns whether this master may replace the set that the arbiters recorded for its
    // predecessor.
    bool can_propose_sets() const;
    // Returns whether `voter` has stored and accepted all entries that an in-sync voter must have.
    // A voter outside the newest set must also have seen the master's ring.
    bool is_caught_up(const Voter& voter) const;
    // Returns whether `voter` is responding and does not need a snapshot. The speed of its
    // application is not considered.
    bool is_alive(const Voter& voter) const;
    // Returns the earliest future time at which a follower stops counting as alive, or kNever.
    int64_t find_next_silence_us() const;
    // Returns whether `voter` is silent or has delayed a write for half the master timeout.
    bool is_delaying_writes(const Voter& voter) const;
    // Returns whether `voter`, which is not in the set yet, responds quickly enough to join the
    // set.
    bool should_admit(const Voter& voter) const;
    // Returns whether `voter_ids` and the arbiters together have a majority of the votes.
    bool is_large_enough(const std::vector<VoterId>& voter_ids) const;
    // Returns whether the arbiter `id`, judging by its record, still accepts sets from this master.
    bool does_arbiter_accept_sets(ArbiterId id) const;

    // Sets a new target for each node that has reached its previous one.
    void update_targets();
    // Records the exclusion of `node`, and lengthens its backoff if it was excluded recently.
    void record_exclusion(NodeId node);
    // Returns the voters of the next set, or none if no set can be proposed now. Also records
    // exclusions and updates `joining_voters_`, which must catch up before the set is proposed.
    std::vector<VoterId> choose_voters();
    // Adds a new set to `proposed_sets_` if the voters should change. Returns true if that set
    // has to wait for the arbiters to approve a bid.
    bool maybe_propose_set();
    // Restores the previous voters if a pending set excludes nodes that have since recovered.
    void maybe_withdraw_exclusion();
    // Adds a set with these voters to `proposed_sets_`.
    void propose_set(std::vector<VoterId> voter_ids);
    // Sends the newest set to the arbiters that have not recorded it.
    void send_newest_set();
    // Discards superseded sets and recomputes `required_voters_`.
    void update_required_voters();

    // Components that this class reads but does not modify.
    const Options& options_;
    const Context& context_;
    const Log& log_;
    const HardState& hard_state_;
    const Storage& storage_;
    const Canceller& canceller_;
    const OutcomeTracker& outcomes_;
    const LocalApplication& application_;
    const Election& election_;
    const Heartbeats& heartbeats_;
    const ClusterView& view_;
    const PeerTable& peers_;
    const MasterState& master_state_;
    // Components that this class modifies.
    UpdateBuilder& update_;
    ProgressTracker& progress_;
    Mastership& mastership_;
    ArbiterClient& arbiters_;

    // These fields are documented at their accessors.
    std::deque<ProposedSet> proposed_sets_;
    std::vector<VoterId> required_voters_;
    std::vector<VoterId> joining_voters_;
    // The timing data of each node in this epoch.
    std::map<NodeId, NodeTiming> timings_;
    // When the last review ran, and when the next one is due.
    int64_t last_review_us_ = 0;
    int64_t next_review_us_ = 0;
    // The result of find_next_silence_us() at the last review.
    int64_t next_silence_us_ = 0;
};

}  // namespace assent::core
