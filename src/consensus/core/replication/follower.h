// The follower's side of replication (rules R3 to R5): appends the master's entries, truncates
// conflicting ones, and acknowledges what is durable and accepted.
//
// This corresponds to the receiver of AppendEntries in Raft (Raft paper, section 5.3), with one
// difference. The master broadcasts each proposal once and never resends it, so a follower that
// detects a gap fetches the missing entries itself, from the master or from another follower.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <deque>
#include <optional>
#include <vector>

#include "consensus/core/components.h"
#include "consensus/core/log_line.h"
#include "consensus/core/message.h"
#include "consensus/core/replication/fetch_pacer.h"
#include "consensus/core/types.h"

namespace assent::core {

class Follower {
  public:
    explicit Follower(const Components& components);

    // Returns the index up to which this ledger is known to match the current master's ledger. It
    // is 0 at the beginning of each epoch.
    Index matched_index() const { return epoch_state_.matched_index; }
    // Returns the first stored index that the current master announced, or 0 if it has announced
    // none. A ledger that reaches it contains everything that earlier masters stored.
    Index first_announced_stored_index() const { return epoch_state_.first_announced_stored_index; }
    // Returns the highest confirm index known, which may lie beyond the end of this ledger.
    Index cluster_confirm_index() const;
    // Returns the master's last index according to its latest heartbeat.
    Index master_last_index() const { return epoch_state_.master_last_index; }
    // Returns the lowest index named by a SKIP entry that this node is still fetching, or 0.
    Index unfetched_skip_target() const;
    // Returns whether the master is alive and has reported that a quorum responded to it in the
    // current corosync ring.
    bool is_master_established_in_ring() const;
    // Returns when handle_tick() must next be called, or kNever.
    int64_t next_deadline_us() const { return pacer_.deadline_us(); }

    // Appends the entries of a proposal, or buffers the proposal and fetches the entries that must
    // precede it. May move from `proposal`.
    void handle_propose(const Header& header, Propose& proposal);
    // Appends the entries in a response to a FETCH, and requests more if necessary. May move from
    // `response`.
    void handle_entries(const Header& header, Entries& response);
    // Checks for missing entries, and responds with an ACK and a heartbeat response.
    void handle_heartbeat(const Header& header, const Heartbeat& heartbeat);
    // Responds like handle_heartbeat(), provided that this node is connected to the master.
    void handle_announce(const Header& header, const Announce& announce);
    void handle_read_round(const Header& header, const ReadRound& round);
    // Resumes appending the entries that were waiting for the disk.
    void handle_persisted();
    // Sends the next FETCH if a pause has ended or the previous request has timed out.
    void handle_tick();
    // Makes the next heartbeat start a fetch immediately if entries are missing. Call this when a
    // message from the master is known to have been lost.
    void expect_missing_entries();
    // Sends an ACK to the master if its contents differ from those of the previous one.
    void send_ack_if_changed() { send_ack(/*even_if_unchanged=*/false); }
    // Makes the next call of send_ack_if_changed() send an ACK even if nothing has changed.
    void repeat_ack() { last_ack_ = {}; }
    // Forgets everything that was learned from the previous master.
    void begin_epoch();

  private:
    struct BufferedProposal {
        Propose message;
        // The number of bytes that the proposal counts towards the buffer's limit.
        uint64_t bytes = 0;
    };
    struct BufferedPiece {
        NodeId server;
        Entries message;
        // The total accounted size of the entries.
        uint64_t bytes = 0;
    };
    // The state that is valid only for the current master.
    struct EpochState {
        // These fields are documented at their accessors.
        Index matched_index;
        Index first_announced_stored_index;
        Index master_last_index;
        // Entries::skip_target and the server's last index, from the latest fetched entries.
        Index skip_target;
        Index server_last_index;
        // The highest announced indexes that cannot be used yet because they exceed
        // `matched_index`.
        DecidedIndexes deferred_indexes;
        // The master's last index in an earlier heartbeat, if this ledger was missing that entry.
        Index missing_index;
        // The ring in which the master last reported that a quorum had responded to it.
        std::optional<RingId> established_ring;
        // The proposals that are waiting for a gap to be filled or for the disk, and their size.
        std::deque<BufferedProposal> proposals;
        uint64_t proposal_bytes = 0;
        // Whether a proposal was discarded during a pipelined fetch. It is cleared when the fetch
        // reaches the end of the server's ledger.
        bool has_discarded_proposal = false;
        // The pieces of a pipelined fetch that are waiting for the disk, and their size.
        std::deque<BufferedPiece> pieces;
        uint64_t piece_bytes = 0;
    };

