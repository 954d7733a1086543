// TCP connections from every node to every other node. A node sends on the connections that it
// initiated and receives on those that it accepted. The acceptor sends only its part of the
// handshake and PONG frames.
//
// A frame consists of its length, one byte for the kind, and the payload. Each connection starts
// with a handshake (handshake.h) in which both sides prove that they have received each other's
// secret through corosync. That proof identifies the peer; its address does not.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <random>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/loop.h"
#include "common/net/address.h"
#include "common/net/keys.h"
#include "common/net/listener.h"
#include "common/net/stream.h"
#include "common/status/status.h"
#include "consensus/core/types.h"

namespace assent::net {

enum class FrameKind : uint8_t {
    hello = 1,
    ping = 2,
    pong = 3,
    message = 4,  // payload: wire::encode_message
    // The payload is a pb::Forwarded. On the wire it is preceded by a CRC32C, which PeerConnections
    // adds and removes.
    forward = 5,
    // The payload is Handshake::proof(), or empty if the acceptor rejects the initiator's proof.
    proof = 6,
    // A CRC32C and a message in the encoding of deltas.h. The receiver delivers it as `message`.
    delta = 7,
};

// The addresses of one node, in order of preference.
struct NodeAddresses {
    // Numeric IP addresses.
    std::vector<std::string> ips;
    uint16_t port = 0;
    // Maps an address in `ips` to the local address from which to connect to it, if one is known.
    std::map<std::string, std::string> sources = {};

    bool operator==(const NodeAddresses&) const = default;
};

struct PeerConnectionOptions {
    NodeId node;
    // The local addresses. Tests use port 0, which lets the kernel choose.
    NodeAddresses listen;
    int64_t ping_interval_us = 200'000;
    // A connection fails if a PING gets no PONG within this duration.
    int64_t pong_timeout_us = 1'000'000;
    // The time limit for the handshake, on both sides.
    int64_t hello_timeout_us = 1'000'000;
    // A connection fails if it has queued output but cannot write any of it for this duration.
    int64_t stall_timeout_us = 1'000'000;
    // An accepted connection is closed if it receives nothing for this duration.
    int64_t idle_timeout_us = 5'000'000;
    int64_t reconnect_min_us = 50'000;
    int64_t reconnect_max_us = 1'000'000;
    // The interval between probes of a preferred address.
    int64_t probe_interval_us = 1'000'000;
    // Whether connections are encrypted. All nodes must use the same setting.
    bool tls = false;
    size_t max_frame = 72u << 20;
    // The maximum size of the output queue for one peer. It must exceed `max_frame`, because the
    // largest frame could otherwise never be queued.
    size_t queue_bytes = 80u << 20;
};

// Not thread-safe; use it only on the loop's thread. The owner must call flush() at the end of
// every batch, after all code that may send.
class PeerConnections {
  public:
    // Receives a frame. `payload` is valid only during the call. The callback may call any method
    // of PeerConnections.
    using FrameFn = std::function<void(NodeId from, FrameKind kind, std::string_view payload)>;
    // Receives the sorted list of connected peers when it changes. The call is deferred, so it
    // never happens inside send(), flush() or set_peers().
    using ChangedFn = std::function<void(const std::vector<NodeId>& up)>;
    // Called when a peer starts to use a new connection to this node. Frames that the peer sent on
    // its previous connection may have been lost.
    using IncomingFn = std::function<void(NodeId peer)>;

    // Throws Failure if it cannot listen on any address.
    PeerConnections(Loop& loop, PeerConnectionOptions options, FrameFn on_frame,
                    ChangedFn on_changed, IncomingFn on_incoming = {});
    ~PeerConnections();

    // Returns the announcement of this incarnation's secret. Send it only through corosync.
    std::string key_announcement() const { return keys_.announcement(); }
    // Stores the secret that another node announced. Returns true if the secret is new, in which
    // case that node might not know this node's secret yet.
    bool add_peer_key(NodeId from, std::string_view key);

