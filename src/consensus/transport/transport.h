// Chooses the path for each of the core's messages: corosync's CPG, peer connections, or both. The
// master chooses the path of the writes, and the acks follow it. Messages may be lost, duplicated or
// delayed, which the protocol tolerates.
//
// Like the core, this class uses no threads, clocks or file descriptors. The caller sends each
// message along the returned Route. All times are on CLOCK_MONOTONIC_RAW.
#pragma once

#include <map>
#include <optional>
#include <vector>

#include "common/status/replication.h"
#include "consensus/core/event.h"
#include "consensus/core/quorum.h"
#include "consensus/core/update.h"
#include "consensus/transport/shared_ring.h"

namespace assent {

struct TransportOptions {
    NodeId node;
    Incarnation incarnation;
    status::ReplicationMode mode = status::ReplicationMode::automatic;
    // The maximum size of the entries in one message on a peer connection.
    uint64_t max_tcp_batch_bytes = 1 << 20;
    // The interval between the heartbeats, to which an idle follower responds.
    int64_t heartbeat_us = 0;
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
    // The number of bytes that CPG may queue for an unresponsive node before proposals switch to
    // peer connections.
    uint64_t max_cpg_backlog_bytes = 16 << 20;
};

// The paths on which to send a message. If no path is selected, the message is dropped.
struct Route {
    bool cpg = false;
    std::vector<NodeId> connections{};
};

class Transport {
  public:
    // CPG is considered stalled if none of this node's pending messages is delivered within this
    // time. With default timeouts, corosync takes 8 seconds to detect a failed host and delivers
    // nothing during that time.
    static constexpr int64_t kCpgStallTimeoutUs = 150'000;
    // Once this many messages are stuck in a stalled CPG, only the messages of elections are added.
    static constexpr uint64_t kMaxStalledMessages = 8;

    // `ring` must outlive the transport and its copies.
    Transport(const TransportOptions& options, SharedRing& ring)
        : options_(options), ring_(&ring) {}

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
    // of each batch of events and at deadline_us(). `master` is the group's master, or 0.
    std::optional<event::TransportReport> report(const QuorumRule& rule, NodeId master,
                                                 int64_t now_us);
    // Returns a message that measures the ring, if one is due. Call it after report(), and send the
    // message like those of the core.
    std::optional<OutgoingMessage> take_probe(int64_t now_us);
    int64_t deadline_us() const;

    // Returns the counters and the current path.
    status::Replication report_replication() const;

  private:
    // The state that a master keeps for each node of the view.
    struct PeerState {
        // The time of the node's last heartbeat response.
        int64_t last_response_us;
        // The value of `proposed_bytes_` when the last heartbeat response arrived.
        uint64_t proposed_bytes_at_response;
        // See HeartbeatResponse::declines_proposals.
        bool declines_proposals = false;
    };

    // The message on CPG whose delivery time is being measured.
    struct TimedMessage {
        uint64_t sequence;
        int64_t sent_us;
    };

    bool receive(const event::MessageReceived& received, int64_t now_us);
    void set_online_nodes(const std::vector<NodeId>& nodes, int64_t now_us);
    Route route_unicast(const OutgoingMessage& out, int64_t now_us);
    bool admit_to_cpg(const Entries& entries, int64_t now_us);
    Route route_multicast() const;
    Route route_proposal(Propose& propose, const QuorumRule& rule, int64_t now_us);
    bool has_large_entry(const Propose& propose) const;
    bool is_master() const { return master_ == options_.node; }
    bool is_connected(NodeId node) const;
    bool is_unresponsive(NodeId node, int64_t now_us) const;
    bool should_propose_directly(const QuorumRule& rule, int64_t now_us) const;
    bool has_connected_quorum(const QuorumRule& rule) const;
    bool can_use_cpg(const Message& message) const;
    void record_own_delivery(uint64_t sequence, int64_t now_us);
    void check_timed_message(int64_t now_us);
    int64_t stall_deadline_us() const;
    int64_t probe_deadline_us() const;
    status::TcpReason choose_tcp_reason(int64_t now_us) const;
    status::TcpReason explain_direct_proposal() const;
    status::TcpReason explain_direct_ack(NodeId master) const;
    void count_message(status::Replication::Paths& counts, const Route& route,
                       status::TcpReason reason);

    TransportOptions options_;
    SharedRing* ring_;
    std::map<NodeId, PeerState> online_nodes_;
    std::vector<NodeId> connections_;  // sorted
    // For each node, whether its last STATUS message listed a connection to this node.
    std::map<NodeId, bool> has_reverse_connection_;
    NodeId master_;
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

    std::optional<TimedMessage> timed_message_;
    // The header of the last message on CPG, from which a probe takes this node's identity.
    Header last_header_;

    // The reason for proposals to avoid CPG. Only report() updates these two fields, so that the core
    // always sizes its batches for the path that they will take.
    status::TcpReason tcp_reason_ = choose_tcp_reason(0);
    bool is_over_budget_ = false;
    // Whether the latest proposal was only announced on CPG.
    bool was_proposal_too_large_ = false;
    // Whether the master's latest proposal arrived over CPG.
    bool was_proposal_on_cpg_ = options_.mode != status::ReplicationMode::tcp;
    // Whether the core is currently handling a heartbeat.
    bool is_handling_heartbeat_ = false;
    // `path` is the path of the last message that was counted.
    status::Replication counters_;
};

}  // namespace assent
