// Changes the voters and arbiters (rule R9). The master follows corosync's nodelist and the
// configured arbiters automatically, and replaces a voter that has a new disk.
//
// Every change uses joint consensus (Raft paper, section 6). The master first appends a joint
// CONFIG, under which decisions need a quorum of both the old and the new voters. Once that is
// stored, it appends a CONFIG with only the new voters.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <optional>
#include <vector>

#include "consensus/core/components.h"
#include "consensus/core/quorum.h"
#include "consensus/core/reason.h"
#include "consensus/core/types.h"
#include "consensus/core/write_availability.h"

namespace assent::core {

class Reconfiguration {
  public:
    explicit Reconfiguration(const Components& components);

    // Returns whether this node is a voter in the newest configuration or in the one before it. A
    // node that has just been removed may still have to become master, because the CONFIG that
    // removes it may not be stored yet (Ongaro's thesis, section 4.2.2).
    bool is_current_or_previous_voter() const;
    // Returns whether a change that removes this node from the voters is complete and stored.
    bool is_self_removed() const;
    // Returns the changes that the master wants to make but cannot start yet, with the reasons.
    const std::vector<VoterChange>& blocked_changes() const { return blocked_changes_; }
    // Returns the change that has been appended but is not complete, if there is one.
    std::optional<VoterChange> describe_change_in_progress() const;

    // Proposes the next CONFIG entry if a change is needed and possible. Call only on the master.
    // The check runs at most once per heartbeat interval.
    void maybe_propose_config();
    // Resets all state.
    void end_mastership();

  private:
    // Returns whether a quorum has stored both the EPOCH entry and the newest CONFIG.
    bool is_config_stored() const;
    // Returns whether `voter_set` has enough healthy voters to decide writes.
    bool can_decide_writes(const VoterSet& voter_set) const;
    // Returns whether the new arbiters of a joint configuration are ready to work without the old
    // ones.
    bool are_new_arbiters_ready() const;
    // Returns whether an incomplete joint configuration should be reverted to its old voter set.
    bool should_revert_joint_config() const;
    // Returns why `candidate` cannot become a voter yet, or an empty reason. `is_replacement` is
    // true if the candidate replaces an earlier ledger on the same node.
    Reason explain_not_ready(const Voter& candidate, bool is_replacement) const;
    // Returns a reason that names a node with a different nodelist, or an empty reason.
    Reason explain_nodelist_mismatch() const;
    // Returns a reason that names the arbiters to wait for, or an empty reason.
    Reason explain_missing_arbiters(const Arbitration& arbitration) const;
    // Returns the configured arbiters and the number of votes that they should have, given
    // `voters`.
    Arbitration desired_arbitration(const std::vector<Voter>& voters) const;
    // Returns the configuration that should follow the current joint configuration, or the joint
    // configuration itself if it cannot be left yet.
    Config plan_joint_config_exit() const;

    // Returns the joint configuration for the next change, or the current configuration if there is
    // nothing to do yet. Adds the changes that must wait to `blocked_changes_`.
    Config plan_next_change();
    // Returns the voters that the next configuration should have according to the nodelist, sorted
    // by node ID. Adds the changes that must wait to `blocked_changes_`.
    std::vector<Voter> plan_voters();

    // Components that this class reads but does not modify.
    const Options& options_;
    const Context& context_;
    const Log& log_;
    const HardState& hard_state_;
    const ProgressTracker& progress_;
    const OutcomeTracker& outcomes_;
    const Heartbeats& heartbeats_;
    const ClusterView& view_;
    const PeerTable& peers_;
    const ArbiterClient& arbiters_;
    const VoterHealth& voter_health_;
    const MasterState& master_state_;
    // Components that this class modifies.
    UpdateBuilder& update_;
    Proposer& proposer_;
    InSyncTracker& in_sync_;

    // When maybe_propose_config() next checks for changes.
    int64_t next_check_us_ = 0;
    // See blocked_changes().
    std::vector<VoterChange> blocked_changes_;
};

}  // namespace assent::core
