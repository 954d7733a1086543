// The incoming peer connections, on which this node receives. Any host can connect, so a new
// connection must authenticate as a node of this cluster within a short time. Until then, it may
// send only small frames.
#include <fmt/format.h>

#include <algorithm>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/net/tcp.h"
#include "consensus/core/message.h"
#include "consensus/core/text.h"
#include "daemon/network/peer_connections_impl.h"

namespace assent::net {

namespace {
constexpr size_t kMaxLoggedRefusals = 64;
constexpr size_t kMaxUnauthenticated = 64;
// The output queue of an incoming connection is small, because it holds only the handshake and
// PONGs.
constexpr size_t kIncomingQueueBytes = 64u << 10;
constexpr size_t kAuthenticatedReadBudget = StreamLimits().read_budget;
}  // namespace

pb::ConnectionTerms local_terms(const std::string& refusal) {
    pb::ConnectionTerms terms;
    terms.set_protocol_min(kProtocolMin);
    terms.set_protocol_max(kProtocolMax);
    terms.set_refusal(refusal);
    return terms;
}

void PeerConnections::log_refused(const std::string& source, const std::string& reason) {
    if (logged_refusals_.size() >= kMaxLoggedRefusals ||
        !logged_refusals_.insert(source + reason).second)
        return;
    ASSENT_WARNING("refused a connection from {}: {} (repeats are not logged)", source, reason);
}

void PeerConnections::accept(Fd socket, const Address& from) {
    evict_oldest_unauthenticated();
    tune_tcp(socket.get());
    const uint64_t id = ++last_incoming_id_;
    auto connection = std::make_unique<IncomingConnection>(keys_);
    connection->from = from;
    connection->last_input_us = raw_now_us();
    connection->handshake.set_addresses(Address::local_of(socket.get()), from);
    connection->stream = Stream::open(
        loop_, std::move(socket), Priority::medium,
        {.frame = kMaxHandshakeFrameBytes,
         .queue = kIncomingQueueBytes,
         .read_budget = kMaxHandshakeFrameBytes},
        [this, id](std::string_view frame) {
            if (const auto it = incoming_.find(id); it != incoming_.end())
                handle_incoming_frame(*it->second, frame);
        },
        [this, id](const std::string&) { incoming_.erase(id); });
    incoming_.emplace(id, std::move(connection));
}

// Closes the oldest unauthenticated connection if there are too many. A handshake takes only two
// round trips, so a legitimate node can complete it even while the port is being flooded.
void PeerConnections::evict_oldest_unauthenticated() {
    const auto is_unauthenticated = [](const auto& item) { return !item.second->node; };
    if (size_t(std::ranges::count_if(incoming_, is_unauthenticated)) < kMaxUnauthenticated) return;
    const auto oldest = std::ranges::find_if(incoming_, is_unauthenticated);
    oldest->second->stream->close();
    incoming_.erase(oldest);
}

void PeerConnections::handle_incoming_frame(IncomingConnection& connection,
                                            std::string_view frame) {
    const auto [kind, payload] = split_frame(frame);
    if (!connection.node) return handle_initiator_handshake(connection, kind, payload);
    connection.last_input_us = raw_now_us();
    const auto stream = connection.stream;
    // Report the connection when its first frame arrives, not right after authentication. Before
    // that, the peer might not be ready to send, so its response to a request would be lost.
    if (!std::exchange(connection.is_in_use, true) && on_incoming_) {
        on_incoming_(connection.node);
        if (stream->is_closed()) return;
    }
    const auto deliver = [&](FrameKind delivered_kind, std::string_view bytes) {
        if (const auto peer = peers_.find(connection.node); peer != peers_.end())
            peer->second->traffic.received_bytes += bytes.size();
        on_frame_(connection.node, delivered_kind, bytes);
    };
    switch (kind) {
        case FrameKind::ping:
            stream->push(frame_header(FrameKind::pong), "");
            return stream->flush();
        case FrameKind::message: return deliver(kind, payload);
        case FrameKind::forward:
        case FrameKind::delta: {
            const std::string_view body = payload.substr(std::min(kChecksumBytes, payload.size()));
            if (!payload.starts_with(checksum_of(body)))
                return close_incoming(connection,
                                      "received a frame with an invalid checksum; check for a "
                                      "faulty switch or network card");
            if (kind == FrameKind::forward) return deliver(kind, body);
            if (const std::optional<std::string> message = connection.deltas.decode(body))
                return deliver(FrameKind::message, *message);
            return close_incoming(connection, "received a malformed delta");
        }
        default: close_incoming(connection, "received a frame of an unknown kind");
    }
}

bool PeerConnections::is_receiving_from(NodeId from) const {
    return std::ranges::any_of(incoming_, [from](const auto& item) {
        return item.second->is_in_use && item.second->node == from;
    });
}

void PeerConnections::close_incoming(IncomingConnection& connection, const std::string& reason) {
    log_refused(fmt::format("{:node}", connection.node), reason);
    connection.stream->close();
    // Clearing the node ID lets tick() remove the connection after the handshake timeout.
    connection.node = NodeId();
}

void PeerConnections::handle_initiator_handshake(IncomingConnection& connection, FrameKind kind,
                                                 std::string_view payload) {
    const auto stream = connection.stream;
    if (kind == FrameKind::hello && connection.handshake.receive_hello(payload)) {
        connection.tls =
            options_.tls && connection.handshake.wants_tls() && connection.handshake.knows_peer();
        stream->push(frame_header(FrameKind::hello), connection.handshake.hello(options_.tls));
        stream->flush();
        const auto find = [secret = connection.handshake.tls_secret()](const std::string&) {
            return std::optional(secret);
        };
        if (connection.tls && !stream->start_tls(find)) stream->close();
        return;
    }
    const bool is_proof_allowed = kind == FrameKind::proof && connection.tls == options_.tls;
    const auto terms = is_proof_allowed ? connection.handshake.verify_proof(payload) : std::nullopt;
    if (!terms) return reject_unauthenticated(connection);
    const NodeId node = connection.handshake.peer().node;
    std::string reason;
    if (terms->protocol_min() > kProtocolMax || terms->protocol_max() < kProtocolMin)
        reason = fmt::format(
            "{:node} supports only protocol versions {} to {}; install the same version of assent "
            "on all nodes",
            options_.node, kProtocolMin, kProtocolMax);
    else if (!peers_.contains(node))
        reason = fmt::format("{:node} is not in the nodelist of {:node}", node, options_.node);
    stream->push(frame_header(FrameKind::proof), connection.handshake.proof(local_terms(reason)));
    if (!reason.empty()) {
        log_refused(connection.from.with_port(0).text(), reason);
        return stream->finish();
    }
    adopt_connection(connection);
    stream->flush();
}

void PeerConnections::adopt_connection(IncomingConnection& connection) {
    const NodeId node = connection.handshake.peer().node;
    // Close the peer's older connections, because it uses only the newest one.
    std::erase_if(incoming_, [&](auto& item) {
        if (item.second.get() == &connection || item.second->node != node) return false;
        item.second->stream->close();
        return true;
    });
    connection.node = node;
    connection.last_input_us = raw_now_us();
    connection.stream->set_limits(options_.max_frame, kAuthenticatedReadBudget);
    connect_back(*peers_.at(node), connection.from);
}

// Connects to a peer immediately if the outgoing connection is down. Prefers the address from which
// the peer has just connected, because that address is known to work.
void PeerConnections::connect_back(Peer& peer, const Address& address) {
    if (peer.is_up) return;
    const auto match = std::ranges::find_if(peer.addresses, [&](const Address& a) {
        return a.has_same_ip(address);
    });
    const size_t address_index =
        match == peer.addresses.end() ? peer.address_index : size_t(match - peer.addresses.begin());
    // Do not interrupt an attempt that is already in progress to this address.
    if (peer.stream && address_index == peer.address_index) return;
    disconnect(peer);
    peer.address_index = address_index;
    connect(peer);
}

// Rejects a connection with an empty PROOF. An unauthenticated peer is not told the reason.
void PeerConnections::reject_unauthenticated(IncomingConnection& connection) {
    const std::string source = connection.from.with_port(0).text();
    // An unknown key usually belongs to a daemon that has just started, so do not log a warning.
    if (connection.handshake.has_peer_hello() && !connection.handshake.knows_peer())
        ASSENT_INFO("refused a connection from {}: its key has not been received through corosync",
                    source);
    else
        log_refused(source, "the peer failed to authenticate as a node of this cluster");
    // tick() removes the connection after the handshake timeout.
    connection.node = NodeId();
    const auto stream = connection.stream;
    stream->push(frame_header(FrameKind::proof), "");
    stream->finish();
}

}  // namespace assent::net
