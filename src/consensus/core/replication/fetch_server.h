// Serves FETCH requests from nodes that are missing entries (rule R3). Both the master and its
// followers can serve them. The entries are read from disk asynchronously: handle_fetch() requests
// the read, and handle_entries_read() sends the result.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <deque>
#include <map>
#include <optional>

#include "consensus/core/components.h"
#include "consensus/core/event.h"
#include "consensus/core/message.h"
#include "consensus/core/types.h"
#include "consensus/core/update.h"

namespace assent::core {

class FetchServer {
  public:
    explicit FetchServer(const Components& components);

    // Returns whether the ledger is being read for a voter that has requested entries recently.
    bool is_reading_for_voter() const;
    // Returns when a read last returned entries for another node.
    int64_t last_served_us() const { return last_served_us_; }

    // Starts reading the entries that the sender is missing, or responds that there are none.
    void handle_fetch(const Header& header, const Fetch& fetch);
    // Sends the entries that were read, or the compaction point if they have been deleted. Moves
    // the entries out of `result`.
    void handle_entries_read(event::EntriesRead& result);
    // Retries the requests that are waiting for the master's own entries to become durable.
    void retry_deferred_fetches();
    // Discards the deferred requests.
    void end_mastership() { deferred_fetches_.clear(); }

  private:
    // A read from the ledger that has not completed yet.
    struct PendingRead {
        Epoch epoch;
        int64_t started_us = 0;
        // When the node last requested entries.
        int64_t requested_us = 0;
    };
    // A FETCH for entries that the master has appended but not synced yet.
    struct DeferredFetch {
        Fetch fetch;
        int64_t expires_us;
    };
    // An ENTRIES message that has been sent.
    struct SentPiece {
        Index last;
        uint64_t bytes;
    };
    // The server's state of a pipelined fetch (see Fetch::window_bytes).
    struct Pipeline {
        // The epoch, ID and window from the latest request.
        Epoch epoch;
        uint64_t id = 0;
        uint64_t window_bytes = 0;
        // The last index that the requester has acknowledged.
        Index acknowledged;
        // The entry that precedes the next piece.
        Position last_sent;
        // The unacknowledged pieces, oldest first, and their total size.
        std::deque<SentPiece> in_flight;
        uint64_t in_flight_bytes = 0;
        // Whether reading the next piece failed.
        bool has_failed = false;
    };

    // Returns the last entry that this ledger has in common with the ledger that `fetch` describes,
    // or (0,0) if none is found.
    Position find_common_position(const Fetch& fetch) const;
    // Returns the highest index that this node may serve.
    Index servable_index() const;

    // Serves `fetch` on the master, or defers it until the next sync.
    void serve_as_master(NodeId requester, const Fetch& fetch);
    // Serves `fetch` on a follower.
    void serve_as_follower(NodeId requester, const Fetch& fetch);
    // Starts serving the entries after `previous`. Returns false if there are none to serve.
    bool start_serving(NodeId requester, const Fetch& fetch, const Position& previous);
    // Starts the ledger read described by `read`, unless a read for the same node is already in
    // progress.
    void start_read(const ReadEntriesRequest& read);
    // Starts or continues a pipelined fetch for a node that has the entries up to `previous`.
    void handle_pipelined_fetch(NodeId requester, const Fetch& fetch, const Position& previous);
    // Reads the next piece of a pipelined fetch if the window has room for it.
    void fill_pipeline(NodeId requester, const Pipeline& pipeline);
    // Records the result of a read in the node's pipelined fetch, if any, and starts the next read.
    void advance_pipeline(const event::EntriesRead& result, const std::optional<SentPiece>& piece);
    // Moves the entries out of `result` and sends them. Returns nothing if there are no entries or
    // they are no longer valid.
    std::optional<SentPiece> send_entries(event::EntriesRead& result);
    // Sends the compaction point in place of entries that have been deleted (rule R11).
    void send_compaction_point(const event::EntriesRead& result);
    // Responds that this node has no entries to serve after `previous`.
    void send_empty_response(NodeId requester, const Fetch& fetch, const Position& previous);

    // Components that this class reads but does not modify.
    const Options& options_;
    const Context& context_;
    const Log& log_;
    const HardState& hard_state_;
    const Storage& storage_;
    const Compaction& compaction_;
    const Follower& follower_;
    const ClusterView& view_;
    const PeerTable& peers_;
    const MasterState& master_state_;
    // Components that this class modifies.
    UpdateBuilder& update_;
    Outbox& outbox_;

    // The reads in progress, at most one per requesting node.
    std::map<NodeId, PendingRead> pending_reads_;
    // The pipelined fetch of each requesting node.
    std::map<NodeId, Pipeline> pipelines_;
    // The deferred request of each node. Only the master defers requests.
    std::map<NodeId, DeferredFetch> deferred_fetches_;
    // See last_served_us().
    int64_t last_served_us_ = 0;
};

}  // namespace assent::core
