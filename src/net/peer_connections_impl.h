// The inside of Connections, shared by connections.cc and links_accepted.cc.
#pragma once

#include <optional>
#include <utility>

#include "base/crc32c.h"
#include "net/frames.h"
#include "net/handshake.h"
#include "net/peer_connections.h"

namespace assent::net {

constexpr const char* kPeerIdentity = "assent";  // in TLS, where the secret tells who it is

// Longest frame before the other side has proven itself, and as much is read at a time.
constexpr size_t kGreetingBytes = 1'024;

inline std::string head(FrameKind kind) { return std::string(1, char(kind)); }

// TCP's checksum lets one damaged segment in some thousands pass, and a client's write is stored by all as it came.
constexpr size_t kChecksumBytes = 4;
inline std::string checksum_of(std::string_view payload) { return u32_bytes(crc32c(payload)); }

// Kind and payload; kind 0 for an empty frame.
inline std::pair<FrameKind, std::string_view> taken_apart(std::string_view frame) {
    if (frame.empty()) return {};
    return {FrameKind(frame[0]), frame.substr(1)};
}

pb::ConnectionTerms own_terms(const std::string& refusal);

// A node of the nodelist, and the connection dialled to it.
struct PeerConnections::Peer {
    struct Failback {
        // While the connection moves, the owner sees it as up, and new frames are held back.
        enum class Phase : uint8_t {
            idle,
            draining,    // waiting for the PONG that confirms delivery of all earlier frames
            connecting,  // the old connection is closed, and the new one is in its handshake
        };
        using HeldFrame = std::function<bool(Stream&)>;

        // Discards the probes made so far. Required whenever `addresses` or `at` changes.
        void reset_probes() {
            probe = Fd();
            is_pending = false;
            candidate = successes = 0;
        }

        Phase phase = Phase::idle;
        std::vector<HeldFrame> held;
        size_t held_bytes = 0;
        Fd probe;
        bool is_pending = false;  // the last probe has not connected
        size_t candidate = 0;     // index of the address that is probed
        uint32_t successes = 0;   // consecutive
        uint32_t failures = 0;    // consecutive failbacks that did not last
        int64_t probed_us = 0;
        int64_t moved_us = 0;  // time of the last failback; 0 once it has been assessed
    };

    explicit Peer(NodeId n) : node(n) {}
    const Address& address() const { return addresses[at]; }
    bool is_moving() const { return failback.phase != Failback::Phase::idle; }
    bool is_reported_up() const { return up || is_moving(); }

    // Keeps a frame for the new connection. Returns false if the connection is not moving, or if the
    // frame exceeds the limits.
    bool hold(size_t bytes, const PeerConnectionOptions& limits, Failback::HeldFrame frame);
    // Ends a move and returns the frames that were held back.
    std::vector<Failback::HeldFrame> end_move();

    const NodeId node;
    std::vector<Address> addresses;
    size_t at = 0;  // the one of the connection, or to be dialled next
    // The local address to connect from, by Address::ip() of the destination.
    std::map<std::string, Address> sources;
    Failback failback;
    std::optional<Handshake> handshake;
    std::shared_ptr<Stream> stream;
    bool up = false;
    size_t failures = 0;              // since it was up
    std::optional<Address> small_at;  // the path to there loses large packets
    bool small_segments() const { return small_at == address(); }
    std::string trouble;
    Loop::TimerId redial = 0;
    int64_t dialled_us = 0;
    int64_t progress_us = 0;  // bytes left, or none waited
    uint64_t written = 0;     // of the stream, at progress_us
    int64_t pinged_us = 0;
    bool ping_out = false;     // no PONG yet
    uint64_t ping_end = 0;     // OutQueue::pushed() after the PING
    int64_t ping_sent_us = 0;  // when it was seen to be out; 0: not yet
};

// A connection that somebody else dialled.
struct PeerConnections::Accepted {
    explicit Accepted(const Keyring& keys) : handshake(keys) {}

    Address from;
    std::shared_ptr<Stream> stream;
    Handshake handshake;
    NodeId node;  // 0: not proven
    bool tls = false;
    bool used = false;
    int64_t heard_us = 0;  // a frame, or more of one
    size_t part = 0;       // of a frame, that has come
};

}  // namespace assent::net
