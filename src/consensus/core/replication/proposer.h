// Turns client writes into entries on the master. Writes are queued as they arrive, and are then
// appended and broadcast in batches, several of which may be in flight (Ongaro's thesis, section
// 10.2.2). A retried write receives the outcome of the original instead of being executed twice
// (rule R10; Ongaro's thesis, section 6.3).
//
// The later stages of a write are in Follower::handle_propose(), ProgressTracker::handle_ack() and
// OutcomeTracker::deliver_decided_entries().
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "consensus/core/components.h"
#include "consensus/core/event.h"
#include "consensus/core/reason.h"
#include "consensus/core/replication/proposal_window.h"
#include "consensus/core/run.h"
#include "consensus/core/types.h"
#include "consensus/core/update.h"

namespace assent::core {

class Proposer {
  public:
    explicit Proposer(const Components& components);

    // Returns whether the master is allowed to append entries. It is not allowed to during a
    // handover, or while it is outside corosync's view or has no quorum.
    bool can_propose() const;
    // Returns whether writes are waiting to be proposed.
    bool has_queued_writes() const { return !queue_.empty(); }
    // Returns when the spacing between proposals next allows a queued write to be sent, or kNever.
    int64_t next_deadline_us() const;
    // Returns a new entry of the current epoch. `offset` is its position within the next batch.
    std::shared_ptr<Entry> make_entry(EntryKind kind, size_t offset = 0) const;

    // Queues the writes of clients, whose data is moved out of `writes`. Responds immediately to
    // each write that is refused or whose outcome is already known.
    void handle_writes(std::vector<event::Submit>& writes);
    // Proposes the MEMBERS entry at once, or ignores the request.
    void handle_members(event::ProposeMembers& request);
    // Responds with the outcome of a write as soon as it is final. If the write is not in the
    // ledger, proposes a CANCEL in its place to ensure that it never takes effect.
    void handle_outcome_query(const event::QueryOutcome& query);
    // Removes the write identified by `token` from the queue and responds to it. Returns false if
    // the write was not queued.
    bool cancel_queued_write(Token token);
    // Removes all writes from the queue and responds to each with `kind`.
    void refuse_queued_writes(ResponseKind kind);

    // Proposes as many queued writes as flow control allows.
    void propose_queued_writes();
    // Appends `batch` to the ledger and broadcasts it. The entries must come from make_entry().
    void propose(const std::vector<std::shared_ptr<Entry>>& batch);
    // Broadcasts one batch of the entries that a quorum has not stored yet. The PROPOSE also makes
    // followers fetch any other entries that they have missed.
    void resend_unstored_entries();
    // Adjusts the proposal window. See ProposalWindow::record_heartbeat() for the parameters.
    void record_heartbeat_round_trip(uint64_t unstored_bytes, int64_t round_trip_us,
                                     int64_t base_us);
    // Checks the first entry that a quorum has not stored. Returns its index if no path has been
    // able to carry it for a full master timeout, and 0 otherwise.
    Index detect_unsendable_entry();
    // Prepares the detection of writes that earlier masters have proposed.
    void begin_mastership();
    // Refuses the queued writes and resets all state.
    void end_mastership();

  private:
    // Handles one write on the master. `no_space` is set if the disks are too full for writes.
    void queue_write(event::Submit& write, const Reason& no_space);
    // Returns whether the transport can currently carry a write with `data` to a quorum.
    bool can_transport(const std::string& data) const;
    // Returns whether another proposal may be sent, given the number in flight and the state of the
    // transport.
    bool can_send_proposal() const;
    // Returns whether the queued writes should wait until the earlier proposals are stored.
    bool should_collect_writes() const;
    // Returns whether the write `id` is in the queue.
    bool is_queued(const WriteId& id) const;
    // Returns the queue position for an urgent write, unless too many urgent writes are queued.
    std::optional<size_t> find_urgent_position() const;
    // Returns whether an ordered write has arrived before its predecessor.
    bool is_predecessor_missing(const event::Submit& write) const;
    // Returns whether `write` is ordered and the ledger already contains a later write from the
    // same client that is confirmed or may still be confirmed.
    bool is_overtaken(const event::Submit& write) const;
    bool is_from_former_member(const event::Submit& write) const;
    // Adds the values that only the core knows to the entry's stamp.
    void complete_stamp(Entry& entry) const;
    // Returns a CANCEL entry that takes the place of the write `id`. See make_entry() for `offset`.
    std::shared_ptr<Entry> make_replacement_cancel(const WriteId& id, size_t offset) const;

    // If the ledger or the client table already has the write `id`, responds to `token` or
    // registers it as a waiter, and returns true. `data` is null for an outcome query.
    bool resolve_duplicate(Token token, const WriteId& id, const std::string* data);
    // Removes writes from the queue and responds to each with `kind` and `reason`. If
    // `keep_deletes` is true, writes that free disk space stay in the queue.
    void refuse_writes(ResponseKind kind, const Reason& reason, bool keep_deletes);
    // Removes writes totaling at most `max_bytes` from the queue and returns their entries. The
    // first entry may exceed the limit.
    std::vector<std::shared_ptr<Entry>> take_batch(uint64_t max_bytes);
    // Returns the entry for `write` and registers its client as a waiter, or responds to the client
    // and returns null if no entry is needed. See make_entry() for `offset`.
    std::shared_ptr<Entry> admit_write(event::Submit& write, size_t offset, RunAllocator& run);
    // Removes the proposals that a quorum has stored from `in_flight_`.
    void retire_stored_proposals();

    // Components that this class reads but does not modify.
    const Options& options_;
    const Context& context_;
    const Log& log_;
    const HardState& hard_state_;
    const Handover& handover_;
    const ClusterView& view_;
    const Suitability& suitability_;
    const PeerTable& peers_;
    const VoterHealth& voter_health_;
    const AvailabilityMonitor& availability_;
    const MasterState& master_state_;
    // Components that this class modifies.
    UpdateBuilder& update_;
    Outbox& outbox_;
    Storage& storage_;
    OutcomeTracker& outcomes_;
    Heartbeats& heartbeats_;

    // The writes that have not been proposed yet.
    std::deque<event::Submit> queue_;
    // The total accounted size of the writes in `queue_`.
    uint64_t queue_bytes_ = 0;
    // The last index of each proposal that a quorum has not stored yet, oldest first.
    std::deque<Index> in_flight_;
    // When the last proposal was sent.
    int64_t last_proposal_us_ = 0;
    // The limit on unstored bytes.
    ProposalWindow window_;
    // The first unstored entry at the last call of detect_unsendable_entry().
    Index first_unstored_index_;
    // The time at which `first_unstored_index_` became unsendable.
    int64_t unsendable_since_us_ = 0;
};

}  // namespace assent::core
