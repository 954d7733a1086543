// What corosync and the transport currently report about the cluster: the nodes that are running,
// the configured nodelist, the quorum, and the peer connections. The view speeds up failure
// detection, but the safety of writes does not depend on it. The ledger records the voters instead.
#pragma once

#include <algorithm>
#include <deque>
#include <vector>

#include "consensus/core/components.h"
#include "consensus/core/event.h"
#include "consensus/core/message.h"
#include "consensus/core/types.h"

namespace assent::core {

class ClusterView {
  public:
    explicit ClusterView(const Components& components);

    // Returns the ID of corosync's current ring.
    RingId ring() const { return ring_; }
    // Returns the nodes whose daemons are in the CPG group, sorted. The list is empty while there
    // is no connection to corosync.
    const std::vector<NodeId>& online_nodes() const { return online_nodes_; }
    // Returns whether `node` is one of online_nodes().
    bool contains(NodeId node) const {
        return std::binary_search(online_nodes_.begin(), online_nodes_.end(), node);
    }
    // Returns whether corosync is running on `node`, even if assentd is not.
    bool is_in_ring(NodeId node) const {
        return std::binary_search(ring_nodes_.begin(), ring_nodes_.end(), node);
    }
    // Returns when the view last changed.
    int64_t changed_at_us() const { return changed_at_us_; }
    // Returns how many new rings corosync has formed in the last minute.
    uint32_t recent_ring_changes() const;

    // Returns whether corosync reports a quorum.
    bool is_quorate() const { return is_quorate_; }
    // Returns whether corosync's quorum permits elections and proposals. A group with arbiters
    // ignores corosync's quorum, because in that setup the quorum is derived from the group's
    // master. So does a restored group until most nodes have joined it, because the other hosts may
    // no longer exist (rule R22).
    bool has_quorum() const;
    // Returns corosync's nodelist, sorted by node ID.
    const std::vector<ListedNode>& nodelist() const { return nodelist_; }
    // Returns the number of votes that corosync's quorum device is withholding from this node.
    uint32_t withheld_device_votes() const { return withheld_device_votes_; }
    // Returns whether this node has been removed from the nodelist. If so, nodelist() returns the
    // last list that included it.
    bool is_removed_from_nodelist() const { return is_removed_from_nodelist_; }
    // Returns whether the sender of a message is a voter or in the nodelist.
    bool is_online_peer(const Header& header) const;

    // Returns the nodes to which this node has a peer connection, sorted.
    const std::vector<NodeId>& connections() const { return connections_; }
    // Returns whether this node has a peer connection to `node`.
    bool is_connected_to(NodeId node) const {
        return std::binary_search(connections_.begin(), connections_.end(), node);
    }
    // Returns the current limits and state of the transport.
    const event::TransportReport& transport() const { return transport_; }

    // Records and logs a new view.
    void set_view(const event::View& view);
    // Empties the view, because the connection to corosync has been lost.
    void clear_online_nodes();
    // Records whether corosync reports a quorum, and logs a change.
    void set_quorate(bool is_quorate);
    // Records corosync's nodelist.
    void set_nodelist(const event::NodeList& nodelist);
    // Records the nodes to which this node has a peer connection.
    void set_connections(std::vector<NodeId> connections);
    // Records the state of the transport, and logs when CPG stalls or recovers.
    void set_transport(const event::TransportReport& transport);

  private:
    // Components that this class reads but does not modify.
    const Context& context_;
    const Log& log_;
    // Components that this class modifies.
    UpdateBuilder& update_;
    StaleFlags& stale_;

    // These fields are documented at their accessors.
    RingId ring_;
    std::vector<NodeId> online_nodes_;
    int64_t changed_at_us_ = 0;
    bool is_quorate_ = false;
    std::vector<ListedNode> nodelist_;
    uint32_t withheld_device_votes_ = 0;
    bool is_removed_from_nodelist_ = false;
    std::vector<NodeId> connections_;
    event::TransportReport transport_;
    // The nodes on which corosync runs, sorted.
    std::vector<NodeId> ring_nodes_;
    // The times of the most recent ring changes, oldest first.
    std::deque<int64_t> ring_change_times_us_;
};

}  // namespace assent::core
