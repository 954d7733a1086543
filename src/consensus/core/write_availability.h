// Describes whether writes and linearizable reads can succeed now. The master computes it and sends
// it in its STATUS. Both the status output and the refusal of writes use it, so they always agree.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include "consensus/core/reason.h"

namespace assent {

// A pending change of the voters (rule R9).
struct VoterChange {
    // The affected node, or 0 if several nodes are affected.
    NodeId node;
    Reason description;
    Reason waits_for;
    bool operator==(const VoterChange&) const = default;
};

struct WriteAvailability {
    // A write would be confirmed.
    bool can_write = false;
    // A linearizable read would succeed.
    bool can_read = false;
    // Explains why `can_write` or `can_read` is false; otherwise empty.
    Reason reason;
    // An election alone cannot end the outage, for example because a majority of the voters is
    // missing.
    bool blocked = false;
    // The outage has lasted longer than a restart, an election or a ring change normally takes, so
    // requests are refused immediately.
    bool refuses_requests = false;
    // How many more voters can fail, in the worst case, without stopping writes.
    uint32_t tolerated_failures = 0;
    // The nodes that are single points of failure for writes.
    std::vector<NodeId> critical_nodes;
    std::vector<VoterChange> voter_changes{};
    // If not empty, why arbiters or healthy voters do not count towards `tolerated_failures`.
    Reason tolerance_reason{};
    // The voters of the in-sync set that the arbiters have recorded in this epoch, if any.
    std::vector<NodeId> in_sync{};
    bool operator==(const WriteAvailability&) const = default;
};

constexpr int kMaxVoterChanges = 64;

}  // namespace assent
