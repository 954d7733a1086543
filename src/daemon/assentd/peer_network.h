// Keeps the peer connections in line with corosync's nodelist, and exchanges their keys through
// CPG. Use it on the loop's thread only.
#pragma once

#include <map>

#include "corosync/corosync.h"
#include "daemon/assentd/group_set.h"
#include "daemon/assentd/host_reports.h"
#include "daemon/group/ports.h"
#include "daemon/network/peer_connections.h"

namespace assent {

class PeerNetwork : public ports::Peers {
  public:
    // Passes the messages that arrive to `groups` and `reports`. All references except `config`
    // must outlive the object. Throws Failure if the port is unusable.
    PeerNetwork(Loop& loop, Corosync& corosync, const Cluster& cluster, const DaemonConfig& config,
                GroupSet& groups, HostReports& reports);

    net::PeerConnections& sockets() { return connections_; }
    bool is_encrypted() const { return config_.tls; }
    // Returns the addresses to listen on, ordered by link number.
    net::NodeAddresses own_addresses() const;
    // Follows changes of the nodelist and of this host's addresses.
    void update_addresses();

    void send(const std::vector<NodeId>& to, std::string message) override;
    bool forward(NodeId to, std::string forwarded) override {
        return connections_.send(to, net::FrameKind::forward, std::move(forwarded));
    }
    bool forward_urgent(NodeId to, std::string forwarded) override {
        return connections_.forward_urgent(to, std::move(forwarded));
    }
    bool can_receive_from(NodeId node) const override {
        return connections_.is_receiving_from(node);
    }
    std::vector<status::Link> connections() const override { return connections_.states(); }

  private:
    net::PeerConnectionOptions make_options() const;
    void exchange_keys(Corosync& corosync);
    net::NodeAddresses peer_addresses(const Node& peer) const;
    void on_frame(NodeId from, net::FrameKind kind, std::string_view payload);

    const Cluster& cluster_;
    const DaemonConfig config_;
    GroupSet& groups_;
    HostReports& reports_;
    net::PeerConnections connections_;
    // The addresses that were last passed to `connections_`, including this node's own.
    std::map<NodeId, net::NodeAddresses> peer_addresses_;
    Cpg* key_exchange_ = nullptr;
};

}  // namespace assent
