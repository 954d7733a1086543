#include "peer_network.h"

#include <algorithm>

#include "packet_loss.h"

namespace assent::sim {

// Limits the delay, so that data in flight when the faults end arrives within the recovery phase.
constexpr int64_t kMaxDelayUs = 5'000'000;

PeerNetwork::PeerNetwork(Schedule& schedule, Random& random, const PeerNetworkTimes& times,
                         uint32_t nodes, Cpg::Deliver deliver, Forward forward,
                         ConnectedCallback on_connected)
    : schedule_(schedule), random_(random), times_(times), deliver_(std::move(deliver)),
      forward_(std::move(forward)), on_connected_(std::move(on_connected)), up_(nodes + 1),
      incarnation_(nodes + 1), cut_(nodes + 1, std::vector<bool>(nodes + 1)),
      factor_(nodes + 1, std::vector<uint64_t>(nodes + 1, 1)) {
    for (uint32_t a = 1; a <= nodes; ++a) {
        for (uint32_t b = 1; b <= nodes; ++b) {
            if (a != b) connections_[{NodeId(a), NodeId(b)}];
        }
    }
}

void PeerNetwork::process_up(NodeId n) {
    up_[n.value] = true;
    ++incarnation_[n.value];
    for (auto& [pair, connection] : connections_) {
        if (pair.first != n && pair.second != n) continue;
        // Break the previous incarnation's connection if its loss has not been noticed yet.
        break_connection(pair.first, pair.second);
        check_later(pair);
    }
}

void PeerNetwork::process_down(NodeId n) {
    if (!up_[n.value]) return;
    up_[n.value] = false;
    ++incarnation_[n.value];
    for (auto& [pair, connection] : connections_) {
        if (pair.first == n || pair.second == n) break_connection(pair.first, pair.second);
    }
}

void PeerNetwork::power_lost(NodeId n) {
    if (!up_[n.value]) return;
    up_[n.value] = false;
    ++incarnation_[n.value];
    for (auto& [pair, connection] : connections_) {
        if (pair.first != n && pair.second != n) continue;
        // Data in flight is lost.
        ++connection.generation;
        check_later(pair);
    }
}

void PeerNetwork::break_connection(NodeId from, NodeId to) {
    Connection& connection = connections_.at({from, to});
    if (!connection.up) return;
    connection.up = false;
    ++connection.generation;
    notify_connections(from);
    check_later({from, to});
}

void PeerNetwork::set_reachable(NodeId from, NodeId to, bool on) {
    if (cut_[from.value][to.value] == !on) return;
    cut_[from.value][to.value] = !on;
    check_later({from, to});
    check_later({to, from});
}

void PeerNetwork::check_later(Pair pair) {
    Connection& connection = connections_.at(pair);
    if (connection.checking) return;
    connection.checking = true;
    schedule_.after(random_.pick(connection.up ? times_.detect : times_.connect),
                    [this, pair] { check(pair); });
}

void PeerNetwork::check(Pair pair) {
    Connection& connection = connections_.at(pair);
    connection.checking = false;
    const auto [from, to] = pair;
    bool should_be_connected =
        up_[from.value] && up_[to.value] && reaches(from, to) && reaches(to, from);
    if (should_be_connected == connection.up) return;
    connection.up = should_be_connected;
    ++connection.generation;
    connection.last_due = 0;
    notify_connections(from);
    if (should_be_connected) on_connected_(from, to);
}

void PeerNetwork::notify_connections(NodeId n) {
    if (!up_[n.value]) return;
    schedule_.after(random_.pick(times_.notify), [this, n, incarnation = incarnation_[n.value]] {
        if (incarnation_[n.value] != incarnation) return;
        event::Connections connections;
        for (const auto& [pair, connection] : connections_) {
            if (connection.up && pair.first == n) connections.peers.push_back(pair.second);
        }
        deliver_(n, std::move(connections));
    });
}

void PeerNetwork::send(NodeId from, NodeId to, PacketPtr packet) {
    if (from == to || to.value >= up_.size() || !to) return;
    Connection& connection = connections_.at({from, to});
    if (!connection.up) return;
    int64_t delay_us = random_.pick(times_.deliver) * int64_t(factor_[from.value][to.value]);
    delay_us +=
        draw_retransmission_delay_us(random_, std::max(loss_percent_[from], loss_percent_[to]));
    delay_us = std::min(delay_us, kMaxDelayUs);
    connection.last_due = std::max(connection.last_due, schedule_.now() + delay_us);
    schedule_.after(connection.last_due - schedule_.now(),
                    [this, from, to, packet, generation = connection.generation] {
                        arrive(from, to, packet, generation);
                    });
}

void PeerNetwork::arrive(NodeId from, NodeId to, PacketPtr packet, uint64_t generation) {
    const Connection& connection = connections_.at({from, to});
    if (connection.generation != generation || !up_[to.value]) return;
    if (!reaches(from, to)) {
        // Break the connection, because dropping one packet would violate the ordering guarantee.
        break_connection(from, to);
        return;
    }
    if (!packet->forwarded.empty()) return forward_(to, from, packet->forwarded);
    deliver_(to, event::MessageReceived{packet->header, packet->message, false});
}

}  // namespace assent::sim