    // Returns whether so much data is waiting to be synced that no more entries may be appended.
    bool is_disk_backlogged() const;
    // Returns whether append_entries() stopped before the end of `entries` to wait for the disk.
    bool is_waiting_for_disk(const std::vector<EntryPtr>& entries) const;
    // Returns a FETCH message that describes this ledger, so that the server can find the last
    // entry that both have.
    Fetch make_fetch(const FetchPacer::Request& request) const;
    // Returns the node that should receive the next FETCH.
    NodeId choose_fetch_server() const;

    // Appends `entries`, which follow `previous`, as far as the disk allows. The ledger must
    // contain `previous`. Skips entries that are already present, and truncates conflicting ones.
    // Returns false if an entry is invalid or contradicts a decided one.
    bool append_entries(const Position& previous, const std::vector<EntryPtr>& entries);
    // Truncates the ledger from index `from`, where the master has a different entry. Returns false
    // and keeps the entries if any of them is decided.
    bool truncate_conflict(Index from, Epoch master_entry_epoch);
    // Like append_entries(), but first verifies that the ledger contains `response.previous`.
    bool append_fetched_entries(const Entries& response);
    // Raises the matched index to `upto`, and applies deferred indexes that have become usable.
    void advance_matched_index(Index upto);
    // Applies the confirm index and stored index that the master announced, or defers them.
    void apply_announced_indexes(const DecidedIndexes& indexes);
    // Buffers a proposal that cannot be appended yet, or discards it if the buffer is full.
    void buffer_proposal(Propose&& proposal);
    // Appends the buffered proposals, until one is preceded by a gap or must wait for the disk.
    void append_buffered_proposals();
    // Sends a FETCH, unless one is outstanding or its response could not be appended. `cause` is
    // logged unless it is empty.
    void maybe_fetch(const LogText& cause);
    // Updates the pause before the next FETCH.
    void update_fetch_pause();
    // Buffers a piece of a pipelined fetch, and appends as many pieces as possible.
    void handle_pipelined_piece(NodeId server, Entries&& response);
    // Appends buffered pieces as far as the disk allows, and acknowledges each one to the server.
    void append_buffered_pieces();
    // Ends the pipelined fetch and discards its buffered pieces.
    void abandon_pipeline();
    // Sends an ACK, followed by the response to the heartbeat or the read round `id`.
    void respond_to_heartbeat(NodeId master, Epoch epoch, uint64_t id);
    // Records how much of its ledger the master has reported as durable, so that this node can
    // notify the master if it is later rolled back.
    void record_master_durability(NodeId master, const Heartbeat& heartbeat);
    // Reports the durable index, the accepted index and the rejections to the master, if possible.
    void send_ack(bool even_if_unchanged);

    // Components that this class reads but does not modify.
    const Options& options_;
    const Context& context_;
    const Log& log_;
    const Durability& durability_;
    const HardState& hard_state_;
    const LocalApplication& application_;
    const Suitability& suitability_;
    const ClusterView& view_;
    const MasterState& master_state_;
    // Components that this class modifies.
    UpdateBuilder& update_;
    Outbox& outbox_;
    Storage& storage_;
    Compaction& compaction_;
    OutcomeTracker& outcomes_;
    Election& election_;
    PeerTable& peers_;
    LedgerTrust& trust_;

    // The state that is reset whenever the epoch changes.
    EpochState epoch_state_;
    // The timing and size of fetches.
    FetchPacer pacer_;
    // The last ACK that was sent, without the indexes of the compaction point.
    Ack last_ack_;
};

}  // namespace assent::core
