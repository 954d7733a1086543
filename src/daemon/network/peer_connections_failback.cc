// Moves a connection back to a preferred address once that address is reachable again, as knet
// does. Otherwise the connection would stay on the backup link, and a failure of that link would
// interrupt it even though corosync is unaffected.
//
// The move loses no frames. It is not reported to the owner, because a master hands over its role
// as soon as it is no longer connected to a majority.
#include <algorithm>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/net/tcp.h"
#include "consensus/core/text.h"
#include "daemon/network/peer_connections_impl.h"

namespace assent::net {

namespace {

constexpr uint32_t kRequiredProbes = 3;
constexpr uint32_t kMaxProbeBackoffExponent = 7;
// A failback has failed if the connection is lost within this number of probe intervals.
constexpr int64_t kStableProbeIntervals = 60;

}  // namespace

bool PeerConnections::Peer::hold(size_t bytes, const PeerConnectionOptions& limits,
                                 Failback::HeldFrame frame) {
    constexpr size_t kFrameOverhead = 128;
    const size_t total = failback.held_bytes + bytes + kFrameOverhead;
    if (!is_moving() || bytes >= limits.max_frame || total > limits.queue_bytes) return false;
    failback.held_bytes = total;
    failback.held.push_back(std::move(frame));
    return true;
}

std::vector<PeerConnections::Peer::Failback::HeldFrame> PeerConnections::Peer::end_move() {
    failback.phase = Failback::Phase::idle;
    failback.held_bytes = 0;
    return std::exchange(failback.held, {});
}

// Opens one TCP connection per interval to an address that is preferred over the current one, and
// starts to move the connection after enough consecutive successes. A probe sends no data, so that
// the peer keeps the established connection. handle_acceptor_frame() and handle_acceptor_proof()
// complete the move.
void PeerConnections::probe_preferred_address(Peer& peer, int64_t now) {
    Peer::Failback& failback = peer.failback;
    if (!peer.is_up || peer.address_index == 0 || peer.is_moving()) return;
    if (failback.probe && is_connected(failback.probe.get())) {
        failback.probe = Fd();
        failback.is_pending = false;
        ++failback.successes;
    }
    // Each failed failback doubles the number of probes required, because it interrupts the
    // connection.
    if (failback.successes >= kRequiredProbes
                                  << std::min(failback.failures, kMaxProbeBackoffExponent)) {
        // Wait until there is no backlog, so that the PING is the last frame and heartbeats are
        // held back only briefly.
        if (peer.is_ping_pending || !peer.stream->out().empty()) return;
        const size_t preferred = failback.candidate;
        ASSENT_NOTICE("moving the connection to {:node} from {} to the preferred address {}",
                      peer.node, peer.address().text(), peer.addresses[preferred].text());
        failback.phase = Peer::Failback::Phase::draining;
        failback.last_failback_us = now;
        return send_ping(peer, now);
    }
    if (now - failback.last_probe_us < options_.probe_interval_us) return;
    if (failback.is_pending) {
        failback.successes = 0;
        failback.candidate = (failback.candidate + 1) % peer.address_index;
    }
    failback.last_probe_us = now;
    failback.is_pending = true;
    failback.probe = start_connecting(peer, failback.candidate);
}

// Records whether the last failback was stable. Called when a connection or a connection attempt
// has failed.
void PeerConnections::assess_failback(Peer& peer) const {
    Peer::Failback& failback = peer.failback;
    if (!failback.last_failback_us) return;
    const bool was_stable = raw_now_us() - failback.last_failback_us >=
                            kStableProbeIntervals * options_.probe_interval_us;
    failback.failures = was_stable ? 0 : failback.failures + 1;
    failback.last_failback_us = 0;
}

}  // namespace assent::net
