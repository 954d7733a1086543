// The inputs of Replica::step().
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <variant>

#include "consensus/core/arbiters/arbiter_record.h"
#include "consensus/core/message.h"

namespace assent {

// The free space on the ledger's disk.
enum class DiskSpace : uint8_t {
    sufficient,
    // Writes that are already in flight are stored, but new writes are refused.
    low,
    // No writes are stored. The remaining space is reserved for the entries that an election needs.
    exhausted,
};

}  // namespace assent

namespace assent::event {

// Starts the replica after recovery. This must be the first event and occurs only once.
struct Start {
    // The first index in the ledger. An application that needs earlier entries requires a snapshot.
    Index first{1};
};

// The current members of the CPG group, sorted. The event occurs after CPG's ring ID callback, and
// also when the members change within a ring. The caller must first remove stale members that are
// not in the ring.
struct View {
    RingId ring;
    std::vector<NodeId> online_nodes;
    // The nodes on which corosync is running, whether or not assentd is. The list is sorted.
    std::vector<NodeId> ring_nodes = {};
};

// The connection to corosync or the CPG membership was lost. There is no view, and messages that
// CPG has not delivered back to this node may be lost.
struct CpgLost {};

// Reports whether corosync is quorate.
struct Quorum {
    bool quorate = false;
};

// corosync's nodelist with the votes from votequorum, sorted by node ID.
struct NodeList {
    std::vector<ListedNode> nodes;
    // The number of votes that corosync's quorum device is currently withholding from this node.
    // The nodes must reach the quorum without these votes.
    uint32_t missing_device_votes = 0;
    // This node was removed from the nodelist, and `nodes` is the list from before the removal.
    bool self_removed = false;
};

// The configured arbiters (rule R12). They normally have one vote, which breaks a tie between an
// even number of nodes. With `last_man_standing`, they have enough votes for a single node to
// continue.
struct ArbitersConfigured {
    std::vector<std::string> addresses;
    bool last_man_standing = false;
};

// The connection to an arbiter was established or lost, or the state of its disk has changed.
struct ArbiterConnection {
    std::string address;
    // The ID of the connected arbiter, or 0 if the connection was lost.
    ArbiterId id;
    // If not empty, a human-readable reason why the arbiter may be unable to store a record.
    std::string problem{};
};

// An arbiter's response to the OutgoingArbiterRequest whose ID is `request_id`.
struct ArbiterResponse {
    std::string address;
    uint64_t request_id = 0;
    bool granted = false;
    ArbiterRecord record;
    // The arbiter has started recently and does not trust its record yet (rule R23).
    bool is_waiting = false;
};

// The peers to which this node has a live connection, sorted.
struct Connections {
    std::vector<NodeId> peers;
};

// The current capabilities of the transport. The event occurs whenever they change.
struct TransportReport {
    // CPG delivers no messages, most likely because a host failed and corosync has not noticed yet.
    bool cpg_stalled = false;
    // Proposals are sent over peer connections, so many of them can be in flight at once.
    bool direct = false;
    // The transport cannot accept another proposal now.
    bool congested = false;
    // The maximum total size of a proposal that contains more than one entry.
    uint64_t batch_bytes = 48 << 10;
    // The size of the largest write that can currently reach a quorum.
    uint64_t entry_bytes = UINT64_MAX;
    bool operator==(const TransportReport&) const = default;
};

// The state of the local application. The event occurs whenever the state changes.
struct ApplicationStateChanged {
    AppState state = AppState::healthy;
};

// The version of the attached application. It remains in effect while the application is absent.
struct ApplicationVersion {
    uint32_t version = 0;
};

// How long this process typically has to wait for CPU time when it has work to do.
struct CpuWait {
    int64_t us = 0;
};

// The packet loss on this node's paths to the arbiters has changed (see LossMeter).
struct PacketLoss {
    uint32_t percent = 0;
};

// The progress of a snapshot that the local application is receiving from another node.
struct SnapshotProgress {
    LoadProgress loading;
};

// The free space on the ledger's disk has changed.
struct DiskSpaceChanged {
    DiskSpace space = DiskSpace::sufficient;
};

// A message from another node.
struct MessageReceived {
    Header header;
    Message message;
    bool via_cpg = false;
};

// All Persist requests up to and including `seq` have been synced to disk.
struct Persisted {
    PersistSeq seq;
};

// The application's results for entries that it was asked to prepare, in any order. The event is
// used only if Options::auto_accept is false. If an entry was withdrawn and then prepared again,
// the caller must report only the result of the latest request.
struct PrepareResults {
    std::vector<Index> accepted;
    std::vector<Rejection> rejected;
};

// A new or restarted application has attached and has applied all entries up to `applied`. The
// replica asks it to prepare all undelivered writes again.
struct ApplicationAttached {
    Index applied;
    // The current first index of the ledger. If the application has not applied all earlier
    // entries, it needs a snapshot from another node.
    Index first{};
};

// The application has processed all entries up to `index`, including the cancelled ones.
struct Applied {
    Index index;
};

// The result of a ReadEntriesRequest. `entries` holds consecutive entries, starting at the
// requested index and limited to the requested size. It is empty if the read failed or compaction
// has removed the entries.
struct EntriesRead {
    NodeId to;
    uint64_t id = 0;
    Epoch epoch;
    Position previous;
    std::vector<EntryPtr> entries;
    bool compacted = false;
    // With `compacted`: the point to send instead of the newest one, so that the requester also
    // fetches the subscribers' backlog (rule R30). It may be null.
    CompactionPointPtr backlog_point{};
};

// Submits a client's write. The master responds exactly once; other nodes refuse it immediately.
struct Submit {
    Token token;
    ClientId client;
    uint64_t sequence = 0;
    uint64_t first_unanswered = 0;
    std::string data;
    // Applying the write frees disk space, so it may use the reserved space.
    bool frees_space = false;
    // The write must not take effect after a write from the same client with a higher sequence
    // number.
    bool ordered = false;
    // For an ordered write, the sequence number that must already be in the ledger, or 0.
    uint64_t predecessor = 0;
    // The write is small and may overtake queued writes, as a lease renewal does. An urgent write
    // is never `ordered`.
    bool urgent = false;
    // The stamp to store in the entry, if any. The master fills in `version` and `elapsed_us`.
    std::optional<Stamp> stamp{};
};

// Requests the index that a read on the master must see (rule R8).
struct Read {
    Token token;
    // If false, the master does not confirm that it is still master, so the index may be stale.
    bool is_linearizable = true;
};

// The writes and reads that arrived in one batch of the caller's event loop. They share one step,
// and one check of the conditions that are the same for all of them.
struct ClientRequests {
    ClientRequests() = default;
    ClientRequests(Submit write) { writes.push_back(std::move(write)); }  // NOLINT(*-explicit-*)
    ClientRequests(Read read) : reads{read} {}                            // NOLINT(*-explicit-*)

