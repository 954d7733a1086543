// The messages that nodes exchange. src/consensus/transport chooses between CPG and the peer
// connections.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <variant>

#include "consensus/core/app_state.h"
#include "consensus/core/compaction_point.h"
#include "consensus/core/ledger_outline.h"
#include "consensus/core/write_availability.h"

namespace assent {

struct Header {
    uint32_t version = kProtocolMin;
    // Zero if the sender does not belong to a cluster yet.
    ClusterId cluster;
    NodeId from;
    // The recipient, or 0 for all nodes.
    NodeId to;
    // The ID of the sender's ledger.
    LedgerId ledger;
    // The sender's incarnation. A later start on the same ledger has a greater value.
    Incarnation incarnation;
    // The ring in which the message was sent. A message is never dropped because of its ring.
    RingId ring;
    // The CPG sequence number, which the transport sets. Each incarnation numbers its CPG messages
    // from 1, without gaps.
    uint64_t sequence = 0;
};

// A node in corosync's nodelist, with its votes from votequorum.
struct ListedNode {
    NodeId node;
    uint32_t votes = 1;
    auto operator<=>(const ListedNode&) const = default;
};

// The highest progress that a node has reported: its ballot, and its durable and accepted entries
// in that epoch.
struct ReportedProgress {
    Epoch ballot;
    Position durable;
    Index accepted;
    bool operator==(const ReportedProgress&) const = default;
};

// What the sender has observed about another node's ledger. That node uses it to detect that it was
// rolled back (rule R15).
struct PeerObservation {
    LedgerId ledger;
    // The node's current incarnation, as seen by the sender.
    Incarnation incarnation;
    // The progress that earlier incarnations reported.
    ReportedProgress earlier_progress;
    // The progress that the current incarnation has reported.
    ReportedProgress current_progress{};
    // The sender is master, and a quorum has responded to a heartbeat that it sent after it first
    // saw this incarnation (rule R23).
    bool is_vouched_for = false;
    bool operator==(const PeerObservation&) const = default;
};

// A node's state, which it sends to all nodes periodically and after each membership change
// (rule R2).
struct Status {
    static constexpr const char* kName = "STATUS";
    Epoch ballot;
    Position last;
    // The epoch of `master`, or 0 if `master` is 0.
    Epoch master_epoch;
    // The node that the sender believes to be master, or 0.
    NodeId master;
    std::vector<NodeId> connections;  // peers with a live TCP connection, sorted
    // The sender is connected to a majority of the arbiters, and their disks work.
    bool reaches_arbiters = false;
    AppState application = AppState::healthy;
    // The configured election priority. A higher value is preferred.
    uint32_t priority = 0;
    // The packet loss on the sender's paths to the arbiters (see LossMeter).
    uint32_t loss_percent = 0;
    // The typical duration of a sync on the sender's disk, or 0 if unknown.
    int64_t sync_us = 0;
    std::vector<ListedNode> nodelist;  // sorted by node
    bool ledger_empty = true;
    uint32_t protocol_min = kProtocolMin;
    uint32_t protocol_max = kProtocolMax;
    // Asks the recipients to reply with their own STATUS.
    bool reply_requested = false;
    // The sender's disk is nearly full. The sender still stores writes that are in flight, but new
    // writes should be refused.
    bool disk_low = false;
    // The sender's disk cannot store any writes.
    bool disk_full = false;
    LoadProgress loading{};
    // Whether the group can currently serve requests. Only a master sets this field.
    std::optional<WriteAvailability> availability{};
    // Observations about the other nodes in the view, sorted by node ID.
    std::vector<PeerObservation> observations{};
    // The highest incarnation of this ledger that was lost in a rollback. The sender's incarnation
    // supersedes it even if its own number is lower.
    Incarnation replaced_incarnation{};
    // See NodeState::rolled_back.
    bool rolled_back = false;
    // The digest of the first entry in the epoch of `last`.
    uint64_t epoch_digest = 0;
    // The nodes whose confirmed entries conflict with the sender's (rule R16).
    std::vector<NodeId> diverged_nodes{};
    // The superseded incarnations from which the sender has dropped messages since its last STATUS.
    std::vector<Incarnation> dropped_incarnations{};
    uint32_t application_version = 0;  // see LocalApplication::version()
    // The sender takes part in no quorum yet (rule R23).
    bool is_silent = false;
    // See NodeState::unverified.
    bool is_unverified = false;
    // The voters of the sender's newest configuration, sorted. The sender itself is listed only if
    // it has the recorded ledger.
    std::vector<NodeId> voters{};
    // The sender's ledger, with the losses that a quorum has stored (rule R24).
    LedgerOutline outline{};
    EntryId confirmed{};  // see LedgerTrust::confirmed()
    EntryId missing{};    // see LedgerTrust::missing()
    // A write whose outcome on the sender differs from its outcome on the sender's master.
    EntryId disputed{};
};

// A candidate's request for votes (RequestVote in Raft).
struct VoteRequest {
    static constexpr const char* kName = "VOTE_REQUEST";
    Epoch epoch;
    Position last;
    // The previous master asked the candidate to start this election.
    bool handover = false;
    // The first CONFIG entry, which is included for nodes that do not have a cluster ID yet.
    EntryPtr first_config;
    // The candidate's ledger, with all confirmed entries that it has given up (rule R24).
    LedgerOutline outline{};
};

// The response to a VoteRequest.
struct Vote {
    static constexpr const char* kName = "VOTE";
    // The epoch of the request.
    Epoch epoch;
    bool granted = false;
    // The voter's ballot. If it is higher than `epoch`, that is why the vote was denied.
    Epoch ballot;
    // The voter's last entry.
    Position last;
    // The voter was rolled back (see NodeState), so its configuration may be outdated.
    bool rolled_back = false;
    // The last entry that the voter knows to be confirmed. A candidate that is missing this entry
    // does not count the vote.
    Position confirmed{};
};

// Replicates new entries from the master to its followers (AppendEntries in Raft).
struct Propose {
    static constexpr const char* kName = "PROPOSE";
    Epoch epoch;
    // The entry that precedes the first of `entries`.
    Position previous;
    std::vector<EntryPtr> entries;  // may be empty when `last` announces entries too large for CPG
    Index last;                     // the master's last index after this proposal
    // {0, 0} if the master has not announced any indexes in this epoch yet.
    DecidedIndexes announced;
};

// Announces that the master of `epoch` has stepped down.
struct StepDown {
    static constexpr const char* kName = "STEP_DOWN";
    Epoch epoch;
};

// Has the same effect as StepDown, and also asks `target` to start an election immediately.
struct Transfer {
    static constexpr const char* kName = "TRANSFER";
    Epoch epoch;
    NodeId target;
};

// Reports how far a follower has stored and accepted the entries of the master of `epoch`
// (rule R5).
struct Ack {
    static constexpr const char* kName = "ACK";
    Epoch epoch;
    Index durable;
    Index accepted;
    // The rejections with the lowest indexes, at most kMaxRejections.
    std::vector<Rejection> rejected;
    // The sender's application needs a snapshot, because the ledger starts after its applied index.
    bool needs_snapshot = false;
    // If `needs_snapshot` is set, the decided indexes of the sender's compaction point. A master
    // that has not reached them yet cannot provide a sufficiently recent snapshot.
    DecidedIndexes compaction_indexes{};
    // The digest of the sender's ledger up to `durable`.
    uint64_t digest = 0;
    // The sender may have forgotten that it accepted a write (rules R15 and R23).
    bool may_have_forgotten = false;
    bool operator==(const Ack&) const = default;
};

// The master's periodic message, which asserts its mastership and announces its progress.
struct Heartbeat {
    static constexpr const char* kName = "HEARTBEAT";
    Epoch epoch;
    // The heartbeat ID, which starts at 1 in each epoch. It is unique within the epoch, because
    // only one incarnation can be master of an epoch (rule R1). The master uses it to look up when
    // it sent the heartbeat.
    uint64_t id = 0;
    Position last;
    DecidedIndexes announced;
    // The master's own durable and accepted indexes. Followers remember them so that they can later
    // detect a rollback of the master's disk.
    Index durable{};
    Index accepted{};
    // A quorum has responded to this master in its current ring.
    bool ring_acknowledged = false;
    // The position of the master's EPOCH entry.
    Position epoch_entry{};
};

// A heartbeat that only confirms the mastership for waiting reads (rule R8). It announces nothing,
// and neither it nor its response travels over CPG.
struct ReadRound {
    static constexpr const char* kName = "READ_ROUND";
    Epoch epoch;
    // Shares its sequence with Heartbeat::id.
    uint64_t id = 0;
};

// Announces the decided indexes as soon as they have advanced, if no proposal does so. It needs no
// response, and never travels over CPG.
struct Announce {
    static constexpr const char* kName = "ANNOUNCE";
    Epoch epoch;
    DecidedIndexes announced;
};

// Responds to a Heartbeat or a ReadRound.
struct HeartbeatResponse {
    static constexpr const char* kName = "HEARTBEAT_ANSWER";
    Epoch epoch;
    uint64_t id = 0;
    // See Status::sync_us.
    int64_t sync_us = 0;
    // How long the sender typically waits for CPU time (see reported_cpu_wait_us()); 0 if unknown.
    int64_t cpu_wait_us = 0;
    // The sender is fetching entries, and is so far behind that it would discard any proposals.
    bool declines_proposals = false;
    // See Suitability::recent_sync_us().
    int64_t recent_sync_us = 0;
};

// Requests missing entries from the master or from another follower.
struct Fetch {
    static constexpr const char* kName = "FETCH";
    // The epoch of the master that the requester follows.
    Epoch epoch;
    // The requester's most recent epoch runs, newest first, at most kMaxFetchRuns.
    std::vector<EpochRun> runs;
    // The last entry that is known to match the master's ledger, or (0,0) if none is known yet.
    Position matched;
    // The requester's last entry, which is the end of its newest run.
    Position last;
    // The request ID, which the ENTRIES response echoes. It is unique across the incarnations of a
    // node.
    uint64_t id = 0;
    // The maximum size of one response, or 0 for the server's default.
    uint64_t max_bytes = 0;
    // If not 0, the server may send consecutive ENTRIES until this many bytes are unacknowledged.
    // A further FETCH with the same id acknowledges the entries up to `matched`.
    uint64_t window_bytes = 0;
};

// The response to a Fetch.
struct Entries {
    static constexpr const char* kName = "ENTRIES";
    Epoch epoch;
    uint64_t id = 0;
    // The entry that precedes `entries`, which both nodes have, or (0,0) if there is none.
    Position previous;
    std::vector<EntryPtr> entries;
    Position last;  // the server's last entry that matches the master of `epoch`
    // The indexes that the master announces, or {0, 0} if the server is not the master.
    DecidedIndexes announced;
    // Sent instead of entries if compaction has removed the entries after `previous`.
    CompactionPointPtr compaction_point{};
    // The lowest index that the server's SKIP entries after `previous` name, or 0 (rule R20).
    Index skip_target{};
};

constexpr size_t kMaxFetchRuns = 32;
constexpr size_t kMaxRejections = 64;

using Message = std::variant<Status, VoteRequest, Vote, Propose, StepDown, Transfer, Ack, Heartbeat,
                             HeartbeatResponse, Fetch, Entries, ReadRound, Announce>;

// Returns the protocol name of a message, for example "PROPOSE".
inline const char* message_name(const Message& message) {
    return std::visit([](const auto& kind) { return kind.kName; }, message);
}

}  // namespace assent
