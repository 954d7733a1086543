// The fault contract of doc/explanation/durability.md. It decides which faults a run inside the
// contract may inject, and when a group must serve.
#pragma once

#include <vector>

#include "consensus/core/arbiters/arbiter_record.h"
#include "consensus/core/event.h"

namespace assent::sim {

class World;

// A wait after a boot that is long enough for a loss of data at any time in the fault phase.
constexpr int64_t kLongStartupWaitUs = 60'000'000;

class Contract {
  public:
    explicit Contract(World& world) : world_(world) {}

    // Sets the virtual time at which the faults end and all hosts return.
    void set_end_of_faults(int64_t at_us) { end_of_faults_us_ = at_us; }

    // These three functions return true in every run outside the contract.
    // Returns whether the node's disk may now be damaged, wiped or reverted.
    bool permits_node_loss(NodeId n) const;
    // Returns whether an arbiter's disk may now be wiped or reverted.
    bool permits_arbiter_loss() const;
    // Returns whether `nodelist` keeps all hosts that a pending repair may need.
    bool permits_nodelist(const std::vector<ListedNode>& nodelist) const;

    // Returns whether the run is inside the contract, and a host that has lost data has not
    // recovered yet. No other host may then lose data or stay off.
    bool is_repair_pending() const;

    // Returns whether the group must serve, given that exactly the nodes in `online` are running
    // and that they and all arbiters reach each other.
    bool promises_service(const std::vector<NodeId>& online) const;
    // Returns whether the healthy voters among `online` are a majority of `config`, or include an
    // in-sync node and have a quorum together with the arbiters.
    bool has_healthy_quorum(const Config& config, const std::vector<NodeId>& online) const;

  private:
    // Returns whether the conditions hold that do not depend on which host loses data.
    bool permits_any_loss() const;
    bool are_all_voters_in_sync(const Config& config) const;
    InSyncSet find_newest_set() const;

    World& world_;
    int64_t end_of_faults_us_ = 0;
};

}  // namespace assent::sim
