// Transfers snapshots between nodes (rule R11). If the local application needs entries that the
// ledger no longer has, this class fetches a snapshot from another node and restores it. It also
// serves such requests from other nodes.
// A transfer survives a broken connection, because the sender keeps unacknowledged chunks and the
// receiver repeats its request.
//
// The applications on both sides use the fixed window Snapshots::kWindowBytes. The window between
// the nodes can be larger (SnapshotWindow); this class buffers the difference on both sides.
#pragma once

#include <algorithm>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "daemon/group/core.h"
#include "daemon/group/driver/application_driver.h"
#include "daemon/group/ports.h"
#include "daemon/group/transfers/snapshot_window.h"
#include "proto/peer.pb.h"

namespace assent {

struct SnapshotProgress {
    // The sending node, or 0 if no transfer is in progress.
    NodeId from;
    LoadProgress received;
    int64_t since_us = 0;
    // Why the previous transfer has failed, if a snapshot is still needed.
    std::string last_error{};
};

class PeerSnapshots {
  public:
    PeerSnapshots(std::string group, Incarnation incarnation, ApplicationDriver& driver,
                  const Ports& ports, const Core& core)
        : group_(std::move(group)), incarnation_(incarnation), peers_(ports.peers),
          clock_(ports.clock), core_(core), driver_(driver) {}

    // Sets the nodes whose states differ although none has a majority. No snapshot is sent to any
    // other node, because that copy would settle the mismatch in place of the operator.
    void set_mismatched_nodes(std::vector<NodeId> nodes) { mismatched_nodes_ = std::move(nodes); }
    void on_connections(const std::vector<NodeId>& connected) { connected_nodes_ = connected; }
    void on_forwarded(NodeId from, const pb::Forwarded& forwarded);
    void tick(int64_t now_us);
    // Returns the time at which send_due_acks() must be called, or kNever.
    int64_t due_us() const {
        return std::min(credit_due_us_, incoming_ ? incoming_->ack_due_us : kNever);
    }
    // Sends the deferred acknowledgements to the local application and to the sending node.
    void send_due_acks();
    SnapshotProgress progress() const;
    // Returns the nodes that are receiving a snapshot from this node.
    std::vector<NodeId> receivers() const;
    // Returns the last index of a fully received snapshot that is waiting for the ledger to catch
    // up, or 0 if there is none. The ledger is allowed to drop the entries up to this index,
    // because it might need the space in order to catch up.
    Index releasable_index() const { return incoming_ ? incoming_->end.index : Index(); }

