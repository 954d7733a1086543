// Moves a connection back to a preferred address once that address is reachable again, as knet
// does. Otherwise the connection would stay on the spare link, and the loss of that link would
// interrupt it although corosync is not affected.
#include <algorithm>

#include "base/clock.h"
#include "base/log.h"
#include "net/peer_connections_impl.h"
#include "net/tcp.h"

namespace assent::net {

namespace {

constexpr uint32_t kRequiredProbes = 3;
constexpr uint32_t kMaxProbeDoublings = 7;
// A failback has failed if the connection is lost within this number of probe intervals.
constexpr int64_t kStableProbeIntervals = 60;

}  // namespace

// Opens one TCP connection per interval to an address that is preferred over the current one, and
// reconnects to that address after enough consecutive successes. A probe sends no data, so that the
// peer keeps the established connection.
void PeerConnections::probe_preferred_address(Peer& peer, int64_t now) {
    Peer::Failback& failback = peer.failback;
    if (!peer.up || peer.at == 0) return;
    if (failback.probe && is_connected(failback.probe.get())) {
        failback.probe = Fd();
        failback.is_pending = false;
        ++failback.successes;
    }
    // Every failed failback doubles the number of probes, because it interrupts the connection.
    if (failback.successes >= kRequiredProbes << std::min(failback.failures, kMaxProbeDoublings)) {
        const size_t preferred = failback.candidate;
        ASSENT_NOTICE("moving the connection to node %u from %s to the preferred address %s", peer.node.value,
                      peer.address().text().c_str(), peer.addresses[preferred].text().c_str());
        drop(peer);
        peer.at = preferred;
        failback.moved_us = now;
        return dial(peer);
    }
    if (now - failback.probed_us < options_.probe_us) return;
    if (failback.is_pending) {
        failback.successes = 0;
        failback.candidate = (failback.candidate + 1) % peer.at;
    }
    failback.probed_us = now;
    failback.is_pending = true;
    failback.probe = start_connecting(peer, failback.candidate);
}

// Records whether the last failback lasted. Called when a connection or an attempt has failed.
void PeerConnections::assess_failback(Peer& peer) const {
    Peer::Failback& failback = peer.failback;
    if (!failback.moved_us) return;
    const bool was_stable = raw_now_us() - failback.moved_us >= kStableProbeIntervals * options_.probe_us;
    failback.failures = was_stable ? 0 : failback.failures + 1;
    failback.moved_us = 0;
}

}  // namespace assent::net
