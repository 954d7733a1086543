// Sends the master's heartbeats and evaluates the responses. A heartbeat keeps followers from
// starting an election, and announces the confirm index. Responses from a quorum prove that this
// node was still master when it sent the heartbeat. A read round is a heartbeat that only obtains
// this proof (rule R8).
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <deque>
#include <optional>

#include "consensus/core/components.h"
#include "consensus/core/message.h"
#include "consensus/core/types.h"
#include "consensus/core/update.h"

namespace assent::core {

class Heartbeats {
  public:
    explicit Heartbeats(const Components& components);

    // Returns the ID of the latest heartbeat or read round. IDs start at 1 in each epoch.
    uint64_t last_id() const { return last_id_; }
    // Returns the ID of the newest heartbeat to which a quorum has responded, or 0 if there is
    // none.
    uint64_t quorum_acknowledged_id() const;
    // Returns the time since the newest heartbeat acknowledged by a quorum was sent. If there is no
    // such heartbeat, returns the time since this node became master.
    int64_t quorum_silence_us() const;
    // Returns whether a quorum has responded to a heartbeat that was sent at or after `since_us`.
    bool has_proved_quorum_since(int64_t since_us) const { return proved_us_ >= since_us; }
    // Returns whether `voter` is this node, or was in this node's ring at its last response.
    bool has_responded_in_ring(const Voter& voter) const;
    // Returns whether this master can serve reads, and a quorum within corosync's ring has
    // responded since the last change of the view.
    bool is_established_in_ring() const;
    // Returns when the next heartbeat is due, or a read round or the wait for a quorum times out.
    int64_t next_deadline_us() const;

    // Sends a heartbeat to all nodes in the view if one is due, and repeats an overdue read round.
    void send_if_due();
    // Sends a heartbeat to all nodes in the view, or only to the connected ones.
    void send(bool needs_connection = false);
    // Starts a round on behalf of waiting reads, unless too many rounds are incomplete. If the peer
    // connections do not reach a quorum, the next periodic heartbeat completes the round.
    void maybe_start_read_round();
    // Ensures that the next heartbeat is sent within `delay_us`.
    void schedule_within(int64_t delay_us);
    // Ensures that followers learn the new confirm index at the end of the current batch of events.
    void schedule_announcement() { is_announcement_pending_ = true; }
    bool has_pending_announcement() const;
    // Sends the scheduled announcement, if there is one.
    void announce_if_pending();
    // Cancels the scheduled announcement, because a proposal has carried the confirm index.
    void cancel_announcement() { is_announcement_pending_ = false; }
    // Records a follower's response, which may complete a round.
    void handle_heartbeat_response(const Header& header, const HeartbeatResponse& response);

    // Resets all state for a new epoch.
    void begin_mastership();

  private:
    struct SentHeartbeat {
        uint64_t id;
        int64_t sent_us;
        // The number of bytes that a quorum had not stored yet when the heartbeat was sent.
        uint64_t unstored_bytes;
    };

    struct WatchedRound {
        uint64_t id;
        int64_t deadline_us;
    };

    // Sends a read round to a quorum or, if it repeats an overdue one, to all connected voters.
    void send_read_round(bool is_repetition);
    // Starts the timeout of the latest read round, unless that round is complete.
    void watch_last_round();
    // Repeats the watched round if it is overdue.
    void check_watched_round();
    // Returns the newest remembered heartbeat whose ID is at most `id`, or null.
    const SentHeartbeat* find_sent_heartbeat(uint64_t id) const;
    // Records that a quorum has responded to `heartbeat`. `base_us` is the shortest round-trip time
    // to the node whose response completed the quorum.
    void record_quorum_response(const SentHeartbeat& heartbeat, int64_t base_us);

    // Components that this class reads but does not modify.
    const Options& options_;
    const Context& context_;
    const Log& log_;
    const HardState& hard_state_;
    const Storage& storage_;
    const OutcomeTracker& outcomes_;
    const ReadQueue& reads_;
    const ClusterView& view_;
    const PeerTable& peers_;
    const InSyncTracker& in_sync_;
    const MasterState& master_state_;
    // Components that this class modifies.
    Outbox& outbox_;
    Proposer& proposer_;
    ProgressTracker& progress_;

    // The ID of the latest heartbeat or read round, and that of the latest read round.
    uint64_t last_id_ = 0;
    uint64_t last_round_id_ = 0;
    std::optional<WatchedRound> watched_round_;
    // The most recent heartbeats without the read rounds, oldest first.
    std::deque<SentHeartbeat> sent_heartbeats_;
    // When the next periodic heartbeat is due.
    int64_t next_heartbeat_us_ = 0;
    bool is_announcement_pending_ = false;
    // The send time of the newest heartbeat that a quorum has acknowledged.
    int64_t last_quorum_contact_us_ = 0;
    // The same, but -1 until a quorum has responded in this epoch.
    int64_t proved_us_ = -1;
};

}  // namespace assent::core
