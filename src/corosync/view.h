// Combines CPG's membership callbacks into complete views. It does not call corosync itself.
//
// CPG reports a ring change in several steps: a configuration change for the nodes that left, one
// for the nodes that joined, further changes for processes that have died, and finally the ring ID
// with the ring's nodes. The view is complete only after the last step. If a process joins or exits
// without a ring change, CPG reports just one configuration change.
#pragma once

#include <optional>
#include <vector>

#include "common/types/ids.h"

namespace assent {

struct CpgView {
    RingId ring;
    // The nodes that have a process in the group, sorted and without duplicates.
    std::vector<NodeId> online_nodes;
    // All nodes of the ring, including those without a process in the group, sorted.
    std::vector<NodeId> ring_nodes = {};
    bool operator==(const CpgView&) const = default;
};

// Each on_*() method returns a view if it is complete, includes the local node and differs from the
// previously returned view.
class ViewTracker {
  public:
    // Discards all state. Call this for each new connection.
    void reset(NodeId local) {
        *this = ViewTracker();
        local_ = local;
    }

    // Handles a configuration change. `nodes` contains the node of each process in the member list,
    // in any order. CPG's lists of joined and departed processes are not used, because a node can
    // appear in both. `ring_follows` is true if a node has joined or left, in which case a ring ID
    // will follow.
    std::optional<CpgView> on_members(std::vector<NodeId> nodes, bool ring_follows);

    // Handles a new ring ID. `nodes` contains all nodes of the ring, including those without a
    // member process.
    std::optional<CpgView> on_ring(RingId ring, std::vector<NodeId> nodes);

    // Handles the delivery of a message. corosync delivers no messages during a ring change, so the
    // tracker stops waiting for a ring ID.
    std::optional<CpgView> on_message();

  private:
    std::optional<CpgView> take_complete_view();

    NodeId local_;
    // The nodes that have a process in the group.
    std::vector<NodeId> member_nodes_;
    std::vector<NodeId> ring_nodes_;
    std::optional<RingId> ring_;
    bool ring_follows_ = false;
    std::optional<CpgView> reported_view_;
};

}  // namespace assent
