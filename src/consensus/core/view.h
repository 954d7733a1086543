// Read-only copies of a replica's state, for the group, tests and invariant checks.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <vector>

#include "consensus/core/app_state.h"
#include "consensus/core/message.h"
#include "consensus/core/types.h"
#include "consensus/core/write_availability.h"

namespace assent {

enum class Role : uint8_t { follower, candidate, master };

// A follower's replication progress, as its master knows it.
struct Progress {
    NodeId node;
    LedgerId ledger;
    // The incarnation that reported the `durable` and `accepted` indexes.
    Incarnation incarnation;
    Index durable;
    Index accepted;
};

// The state of a replica that the invariant checks examine after every step.
struct ReplicaView {
    Role role = Role::follower;
    // This node is not a recorded voter.
    bool observer = false;
    bool quorate = false;
    NodeState state;
    // 0 if no master is known.
    NodeId master;
    Epoch master_epoch;
    RingId ring;
    std::vector<NodeId> online_nodes;
    Position last;
    // On a follower, the last index that the master has reported.
    Index master_last_index;
    // The last synced entry, whether or not it matches the current master.
    Index durable;
    // The last entry that is known to match the ledger of the current epoch's master.
    Index matched;
    // The last entry whose acceptance is durable.
    Index accepted_index;
    Index stored;
    Index confirmed;
    // The highest compaction point that a follower has reported. Entries up to it are confirmed.
    Index peer_compacted_index;
    // The last decided entry that was delivered to the caller.
    Index delivered;
    // The last applied entry. It never decreases within one incarnation of the application.
    Index applied;
    uint64_t application_incarnation = 0;
    // On a master, the index of its EPOCH entry.
    Index epoch_entry;
    // The newest configuration in the ledger.
    Config config;
    // On a master, the followers.
    std::vector<Progress> followers;
    // The number of dropped messages: duplicates and messages from another cluster, an old epoch or
    // a superseded incarnation.
    uint64_t messages_dropped = 0;
};

}  // namespace assent
