#include "daemon/group/driver/snapshots.h"

#include <algorithm>
#include <utility>

#include "daemon/group/messages.h"

namespace assent {

// ---- Starting a transfer

void Snapshots::save(const Client& client) {
    phase_ = Phase::saving;
    client_ = client;
    transferred_bytes_ = acked_bytes_ = 0;
    pb::ToApplication message;
    message.mutable_snapshot_save()->set_id(++id_);
    message.mutable_snapshot_save()->set_chunk_bytes(kChunkBytes);
    message.mutable_snapshot_save()->set_window_bytes(kWindowBytes);
    message.mutable_snapshot_save()->set_may_lag(client.peer != nullptr);
    send_to_application_(std::move(message));
}

void Snapshots::restore(const Client& client, const Restore& restore) {
    phase_ = Phase::waiting;
    client_ = client;
    restore_ = restore;
}

void Snapshots::begin_load(ports::Ledger& ledger, Index durable) {
    if (!restore_.is_open_ended && !restore_.is_trial) {
        ledger.release(releasable_index(durable));
        if (next(restore_.index) < ledger.first())
            return abort_transfer(pb::BUSY,
                                  "this node's ledger no longer contains the entries that follow "
                                  "the snapshot, because they were just compacted");
    }
    phase_ = Phase::loading;
    transferred_bytes_ = acked_bytes_ = 0;
    pb::ToApplication message;
    pb::ToApplication::SnapshotLoad& load = *message.mutable_snapshot_load();
    load.set_id(++id_);
    load.set_index(restore_.index.value);
    load.set_bytes(restore_.bytes);
    load.set_window_bytes(kWindowBytes);
    load.set_cluster_high(restore_.cluster.high);
    load.set_cluster_low(restore_.cluster.low);
    load.set_open_ended(restore_.is_open_ended);
    load.set_is_trial(restore_.is_trial);
    send_to_application_(std::move(message));
    send_ack_to_client(0);
    if (!restore_.bytes && !restore_.is_open_ended) finish_sending();
}

void Snapshots::refuse(const Client& client, pb::Code code, const std::string& reason) {
    reply(client, make_reply(code, reason));
}

void Snapshots::reply(const Client& client, pb::Reply reply) {
    reply.set_id(client.request);
    if (client.peer) return client.peer->reply(reply);
    clients_.reply(client.session, reply);
}

void Snapshots::send(const pb::ServerFrame& frame) {
    if (client_->peer) return client_->peer->send(frame);
    clients_.send(client_->session, client_->request, frame);
}

bool Snapshots::ensure_idle(const Client& client) {
    if (is_busy())
        refuse(client, pb::BUSY,
               "another snapshot of the group is being saved or restored on this node");
    return !is_busy();
}

void Snapshots::reply(pb::Code code, const std::string& reason, Index index,
                      const pb::HistoryPoint* point) {
    if (!client_) return;
    pb::Reply reply = make_reply(code, reason);
    reply.set_index(index.value);
    if (point) *reply.mutable_point() = *point;
    if (phase_ == Phase::saving && code == pb::DONE) reply.set_bytes(transferred_bytes_);
    this->reply(*std::exchange(client_, std::nullopt), std::move(reply));
}

void Snapshots::send_ack_to_client(uint64_t bytes) {
    if (!client_) return;
    pb::ServerFrame frame;
    frame.mutable_snapshot_ack()->set_id(client_->request);
    frame.mutable_snapshot_ack()->set_bytes(bytes);
    send(frame);
}

// ---- Input from the client

void Snapshots::handle_client_frame(uint64_t session, const pb::ClientFrame& frame) {
    if (is_current_client(session)) handle_client_input(frame);
}

void Snapshots::handle_peer_frame(const SnapshotPeer& peer, const pb::ClientFrame& frame) {
    if (is_current_client(peer)) handle_client_input(frame);
}

void Snapshots::handle_client_input(const pb::ClientFrame& frame) {
    if (frame.has_snapshot_chunk() && frame.snapshot_chunk().id() == client_->request &&
        phase_ == Phase::loading) {
        handle_client_input(frame.snapshot_chunk());
    } else if (frame.has_snapshot_ack() && frame.snapshot_ack().id() == client_->request &&
               phase_ == Phase::saving) {
        acked_bytes_ =
            std::max(acked_bytes_, std::min(transferred_bytes_, frame.snapshot_ack().bytes()));
        pb::ToApplication message;
        message.mutable_snapshot_ack()->set_id(id_);
        message.mutable_snapshot_ack()->set_bytes(acked_bytes_);
        send_to_application_(std::move(message));
    }
}

void Snapshots::handle_client_input(const pb::SnapshotChunk& chunk) {
    const uint64_t size = chunk.data().size();
    const bool exceeds_size = !restore_.is_open_ended && size > restore_.bytes - transferred_bytes_;
    if (chunk.offset() != transferred_bytes_ || size == 0 || exceeds_size ||
        transferred_bytes_ + size - acked_bytes_ > kWindowBytes)
        return abort_transfer(
            pb::BAD_REQUEST,
            "a chunk of the snapshot is out of order, too long, or sent too early");
    pb::ToApplication message;
    *message.mutable_snapshot_chunk() = chunk;
    message.mutable_snapshot_chunk()->set_id(id_);
    send_to_application_(std::move(message));
    transferred_bytes_ += size;
    if (transferred_bytes_ == restore_.bytes && !restore_.is_open_ended) finish_sending();
}

void Snapshots::finish_sending(const SnapshotPeer& peer, Index index) {
    if (!is_current_client(peer) || phase_ != Phase::loading || !restore_.is_open_ended) return;
    restore_.index = index;
    restore_.bytes = transferred_bytes_;
    finish_sending();
}

void Snapshots::finish_sending() {
    phase_ = Phase::loaded;
    pb::ToApplication message;
    pb::SnapshotEnd& end = *message.mutable_snapshot_end();
    end.set_id(id_);
    end.set_index(restore_.index.value);
    end.set_bytes(restore_.bytes);
    send_to_application_(std::move(message));
}

void Snapshots::handle_client_closed(uint64_t session) {
    if (is_current_client(session)) detach_client();
}

void Snapshots::handle_peer_closed(const SnapshotPeer& peer) {
    if (is_current_client(peer)) detach_client();
}

void Snapshots::detach_client() {
    client_.reset();
    abort_transfer(pb::OTHER_ERROR, "the client that requested the snapshot has disconnected");
}

// An application that has already received the complete snapshot continues to load it.
void Snapshots::abort_transfer(pb::Code code, const std::string& reason) {
    reply(code, reason);
    pb::ToApplication message;
    if (phase_ == Phase::saving) {
        message.mutable_snapshot_abort()->set_id(id_);
        message.mutable_snapshot_abort()->set_reason(reason);
        send_to_application_(std::move(message));
    } else if (phase_ == Phase::loading) {
        message.mutable_snapshot_end()->set_id(id_);
        message.mutable_snapshot_end()->set_code(pb::OTHER_ERROR);
        message.mutable_snapshot_end()->set_reason(reason);
        send_to_application_(std::move(message));
    }
    if (phase_ != Phase::loaded) phase_ = Phase::none;
}

// ---- Input from the application

// Messages with an older ID are ignored, because they may still be in flight after an abort.
Result<void> Snapshots::handle_saved_chunk(const pb::SnapshotChunk& chunk) {
    if (chunk.id() > id_)
        return Error{"the application sent a snapshot chunk even though no snapshot was requested"};
    if (chunk.id() != id_ || phase_ != Phase::saving) return {};
    const uint64_t size = chunk.data().size();
    if (chunk.offset() != transferred_bytes_ || size > kChunkBytes ||
        transferred_bytes_ + size - acked_bytes_ > kWindowBytes)
        return Error{
            "the application sent a snapshot chunk that is out of order, too long, or sent too "
            "early"};
    transferred_bytes_ += size;
    pb::ServerFrame frame;
    *frame.mutable_snapshot_chunk() = chunk;
    frame.mutable_snapshot_chunk()->set_id(client_->request);
    send(frame);
    return {};
}

Result<void> Snapshots::handle_save_end(const pb::SnapshotEnd& end, Index delivered,
                                        const pb::HistoryPoint& last) {
    if (end.id() > id_)
        return Error{"the application reported the end of a snapshot that was not requested"};
    if (end.id() != id_ || phase_ != Phase::saving) return {};
    if (end.code() != pb::DONE) {
        reply(end.code() == pb::BUSY ? pb::BUSY : pb::OTHER_ERROR,
              "the application could not save its state: " + end.reason());
    } else if (end.bytes() != transferred_bytes_ || end.index() > delivered.value) {
        return Error{
            "the application's completed snapshot has the wrong size, or an index that was "
            "never delivered to the application"};
    } else {
        reply(pb::DONE, "", Index(last.index()), &last);
    }
    phase_ = Phase::none;
    return {};
}

Result<void> Snapshots::handle_load_ack(const pb::SnapshotAck& taken) {
    if (taken.id() > id_)
        return Error{"the application acknowledged chunks of a snapshot that was not sent"};
    if (taken.id() != id_ || !is_feeding()) return {};
    if (taken.bytes() > transferred_bytes_)
        return Error{"the application acknowledged more snapshot data than was sent"};
    acked_bytes_ = std::max(acked_bytes_, taken.bytes());
    send_ack_to_client(acked_bytes_);
    return {};
}

Snapshots::LoadResult Snapshots::handle_load_result(
    const pb::FromApplication::SnapshotLoaded& message) {
    if (message.id() > id_) return LoadResult::protocol_error;
    if (message.id() != id_ || !is_feeding()) return LoadResult::stale;
    if (message.code() != pb::DONE) return LoadResult::failed;
    return phase_ == Phase::loaded ? LoadResult::done : LoadResult::protocol_error;
}

void Snapshots::finish_restore(pb::Code code, const std::string& reason) {
    reply(code, reason, restore_.index);
    phase_ = Phase::none;
}

void Snapshots::handle_application_closed() {
    if (phase_ == Phase::saving) {
        reply(pb::OTHER_ERROR, "the application disconnected during the snapshot transfer");
    } else if (is_feeding() && restore_.is_trial) {
        reply(pb::OTHER_ERROR, "the application disconnected while it was testing the snapshot");
    } else if (is_loading()) {
        reply(pb::BUSY, "the application disconnected during the snapshot transfer; try again");
    } else {
        // A pending restore waits for the next application.
        return;
    }
    phase_ = Phase::none;
}

void Snapshots::tick(int64_t now_us) {
    if (!client_ || now_us < client_->deadline_us) return;
    switch (phase_) {
        case Phase::waiting:
            abort_transfer(pb::TIMED_OUT,
                           "nothing was done: timed out waiting for an application with snapshot "
                           "support to attach and finish its pending work");
            break;
        case Phase::loaded:
            reply(pb::UNKNOWN,
                  "the application has received the complete snapshot but has not finished loading "
                  "it");
            break;
        default:
            abort_transfer(pb::TIMED_OUT,
                           "the snapshot transfer timed out because the application or the client "
                           "was too slow");
    }
}

}  // namespace assent
