// The settings of a replica, which are fixed when it is constructed.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include "consensus/core/types.h"

namespace assent {

struct Options {
    NodeId node;
    // Identifies this run of the process. It must increase with each start on the same ledger.
    Incarnation incarnation;
    // A random cluster ID, which is used only if this node bootstraps the cluster.
    ClusterId new_cluster_id;
    // A random arbiter key, which is used only if the cluster does not have one yet.
    std::string new_arbiter_key;
    // Seeds the random election delays.
    uint64_t random_seed = 1;
    // Bootstrap a cluster automatically once all nodes of the nodelist are present with empty
    // ledgers. If false, only event::Bootstrap creates a cluster.
    bool auto_bootstrap = true;
    // The last `assentctl cluster join` will bootstrap the group. This only changes the advice.
    bool awaits_joins = false;
    // The previous ledger was quarantined (rule R16), which also disables the automatic bootstrap.
    bool quarantined = false;
    // A restore has retired the previous ledger and is expected to create a cluster (rule R22).
    bool awaits_restore = false;
    // Among nodes with equally up-to-date ledgers, the node with the highest priority starts an
    // election first.
    uint32_t priority = 0;
    // The version of a built-in application. A higher version supports more kinds of writes.
    uint32_t application_version = 0;
    int64_t heartbeat_us = 100'000;
    // The master timeout (T).
    int64_t master_timeout_us = 1'000'000;
    // How long a node or an arbiter that has booted waits for the other voters (rule R23).
    int64_t startup_wait_us = 30'000'000;
    // The application is built in and accepts every entry, so it is never asked to prepare one.
    bool auto_accept = true;
    // The size of one response to a FETCH on a low-latency link.
    uint64_t fetch_bytes = 1 << 20;
    // The maximum number of proposals that a majority has not stored yet.
    uint32_t max_proposals_in_flight = 4;
    // The minimum interval between the additional proposals that exceed `max_proposals_in_flight`
    // on a high-latency peer connection. It also limits how long a busy master collects writes.
    int64_t proposal_spacing_us = 4'000;
    // The master stops proposing when this many bytes are undecided.
    uint64_t max_undecided_bytes = 32 << 20;
    // The maximum size of the queued writes. Further writes are refused as busy.
    uint64_t max_queue_bytes = 16 << 20;
    // A node accepts no more entries while its application is this many bytes behind.
    uint64_t max_unapplied_bytes = 64 << 20;
    // A follower stops appending when this many bytes have not been synced.
    uint64_t max_unsynced_bytes = 64 << 20;
    // A new compaction point is created after this many bytes of entries have been decided.
    uint64_t compaction_point_bytes = 64 << 20;
    // The maximum number of clients in the client table.
    uint32_t max_clients = 65'536;
    // The maximum number of outcomes per client in the client table.
    uint32_t max_outcomes = 4'096;
    // The highest protocol version that this node offers. It is used once all nodes support it.
    // Only tests change this setting.
    uint32_t protocol_max = kProtocolMax;
};

// The maximum time that a live node is expected to need for a response.
constexpr int64_t kResponseTimeoutUs = 1'000'000;

}  // namespace assent
