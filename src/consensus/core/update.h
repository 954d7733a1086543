// The output of Replica::step(). The caller must perform the actions in the order of the fields,
// either immediately or through queues that preserve the order. An action that depends on a disk
// sync appears in an Update only after that sync has been reported.
#pragma once

#include <limits>
#include <memory>

#include "consensus/core/arbiters/arbiter_record.h"
#include "consensus/core/log_line.h"
#include "consensus/core/message.h"

namespace assent {

// A request to write to the ledger. Requests are executed in the order of `seq`, and several may
// share one sync. The order within a request is: state, truncation, compaction point, appended
// entries, accepted index.
struct Persist {
    PersistSeq seq;
    std::optional<NodeState> state;
    // Removes this entry and all later ones. 0 means no truncation.
    Index truncate_from;
    // A compaction point to store. It stands in for the entries up to its position after they have
    // been deleted.
    CompactionPointPtr compaction_point;
    // Discards all entries, so that the ledger continues after the compaction point.
    bool resets_ledger = false;
    // Consecutive entries, the first of which follows the last entry of the ledger.
    std::vector<EntryPtr> append;
    // The local application has accepted all entries up to this index.
    std::optional<Index> accepted_index;
};

// A message to send. If `header.to` is 0, it is addressed to all nodes.
struct OutgoingMessage {
    Header header;
    Message message;
};

// Asks the caller to read the entries from `first_index` to `last_index` for node `to` and to
// report them with event::EntriesRead. The caller reads at most `max_bytes`, but always at least
// one entry.
struct ReadEntriesRequest {
    NodeId to;
    uint64_t id = 0;
    Epoch epoch;
    Position previous;
    Index first_index;
    Index last_index;
    uint64_t max_bytes = 0;
    // The requesting node has the entries up to this index. Later ones may still be in flight.
    Index acknowledged{};
};

// A request to an arbiter. The caller reports the result with event::ArbiterResponse unless the
// connection is lost. A repeated `id` is a retry of the same request.
struct OutgoingArbiterRequest {
    std::string address;
    uint64_t id = 0;
    ArbiterRequest request;
    // The cluster that the request concerns; zero means this node's cluster.
    ClusterId cluster;
    // Rule R21 has delayed the request for too long, so the arbiter must apply only rule R13.
    bool is_overdue = false;
    ArbiterRequester requester{};
};

// The result of a request that carries a Token.
enum class ResponseKind : uint8_t {
    // The write is confirmed at `index` and `epoch`. The application provides its result.
    confirmed,
    // The write will never take effect because of the CANCEL entry at `index`.
    cancelled,
    // The outcome is unknown. This node has stopped waiting for it, but a later master may still
    // confirm the write.
    unknown,
    // The request had no effect, or the read could not be completed. Retry on the master.
    not_master,
    // The request had no effect because too many writes are undecided.
    busy,
    // The read may be executed once the application has applied the entries up to `index`.
    read_ready,
    // MoveMaster: the successor is master. Bootstrap and Recover: the cluster exists.
    done,
    // MoveMaster: no successor took over. Bootstrap and Recover: not possible on this node.
    refused,
    // Bootstrap and Recover: nothing was changed, and `detail` describes the effect of `force`.
    needs_force,
    // The write was refused because it is too large for CPG and the peer connections do not reach a
    // majority.
    no_connections,
    // The write was refused because the client has already used its sequence number for other data.
    sequence_reused,
    // The client has expired from the client table. This request had no effect, and the outcomes of
    // the client's earlier writes are unknown.
    client_expired,
    // The write was refused because a majority is not available to confirm it (see
    // WriteAvailability).
    no_majority,
    // The write was refused because its predecessor is not in the ledger.
    out_of_order,
};

// The response to the request with the same token.
struct Response {
    Token token;
    ResponseKind kind = ResponseKind::unknown;
    Index index;
    Epoch epoch;
    // The reason that an application gave for rejecting the write, if any.
    std::string reason;
    // A more detailed explanation of `kind`, or null.
    std::shared_ptr<const Reason> detail{};
};

// A deadline that is never reached.
constexpr int64_t kNever = std::numeric_limits<int64_t>::max();

// What the next process does with the ledger after a fatal error.
enum class ExitKind : uint8_t {
    // It keeps the ledger.
    restart,
    // It quarantines the ledger and starts with an empty one.
    quarantine,
    // Like `quarantine`, but the empty ledger has the state from Replica::make_rejoin_state().
    rejoin,
};

struct FatalError {
    ExitKind kind;
    std::string message;
};

struct Update {
    // If set, the process must exit and the caller must ignore the other fields. This is a pointer
    // to keep Update small, because every step creates one.
    std::shared_ptr<const FatalError> fatal;
    // The first index whose outcome may differ from the one that an earlier incarnation delivered
    // to the application, or 0.
    Index first_invalidated_index;
    std::optional<Persist> persist;
    std::vector<OutgoingMessage> messages;
    // The application must discard the entries that it has prepared from this index onwards. If the
    // index is 0, there is nothing to discard.
    Index withdraw_from;
    // Entries that the application must prepare, possibly for a second time. This is always empty
    // with Options::auto_accept.
    std::vector<EntryPtr> prepare;
    // Newly decided entries of all kinds, in index order and without gaps. All are durable locally.
    std::vector<DecidedEntry> decided_entries;
    std::vector<ReadEntriesRequest> ledger_reads;
    // If set, the complete list of arbiter addresses to which the caller must be connected.
    std::optional<std::vector<std::string>> arbiters;
    std::vector<OutgoingArbiterRequest> arbiter_requests;
    // The caller must measure the packet loss on the paths to the arbiters (see LossMeter).
    bool measures_loss = false;
    // This node's mastership ended during the step. The caller need not act on this.
    bool has_stepped_down = false;
    std::vector<Response> responses;
    // The latest time, on CLOCK_MONOTONIC_RAW, at which the caller must deliver event::Tick.
    int64_t deadline_us = kNever;
    std::vector<LogLine> log_lines;

    // Returns whether the ledger must be quarantined, so that the next start uses an empty ledger.
    bool requires_quarantine() const { return fatal && fatal->kind != ExitKind::restart; }
};

}  // namespace assent
