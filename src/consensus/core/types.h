// Basic types of the replication protocol. Rules (R1, ...) refer to doc/internals/protocol.md.
#pragma once

#include <compare>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/types/ids.h"

namespace assent {

// The lowest and highest protocol versions that this build supports.
constexpr uint32_t kProtocolMin = 13;
constexpr uint32_t kProtocolMax = 14;
// The first version that has the message ANNOUNCE, and the reports of applied writes (rule R33).
constexpr uint32_t kProtocolWithResults = 14;

// The epoch and index of an entry. Positions are ordered by epoch and then by index, so the ledger
// with the greater last position is more up to date (Raft paper, section 5.4.1).
// `digest` covers the ledger up to this entry (see compute_digest()) and is 0 if unknown.
// Comparisons ignore it.
struct Position {
    Epoch epoch;
    Index index;
    uint64_t digest = 0;
    auto operator<=>(const Position& other) const {
        return epoch == other.epoch ? index <=> other.index : epoch <=> other.epoch;
    }
    bool operator==(const Position& other) const {
        return epoch == other.epoch && index == other.index;
    }
};

// Identifies one entry across all histories (rule R24). A rollback can cause an epoch number to be
// used twice, so the position is accompanied by the digest of its epoch's first entry. It converts
// to false if it identifies no entry.
struct EntryId {
    Position position;
    uint64_t epoch_digest = 0;
    bool operator==(const EntryId&) const = default;
    explicit operator bool() const { return bool(position.index); }
};

// The confirm index and the stored index, which a master always announces together (rule R7). All
// entries up to `confirm` are decided. If one of them was cancelled, its CANCEL entry is at or
// below `stored`.
struct DecidedIndexes {
    Index confirm;
    Index stored;
    auto operator<=>(const DecidedIndexes&) const = default;
};

// Identifies a client by the confirm index at which its ID was issued and by 64 random bits
// (rule R10).
struct ClientId {
    Index creation_index;
    uint64_t random = 0;
    auto operator<=>(const ClientId&) const = default;
};

// Identifies a write by its client and the client's sequence number.
struct WriteId {
    ClientId client;
    uint64_t sequence = 0;
    auto operator<=>(const WriteId&) const = default;
};

enum class EntryKind : uint8_t {
    // Data for the application.
    write = 1,
    // The first entry that a master appends in its epoch.
    epoch = 2,
    // A new set of voters and arbiters.
    config = 3,
    // Cancels a write, which is identified by its index or by its client and sequence number.
    cancel = 4,
    // Starts a new history within the same cluster (rule R19).
    history = 5,
    // Makes all applications omit a confirmed write, or one of its steps (rule R20).
    skip = 6,
    // Records that confirmed entries were lost, or that an operator has acknowledged all earlier
    // losses (rule R24).
    loss = 7,
    // The processes that have joined the group, and the positions of its subscribers (rule R28).
    members = 8,
};

// Returns whether entries of this kind record an exceptional event that compaction must retain.
constexpr bool is_directive(EntryKind kind) {
    return kind == EntryKind::history || kind == EntryKind::skip || kind == EntryKind::loss;
}

// Returns whether entries of this kind can change the state of an attached application.
constexpr bool is_for_application(EntryKind kind) {
    return kind == EntryKind::write || kind == EntryKind::members;
}

// One step of the write at `index`, or the whole write if `step` is 0. The application defines the
// steps. For a state machine, each command is one.
struct WriteStep {
    Index index;
    uint32_t step = 0;
    bool operator==(const WriteStep&) const = default;
};

// A voting node, identified by its node ID and ledger ID. `votes` comes from votequorum.
struct Voter {
    NodeId node;
    LedgerId ledger;
    uint32_t votes = 1;
    bool operator==(const Voter&) const = default;
};

// A node together with its ledger. The same node with a different disk is a different voter.
struct VoterId {
    NodeId node;
    LedgerId ledger;
    auto operator<=>(const VoterId&) const = default;
};

// A configured arbiter. If it has never been reached, its ID is 0 and it does not count towards a
// majority.
struct ArbiterEndpoint {
    std::string address;  // HOST[:PORT]
    ArbiterId id;
    bool operator==(const ArbiterEndpoint&) const = default;
};

// The arbiters of a group, which together act as one voter with `votes` votes (rule R12). If
// `votes` is 0, they only record the in-sync set. Without arbiters, every decision needs a majority
// of voters.
struct Arbitration {
    uint32_t votes = 0;
    std::vector<ArbiterEndpoint> arbiters;
    bool operator==(const Arbitration&) const = default;
    explicit operator bool() const { return !arbiters.empty(); }
};

// The cluster from which this cluster was recovered, or from whose snapshot it was bootstrapped.
// Application state of that cluster up to `last_index` is also valid in this cluster.
struct Ancestor {
    ClusterId cluster;
    Index last_index;
    bool operator==(const Ancestor&) const = default;
};

// The recorded voters and arbiters. During joint consensus, `outgoing` holds the old voters;
// otherwise it is empty.
struct Config {
    ClusterId cluster;
    std::vector<Voter> voters;
    std::vector<Voter> outgoing;
    Ancestor ancestor{};
    Arbitration arbitration{};
    Arbitration outgoing_arbitration{};
    // The secret with which the cluster authenticates to its arbiters. It must never be logged.
    std::string arbiter_key{};
    bool operator==(const Config&) const = default;
};

// The write that a CANCEL entry cancels: an index, or a client and sequence number if `index` is 0.
struct CancelTarget {
    Index index;
    ClientId client;
    uint64_t sequence = 0;
    bool operator==(const CancelTarget&) const = default;
};

// What the master knew when it received a write. Every replica of the application sees the same
// values, so it can use them without diverging.
struct Stamp {
    // The master's wall clock, in microseconds since 1970.
    uint64_t time_us = 0;
    // The node whose daemon received the write from the client.
    NodeId node;
    // The lowest application version of the voters, or 0 if one was unknown.
    uint32_t version = 0;
    // A lower bound for the time since the last stamped write of an earlier epoch (rule R18).
    uint64_t elapsed_us = 0;
    // The sender of the write, if it has asked to be named. See Caller in proto/client.proto.
    std::string principal{};
    bool is_privileged = false;
    // The sender's process ID, and its ID as a member of the group. Each is 0 if there is none.
    uint32_t pid = 0;
    uint64_t member = 0;
    bool operator==(const Stamp&) const = default;
};

// Confirmed entries that are missing from the group's history (rule R24).
struct Loss {
    // The last missing entry that is known to have been confirmed.
    EntryId last;
    // The node whose ledger had that entry, or 0 if only a record of its position survived.
    NodeId holder;
    // When the loss was recorded, in milliseconds since 1970.
    int64_t time_ms = 0;
    bool operator==(const Loss&) const = default;
};

// A ledger entry. Which fields are used depends on `kind`.
struct Entry {
    Index index;
    Epoch epoch;
    EntryKind kind = EntryKind::write;
    // WRITE: the client. If `client.random` is 0, the write has no client and is not deduplicated.
    ClientId client;
    // WRITE: the client's sequence number, starting at 1.
    uint64_t sequence = 0;
    // WRITE: the client no longer needs the outcomes of lower sequence numbers.
    uint64_t first_unanswered = 0;
    // WRITE: the payload. CANCEL: a human-readable reason. EPOCH and HISTORY: random digits.
    // MEMBERS: an encoded pb::MemberTable.
    std::string data;
    std::shared_ptr<const Config> config;  // CONFIG
    CancelTarget cancel;                   // CANCEL
    // In the first entry of a batch, the indexes that the master had announced before it created
    // the batch. All other entries contain {0, 0}.
    DecidedIndexes announced;
    // The digest of the ledger up to and including this entry, computed by the master that created
    // it.
    uint64_t digest = 0;
    // WRITE: present if the client asked for it. MEMBERS: always present.
    std::optional<Stamp> stamp{};
    // Greater than the number of every earlier entry (rule R19).
    uint64_t fencing_number = 0;
    WriteStep skip{};  // SKIP
    // LOSS: the missing entries, or null if the entry acknowledges all earlier losses.
    std::shared_ptr<const Loss> loss{};
    // MEMBERS: the IDs of the members in `data`, in ascending order.
    std::shared_ptr<const std::vector<uint64_t>> member_ids{};

