// Tracks, on the master, how much of the ledger each node has stored and accepted, and advances the
// stored index and the confirm index accordingly (rules R5 to R7). This corresponds to matchIndex
// and the commit rule in Raft.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <map>
#include <vector>

#include "consensus/core/components.h"
#include "consensus/core/message.h"
#include "consensus/core/types.h"
#include "consensus/core/update.h"
#include "consensus/core/view.h"

namespace assent::core {

// The master's record of one node in the current epoch. The master has a record for itself too, but
// it sends itself no ACKs, so its own indexes must be read from Storage.
struct FollowerProgress {
    // The node's identity, and the durable index and accepted index from its last ACK.
    Progress progress;
    // The rejections from the node's last ACK.
    std::vector<Rejection> rejections;
    // The highest accepted index that the node has reported in this epoch. An acceptance stays
    // valid even if a rollback makes the node forget it.
    Index max_accepted;
    // See Ack::may_have_forgotten.
    bool may_have_forgotten = false;
    // Whether the node's application is waiting for a snapshot.
    bool needs_snapshot = false;
    // When the node's last ACK or heartbeat response arrived.
    int64_t last_heard_us = 0;

    // The ID of the newest heartbeat to which the node has responded.
    uint64_t last_heartbeat_id = 0;
    // The ring in which the node sent that response.
    RingId ring;
    // The node's typical sync duration and CPU wait time, from its last heartbeat response.
    int64_t sync_us = 0;
    int64_t recent_sync_us = 0;
    int64_t cpu_wait_us = 0;
    // The shortest round-trip time of a heartbeat to this node.
    int64_t min_round_trip_us = kNever;

    // Lag is measured in rounds. A round ends when the node has accepted `lag_target`, which was
    // the confirm index when the round began at `lag_round_start_us`.
    Index lag_target;
    int64_t lag_round_start_us = 0;
    // The duration of the last completed round, or kNever if there has been none.
    int64_t lag_us = kNever;
};

class ProgressTracker {
  public:
    explicit ProgressTracker(const Components& components);

    // Returns all records. There are none unless this node is master.
    const std::map<NodeId, FollowerProgress>& followers() const { return followers_; }
    // Returns the record of `node` regardless of its ledger ID, or null if there is none.
    const FollowerProgress* find_node(NodeId node) const;
    // Returns the record of `voter`, or null if the node has not responded or has a different
    // ledger ID.
    const FollowerProgress* find(const Voter& voter) const;
    // Returns the accepted index of `node`, whose record is `follower`. The node may be the master.
    Index accepted_index_of(NodeId node, const FollowerProgress& follower) const;
    // Returns whether `follower` has been trying to reach its lag target for longer than the master
    // timeout.
    bool is_lagging(const FollowerProgress& follower) const;
    // Returns whether there are undecided entries and the confirm index has not advanced for longer
    // than the master timeout.
    bool is_confirm_index_stalled() const;
    // Returns when a voter last reported a higher durable index, or when the epoch began.
    int64_t last_progress_us() const { return last_progress_us_; }

    // Records a follower's ACK. Requests an exit if the ACK proves that this node was rolled back.
    void handle_ack(const Header& header, const Ack& ack);
    // Advances the stored index and the confirm index as far as the acknowledgements allow.
    void advance_indexes();

    // Records a heartbeat response, and returns the sender's record. Returns null if the response
    // is a duplicate or out of date, or if too many nodes are being tracked.
    const FollowerProgress* record_heartbeat_response(const Header& header,
                                                      const HeartbeatResponse& response);
    // Records that `node`, which must have a record, responded to a heartbeat after `duration_us`.
    void record_round_trip(NodeId node, int64_t duration_us);
    // Counts the master as having responded to its own heartbeat `id`.
    void record_own_heartbeat(uint64_t id);
    // Forgets what `node` has acknowledged, because it has restarted.
    void reset_acknowledgements(NodeId node);
    // Treats all nodes as if they had just responded. Used after this process has been paused.
    void reset_silence_timers();
    // Restarts the timer of is_confirm_index_stalled().
    void reset_stall_timer();
    // Updates the lag of each node and the timer of is_confirm_index_stalled().
    void measure_lag();

    // Starts the timers for a new epoch.
    void begin_mastership();
    // Discards all records.
    void end_mastership();

  private:
    // Returns the sender's record, which is created or replaced if necessary, and updates its
    // `last_heard_us`. Returns null if too many nodes are being tracked.
    FollowerProgress* record_contact(const Header& header);
    // Returns the highest value of `field` that a quorum has reached. `own_index` is the master's
    // own value.
    Index quorum_index(Index Progress::*field, Index own_index) const;
    // Advances the confirm index, given that a quorum has accepted the entries up to `accepted`.
    void advance_confirm_index(Index accepted);

    // Components that this class reads but does not modify.
    const Options& options_;
    const Context& context_;
    const Log& log_;
    const HardState& hard_state_;
    const Storage& storage_;
    const MasterState& master_state_;
    // Components that this class modifies.
    UpdateBuilder& update_;
    OutcomeTracker& outcomes_;
    Mastership& mastership_;
    Heartbeats& heartbeats_;
    PeerTable& peers_;
    InSyncTracker& in_sync_;
    LedgerTrust& trust_;

    // The record of each node that has responded in this epoch.
    std::map<NodeId, FollowerProgress> followers_;
    // See last_progress_us().
    int64_t last_progress_us_ = 0;
    // The confirm index at the last call of measure_lag().
    Index sampled_confirm_index_;
    // When measure_lag() last found that the confirm index had advanced or had nothing to wait for.
    int64_t last_confirm_advance_us_ = 0;
};

}  // namespace assent::core
