// The outgoing peer connections, on which this node sends. peer_connections_accepted.cc handles the
// incoming ones.
#include "daemon/network/peer_connections.h"

#include <fmt/format.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/base/spare_fds.h"
#include "common/base/ticks.h"
#include "common/net/tcp.h"
#include "consensus/core/text.h"
#include "daemon/network/peer_connections_impl.h"

namespace assent::net {

namespace {

// The interval between attempts to listen on an address that could not be bound.
constexpr int64_t kListenRetryUs = 1'000'000;

// Returns the distinct numeric addresses of a node, and logs a warning for each non-numeric
// address. `node_name` identifies the node in that warning.
std::vector<Address> parse_numeric_addresses(const NodeAddresses& node_addresses,
                                             const std::string& node_name) {
    std::vector<Address> addresses;
    for (const std::string& ip : node_addresses.ips) {
        const Result<Address> address = Address::parse(ip, node_addresses.port);
        if (!address || ip.empty())
            ASSENT_WARNING(
                "{}: ignoring the address '{}' from the nodelist because it is not numeric",
                node_name, ip);
        else if (!std::ranges::contains(addresses, *address))
            addresses.push_back(*address);
    }
    return addresses;
}

std::map<std::string, Address> parse_sources(const NodeAddresses& node_addresses) {
    std::map<std::string, Address> sources;
    for (const auto& [destination, source] : node_addresses.sources) {
        const Result<Address> to = Address::parse(destination, 0);
        const Result<Address> from = Address::parse(source, 0);
        if (to && from && to->family() == from->family()) sources.emplace(to->ip(), *from);
    }
    return sources;
}

// Selects the source address of a socket before connect(). If the host does not have that address,
// the kernel selects one as usual.
void bind_source(int fd, const Address& source) {
    // Let connect() choose the port, as it does for an unbound socket.
    const int enable = 1;
    ::setsockopt(fd, IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, &enable, sizeof enable);
    (void)::bind(fd, source.data(), source.size());
}

std::string format_milliseconds(int64_t us) { return fmt::format("{} ms", us / 1000); }

}  // namespace

PeerConnections::PeerConnections(Loop& loop, PeerConnectionOptions options, FrameFn on_frame,
                                 ChangedFn on_changed, IncomingFn on_incoming)
    : loop_(loop), options_(std::move(options)), on_frame_(std::move(on_frame)),
      on_changed_(std::move(on_changed)), on_incoming_(std::move(on_incoming)),
      keys_(options_.node), random_(keys_.self().incarnation.value) {
    // Create a TLS session now, so that a host that forbids TLS 1.3 fails at startup.
    if (options_.tls) (void)Tls(-1, TlsKey{kPeerIdentity, "x"});
    listen(options_.listen);
    if (std::ranges::none_of(listen_endpoints_, [](const ListenEndpoint& endpoint) {
            return endpoint.listener != nullptr;
        }))
        throw Failure(
            fmt::format("{}; see 'listen' and 'port' in assent.conf(5)",
                        listen_endpoints_.empty()
                            ? "cannot listen for other nodes: this node has no numeric address"
                            : listen_endpoints_.front().error));
    last_tick_us_ = raw_now_us();
    tick_timer_ = loop_.timer_once(options_.ping_interval_us / 2, [this] { tick(); });
}

PeerConnections::~PeerConnections() {
    loop_.cancel(tick_timer_);
    for (auto& [node, peer] : peers_) disconnect(*peer);
    for (auto& [id, connection] : incoming_) connection->stream->close();
}

// ---- Listening sockets

void PeerConnections::listen(const NodeAddresses& addresses) {
    const std::vector<Address> configured = parse_numeric_addresses(addresses, "this node");
    // Keep the current addresses, because a typo in the nodelist is more likely than a node that
    // has no network address.
    if (configured.empty()) return;
    std::erase_if(listen_endpoints_, [&](const ListenEndpoint& endpoint) {
        return !std::ranges::contains(configured, endpoint.address);
    });
    for (const Address& address : configured) {
        if (!std::ranges::contains(listen_endpoints_, address, &ListenEndpoint::address))
            listen_endpoints_.push_back({address, nullptr, {}});
    }
    open_listeners();
}

void PeerConnections::open_listeners() {
    last_listen_attempt_us_ = raw_now_us();
    for (ListenEndpoint& endpoint : listen_endpoints_) {
        if (endpoint.listener) continue;
        try {
            endpoint.listener = std::make_unique<Listener>(loop_, endpoint.address,
                                                           [this](Fd socket, const Address& from) {
                                                               accept(std::move(socket), from);
                                                           });
            if (!endpoint.error.empty())
                ASSENT_NOTICE("listening on {} for other nodes", endpoint.address.text());
            endpoint.error.clear();
        } catch (const Failure& failure) {
            if (endpoint.error != failure.what())
                ASSENT_WARNING(
                    "{}; other nodes cannot connect to this address until assentd is able to "
                    "listen on it",
                    failure.what());
            endpoint.error = failure.what();
        }
    }
}

uint16_t PeerConnections::port() const {
    const auto bound = std::ranges::find_if(listen_endpoints_, [](const ListenEndpoint& endpoint) {
        return endpoint.listener != nullptr;
    });
    return bound == listen_endpoints_.end() ? 0 : bound->listener->port();
}

// ---- Outgoing connections

bool PeerConnections::add_peer_key(NodeId from, std::string_view key) {
    const Keyring::AddResult result = keys_.add_announcement(from, key);
    if (result == Keyring::AddResult::malformed) {
        log_refused(fmt::format("{:node}", from),
                    "the node announced a malformed key through corosync");
        return false;
    }
    const bool is_new = result == Keyring::AddResult::added;
    if (const auto it = peers_.find(from); it != peers_.end()) {
        Peer& peer = *it->second;
        if (is_new && peer.is_up) ASSENT_NOTICE("assentd on {:node} has restarted", from);
        // The announcement shows that the peer is running, so connect without waiting for the
        // backoff.
        if (is_new || peer.reconnect_timer) {
            disconnect(peer);
            peer.failures = 0;
            connect(peer);
        }
    }
    return is_new;
}

void PeerConnections::set_peers(const std::map<NodeId, NodeAddresses>& peers) {
    std::map<NodeId, std::vector<Address>> configured;
    for (const auto& [node, node_addresses] : peers) {
        if (node == options_.node) continue;
        auto addresses = parse_numeric_addresses(node_addresses, fmt::format("{:node}", node));
        if (!addresses.empty()) configured.emplace(node, std::move(addresses));
    }
    std::erase_if(peers_, [&](auto& item) {
        if (configured.contains(item.first)) return false;
        disconnect(*item.second);
        return true;
    });
    for (auto& [node, addresses] : configured) {
        std::unique_ptr<Peer>& peer = peers_[node];
        if (!peer) peer = std::make_unique<Peer>(node);
        peer->sources = parse_sources(peers.at(node));
        if (peer->addresses == addresses) continue;
        peer->failback.reset_probes();
        const auto current = peer->addresses.empty()
                                 ? addresses.end()
                                 : std::find(addresses.begin(), addresses.end(), peer->address());
        const auto current_index = size_t(current - addresses.begin());
        const bool is_address_kept = current != addresses.end();
        peer->addresses = std::move(addresses);
        peer->address_index = is_address_kept ? current_index : 0;
        if (is_address_kept) continue;
        disconnect(*peer);
        peer->failures = 0;
        connect(*peer);
    }
    std::erase_if(incoming_, [&](auto& item) {
        if (!item.second->node || peers_.contains(item.second->node)) return false;
        item.second->stream->close();
        return true;
    });
    logged_refusals_.clear();
}

// Calls `push` with the peer's stream. If the connection is moving to another address, `push` is
// stored and called when the move has finished. Returns false if the frame was neither queued nor
// stored.
template <typename Push>
bool PeerConnections::push_or_hold(NodeId to, size_t payload_bytes, Push&& push) {
    const auto it = peers_.find(to);
    if (it == peers_.end()) return false;
    Peer& peer = *it->second;
    const bool is_taken =
        peer.is_moving() ? peer.hold(payload_bytes, options_, std::forward<Push>(push))
                         : peer.is_up && payload_bytes < options_.max_frame && push(*peer.stream);
    if (is_taken) peer.traffic.sent_bytes += payload_bytes;
    return is_taken;
}

bool PeerConnections::send(NodeId to, FrameKind kind, std::string payload) {
    const size_t bytes = payload.size();
    return push_or_hold(to, bytes, [kind, payload = std::move(payload)](Stream& stream) mutable {
        // Only forwarded frames need a checksum, because messages already contain one.
        const std::string checksum = kind == FrameKind::forward ? checksum_of(payload) : "";
        const Lane lane = kind == FrameKind::forward ? Lane::requests : Lane::replication;
        return stream.push(lane, frame_header(kind) + checksum, std::move(payload));
    });
}

bool PeerConnections::forward_urgent(NodeId to, std::string payload) {
    const size_t bytes = payload.size();
    return push_or_hold(to, bytes, [payload = std::move(payload)](Stream& stream) mutable {
        const std::string checksum = checksum_of(payload);
        return stream.push(frame_header(FrameKind::forward) + checksum, std::move(payload));
    });
}

void PeerConnections::send(const std::vector<NodeId>& to, std::string message,
                           const std::string& topic) {
    const auto shared = std::make_shared<const std::string>(std::move(message));
    for (const NodeId node : to) {
        push_or_hold(node, shared->size(), [this, node, shared, topic](Stream& stream) {
            DeltaEncoder& deltas = peers_.at(node)->deltas;
            if (!deltas.can_encode(topic, *shared))
                return stream.push(Lane::replication, frame_header(FrameKind::message), shared);
            return deltas.encode(topic, *shared, [&stream](std::string delta) {
                const std::string head = frame_header(FrameKind::delta) + checksum_of(delta);
                return stream.push(Lane::replication, head, std::move(delta));
            });
        });
    }
}

void PeerConnections::flush() {
    for (auto& [node, peer] : peers_) {
        // Hold a reference, because a failure during the flush may reset `peer->stream`.
        if (const auto stream = peer->stream; stream && !stream->out().empty()) stream->flush();
    }
}

std::vector<NodeId> PeerConnections::connected_peers() const {
    std::vector<NodeId> nodes;
    for (const auto& [node, peer] : peers_) {
        if (peer->is_reported_up()) nodes.push_back(node);
    }
    return nodes;
}

std::vector<status::Link> PeerConnections::states() const {
    std::vector<status::Link> links;
    for (const auto& [node, peer] : peers_) {
        status::Link& link = links.emplace_back();
        link.node = node.value;
        link.is_up = peer->is_reported_up();
        link.has_small_packets = peer->uses_small_segments();
        link.address = link.is_up ? peer->address().text() : "";
        link.reason = link.is_up ? "" : peer->last_error;
        link.is_encrypted = bool(options_.tls);
        link.sent_bytes = peer->traffic.sent_bytes;
        link.received_bytes = peer->traffic.received_bytes;
        link.failures = peer->traffic.failures;
        const auto& samples = peer->traffic.round_trips_us;
        link.round_trip = {samples.count(), peer->traffic.round_trip_sum_us, {}};
        // The buckets have the same bounds as those of the other latencies.
        uint64_t count = 0;
        for (size_t i = 0; i + 1 < samples.kBucketCount; ++i) {
            count += samples.count_in_bucket(i);
            if (samples.upper_bound_of(i) >= 64)
                link.round_trip.buckets.emplace_back(samples.upper_bound_of(i), count);
        }
    }
    return links;
}

// Starts a non-blocking connect() to one of the peer's addresses. On failure, returns an empty Fd
// and sets errno.
Fd PeerConnections::start_connecting(const Peer& peer, size_t address_index,
                                     bool is_segment_probe) {
    const Address& address = peer.addresses[address_index];
    const int family = address.family();
    Fd socket = SpareFds::instance().open(
        [=] { return ::socket(family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0); });
    if (!socket) return socket;
    tune_tcp(socket.get());
    if (peer.small_segments_address == address && !is_segment_probe)
        use_small_segments(socket.get());
    if (const auto source = peer.sources.find(address.ip()); source != peer.sources.end())
        bind_source(socket.get(), source->second);
    if (::connect(socket.get(), address.data(), address.size()) == 0 || errno == EINPROGRESS)
        return socket;
    const int error = errno;
    socket = Fd();
    errno = error;
    return socket;
}

void PeerConnections::connect(Peer& peer) {
    peer.reconnect_timer = 0;
    // Without the peer's key no handshake is possible. add_peer_key() connects once the key
    // arrives.
    if (!keys_.knows(peer.node)) {
        if (peer.is_moving()) disconnect(peer);
        peer.last_error =
            "the node's key has not been received through corosync yet; check that assentd is "
            "running on that node";
        return;
    }
    Fd socket = start_connecting(peer, peer.address_index);
    if (!socket) return schedule_reconnect(peer, std::strerror(errno));
    peer.stream = Stream::open(
        loop_, std::move(socket), Priority::medium,
        {.frame = kMaxHandshakeFrameBytes,
         .queue = options_.queue_bytes,
         .read_budget = kMaxHandshakeFrameBytes},
        [this, &peer](std::string_view frame) { handle_acceptor_frame(peer, frame); },
        [this, &peer](const std::string& reason) { schedule_reconnect(peer, reason); });
    peer.stream->on_broken([this, &peer] {
        schedule_reconnect(peer, "the peer sent a frame that exceeds the size limit");
    });
    peer.deltas = {};
    peer.handshake.emplace(keys_, peer.node);
    peer.connect_start_us = peer.last_progress_us = peer.ping_queued_us = raw_now_us();
    peer.written_bytes = 0;
    peer.is_ping_pending = false;
    peer.stream->push(frame_header(FrameKind::hello), peer.handshake->hello(options_.tls));
}

int64_t PeerConnections::backoff_delay_us(size_t rounds) {
    const int64_t max_delay_us = std::min(options_.reconnect_min_us << std::min<size_t>(rounds, 20),
                                          options_.reconnect_max_us);
    return max_delay_us / 2 + int64_t(random_() % uint64_t(max_delay_us / 2 + 1));
}

// Handles a failed connection or attempt. The next address is tried immediately. Once all addresses
// have failed, the delay grows exponentially.
void PeerConnections::schedule_reconnect(Peer& peer, const std::string& reason) {
    const std::string address = peer.address().text();
    if (peer.is_up)
        ASSENT_WARNING("connection to {:node} at {} is down: {}", peer.node, address, reason);
    else if (peer.failures < peer.addresses.size())
        ASSENT_NOTICE("cannot connect to {:node} at {}: {}; retrying", peer.node, address, reason);
    const size_t failures = (peer.is_up ? 0 : peer.failures) + 1;
    assess_failback(peer);
    disconnect(peer);
    peer.last_error = fmt::format("{}: {}", address, reason);
    peer.failures = failures;
    ++peer.traffic.failures;
    peer.address_index = (peer.address_index + 1) % peer.addresses.size();
    const bool all_tried = failures % peer.addresses.size() == 0;
    peer.reconnect_timer =
        loop_.timer_once(all_tried ? backoff_delay_us(failures / peer.addresses.size() - 1) : 0,
                         [this, &peer] { connect(peer); });
}

// Closes the outgoing connection to a peer and cancels its reconnect timer.
void PeerConnections::disconnect(Peer& peer) {
    loop_.cancel(peer.reconnect_timer);
    peer.reconnect_timer = 0;
    if (peer.stream) peer.stream->close();
    peer.stream.reset();
    peer.failback.reset_probes();
    if (peer.is_reported_up()) change_report_.schedule();
    peer.end_move();
    peer.is_up = false;
}

void PeerConnections::handle_acceptor_frame(Peer& peer, std::string_view frame) {
    const auto [kind, payload] = split_frame(frame);
    if (kind == FrameKind::hello && !peer.is_up) return handle_acceptor_hello(peer, payload);
    if (kind == FrameKind::proof && !peer.is_up) return handle_acceptor_proof(peer, payload);
    if (kind == FrameKind::pong && peer.is_up) {
        const auto round_trip_us = uint64_t(raw_now_us() - peer.ping_queued_us);
        peer.traffic.round_trips_us.record(round_trip_us);
        peer.traffic.round_trip_sum_us += round_trip_us;
        peer.is_ping_pending = false;
        if (peer.failback.phase != Peer::Failback::Phase::draining) return;
        peer.stream->close();
        peer.stream.reset();
        peer.is_up = false;
        peer.address_index = peer.failback.candidate;
        peer.failback.reset_probes();
        peer.failback.phase = Peer::Failback::Phase::connecting;
        return connect(peer);
    }
    schedule_reconnect(peer, "the peer sent an unexpected frame");
}

void PeerConnections::handle_acceptor_hello(Peer& peer, std::string_view payload) {
    if (!peer.handshake->receive_hello(payload))
        return schedule_reconnect(peer, "the peer sent a malformed HELLO");
    peer.handshake->set_addresses(Address::local_of(peer.stream->fd()), peer.address());
    std::string proof = peer.handshake->proof(local_terms(""));
    if (proof.empty())
        return schedule_reconnect(peer,
                                  "the process at this address cannot be authenticated because its "
                                  "key has not been received through corosync");
    // Without TLS, the peer reports a missing key with an empty PROOF instead.
    if (options_.tls && !peer.handshake->is_known_by_peer())
        return schedule_reconnect(peer,
                                  "the peer has not received this node's key through corosync yet");
    if (peer.handshake->wants_tls() != options_.tls)
        return schedule_reconnect(
            peer,
            fmt::format(
                "this node has 'tls: {}', but the peer does not; use the same setting on all nodes",
                options_.tls ? "on" : "off"));
    const auto stream = peer.stream;
    if (options_.tls && !stream->start_tls(TlsKey{kPeerIdentity, peer.handshake->tls_secret()}))
        return schedule_reconnect(peer, "the peer sent unexpected data before the TLS handshake");
    stream->push(frame_header(FrameKind::proof), std::move(proof));
    stream->flush();
}

void PeerConnections::handle_acceptor_proof(Peer& peer, std::string_view payload) {
    if (payload.empty())
        return schedule_reconnect(peer,
                                  "the peer has not received this node's key through corosync yet");
    const auto terms = peer.handshake->verify_proof(payload);
    if (!terms)
        return schedule_reconnect(
            peer, "the process at this address failed to authenticate as the expected node");
    if (!terms->refusal().empty())
        return schedule_reconnect(peer, fmt::format("the peer refused the connection: {}",
                                                    terms->refusal()));
    peer.is_up = true;
    peer.failures = 0;
    ASSENT_INFO("connection to {:node} at {} is up", peer.node, peer.address().text());
    if (!peer.is_moving()) change_report_.schedule();
    for (auto& push : peer.end_move()) {
        if (!push(*peer.stream)) return schedule_reconnect(peer, "the send queue is full");
    }
    // The first PING also notifies the peer that the connection is in use.
    send_ping(peer, raw_now_us());
}

void PeerConnections::send_ping(Peer& peer, int64_t now) {
    // If the queue is full, skip the PING. The stall timeout will detect a dead connection.
    if (!peer.stream->push(frame_header(FrameKind::ping), "")) return;
    peer.ping_queued_us = now;
    peer.is_ping_pending = true;
    peer.ping_end_offset = peer.stream->out().pushed();
    peer.ping_sent_us = 0;
    ping_flush_.schedule();
}

void PeerConnections::handle_handshake_timeout(Peer& peer) {
    if (peer.uses_small_segments()) peer.small_segments_address.reset();
    schedule_reconnect(peer, fmt::format("no response within {}",
                                         format_milliseconds(options_.hello_timeout_us)));
}

// Reconnects after a connection has stalled. If the peer's frames still arrive while a large
// segment stays unacknowledged, the path probably drops large packets silently. The new connection
// then uses small segments, because it would otherwise stall again on the next large frame.
void PeerConnections::handle_stall(Peer& peer, const std::string& reason) {
    constexpr size_t kSmallSegmentBytes = 1'200;
    const int64_t now = raw_now_us();
    const bool is_peer_alive = std::ranges::any_of(incoming_, [&](const auto& item) {
        return item.second->node == peer.node &&
               now - item.second->last_input_us < 2 * options_.ping_interval_us;
    });
    if (is_peer_alive && !peer.uses_small_segments() &&
        unacknowledged_bytes(peer.stream->fd()) > kSmallSegmentBytes) {
        peer.small_segments_address = peer.address();
        ASSENT_WARNING(
            "connection to {:node} at {}: a large packet was never acknowledged, so this "
            "connection now uses small packets. The path MTU may be lower than the MTU of the "
            "interface",
            peer.node, peer.address().text());
    }
    schedule_reconnect(peer, reason);
}

// Packet loss can stall a connection in the same way as a low MTU. A probe therefore sends full
// segments on a connection of its own, and an acknowledgement of the first one refutes the low MTU.
// The bytes announce an oversized frame, so the peer closes that connection without a message.
void PeerConnections::probe_large_segments(Peer& peer, int64_t now) {
    constexpr int64_t kProbeIntervalUs = 5'000'000;
    constexpr size_t kJumboFrameBytes = 9'000;
    Peer::SegmentProbe& probe = peer.segment_probe;
    const int fd = probe.socket.get();
    if (!peer.is_up || !peer.uses_small_segments()) {
        probe = {};
    } else if (probe.sent_bytes && unacknowledged_bytes(fd) < probe.sent_bytes) {
        ASSENT_NOTICE("connection to {:node} at {}: the path carries large packets again",
                      peer.node, peer.address().text());
        peer.small_segments_address.reset();
    } else if (now - probe.start_us >= kProbeIntervalUs) {
        probe = {start_connecting(peer, peer.address_index, /*is_segment_probe=*/true), now};
    } else if (probe.socket && !probe.sent_bytes && is_connected(fd)) {
        const std::string bytes(kJumboFrameBytes, '\x7f');
        probe.sent_bytes =
            std::max<ssize_t>(::send(fd, bytes.data(), bytes.size(), MSG_NOSIGNAL), 0);
    }
}

void PeerConnections::check_liveness(Peer& peer, int64_t now) {
    if (!peer.stream) return;
    if (!peer.is_up) {
        if (now - peer.connect_start_us > options_.hello_timeout_us) handle_handshake_timeout(peer);
        return;
    }
    const OutQueue& out = peer.stream->out();
    if (out.empty() || out.written() != peer.written_bytes) {
        peer.written_bytes = out.written();
        peer.last_progress_us = now;
    } else if (now - peer.last_progress_us > options_.stall_timeout_us) {
        return handle_stall(peer, fmt::format("the peer accepted no data for {}",
                                              format_milliseconds(options_.stall_timeout_us)));
    }
    if (!peer.is_ping_pending) {
        // The margin selects every second tick despite their jitter.
        if (now - peer.ping_queued_us >= options_.ping_interval_us / 4 * 3) send_ping(peer, now);
        return;
    }
    // Start the PONG timeout only when the PING has been written, because it may be queued behind a
    // large transfer.
    if (peer.ping_sent_us == 0 && out.written() >= peer.ping_end_offset) peer.ping_sent_us = now;
    if (peer.ping_sent_us != 0 && now - peer.ping_sent_us > options_.pong_timeout_us)
        handle_stall(peer, fmt::format("no PONG within {}",
                                       format_milliseconds(options_.pong_timeout_us)));
}

void PeerConnections::tick() {
    const int64_t now = raw_now_us();
    const int64_t period = options_.ping_interval_us / 2;
    // If this tick is running late, extend the timeouts by the delay, because the peers did not
    // cause it.
    const int64_t lateness_us = std::max<int64_t>(0, now - last_tick_us_ - period);
    last_tick_us_ = now;
    for (auto& [node, peer] : peers_) {
        peer->connect_start_us += lateness_us;
        peer->last_progress_us += lateness_us;
        if (peer->ping_sent_us) peer->ping_sent_us += lateness_us;
        probe_preferred_address(*peer, now);
        probe_large_segments(*peer, now);
        check_liveness(*peer, now);
    }
    std::erase_if(incoming_, [&](auto& item) {
        IncomingConnection& connection = *item.second;
        connection.last_input_us += lateness_us;
        // A partly received frame counts as activity, because a large frame on a slow link delays
        // the PINGs behind it.
        if (const size_t partial_bytes = connection.stream->undelivered_bytes();
            connection.node &&
            partial_bytes != std::exchange(connection.partial_frame_bytes, partial_bytes))
            connection.last_input_us = now;
        if (now - connection.last_input_us <=
            (connection.node ? options_.idle_timeout_us : options_.hello_timeout_us))
            return false;
        connection.stream->close();
        return true;
    });
    if (now - last_listen_attempt_us_ >= kListenRetryUs) open_listeners();
    tick_timer_ = loop_.timer_once(until_next_tick_us(period), [this] { tick(); });
}

}  // namespace assent::net
