#pragma once

#include <map>
#include <optional>
#include <vector>

#include "consensus/core/components.h"
#include "consensus/core/message.h"

namespace assent::core {

// Keeps a node that has booted from relying on its disk before the other voters have had the
// chance to contradict it (rule R23).
//
// A disk can be reverted or damaged while its host is off, and the peers that remember the node's
// promises may have restarted too (compare rule R15). The node therefore assumes that it has
// forgotten something. It takes part in no quorum until it knows the ballots and ledgers of all
// voters, as in the recovery protocol of Viewstamped Replication, or until the wait expires.
//
// Rule numbers refer to doc/internals/protocol.md.
class StartupWait {
  public:
    explicit StartupWait(const Components& components);

    // Returns whether this node must not vote, campaign, acknowledge or respond to heartbeats.
    bool is_silent() const;
    // Returns when the silence ends unless more voters report, or kNever. The result is 0 or in the
    // past if the node is not silent.
    int64_t silent_until_us() const;
    // Returns the voters and the voting nodes of the nodelist that have not reported yet.
    std::vector<NodeId> list_awaited_nodes() const;
    // Returns whether a candidate whose ledger ends at `candidate_last` has every entry that this
    // node may have acknowledged and forgotten.
    bool can_vote_for(Position candidate_last) const;
    // Returns whether the node `absent` has been unreachable for the whole wait since the voter
    // `booted` has started. Always false if that voter is known to have lost data.
    bool has_given_up(const Voter& booted, NodeId absent) const;

    // Records a STATUS, after RollbackDetector has checked it. May raise the ballot.
    void handle_status(const Header& header, const Status& status);
    // Starts the timer once this node has joined corosync's view, and announces the end of the
    // silence. Call it in every step.
    void refresh();
    // Trusts the disk from now on, because this node has caught up or has created a cluster.
    void finish();

  private:
    // What a node's ledger contained when that node had first seen this incarnation.
    struct Report {
        Position last;
        // When the node's latest STATUS arrived.
        int64_t refreshed_us = 0;
    };

    // Returns the time at which a wait of `wait_us` that began at `start_us` ends, or kNever.
    static int64_t add_wait(int64_t start_us, int64_t wait_us);
    // Returns the other voters and the other voting nodes of the nodelist.
    std::vector<NodeId> list_witnesses() const;
    // Returns whether the ledger of `node` could be the one with which the group continues.
    bool is_possible_master(NodeId node, const Status& status) const;

    // Components that this class reads but does not modify.
    const Options& options_;
    const Context& context_;
    const Log& log_;
    const ClusterView& view_;
    const PeerTable& peers_;
    const LossDetector& losses_;

    // Components that this class modifies.
    UpdateBuilder& update_;
    HardState& hard_state_;
    Election& election_;
    StaleFlags& stale_;

    // When this node first was a member of the view. No voter can report before that.
    std::optional<int64_t> started_us_;
    std::map<NodeId, Report> reports_;
    // A master has proved its quorum without this node since this process started.
    bool is_vouched_for_ = false;
    // The result of is_silent() at the last call of refresh().
    bool was_silent_ = false;
};

}  // namespace assent::core
