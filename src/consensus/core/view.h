// Read-only copies of a replica's state, for status reports, tests and invariant checks.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <string>
#include <vector>

#include "consensus/core/app_state.h"
#include "consensus/core/message.h"
#include "consensus/core/types.h"
#include "consensus/core/write_availability.h"

namespace assent {

enum class Role : uint8_t { follower, candidate, master };

// The replication progress of a voter or observer. Only the master knows the indexes of other
// nodes.
struct Progress {
    NodeId node;
    LedgerId ledger;
    // The incarnation that reported the `durable` and `accepted` indexes.
    Incarnation incarnation;
    uint32_t votes = 0;
    bool present = false;
    bool voter = false;
    LoadProgress loading;
    // "healthy", or the reason why the node cannot accept a write, such as "hung" or "behind".
    std::string application;
    // The node's disk has space for new writes.
    bool has_space = true;
    // The typical duration of a sync on the node's disk, or 0 if unknown.
    int64_t sync_us = 0;
    // The disk is slow compared with those of the other nodes.
    bool slow_disk = false;
    // The packet loss on the node's paths to the arbiters if it is high, and otherwise 0.
    uint32_t loss_percent = 0;
    Index durable;
    Index accepted;
    // The application version that the node last announced, or 0 if it is unknown.
    uint32_t application_version = 0;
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
    std::vector<NodeId> members;
    Position last;
    // On a follower, the last index that the master has reported.
    Index master_last_index;
    // The lowest index that the core still holds in memory.
    Index first_in_memory;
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
    // The master held a valid read lease at the time of the last event.
    bool has_read_lease = false;
    // The newest configuration in the ledger.
    Config config;
    // On a master, the followers. Only node, ledger, incarnation, durable and accepted are set.
    std::vector<Progress> followers;
    uint64_t writes_confirmed = 0;
    uint64_t writes_cancelled = 0;
    uint64_t writes_unknown = 0;
    // The number of dropped messages: duplicates and messages from another cluster, an old epoch or
    // a superseded incarnation.
    uint64_t messages_dropped = 0;
};

// The read lease that a master may pass on to its application (rule R17).
struct DelegatedLease {
    // When the lease expires, as in Now::including_suspend_us(), or 0 if there is no lease.
    int64_t expires_us = 0;
    // The last confirmed write, provided that it lies above `skipped_index`.
    Index last_write;
    // The replica does not know which of the entries up to this index are confirmed writes.
    Index skipped_index;
    // The last confirmed MEMBERS entry, or 0.
    Index last_members{};
};

// The status of an arbiter that is recorded in the configuration or is about to be added.
struct ArbiterStatus {
    std::string address;
    // 0 if the arbiter has never been reached.
    ArbiterId id;
    bool reachable = false;
    // The arbiter is in the configuration and has recorded the newest in-sync set.
    bool up_to_date = false;
    // If not empty, the reason why the reachable arbiter may be unable to store a record.
    std::string problem{};
};

// Extends ReplicaView with the information about the cluster that status reports show.
struct ReplicaStatus : ReplicaView {
    WriteAvailability availability;
    // All known nodes, including this one.
    std::vector<Progress> peers;
    // Pairs of nodes that cannot reach each other although other nodes reach both.
    std::vector<std::pair<NodeId, NodeId>> broken_links;
    // The number of rings that corosync has formed in the last minute.
    uint32_t ring_changes = 0;
    // A member of the view that belongs to another cluster, or 0.
    NodeId foreign_node;
    // The newest in-sync set known to this node (rule R14). It is empty if there are no arbiters.
    std::vector<NodeId> in_sync;
    std::vector<ArbiterStatus> arbiters;
    // Rule R24 keeps this node from becoming master, and no other node is master.
    bool lacks_confirmed_entries = false;
    // The recorded losses that no operator has acknowledged, oldest first.
    std::vector<Loss> losses{};
};

}  // namespace assent
