// Builds the read-only descriptions of a replica that the status output, the invariant checks and
// the tests use.
#pragma once

#include <utility>
#include <vector>

#include "common/status/status.h"
#include "consensus/core/arbiters/node_report.h"
#include "consensus/core/components.h"
#include "consensus/core/types.h"
#include "consensus/core/view.h"

namespace assent::core {

class Reporter {
  public:
    explicit Reporter(const Components& components);

    // Returns the replica's role and indexes.
    ReplicaView make_view() const;
    // See the functions of Replica that call these.
    void fill_status(status::Status& out) const;
    GroupReadiness make_readiness() const;
    std::vector<NodeId> list_serving_nodes() const;

  private:
    status::NodeState get_node_state() const;
    // Returns the voters and the other known nodes in the view, sorted by node ID.
    std::vector<Progress> list_nodes() const;
    void add_participant(const Progress& progress, status::Status& out) const;
    status::Health assess_health(const Voter& voter) const;
    // Fills in the in-sync set and the state of each arbiter.
    void fill_arbiters(status::Status& out) const;
    // Returns the pairs of nodes that are not connected to each other although a third node is
    // connected to both. This indicates a network problem rather than a failed node.
    std::vector<std::pair<uint32_t, uint32_t>> find_dead_paths() const;

    // Components that this class reads but does not modify.
    const Options& options_;
    const LedgerTrust& trust_;
    const Log& log_;
    const Durability& durability_;
    const HardState& hard_state_;
    const Storage& storage_;
    const Follower& follower_;
    const ProgressTracker& progress_;
    const OutcomeTracker& outcomes_;
    const LocalApplication& application_;
    const Election& election_;
    const Suitability& suitability_;
    const ClusterView& view_;
    const PeerTable& peers_;
    const ArbiterClient& arbiters_;
    const InSyncTracker& in_sync_;
    const VoterHealth& voter_health_;
    const AvailabilityMonitor& availability_;
    const MasterState& master_state_;
};

}  // namespace assent::core
