// A model of the peer connections. Each node connects to every other node and sends over the
// connection that it initiated, in order and with random delays. A link can be cut in one or both
// directions, and data in flight is lost when a connection breaks. The initiator notices a break
// after a delay.
#pragma once

#include <functional>
#include <map>
#include <vector>

#include "cpg.h"

namespace assent::sim {

struct PeerNetworkTimes {
    Span deliver;
    // The delay from both nodes being reachable until the connection is established.
    Span connect;
    // The delay from a cut until the connection times out.
    Span detect;
    // The delay until the initiator is notified of a change.
    Span notify;
};

class PeerNetwork {
  public:
    using Forward = std::function<void(NodeId to, NodeId from, const std::string& forwarded)>;
    using ConnectedCallback = std::function<void(NodeId by, NodeId to)>;
    PeerNetwork(Schedule& schedule, Random& random, const PeerNetworkTimes& times, uint32_t nodes,
                Cpg::Deliver deliver, Forward forward, ConnectedCallback on_connected);

    void process_up(NodeId n);
    void process_down(NodeId n);
    // Reports a power loss, which the peers notice only after a timeout.
    void power_lost(NodeId n);
    void send(NodeId from, NodeId to, PacketPtr packet);
    // Sets whether data can travel from one node to the other.
    void set_reachable(NodeId from, NodeId to, bool on);
    bool reaches(NodeId from, NodeId to) const { return !cut_[from.value][to.value]; }
    bool connected(NodeId from, NodeId to) const { return connections_.at({from, to}).up; }
    void break_connection(NodeId from, NodeId to);
    // Multiplies the delay from one node to the other by `factor`.
    void slow_down(NodeId from, NodeId to, uint64_t factor) {
        factor_[from.value][to.value] = factor;
    }
    // Makes a host lose this share of the packets that it sends or receives.
    void set_packet_loss(NodeId n, uint32_t percent) { loss_percent_[n] = percent; }

  private:
    struct Connection {
        bool up = false;
        bool checking = false;
        uint64_t generation = 0;
        int64_t last_due = 0;
    };
    // The initiator and the acceptor of a connection.
    using Pair = std::pair<NodeId, NodeId>;
    void check_later(Pair pair);
    void check(Pair pair);
    void arrive(NodeId from, NodeId to, PacketPtr packet, uint64_t generation);
    void notify_connections(NodeId n);

    Schedule& schedule_;
    Random& random_;
    PeerNetworkTimes times_;
    Cpg::Deliver deliver_;
    Forward forward_;
    ConnectedCallback on_connected_;
    std::vector<bool> up_;
    std::vector<uint64_t> incarnation_;
    std::vector<std::vector<bool>> cut_;
    std::vector<std::vector<uint64_t>> factor_;
    std::map<Pair, Connection> connections_;
    std::map<NodeId, uint32_t> loss_percent_;
};

}  // namespace assent::sim
