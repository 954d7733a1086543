// Assesses which voters can currently take part in elections and writes, and whether they are
// enough for a quorum. The results are used to refuse requests early and to explain outages. They
// are estimates, and safety does not depend on them.
#pragma once

#include <functional>
#include <vector>

#include "consensus/core/components.h"
#include "consensus/core/reason.h"
#include "consensus/core/types.h"

namespace assent::core {

class VoterHealth {
  public:
    // Selects voters.
    using VoterFilter = std::function<bool(const Voter&)>;

    explicit VoterHealth(const Components& components);

    // Returns the problem that prevents `voter` from accepting a new write, or ProblemKind::none.
    // Only the master can detect that a voter is lagging or is rejecting a write.
    ProblemKind diagnose(const Voter& voter) const;
    // Returns a NodeProblem for `node`. If `problem` concerns the application, the result includes
    // the application's state.
    NodeProblem describe_problem(NodeId node, ProblemKind problem) const;
    // Returns the problem of each voter that has one.
    std::vector<NodeProblem> list_problems() const;

    // Returns whether the voters that `filter` selects could confirm writes or elect a master,
    // counting the expected votes of the connected arbiters.
    bool can_form_quorum(const VoterFilter& filter) const;
    // Returns whether `voter` is present and can be expected to vote for this node. A voter may be
    // unable to do so if its ledger was rolled back or has diverged from this node's ledger.
    bool can_vote(const Voter& voter) const;
    // Returns whether enough voters are present and able to vote for this node's history.
    bool has_enough_electors() const;
    // Returns whether this node is a master whose every quorum needs a voter with another history.
    // That voter has elected it because a compaction had hidden their difference (rule R16).
    bool is_master_blocked_by_other_history() const;
    // Returns whether this node is the only one in `voter_ids` and needs a snapshot. Such a node
    // must not become master on its own, because no other voter could provide the snapshot.
    bool is_alone_without_snapshot(const std::vector<VoterId>& voter_ids) const;
    // Returns the nodes that have votes in the nodelist but are not voters, and that prevent a
    // rolled-back node from voting. A node does so if it is absent or has a more recent ledger than
    // all voters.
    std::vector<NodeId> list_blocking_non_voters() const;
    // Returns the node that cannot be a candidate although its ledger is more recent than those of
    // all voters, or 0. This can happen after a restore or a rollback, and prevents any election.
    NodeId find_non_voter_ahead() const;

    // Returns false if `node` is known to lack disk space for new writes.
    bool has_space(NodeId node) const;
    // Returns whether a quorum can still store writes that free disk space. Such writes may use the
    // reserved space, because otherwise nothing could ever be deleted from a full cluster.
    bool has_space_for_deletes() const;
    // Returns a reason that lists the full disks if they prevent a quorum, otherwise an empty
    // reason.
    Reason explain_full_disks() const;
    // Returns why the master refuses new writes for lack of disk space, or an empty reason.
    Reason explain_lack_of_space() const;

  private:
    Position last_entry_of(NodeId node) const;
    bool is_best_ledger_unelectable() const;
    // Returns the problem that the master's progress record shows for `voter`, or
    // ProblemKind::none.
    ProblemKind diagnose_progress(const Voter& voter) const;

    // Components that this class reads but does not modify.
    const Options& options_;
    const Context& context_;
    const Log& log_;
    const HardState& hard_state_;
    const Storage& storage_;
    const ProgressTracker& progress_;
    const Canceller& canceller_;
    const OutcomeTracker& outcomes_;
    const LocalApplication& application_;
    const Suitability& suitability_;
    const ClusterView& view_;
    const PeerTable& peers_;
    const Reconfiguration& reconfiguration_;
    const ArbiterClient& arbiters_;
    const InSyncTracker& in_sync_;
    const LedgerTrust& trust_;
    const MasterState& master_state_;
};

}  // namespace assent::core