  private:
    // An outgoing transfer: another node that is receiving a snapshot from this node.
    struct Receiver final : SnapshotPeer {
        Receiver(PeerSnapshots& snapshots, NodeId peer, uint64_t request_key,
                 uint64_t peer_incarnation, uint64_t id, int64_t now_us)
            : owner(snapshots), node(peer), key(request_key), incarnation(peer_incarnation),
              transfer_id(id), last_contact_us(now_us) {}
        void reply(const pb::Reply& reply) override { owner.handle_save_reply(*this, reply); }
        void send(const pb::ServerFrame& frame) override;
        PeerSnapshots& owner;
        const NodeId node;
        const uint64_t key;
        const uint64_t incarnation;
        // Identifies the transfer. It is unique across nodes and incarnations.
        const uint64_t transfer_id;
        int64_t last_contact_us;
        // Chunks that were sent but not acknowledged yet. They fill at most one window.
        std::deque<pb::SnapshotChunk> unacked_chunks;
        // The window that the receiving node has announced.
        uint64_t window = SnapshotWindow::kMinBytes;
        uint64_t sent_bytes = 0;
        // The time at which a chunk was last sent or resent.
        int64_t last_sent_us = 0;
        // The number of bytes that the receiving node has acknowledged.
        uint64_t consumed_bytes = 0;
        // The number of bytes that have been acknowledged to the local application.
        uint64_t credited_bytes = 0;
        // The final reply, which is set once the local application has finished saving.
        std::optional<pb::Reply> final_reply;
        // The ledger's digest at the last entry of the snapshot.
        uint64_t digest = 0;
        uint64_t epoch_digest = 0;
    };
    // Represents the sending node as the client of the local restore.
    struct Sender final : SnapshotPeer {
        explicit Sender(PeerSnapshots& snapshots) : owner(snapshots) {}
        void reply(const pb::Reply& reply) override { owner.handle_restore_reply(reply); }
        void send(const pb::ServerFrame& frame) override { owner.handle_application_ack(frame); }
        PeerSnapshots& owner;
    };
    // The state of the incoming transfer.
    struct IncomingTransfer {
        IncomingTransfer(NodeId sender, uint64_t id, int64_t now_us)
            : from(sender), key(id), started_us(now_us), last_contact_us(now_us),
              last_request_us(now_us), last_ack_us(now_us) {}
        NodeId from;
        uint64_t key = 0;
        // The sender's ID of the transfer, or 0 until its first response arrives.
        uint64_t transfer_id = 0;
        LoadProgress received;
        // The number of received bytes that the local application has consumed.
        uint64_t consumed_bytes = 0;
        // Chunks that have arrived but do not fit into the application's window yet.
        std::deque<pb::SnapshotChunk> buffered_chunks;
        SnapshotWindow window;
        int64_t started_us;
        int64_t last_contact_us = 0;
        int64_t last_request_us;
        // The last time at which a new chunk arrived or was consumed.
        int64_t last_progress_us = 0;
        // The last time at which the sender reported that its application is responsive.
        int64_t sender_last_responsive_us = 0;
        // Whether the local application is ready to receive chunks.
        bool is_application_ready = false;
        // The time of the last acknowledgement to the sender.
        int64_t last_ack_us;
        // The time at which a deferred acknowledgement is due.
        int64_t ack_due_us = kNever;
        // The matched index when throttling was last evaluated. A change indicates concurrent
        // writes.
        Index matched;
        // The last entry that the snapshot includes. Set once all chunks have arrived.
        Position end;
        // The digest of the epoch of `end`.
        uint64_t epoch_digest = 0;
        // The point that the sender has reported for the snapshot.
        pb::HistoryPoint point;
        // The matched index at the last attempt to install the snapshot.
        Index matched_at_last_install_attempt;
        // The last time at which the matched index advanced or no master was known.
        int64_t last_install_progress_us = 0;
    };

    bool is_in_view(NodeId node) const;
    void handle_incoming(NodeId from, const pb::Forwarded& forwarded, const pb::ClientFrame& frame);
    void handle_incoming(const pb::ServerFrame& frame, const pb::Forwarded& from);
    void handle_incoming(const pb::SnapshotChunk& chunk);
    void grant_credit(Receiver& receiver);
    void deliver_buffered_chunks();
    void handle_save_reply(Receiver& receiver, const pb::Reply& reply);
    void handle_restore_reply(const pb::Reply& reply);
    void handle_application_ack(const pb::ServerFrame& frame);
    void send_to_receiver(const Receiver& receiver, const pb::ServerFrame& frame);
    void send_to_sender(const pb::ClientFrame& frame);
    void remove_receiver(std::map<NodeId, Receiver>::iterator receiver);
    void start_transfer(int64_t now_us);
    void send_request(int64_t now_us);
    void throttle();
    void send_ack();
    void try_install();
    bool is_from_other_history() const;
    void refuse_newer_sender(const std::string& reason);
    bool is_sender_stalled(int64_t now_us) const;
    // Abandons the incoming transfer. The next attempt starts after `pause_us` and uses the next
    // node.
    void fail(const std::string& reason, int64_t pause_us = kRetryDelayUs);

    static constexpr int64_t kRetryDelayUs = 1'000'000;

    const std::string group_;
    const Incarnation incarnation_;
    ports::Peers& peers_;
    ports::Clock& clock_;
    const Core& core_;
    ApplicationDriver& driver_;
    std::vector<NodeId> connected_nodes_;
    std::vector<NodeId> mismatched_nodes_;
    std::map<NodeId, Receiver> receivers_;
    // The time at which send_due_acks() must call grant_credit().
    int64_t credit_due_us_ = kNever;
    Sender sender_{*this};
    std::optional<IncomingTransfer> incoming_;
    uint64_t last_key_ = 0;
    uint64_t last_transfer_id_ = incarnation_.value;
    size_t attempt_count_ = 0;
    std::string last_error_;
    // The nodes whose applications have turned out to be newer than the local one.
    std::set<NodeId> newer_senders_;
    // The number of attempts that failed because the sender's application produced no data.
    size_t stalled_attempts_ = 0;
    int64_t next_attempt_us_ = 0;
    // The time at which the last transfer completed, or 0 if none has.
    int64_t last_completed_us_ = 0;
};

}  // namespace assent