    // Replaces the addresses on which this node listens. Does nothing if none of them is numeric.
    // An address that cannot be bound is retried periodically.
    void listen(const NodeAddresses& addresses);
    // Sets the peers from the nodelist, ignoring this node. Closes the connections to removed
    // peers, and reconnects if the address in use was removed. Ignores non-numeric addresses with a
    // warning.
    void set_peers(const std::map<NodeId, NodeAddresses>& peers);
    // Queues a frame. Returns false if the connection is down or its queue is full. Queued frames
    // are lost if the connection fails. Frames of the same kind stay in order, but messages and
    // forwarded frames are interleaved.
    bool send(NodeId to, FrameKind kind, std::string payload);
    // Queues a forwarded frame like send(), but ahead of any backlog of messages and forwarded
    // frames.
    bool forward_urgent(NodeId to, std::string payload);
    // Queues one message for each of the given peers.
    // Short messages with the same nonempty `topic` are sent as deltas. Such messages must not
    // contain secrets, because the size of a delta reveals how similar they are.
    void send(const std::vector<NodeId>& to, std::string message, const std::string& topic = {});
    // Writes the queued frames of all connections.
    void flush();
    // Returns the peers to which this node can send, in sorted order.
    std::vector<NodeId> connected_peers() const;
    // Returns whether the peer is using a connection to this node.
    bool is_receiving_from(NodeId from) const;
    // Returns the state of the connection to each peer, sorted by node ID.
    std::vector<status::Link> states() const;
    uint16_t port() const;

  private:
    struct Peer;
    struct IncomingConnection;
    struct ListenEndpoint {
        Address address;
        // Null while the address cannot be bound.
        std::unique_ptr<Listener> listener;
        std::string error;
    };

    void open_listeners();
    template <typename Push> bool push_or_hold(NodeId to, size_t payload_bytes, Push&& push);
    static Fd start_connecting(const Peer& peer, size_t address_index,
                               bool is_segment_probe = false);
    void connect(Peer& peer);
    void probe_preferred_address(Peer& peer, int64_t now);
    void assess_failback(Peer& peer) const;
    void schedule_reconnect(Peer& peer, const std::string& reason);
    void disconnect(Peer& peer);
    void handle_acceptor_frame(Peer& peer, std::string_view frame);
    void handle_acceptor_hello(Peer& peer, std::string_view payload);
    void handle_acceptor_proof(Peer& peer, std::string_view payload);
    void send_ping(Peer& peer, int64_t now);
    void check_liveness(Peer& peer, int64_t now);
    void probe_large_segments(Peer& peer, int64_t now);
    void handle_stall(Peer& peer, const std::string& reason);
    void handle_handshake_timeout(Peer& peer);
    void accept(Fd socket, const Address& from);
    void evict_oldest_unauthenticated();
    void handle_incoming_frame(IncomingConnection& connection, std::string_view frame);
    void close_incoming(IncomingConnection& connection, const std::string& reason);
    void handle_initiator_handshake(IncomingConnection& connection, FrameKind kind,
                                    std::string_view payload);
    void adopt_connection(IncomingConnection& connection);
    void reject_unauthenticated(IncomingConnection& connection);
    void connect_back(Peer& peer, const Address& address);
    void log_refused(const std::string& source, const std::string& reason);
    void tick();
    int64_t backoff_delay_us(size_t rounds);

    Loop& loop_;
    const PeerConnectionOptions options_;
    FrameFn on_frame_;
    ChangedFn on_changed_;
    IncomingFn on_incoming_;
    Keyring keys_;
    std::mt19937_64 random_;
    std::map<NodeId, std::unique_ptr<Peer>> peers_;
    // The accepted connections by serial number, and therefore oldest first.
    std::map<uint64_t, std::unique_ptr<IncomingConnection>> incoming_;
    uint64_t last_incoming_id_ = 0;
    std::vector<ListenEndpoint> listen_endpoints_;
    int64_t last_listen_attempt_us_ = 0;
    Loop::TimerId tick_timer_ = 0;
    int64_t last_tick_us_ = 0;
    // The refusals that have been logged, each as the source followed by the reason.
    std::set<std::string> logged_refusals_;
    // Sends the PINGs of a tick in one packet with the heartbeats of the same tick.
    DeferredCall ping_flush_{loop_, [this] { flush(); }};
    DeferredCall change_report_{loop_, [this] { on_changed_(connected_peers()); }};
};

}  // namespace assent::net
