// The state of the connection to a peer, as shown in status reports.
#pragma once

#include <string>

#include "common/base/histogram.h"
#include "consensus/core/types.h"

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

struct PeerConnectionState {
    NodeId node;
    bool up = false;
    // The address in use, or empty while the connection is down.
    std::string address;
    // The reason why the connection is down, or empty while it is up.
    std::string error;
    // The source of the encryption keys: "corosync", "file" or "none".
    std::string keys;
    // Whether the connection uses small TCP segments because the path drops large packets.
    bool small_segments = false;
    PeerTraffic traffic = {};
};

}  // namespace assent::net