    std::vector<Submit> writes;
    std::vector<Read> reads;
};

// Requests the outcome of a write. If the write is not in the ledger, the master cancels its
// sequence number, so that the write can never take effect later.
struct QueryOutcome {
    Token token;
    ClientId client;
    uint64_t sequence = 0;
};

// The caller no longer needs a response for this token.
struct AbandonRequest {
    Token token;
};

// Transfers mastership to `target`, or to the most suitable node if `target` is 0. The response is
// `done` once the successor is master, `refused` if it has not taken over, or `unknown` if its
// election takes too long.
struct MoveMaster {
    Token token;
    NodeId target;
};

// The process or corosync is about to stop in an orderly way (rule R26). The caller should delay
// the stop while Replica::is_delaying_stop() is true.
struct Leave {};

// Bootstraps the cluster if all nodes are ready and this node has the lowest ID. With `force`, any
// node bootstraps with the nodes that are present. With a snapshot, this node bootstraps alone, and
// the caller is responsible for rule R22. The response is `done` (once the CONFIG entry is
// durable), `needs_force` or `refused`. It always includes a reason.
struct Bootstrap {
    Token token;
    bool force = false;
    // The origin of the snapshot that the application will load next; empty without a snapshot.
    Ancestor ancestor{};
    // The digest of the ancestor's ledger up to the snapshot's index, or 0 if it is unknown.
    uint64_t ancestor_digest = 0;
    // The highest fencing number that the snapshot records, or 0 if it is unknown.
    uint64_t ancestor_fencing_number = 0;
    // With a snapshot, the operator's minimum for the fencing numbers of the new cluster.
    uint64_t min_fencing_number = 0;
    // With a snapshot, the ID of the new cluster, and its arbiter key or nothing for a new key.
    ClusterId cluster{};
    std::string arbiter_key{};
    // With a snapshot, the data of a MEMBERS entry without members, or nothing (rule R30).
    std::string member_table{};
    // With a snapshot, the version of its writer, which becomes the minimum version (rule R34).
    uint32_t application_version = 0;
};

// Recovers from the permanent loss of a majority by creating a new cluster from this ledger, with
// this node as its only voter. Without `force`, the response only reports what would be kept and
// lost. The responses are the same as for Bootstrap.
struct Recover {
    Token token;
    bool force = false;
    // The operator's minimum for the fencing numbers of the new cluster.
    uint64_t min_fencing_number = 0;
};

// Appends a HISTORY entry (rule R19). The response is `done` once the entry is stored, `not_master`
// or `unknown`.
struct NewHistory {
    Token token;
    // The wall clock, in milliseconds since 1970.
    int64_t wall_ms = 0;
    uint64_t min_fencing_number = 0;
};

// Reports the last uncancelled write in a ledger of `cluster` that is no longer used. If a forced
// recovery has lost that write, the master records the loss (rule R24). The responses are the same
// as for NewHistory, and `done` if there is nothing to record.
struct AbandonedWrite {
    Token token;
    ClusterId cluster;
    Loss loss;
};

// Accepts the loss of confirmed entries (rule R24). A node that is behind gives them up and becomes
// master, and a master acknowledges the recorded losses. The response is `done` once the
// acknowledgement is stored, `needs_force` unless `is_confirmed` is set, `refused`, `not_master` or
// `unknown`.
struct AcceptLoss {
    Token token;
    bool is_confirmed = false;
};

// Appends a SKIP entry, unless an equal one exists (rule R20). The responses are the same as for
// NewHistory, and `refused` if the target is not decided.
struct Skip {
    Token token;
    WriteStep target;
};

// Appends a MEMBERS entry (rule R28). The event has no effect unless this node is a master that can
// propose, the entry would get `index`, and all earlier MEMBERS entries have been delivered.
struct ProposeMembers {
    Index index;
    // See the fields of Entry.
    std::string data;
    std::vector<uint64_t> member_ids;
    // The master's wall clock, in microseconds since 1970.
    uint64_t time_us = 0;
};

// Marks the end of a batch of events. The replica then proposes the writes that it has queued.
struct Flush {};

// The deadline of the last Update has been reached.
struct Tick {};

}  // namespace assent::event

namespace assent {

using Event =
    std::variant<event::Start, event::View, event::CpgLost, event::Quorum, event::NodeList,
                 event::ArbitersConfigured, event::ArbiterConnection, event::ArbiterResponse,
                 event::Connections, event::TransportReport, event::ApplicationStateChanged,
                 event::SnapshotProgress, event::DiskSpaceChanged, event::MessageReceived,
                 event::Persisted, event::PrepareResults, event::ApplicationAttached,
                 event::Applied, event::EntriesRead, event::ClientRequests, event::QueryOutcome,
                 event::AbandonRequest, event::MoveMaster, event::Bootstrap, event::Recover,
                 event::Flush, event::Tick, event::Leave, event::PacketLoss, event::CpuWait,
                 event::ApplicationVersion, event::NewHistory, event::AbandonedWrite, event::Skip,
                 event::AcceptLoss, event::ProposeMembers>;

}  // namespace assent
