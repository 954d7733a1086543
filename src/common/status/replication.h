// The path of a group's proposals and acks. The settings, the transport and the status share these
// types. "The path of a write" in assent.conf(5) describes them for operators.
#pragma once

#include <cstdint>

namespace assent::status {

// In each enumeration, `unknown` stands for a value that is missing or belongs to a later version.
enum class ReplicationMode : uint8_t { unknown, automatic, cpg, tcp };
enum class ReplicationPath : uint8_t { unknown, cpg, tcp };

// The reason why proposals or acks use the peer connections instead of CPG.
enum class TcpReason : uint8_t {
    unknown,
    none,
    // The mode is `tcp`.
    configured,
    // A reload has turned off corosync's encryption, although the setting `tls` is on.
    unencrypted,
    // CPG is not delivering messages, or this node or the master is not in the CPG group.
    silent,
    // CPG has just stalled, or corosync has queued too much for a member that has stopped reading.
    backlogged,
    // The master has measured a long delay on the ring.
    slow,
    // This node's proposals exceed their budget.
    over_budget,
    // The latest proposal was only announced on CPG, because of its size.
    too_large,
    // The master's latest proposal arrived over a peer connection. Applies only to acks.
    follows_master,
};

// The counters start when the group is opened. They omit proposals without entries and acks that
// accompany heartbeat responses. A message that is sent on both paths counts as TCP.
struct Replication {
    ReplicationMode mode = ReplicationMode::unknown;
    struct Paths {
        uint64_t cpg = 0, tcp = 0;
    } proposals, acks;
    // The messages that left CPG because of a temporary condition or because of their size.
    struct Fallbacks {
        uint64_t too_large = 0, silent = 0, backlogged = 0, slow = 0, over_budget = 0,
                 follows_master = 0;
    } fallbacks;
    // The path of the writes, which is unknown on a node without a connection to its master.
    ReplicationPath path = ReplicationPath::unknown;
    TcpReason reason = TcpReason::unknown;
    // The measured delay if the reason is `slow`, and otherwise 0.
    uint64_t ring_delay_us = 0;
    // The number of messages that took another path than their predecessor.
    uint64_t path_changes = 0;
};

}  // namespace assent::status
