// Chooses the path for each of the core's messages: corosync's CPG, peer connections, or both. Each
// path serves as a fallback for the other. Messages may be lost, duplicated or delayed, which the
// protocol tolerates.
//
// Like the core, this class uses no threads, clocks or file descriptors. The caller sends each
// message along the returned Route. All times are on CLOCK_MONOTONIC_RAW.
#pragma once

#include <map>
#include <optional>
#include <vector>

#include "core/event.h"
#include "core/quorum.h"
#include "core/update.h"

namespace assent {

struct TransportOptions {
    NodeId node;
    Incarnation incarnation;
    bool replicate_by_cpg = false;  // replication: cpg
    // The maximum size of the entries in one message on a peer connection.
    uint64_t max_tcp_batch_bytes = 1 << 20;
    // The maximum size of a batch of entries in one CPG message.
    uint64_t cpg_batch_bytes = 48 << 10;
    // An entry above this size is only announced on CPG, and the followers fetch it. This applies
    // only while a quorum is reachable over peer connections.
    uint64_t cpg_inline_entry_bytes = 128 << 10;
    // The size of the largest entry that can be sent over CPG, in a message of its own.
    uint64_t cpg_max_entry_bytes = 1'040'000;
    // Proposals are held back while this many of the node's own CPG messages are awaiting local
    // delivery.
    uint64_t max_cpg_messages_in_flight = 4;
    // The number of bytes that CPG may queue for an unresponsive member before proposals switch to
    // peer connections.
    uint64_t max_cpg_backlog_bytes = 16 << 20;
};

// The paths on which to send a message. If no path is selected, the message is dropped.
struct Route {
    bool cpg = false;
    std::vector<NodeId> connections{};
};

// The reason why a node with `replication: cpg` sends over peer connections instead of CPG.
enum class CpgFallback : uint8_t {
    none,
    // CPG is not delivering messages, or this node or the recipient is not in the CPG group.
    silent,
    // CPG is delivering too slowly, or corosync has queued too much data for a member that has
    // stopped reading.
    backlogged,
    // The master's latest proposal arrived over a peer connection. Applies only to acks.
    follows_master,
};

// Counts this node's proposals and acks by path, since the daemon started. Proposals without
// entries and acks that accompany heartbeat responses are not counted. A message that is sent on
// both paths counts as TCP.
struct ReplicationStatus {
    struct PathCounts {
        uint64_t cpg = 0;
        uint64_t tcp = 0;
    };
    // The number of messages that used TCP despite `replication: cpg`, by reason.
    struct FallbackCounts {
        uint64_t too_large = 0;
        uint64_t silent = 0;
        uint64_t backlogged = 0;
        uint64_t follows_master = 0;
    };
    bool is_cpg_mode = false;
    PathCounts proposals;
    PathCounts acks;
    FallbackCounts fallbacks;
};

class Transport {
  public:
    // CPG is considered stalled if none of this node's pending messages is delivered within this
    // time. With default timeouts, corosync takes 8 seconds to detect a failed host and delivers
    // nothing during that time.
    static constexpr int64_t kCpgStallTimeoutUs = 150'000;
    // With `replication: cpg`, CPG is considered backlogged if it takes longer than
    // kCpgStallTimeoutUs to deliver one of this node's messages. It remains backlogged for this
    // long after the delivery, so that the path does not flap.
    static constexpr int64_t kBacklogHoldUs = 1'000'000;

    explicit Transport(const TransportOptions& options) : options_(options) {
        replication_.is_cpg_mode = options.replicate_by_cpg;
    }

    // Must be called for each event before the core handles it. Returns false if the event must not
    // be passed to the core, which is the case for this node's own messages.
    bool observe(const Event& event, int64_t now_us);
    // Chooses the paths for a message and sets its CPG sequence number. If a PROPOSE is too large
    // for CPG, its entry may be removed, in which case the followers fetch it. `rule` defines the
    // quorum that a proposal must reach.
    Route route(OutgoingMessage& out, const QuorumRule& rule, int64_t now_us);
    // Returns the maximum size of the entries in one message to `to`, given the requested size.
    uint64_t max_entry_bytes(NodeId to, uint64_t requested_bytes) const;

    // Returns the report to pass to the core, or nothing if it has not changed. Call it at the end
    // of each batch of events and at deadline_us().
    std::optional<event::TransportReport> report(const QuorumRule& rule, int64_t now_us);
    int64_t deadline_us() const;

    const ReplicationStatus& replication() const { return replication_; }

  private:
    // The state that a master keeps for each member of the view.
    struct MemberState {
        // The time of the member's last heartbeat response.
        int64_t last_response_us;
        // The value of `proposed_bytes_` when the last heartbeat response arrived.
        uint64_t proposed_bytes_at_response;
        // See HeartbeatResponse::declines_proposals.
        bool declines_proposals = false;
    };

    // The message on CPG whose delivery time is being measured.
    struct LatencyProbe {
        uint64_t sequence;
        int64_t sent_us;
    };

    bool receive(const event::MessageReceived& received, int64_t now_us);
    void set_members(const std::vector<NodeId>& members, int64_t now_us);
    Route route_unicast(const OutgoingMessage& out) const;
    Route route_multicast() const;
    Route route_proposal(Propose& propose, const QuorumRule& rule, int64_t now_us);
    bool is_connected(NodeId node) const;
    bool is_unresponsive(NodeId node, int64_t now_us) const;
    bool should_propose_directly(const QuorumRule& rule, int64_t now_us) const;
    bool has_connected_quorum(const QuorumRule& rule) const;
    void update_backlog_deadline(int64_t now_us);
    bool prefers_cpg_for_ack(NodeId master) const;
    CpgFallback ack_fallback(NodeId master) const;
    void count_proposal(const Route& route, bool is_only_announced);
    void count_ack(const Route& route, NodeId master);
    void count_fallback(CpgFallback reason);

    TransportOptions options_;
    std::map<NodeId, MemberState> members_;
    std::vector<NodeId> connections_;  // sorted
    // For each node, whether its last STATUS message listed a connection to this node.
    std::map<NodeId, bool> has_reverse_connection_;
    // The epoch of the last proposal.
    Epoch epoch_;
    // The total size of the entries that were proposed over CPG.
    uint64_t proposed_bytes_ = 0;

    // The sequence number of the last message sent on CPG.
    uint64_t last_sent_sequence_ = 0;
    // The sequence number of the last message from this node that CPG has delivered locally.
    uint64_t last_delivered_sequence_ = 0;
    // The last time that CPG delivered one of this node's messages, or that none was pending.
    int64_t last_progress_us_ = 0;
    bool cpg_stalled_ = false;
    std::optional<event::TransportReport> last_report_;

    std::optional<LatencyProbe> latency_probe_;
    int64_t backlogged_until_us_ = 0;
    // Whether CPG is backlogged. Only report() updates this flag, so that the core always sizes its
    // batches for the path that they will take.
    bool backlogged_ = false;
    bool last_proposal_used_tcp_ = false;
    // Whether the core is currently handling a heartbeat.
    bool is_handling_heartbeat_ = false;
    ReplicationStatus replication_;
};

}  // namespace assent
