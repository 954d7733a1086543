// Simulates a forced recovery (R9): all nodes except one are permanently lost, and an administrator
// creates a new cluster from the survivor, as `assentctl repair recover` does.
#pragma once

#include "sessions.h"

namespace assent::sim {

class ForcedRecovery {
  public:
    ForcedRecovery(World& world, Sessions& sessions, uint64_t seed)
        : world_(world), sessions_(sessions), random_(seed) {}

    // Returns a node that has all decided entries and the most recent ledger, but is not a majority
    // by itself. Returns 0 if there is no such node.
    NodeId survivor() const;
    // Stops or wipes the arbiters, which would otherwise let the survivor continue without a
    // recovery. They restart once the new cluster exists.
    void lose_arbiters();
    // Starts the recovery while the other nodes are off. Most of them return with empty disks, and
    // some keep their old data until wipe_abandoned_node() is called.
    void begin(NodeId survivor);
    // Returns whether the new cluster exists, its application has attached, and the arbiters have
    // marked the old cluster as abandoned.
    bool is_done() const;
    void end();
    void wipe_abandoned_node(NodeId n);
    std::string last_reply() const { return last_reply_; }

  private:
    bool has_new_cluster() const;
    bool is_old_cluster_abandoned() const;
    void abandon_other_nodes();
    void request_recovery();
    void handle_reply(const pb::Reply& reply);

    World& world_;
    Sessions& sessions_;
    Random random_;
    NodeId survivor_;
    ClusterId old_cluster_;
    uint64_t session_ = 0;
    uint64_t requests_ = 0;
    bool has_plan_ = false;
    std::string last_reply_;
};

}  // namespace assent::sim