    Position position() const { return {epoch, index, digest}; }
};

// Entries are immutable, so the ledger, network, application and core share them across threads.
using EntryPtr = std::shared_ptr<const Entry>;

// Returns whether application state of `cluster` up to `last_index` is valid in the current
// cluster. `configs` lists the CONFIG entries, oldest first, and the function follows their
// ancestor links through each forced recovery.
// If `node` performed a recovery itself, its state may be ahead of the recorded ancestor index,
// because that state came from the ledger that the new cluster continues.
inline bool is_state_in_lineage(const std::vector<EntryPtr>& configs, ClusterId cluster,
                                Index last_index, NodeId node = {}) {
    for (const EntryPtr& entry : configs) {
        const Ancestor& ancestor = entry->config->ancestor;
        if (!cluster || ancestor.cluster != cluster) continue;
        const std::vector<Voter>& voters = entry->config->voters;
        const bool is_recovering_node = node && voters.size() == 1 && voters[0].node == node;
        if (last_index > ancestor.last_index && !(is_recovering_node && last_index < entry->index))
            return false;
        cluster = entry->config->cluster;
    }
    return !configs.empty() && configs.back()->config->cluster == cluster;
}

// An entry with its final outcome. `cancel` is the CANCEL entry that cancelled it, or null if the
// entry is confirmed.
struct DecidedEntry {
    EntryPtr entry;
    EntryPtr cancel;
};

// Returns the application version in the stamp of a confirmed write, and 0 for any other entry.
inline uint32_t stamped_version(const DecidedEntry& decided) {
    const Entry& entry = *decided.entry;
    const bool is_confirmed_write = entry.kind == EntryKind::write && !decided.cancel;
    return is_confirmed_write && entry.stamp ? entry.stamp->version : 0;
}

// An application's rejection of the write at `index`.
struct Rejection {
    Index index;
    // A human-readable reason of at most kMaxReasonBytes.
    std::string reason;
    bool operator==(const Rejection&) const = default;
};
constexpr size_t kMaxReasonBytes = 256;

// Returns the approximate memory size of an entry, which is counted against all byte limits.
inline uint64_t accounted_bytes(const Entry& e) {
    return 96 + e.data.size() + (e.config ? 24 * e.config->voters.size() : 0);
}
inline uint64_t total_accounted_bytes(const std::vector<EntryPtr>& entries) {
    uint64_t bytes = 0;
    for (const EntryPtr& entry : entries) bytes += accounted_bytes(*entry);
    return bytes;
}

// Consecutive entries of one epoch, from index `first` up to the next run or the end of the ledger.
// `digest` is the digest of the first entry, or 0 if unknown. Comparisons ignore it.
struct EpochRun {
    Epoch epoch;
    Index first;
    uint64_t digest = 0;
    bool operator==(const EpochRun& other) const {
        return epoch == other.epoch && first == other.first;
    }
};

// A node's identity and ballot, which are stored durably in addition to the ledger entries.
struct NodeState {
    ClusterId cluster;
    LedgerId ledger;
    NodeId node;
    Epoch ballot;
    // The node that received this node's vote in epoch `ballot`, or 0.
    NodeId voted_for;
    // The ledger was rolled back and has not caught up yet, so the node does not count as a voter
    // (rule R15).
    bool rolled_back = false;
    // The start counter of a later incarnation that peers have seen, but that this ledger has
    // forgotten because of a rollback. The next incarnation must use a higher counter.
    uint32_t forgotten_start_count = 0;
    // The disk may have changed while no process was running, and the node has not compared its
    // ledger with those of the other voters yet (rule R23). The ledger sets this flag when it is
    // opened, and the core clears it.
    bool unverified = false;
    // A confirmed entry that this node must not forget, although its ledger may lack the entry or
    // the proof of its confirmation (rule R24).
    EntryId known_confirmed{};
    // The last write that this node confirmed alone before it learned of a history that went on
    // without it, or 0. That history may have another entry at the same position (rule R16).
    Index contested_index{};
    bool operator==(const NodeState&) const = default;
};

// Formats a step as "INDEX.STEP" and a whole write as "INDEX", for `assentctl repair skip`.
inline std::string to_string(WriteStep target) {
    const std::string index = std::to_string(target.index.value);
    return target.step ? index + "." + std::to_string(target.step) : index;
}

// Formats a position as "(epoch,index)", for example "(4,181)".
inline std::string to_string(Position p) {
    return "(" + std::to_string(p.epoch.value) + "," + std::to_string(p.index.value) + ")";
}

}  // namespace assent
