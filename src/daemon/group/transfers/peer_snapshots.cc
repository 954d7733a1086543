#include "daemon/group/transfers/peer_snapshots.h"

#include <algorithm>
#include <ranges>
#include <utility>

#include "common/base/log.h"
#include "consensus/core/digest.h"
#include "consensus/core/text.h"
#include "daemon/group/history.h"
#include "daemon/group/messages.h"

namespace assent {

namespace {

constexpr int64_t kRequestRetryUs = 1'000'000;
// How long to wait for a silent sender before trying another node. The longer timeout applies if
// the sender is in the view and has sent data, because its connection may recover and it keeps the
// remaining chunks.
constexpr int64_t kShortTimeoutUs = 5'000'000;
constexpr int64_t kLongTimeoutUs = 25'000'000;
// Timeouts for a sender that responds but whose application produces no data. A healthy application
// may take a long time to write out its state first, and may appear hung in the meantime. The stall
// timeout therefore doubles each time all nodes have been tried.
constexpr int64_t kMaxSaveDurationUs = 6 * 3600 * int64_t(1'000'000);
constexpr int64_t kStallTimeoutUs = 30'000'000;
constexpr size_t kMaxBackoffDoublings = 8;
// The sender abandons a transfer if it receives no message from the receiver for this long.
constexpr int64_t kReceiverTimeoutUs = 30'000'000;
constexpr int64_t kMaxThrottlePauseUs = 200'000;
// The delay before the next attempt after the local application has failed to load a snapshot.
constexpr int64_t kLoadFailurePauseUs = 20'000'000;
// If another snapshot is needed within this time, the previous transfer is assumed to have been too
// slow.
constexpr int64_t kRepeatWindowUs = 3'600'000'000;

}  // namespace

void PeerSnapshots::on_forwarded(NodeId from, const pb::Forwarded& forwarded) {
    if (!forwarded.to_server().empty()) {
        pb::ClientFrame frame;
        if (frame.ParseFromString(forwarded.to_server())) handle_incoming(from, forwarded, frame);
    } else if (incoming_ && incoming_->from == from && incoming_->key == forwarded.key() &&
               forwarded.incarnation() == incarnation_.value) {
        pb::ServerFrame frame;
        if (!frame.ParseFromString(forwarded.to_client())) return;
        // A different transfer ID means that the sender has restarted or abandoned the transfer,
        // and is now sending a later state.
        if (incoming_->transfer_id && forwarded.transfer_id() != incoming_->transfer_id)
            return fail("the sender restarted the transfer");
        if (const auto fits = driver_.check_snapshot_version(forwarded.snapshot_version()); !fits)
            return refuse_newer_sender(fits.error());
        incoming_->transfer_id = forwarded.transfer_id();
        if (forwarded.is_responsive()) incoming_->sender_last_responsive_us = clock_.raw_us();
        handle_incoming(frame, forwarded);
    }
}

// ---- Sending a snapshot

void PeerSnapshots::handle_incoming(NodeId from, const pb::Forwarded& forwarded,
                                    const pb::ClientFrame& frame) {
    auto found = receivers_.find(from);
    const bool is_known = found != receivers_.end() && found->second.key == forwarded.key() &&
                          found->second.incarnation == forwarded.incarnation();
    if (frame.has_request() && frame.request().has_snapshot_save() && !is_known) {
        if (found != receivers_.end()) remove_receiver(found);
        found = receivers_
                    .try_emplace(from, *this, from, forwarded.key(), forwarded.incarnation(),
                                 ++last_transfer_id_, clock_.raw_us())
                    .first;
        // Respond before the first chunk, so that the receiver can measure the round-trip time.
        pb::ServerFrame response;
        response.mutable_snapshot_ack();
        send_to_receiver(found->second, response);
        const Snapshots::Client client{0, forwarded.key(), kNever, &found->second};
        if (mismatched_nodes_.empty() || std::ranges::contains(mismatched_nodes_, from))
            return driver_.save_snapshot(client);
        return driver_.snapshots().refuse(
            client, pb::BUSY,
            "the other replicas differ, and an operator must choose the correct one. See 'A "
            "replica has diverged' in the runbook");
    }
    if (!is_known) return;
    Receiver& receiver = found->second;
    receiver.last_contact_us = clock_.raw_us();
    if (frame.has_watch_stop()) return remove_receiver(found);
    receiver.window = std::clamp(forwarded.snapshot_window(), SnapshotWindow::kMinBytes,
                                 SnapshotWindow::kMaxBytes);
    if (frame.has_snapshot_ack()) {
        const uint64_t acked_bytes = frame.snapshot_ack().bytes();
        while (!receiver.unacked_chunks.empty() &&
               receiver.unacked_chunks.front().offset() < acked_bytes)
            receiver.unacked_chunks.pop_front();
        receiver.consumed_bytes =
            std::clamp(acked_bytes, receiver.consumed_bytes, receiver.sent_bytes);
        grant_credit(receiver);
    } else if (frame.has_request()) {
        // The receiver has repeated its request after a timeout.
        pb::ServerFrame resend;
        // Show the receiver that this node is alive, because the application may take a long time
        // to produce the first chunk.
        resend.mutable_snapshot_ack();
        send_to_receiver(receiver, resend);
        // The receiver may have sent this request while chunks were still in flight. Resending a
        // large window is expensive, so wait for the next request.
        const bool has_sent_recently =
            receiver.last_contact_us - receiver.last_sent_us < kRequestRetryUs;
        if (has_sent_recently && receiver.window > SnapshotWindow::kMinBytes) return;
        for (const pb::SnapshotChunk& chunk : receiver.unacked_chunks) {
            if (chunk.offset() < forwarded.snapshot_received()) continue;
            *resend.mutable_snapshot_chunk() = chunk;
            receiver.last_sent_us = receiver.last_contact_us;
            send_to_receiver(receiver, resend);
        }
        if (!receiver.final_reply) return;
        *resend.mutable_reply() = *receiver.final_reply;
        send_to_receiver(receiver, resend);
    }
}

// Acknowledges chunks to the local application before the receiver has acknowledged them. The extra
// credit equals the difference between the receiver's window and the application's window.
void PeerSnapshots::grant_credit(Receiver& receiver) {
    // Limit the number of retained chunks, because the application chooses the chunk size and each
    // chunk has a fixed memory overhead.
    constexpr size_t kMaxKeptChunks = 16'384;
    const uint64_t read_ahead_bytes = receiver.unacked_chunks.size() < kMaxKeptChunks
                                          ? receiver.window - Snapshots::kWindowBytes
                                          : 0;
    const uint64_t credit =
        std::min(receiver.sent_bytes, receiver.consumed_bytes + read_ahead_bytes);
    if (credit <= receiver.credited_bytes) return;
    receiver.credited_bytes = credit;
    pb::ClientFrame frame;
    frame.mutable_snapshot_ack()->set_id(receiver.key);
    frame.mutable_snapshot_ack()->set_bytes(credit);
    driver_.snapshots().handle_peer_frame(receiver, frame);
}

void PeerSnapshots::remove_receiver(std::map<NodeId, Receiver>::iterator receiver) {
    driver_.snapshots().handle_peer_closed(receiver->second);
    receivers_.erase(receiver);
}

void PeerSnapshots::send_to_receiver(const Receiver& receiver, const pb::ServerFrame& frame) {
    pb::Forwarded forwarded =
        make_forwarded(group_, receiver.key, Incarnation(receiver.incarnation));
    forwarded.set_transfer_id(receiver.transfer_id);
    forwarded.set_snapshot_version(driver_.snapshot_version());
    forwarded.set_digest(receiver.digest);
    forwarded.set_epoch_digest(receiver.epoch_digest);
    if (frame.has_snapshot_ack())
        forwarded.set_is_responsive(driver_.status().state != AppState::hung);
    frame.SerializeToString(forwarded.mutable_to_client());
    peers_.forward(receiver.node, forwarded.SerializeAsString());
}

void PeerSnapshots::handle_save_reply(Receiver& receiver, const pb::Reply& reply) {
    receiver.final_reply = reply;
    const Position end = core_.position_at(Index(reply.index())).value_or(Position());
    receiver.final_reply->set_epoch(end.epoch.value);
    receiver.digest = end.digest;
    receiver.epoch_digest = core_.epoch_digest(end.epoch);
    pb::ServerFrame frame;
    *frame.mutable_reply() = *receiver.final_reply;
    send_to_receiver(receiver, frame);
}

void PeerSnapshots::Receiver::send(const pb::ServerFrame& frame) {
    unacked_chunks.push_back(frame.snapshot_chunk());
    sent_bytes += frame.snapshot_chunk().data().size();
    last_sent_us = owner.clock_.raw_us();
    // The credit is granted later, because the application's side of the transfer is not reentrant.
    if (window > Snapshots::kWindowBytes)
        owner.credit_due_us_ = std::min(owner.credit_due_us_, owner.clock_.raw_us());
    owner.send_to_receiver(*this, frame);
}

// ---- Receiving a snapshot

void PeerSnapshots::handle_restore_reply(const pb::Reply& reply) {
    if (!incoming_ || reply.id() != incoming_->key) return;
    if (reply.code() != pb::DONE)
        return fail(reply.reason(), reply.code() == pb::BUSY ? kRetryDelayUs : kLoadFailurePauseUs);
    pb::ClientFrame done;
    done.mutable_watch_stop()->set_id(incoming_->key);
    send_to_sender(done);
    incoming_.reset();
    attempt_count_ = stalled_attempts_ = 0;
    newer_senders_.clear();
    last_error_.clear();
    last_completed_us_ = clock_.raw_us();
}

// Handles the local application's acknowledgement of consumed chunks.
void PeerSnapshots::handle_application_ack(const pb::ServerFrame& frame) {
    if (!incoming_ || !frame.has_snapshot_ack()) return;
    incoming_->last_progress_us = clock_.raw_us();
    if (!std::exchange(incoming_->is_application_ready, true))
        return send_request(incoming_->last_progress_us);
    incoming_->consumed_bytes = frame.snapshot_ack().bytes();
    incoming_->window.record_progress(incoming_->consumed_bytes, incoming_->last_progress_us);
    // Do not throttle on a high-latency path, because a delayed acknowledgement would leave the
    // path idle for a whole round trip.
    if (incoming_->window.is_high_latency()) {
        send_ack();
    } else {
        throttle();
    }
    deliver_buffered_chunks();
}

bool PeerSnapshots::is_in_view(NodeId node) const {
    return std::binary_search(core_.online_nodes().begin(), core_.online_nodes().end(), node);
}

// Requests a snapshot from the next connected node in round-robin order. The master is tried last.
void PeerSnapshots::start_transfer(int64_t now_us) {
    std::vector<NodeId> candidates;
    for (NodeId n : connected_nodes_) {
        if (is_in_view(n)) candidates.push_back(n);
    }
    std::stable_partition(candidates.begin(), candidates.end(),
                          [this](NodeId n) { return n != core_.master(); });
    if (candidates.empty() || driver_.snapshots().is_busy()) return;
    incoming_.emplace(candidates[attempt_count_++ % candidates.size()], ++last_key_, now_us);
    incoming_->matched = core_.matched();
    ASSENT_NOTICE("group {}: requesting a snapshot for the application from {:node}", group_,
                  incoming_->from);
    driver_.restore_snapshot({0, incoming_->key, kNever, &sender_},
                             {Index(), 0, core_.cluster(), true});
}

void PeerSnapshots::send_request(int64_t now_us) {
    incoming_->last_request_us = now_us;
    // The last acknowledgement may have been lost as well.
    if (incoming_->consumed_bytes) send_ack();
    pb::ClientFrame frame;
    frame.mutable_request()->set_id(incoming_->key);
    frame.mutable_request()->mutable_snapshot_save();
    send_to_sender(frame);
}

// While clients are writing, pauses the transfer for half of the time, because the writes compete
// with it for disks, connections and CPUs. Throttling is disabled if the previous transfer was too
// slow to stay ahead of compaction, because the node might otherwise never catch up.
void PeerSnapshots::throttle() {
    if (incoming_->consumed_bytes < incoming_->received.bytes) return;
    const int64_t now_us = clock_.raw_us();
    const bool has_concurrent_writes =
        incoming_->matched != std::exchange(incoming_->matched, core_.matched());
    const bool was_too_slow =
        last_completed_us_ && incoming_->started_us - last_completed_us_ < kRepeatWindowUs;
    incoming_->ack_due_us =
        now_us + (has_concurrent_writes && !was_too_slow
                      ? std::min(now_us - incoming_->last_ack_us, kMaxThrottlePauseUs)
                      : 0);
    send_due_acks();
}

void PeerSnapshots::send_due_acks() {
    if (std::exchange(credit_due_us_, kNever) != kNever) {
        for (auto& [node, receiver] : receivers_) grant_credit(receiver);
    }
    if (!incoming_ || clock_.raw_us() < incoming_->ack_due_us) return;
    incoming_->ack_due_us = kNever;
    send_ack();
}

void PeerSnapshots::send_ack() {
    incoming_->last_ack_us = clock_.raw_us();
    pb::ClientFrame frame;
    frame.mutable_snapshot_ack()->set_id(incoming_->key);
    frame.mutable_snapshot_ack()->set_bytes(incoming_->consumed_bytes);
    send_to_sender(frame);
}

void PeerSnapshots::send_to_sender(const pb::ClientFrame& frame) {
    pb::Forwarded forwarded = make_forwarded(group_, incoming_->key, incarnation_);
    forwarded.set_snapshot_window(incoming_->window.bytes());
    forwarded.set_snapshot_received(incoming_->received.bytes);
    frame.SerializeToString(forwarded.mutable_to_server());
    peers_.forward(incoming_->from, forwarded.SerializeAsString());
}

void PeerSnapshots::handle_incoming(const pb::ServerFrame& frame, const pb::Forwarded& from) {
    incoming_->last_contact_us = clock_.raw_us();
    if (frame.has_snapshot_chunk()) return handle_incoming(frame.snapshot_chunk());
    // Measure the round-trip time only before the first chunk, because later responses may have
    // been queued behind chunks.
    if (frame.has_snapshot_ack() && !incoming_->received.bytes)
        incoming_->window.record_round_trip(incoming_->last_contact_us -
                                            incoming_->last_request_us);
    if (!frame.has_reply() || incoming_->end.index) return;
    const pb::Reply& reply = frame.reply();
    const Index index(reply.index());
    if (reply.code() != pb::DONE) return fail(reply.reason());
    if (next(index) < core_.first())
        return fail("the snapshot is older than the first entry of the local ledger");
    if (reply.bytes() && reply.bytes() != incoming_->received.bytes)
        // Some chunks were lost when a connection broke. They will be requested again.
        return;
    incoming_->end = {Epoch(reply.epoch()), index, from.digest()};
    incoming_->epoch_digest = from.epoch_digest();
    incoming_->point = reply.point();
    incoming_->last_install_progress_us = clock_.raw_us();
    try_install();
}

void PeerSnapshots::handle_incoming(const pb::SnapshotChunk& chunk) {
    // Ignore duplicates, and chunks after a gap, which will be resent.
    if (chunk.offset() != incoming_->received.bytes) return;
    const uint64_t unconsumed_bytes =
        incoming_->received.bytes + chunk.data().size() - incoming_->consumed_bytes;
    if (chunk.data().empty() || chunk.data().size() > Snapshots::kChunkBytes ||
        unconsumed_bytes > SnapshotWindow::kMaxBytes)
        return fail("received a snapshot chunk that is empty, too long, or outside the window");
    incoming_->last_progress_us = clock_.raw_us();
    incoming_->received.bytes += chunk.data().size();
    incoming_->received.estimated_total_bytes = chunk.estimated_bytes();
    incoming_->buffered_chunks.push_back(chunk);
    deliver_buffered_chunks();
}

// Passes chunks to the application as far as its window allows. This may end the transfer.
void PeerSnapshots::deliver_buffered_chunks() {
    while (incoming_ && !incoming_->buffered_chunks.empty()) {
        pb::SnapshotChunk& chunk = incoming_->buffered_chunks.front();
        if (chunk.offset() + chunk.data().size() - incoming_->consumed_bytes >
            Snapshots::kWindowBytes)
            return;
        pb::ClientFrame frame;
        *frame.mutable_snapshot_chunk() = std::move(chunk);
        frame.mutable_snapshot_chunk()->set_id(incoming_->key);
        incoming_->buffered_chunks.pop_front();
        driver_.snapshots().handle_peer_frame(sender_, frame);
    }
}

// Installs the snapshot only once the local ledger contains all of its entries, because the daemon
// refuses to start with a store that is ahead of the ledger. The matched index normally proves
// this. Without a master, an identical last entry is accepted as proof, because this node may have
// to start an election and cannot do so without the snapshot.
void PeerSnapshots::try_install() {
    if (is_from_other_history())
        return fail("the snapshot contains writes from an abandoned history");
    if (!has_same_skips(core_, incoming_->point))
        return fail("the snapshot and this node's ledger differ in their skipped writes");
    if (!incoming_->buffered_chunks.empty()) return;  // tick() retries
    const Position& end = incoming_->end;
    const bool ledger_has_last_entry =
        end.epoch && core_.durable() >= end.index && core_.position_at(end.index) == end;
    if (core_.matched() < end.index && !ledger_has_last_entry) {
        // If the matched index stops advancing although a master is known, the snapshot belongs to
        // an abandoned history that used the same epoch numbers.
        const Index reached_index =
            std::exchange(incoming_->matched_at_last_install_attempt, core_.matched());
        if (reached_index != core_.matched() || !core_.master())
            incoming_->last_install_progress_us = clock_.raw_us();
        if (clock_.raw_us() - incoming_->last_install_progress_us >= kLongTimeoutUs)
            fail("the snapshot contains more writes than the master's ledger");
        return;
    }
    driver_.snapshots().finish_sending(sender_, end.index);
}

// Returns whether the ledger can never reach the snapshot's last entry. That is the case if the
// master has a different entry at that index, or an entry of a later epoch at a lower index (rule
// R16). The epoch's digest is compared too, because either node may have discarded the digest of
// the entry itself.
bool PeerSnapshots::is_from_other_history() const {
    const Position& end = incoming_->end;
    const Index upto = std::min(core_.matched(), end.index);
    const std::optional<Position> local = core_.position_at(upto);
    if (!local || !end.epoch) return false;
    if (local->epoch == end.epoch &&
        !digests_agree(core_.epoch_digest(end.epoch), incoming_->epoch_digest))
        return true;
    return upto < end.index ? local->epoch > end.epoch
                            : *local != end || !digests_agree(local->digest, end.digest);
}

void PeerSnapshots::fail(const std::string& reason, int64_t pause_us) {
    ASSENT_NOTICE("group {}: the snapshot transfer from {:node} failed: {}", group_,
                  incoming_->from, reason);
    last_error_ =
        fmt::format("the snapshot transfer from {:node} failed: {}", incoming_->from, reason);
    pb::ClientFrame stop;
    stop.mutable_watch_stop()->set_id(incoming_->key);
    send_to_sender(stop);
    incoming_.reset();
    next_attempt_us_ = clock_.raw_us() + pause_us;
    driver_.snapshots().handle_peer_closed(sender_);
}

// During an upgrade, another node may still run a version whose snapshot is usable.
void PeerSnapshots::refuse_newer_sender(const std::string& reason) {
    newer_senders_.insert(incoming_->from);
    fail(reason, 0);
    const auto may_help = [this](NodeId node) {
        return is_in_view(node) && !newer_senders_.contains(node);
    };
    if (std::ranges::any_of(connected_nodes_, may_help)) {
        next_attempt_us_ += kRetryDelayUs;
        return;
    }
    newer_senders_.clear();
    driver_.refuse_application(reason);
}

bool PeerSnapshots::is_sender_stalled(int64_t now_us) const {
    if (incoming_->consumed_bytes < incoming_->received.bytes) return false;
    const size_t rounds = stalled_attempts_ / std::max<size_t>(connected_nodes_.size(), 1);
    const int64_t last_activity_us =
        std::max(incoming_->last_progress_us, incoming_->sender_last_responsive_us);
    return now_us - last_activity_us >= kStallTimeoutUs << std::min(rounds, kMaxBackoffDoublings) ||
           now_us - incoming_->last_progress_us >= kMaxSaveDurationUs;
}

void PeerSnapshots::tick(int64_t now_us) {
    for (auto it = receivers_.begin(); it != receivers_.end();) {
        const auto receiver = it++;
        if (now_us - receiver->second.last_contact_us >= kReceiverTimeoutUs)
            remove_receiver(receiver);
    }
    if (incoming_ && incoming_->end.index) {
        try_install();
    } else if (incoming_ && incoming_->is_application_ready) {
        const bool can_resume = incoming_->received.bytes && is_in_view(incoming_->from);
        if (now_us - incoming_->last_contact_us >= (can_resume ? kLongTimeoutUs : kShortTimeoutUs))
            return fail("the sender is not responding");
        if (is_sender_stalled(now_us)) {
            ++stalled_attempts_;
            return fail("the sender's application is not producing data");
        }
        if (now_us - std::max(incoming_->last_contact_us, incoming_->last_request_us) >=
            kRequestRetryUs)
            send_request(now_us);
    } else if (!incoming_ && now_us >= next_attempt_us_ && driver_.needs_snapshot()) {
        start_transfer(now_us);
    }
}

std::vector<NodeId> PeerSnapshots::receivers() const {
    return {std::from_range, std::views::keys(receivers_)};
}

SnapshotProgress PeerSnapshots::progress() const {
    if (!incoming_) return {{}, {}, 0, driver_.needs_snapshot() ? last_error_ : ""};
    return {incoming_->from, incoming_->received, incoming_->started_us, last_error_};
}

}  // namespace assent
