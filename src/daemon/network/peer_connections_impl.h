// Private types and helpers that the implementation files of PeerConnections share.
#pragma once

#include <optional>
#include <utility>

#include "common/base/crc32c.h"
#include "common/base/histogram.h"
#include "common/net/frames.h"
#include "daemon/network/deltas.h"
#include "daemon/network/handshake.h"
#include "daemon/network/peer_connections.h"

namespace assent::net {

// The totals for one peer since the daemon started.
struct PeerTraffic {
    // The payload of the frames.
    uint64_t sent_bytes = 0;
    uint64_t received_bytes = 0;
    // The connections that have failed or could not be established.
    uint64_t failures = 0;
    // The times from a PING to its PONG, with one bucket for each power of two.
    LogLinearHistogram<0, 25> round_trips_us;
    uint64_t round_trip_sum_us = 0;
};

// The TLS identity of every node. It can be constant because the secret identifies the node.
constexpr const char* kPeerIdentity = "assent";

// The maximum size of a frame, and of a single read, before the peer has authenticated.
constexpr size_t kMaxHandshakeFrameBytes = 1'024;

inline std::string frame_header(FrameKind kind) { return std::string(1, char(kind)); }

// Forwarded frames carry their own checksum, because the TCP checksum misses some corruption and
// every node would store a corrupted write. So do deltas, because an error would persist.
constexpr size_t kChecksumBytes = 4;
inline std::string checksum_of(std::string_view payload) { return encode_u32(crc32c(payload)); }

// Splits a frame into its kind and payload. The kind is 0 for an empty frame.
inline std::pair<FrameKind, std::string_view> split_frame(std::string_view frame) {
    if (frame.empty()) return {};
    return {FrameKind(frame[0]), frame.substr(1)};
}

// Returns this node's connection terms. `refusal` is empty if the connection is accepted.
pb::ConnectionTerms local_terms(const std::string& refusal);

// A node in the nodelist and the outgoing connection to it.
struct PeerConnections::Peer {
    struct Failback {
        // The phases of a move to another address. During a move, the connection is still reported
        // as up, and new frames are held back.
        enum class Phase : uint8_t {
            idle,
            draining,    // waiting for the PONG that confirms delivery of all earlier frames
            connecting,  // the old connection is closed, and the new one is in its handshake
        };
        using HeldFrame = std::function<bool(Stream&)>;

        // Discards the results of earlier probes. Call this whenever `addresses` or `address_index`
        // changes.
        void reset_probes() {
            probe = Fd();
            is_pending = false;
            candidate = successes = 0;
        }

        Phase phase = Phase::idle;
        std::vector<HeldFrame> held;
        size_t held_bytes = 0;
        Fd probe;
        bool is_pending = false;  // the last probe has not connected yet
        size_t candidate = 0;     // index of the address being probed
        uint32_t successes = 0;   // consecutive successful probes
        uint32_t failures = 0;    // consecutive failbacks that did not last
        int64_t last_probe_us = 0;
        int64_t last_failback_us = 0;  // time of the last failback; 0 once its outcome is recorded
    };

    explicit Peer(NodeId n) : node(n) {}
    const Address& address() const { return addresses[address_index]; }
    bool is_moving() const { return failback.phase != Failback::Phase::idle; }
    bool is_reported_up() const { return is_up || is_moving(); }

    // Holds back a frame until the new connection is up. Returns false if no move is in progress or
    // if the frame exceeds the limits.
    bool hold(size_t bytes, const PeerConnectionOptions& limits, Failback::HeldFrame frame);
    // Ends a move and returns the frames that were held back.
    std::vector<Failback::HeldFrame> end_move();

    const NodeId node;
    std::vector<Address> addresses;
    // The index of the address that is in use or will be tried next.
    size_t address_index = 0;
    // The local addresses to connect from, keyed by the destination's Address::ip().
    std::map<std::string, Address> sources;
    Failback failback;
    std::optional<Handshake> handshake;
    std::shared_ptr<Stream> stream;
    DeltaEncoder deltas;
    bool is_up = false;
    // The number of failures since the connection was last up.
    size_t failures = 0;
    // The address whose path was found to drop large packets.
    std::optional<Address> small_segments_address;
    bool uses_small_segments() const { return small_segments_address == address(); }
    // A separate connection to that address, which tests whether the path still drops them.
    struct SegmentProbe {
        Fd socket;
        int64_t start_us = 0;
        size_t sent_bytes = 0;
    } segment_probe;
    std::string last_error;
    PeerTraffic traffic;
    Loop::TimerId reconnect_timer = 0;
    int64_t connect_start_us = 0;
    // The last time that output was written or the output queue was empty.
    int64_t last_progress_us = 0;
    // The number of bytes that the stream had written at `last_progress_us`.
    uint64_t written_bytes = 0;
    int64_t ping_queued_us = 0;
    // Whether a PING has been queued and its PONG has not arrived yet.
    bool is_ping_pending = false;
    // The value of OutQueue::pushed() after the PING was queued.
    uint64_t ping_end_offset = 0;
    // The time at which the PING was first seen to have been written, or 0 while it is still
    // queued.
    int64_t ping_sent_us = 0;
};

// A connection that another host initiated.
struct PeerConnections::IncomingConnection {
    explicit IncomingConnection(const Keyring& keys) : handshake(keys) {}

    Address from;
    std::shared_ptr<Stream> stream;
    Handshake handshake;
    DeltaDecoder deltas;
    // The peer's node ID, or 0 until the peer has authenticated.
    NodeId node;
    bool tls = false;
    bool is_in_use = false;
    // The time at which a frame, or part of one, last arrived.
    int64_t last_input_us = 0;
    // The number of bytes of an incomplete frame that had arrived at the last tick.
    size_t partial_frame_bytes = 0;
};

}  // namespace assent::net
