// Creates a cluster by writing its first configuration (rule R9). There are three ways to do so:
//   - On request, if all nodes in corosync's nodelist are present with empty ledgers.
//     An operator can force this with only some of the nodes.
//   - From a snapshot, with this node as the only voter.
//   - By a forced recovery from this node's ledger after a majority of the voters has been lost
//     permanently, again with this node as the only voter.
// Each method creates a new cluster ID, so that nodes of an old cluster can never take part.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include "consensus/core/components.h"
#include "consensus/core/event.h"
#include "consensus/core/log_line.h"
#include "consensus/core/message.h"
#include "consensus/core/reason.h"
#include "consensus/core/types.h"

namespace assent::core {

class Bootstrap {
  public:
    explicit Bootstrap(const Components& components);

    // Returns what the bootstrap is waiting for. Call only while there is no cluster ID.
    Reason explain_wait() const;

    // Bootstraps the cluster if Options::auto_bootstrap is set, this node is responsible for the
    // bootstrap, and all nodes are ready.
    void maybe_bootstrap();
    // Adopts the ID of a cluster that this node has created, once its CONFIG entry is durable, and
    // responds to the operator's request.
    void maybe_finish();
    // Joins the sender's cluster if this node has no cluster and no entries yet. Returns whether
    // this node has a cluster afterwards.
    bool join_cluster_of(const Header& header);

    // Handles an operator's request to bootstrap the cluster, optionally from a snapshot.
    void handle_bootstrap_request(const event::Bootstrap& request);
    // Handles an operator's request for a forced recovery. Without `force`, only reports the plan.
    void handle_recover_request(const event::Recover& request);
    // If the request identified by `token` is waiting for a sync, responds that its outcome is
    // unknown.
    void cancel_request(Token token);

  private:
    // Returns whether this node has no cluster and no entries, and corosync is quorate.
    bool can_bootstrap() const;
    // Returns whether this node is the one that bootstraps when all nodes are ready.
    bool is_initiator() const;
    // Returns whether all nodes of the nodelist are present with empty ledgers.
    bool are_all_nodes_ready() const;
    // Returns whether an operator may force a bootstrap with the nodes that are present.
    bool can_force_bootstrap() const;
    // Returns the problem that prevents `node` from being an initial voter, or ProblemKind::none.
    ProblemKind find_problem(NodeId node) const;
    // Returns a node in the view that has reported a ledger or a cluster ID, or 0 if there is none.
    NodeId find_initialized_node() const;
    // Returns why a forced recovery must not be performed on this node, or an empty reason.
    Reason explain_recovery_refusal() const;
    // Returns why another node is a better place for a forced recovery, or an empty reason.
    Reason find_better_recovery_node() const;
    // Returns whether the sender of `status` lacks a confirmed entry of this ledger (rule R24).
    bool lacks_local_writes(const Status& status) const;
    // Returns a reason that names a voter whose daemon is absent although its host is still
    // running. The reason is empty if there is no such voter.
    Reason find_surviving_voter() const;
    // Returns what a forced recovery would keep and lose.
    Reason make_recovery_plan() const;

    // Appends the first CONFIG, with all voting nodes of the nodelist that are ready. Other nodes
    // are added later by a normal reconfiguration. `cause` is logged.
    void bootstrap_from_nodelist(const LogText& cause);
    // Like bootstrap_from_nodelist(), for the case that all nodes are ready.
    void bootstrap_with_all_nodes();
    // Starts the ledger after the index of the request's snapshot, with this node as the only
    // voter.
    void bootstrap_from_snapshot(const event::Bootstrap& request);
    // Continues this ledger as a new cluster, with this node as the only voter.
    void force_new_cluster(uint64_t min_fencing_number);

    // Components that this class reads but does not modify.
    const Options& options_;
    const Context& context_;
    const Log& log_;
    const Durability& durability_;
    const OutcomeTracker& outcomes_;
    const LocalApplication& application_;
    const ClusterView& view_;
    const VoterHealth& voter_health_;
    const AvailabilityMonitor& availability_;
    const MasterState& master_state_;
    // Components that this class modifies.
    UpdateBuilder& update_;
    HardState& hard_state_;
    Storage& storage_;
    Compaction& compaction_;
    Election& election_;
    Mastership& mastership_;
    PeerTable& peers_;
    ArbiterClient& arbiters_;
    LedgerTrust& trust_;

    // The operator's request that is waiting for the new CONFIG to become durable, or 0.
    Token pending_request_;
};

}  // namespace assent::core
