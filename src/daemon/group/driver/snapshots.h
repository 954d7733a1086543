// Streams a snapshot between a client and the local application, without storing any of it. Only
// one transfer runs at a time. The application's side follows
// doc/reference/application-protocol.md, whether it is attached or built in.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "daemon/group/ports.h"

namespace assent {

// Takes the place of a client session when a snapshot is sent to or received from another node.
class SnapshotPeer {
  public:
    // Completes the peer's request.
    virtual void reply(const pb::Reply& reply) = 0;
    // Sends a chunk or an acknowledgement that precedes the reply.
    virtual void send(const pb::ServerFrame& frame) = 0;

  protected:
    ~SnapshotPeer() = default;
};

class Snapshots {
  public:
    static constexpr uint32_t kChunkBytes = 256 << 10;
    static constexpr uint32_t kWindowBytes = 1 << 20;
    struct Client {
        uint64_t session = 0;
        uint64_t request = 0;
        int64_t deadline_us = 0;
        // If set, replaces `session`. The peer must remain valid until it has received its reply or
        // handle_peer_closed() has been called.
        SnapshotPeer* peer = nullptr;
    };
    struct Restore {
        Index index;
        uint64_t bytes = 0;
        ClusterId cluster;
        // Whether `index` and `bytes` are unknown until finish_sending() is called.
        bool is_open_ended = false;
        // The point in the group's history at which the snapshot was saved, or empty if it is
        // unknown.
        pb::HistoryPoint point = {};
        // See SnapshotRestoreRequest.is_trial. begin_load() must follow restore() at once.
        bool is_trial = false;
    };
    using SendToApplicationFn = std::function<void(pb::ToApplication&&)>;

    // `application` sends a message to the application that is currently attached.
    Snapshots(ports::Clients& clients, SendToApplicationFn application)
        : clients_(clients), send_to_application_(std::move(application)) {}

    bool is_busy() const { return phase_ != Phase::none; }
    // Returns the restore that is waiting for an application to attach or to apply its delivered
    // entries, or null if there is none.
    const Restore* pending_restore() const {
        return phase_ == Phase::waiting ? &restore_ : nullptr;
    }
    // Returns whether the application's state is being replaced. No other work may be sent to the
    // application during that time.
    bool is_loading() const { return is_feeding() && !restore_.is_trial; }

    // Returns the index up to which the ledger may drop entries, given the application's durable
    // index. A restore lowers it, because the entries after the snapshot must be delivered again.
    Index releasable_index(Index durable) const {
        return (pending_restore() || is_loading()) && !restore_.is_open_ended
                   ? std::min(durable, restore_.index)
                   : durable;
    }

    // ---- Starting a transfer
    // save() and restore() require that no transfer is in progress.
    void save(const Client& client);
    void restore(const Client& client, const Restore& restore);
    // Starts loading the pending restore, and immediately makes the ledger keep the entries after
    // the snapshot. Later calls to Ledger::release() must respect releasable_index().
    void begin_load(ports::Ledger& ledger, Index durable);
    void refuse(const Client& client, pb::Code code, const std::string& reason);
    // Returns true if no transfer is in progress. Otherwise replies BUSY to the client and returns
    // false.
    bool ensure_idle(const Client& client);

    // ---- Input from the client
    void handle_client_frame(uint64_t session, const pb::ClientFrame& frame);
    void handle_client_closed(uint64_t session);
    void handle_peer_frame(const SnapshotPeer& peer, const pb::ClientFrame& frame);
    void handle_peer_closed(const SnapshotPeer& peer);
    // Marks the end of the data of an open-ended restore, and sets the index of the snapshot.
    void finish_sending(const SnapshotPeer& peer, Index index);

    // ---- Input from the application
    // An error is a protocol violation.
    Result<void> handle_saved_chunk(const pb::SnapshotChunk& chunk);
    // `delivered` is the index of the last delivered entry. `last` identifies the entry that is
    // recorded as the end of the snapshot; see ApplicationSession::last_equivalent_index().
    Result<void> handle_save_end(const pb::SnapshotEnd& end, Index delivered,
                                 const pb::HistoryPoint& last);
    Result<void> handle_load_ack(const pb::SnapshotAck& taken);
    enum class LoadResult : uint8_t { stale, protocol_error, failed, done };
    // If this returns LoadResult::done, the driver must resume delivery from the index of
    // current_restore(). If it returns `done` or `failed`, the driver must call finish_restore().
    LoadResult handle_load_result(const pb::FromApplication::SnapshotLoaded& loaded);
    const Restore& current_restore() const { return restore_; }
    void finish_restore(pb::Code code, const std::string& reason);
    void handle_application_closed();

    // Ends the current transfer, and sends `code` and `reason` to its client.
    void abort_transfer(pb::Code code, const std::string& reason);
    void tick(int64_t now_us);

  private:
    enum class Phase : uint8_t {
        none,
        saving,
        waiting,  // a restore is waiting for the application
        loading,  // chunks are being passed to the application
        loaded,   // the application has received all chunks and is installing them
    };

    bool is_feeding() const { return phase_ == Phase::loading || phase_ == Phase::loaded; }
    bool is_current_client(uint64_t session) const {
        return client_ && !client_->peer && client_->session == session;
    }
    bool is_current_client(const SnapshotPeer& peer) const {
        return client_ && client_->peer == &peer;
    }
    void reply(const Client& client, pb::Reply reply);
    void send(const pb::ServerFrame& frame);
    void handle_client_input(const pb::ClientFrame& frame);
    void handle_client_input(const pb::SnapshotChunk& chunk);
    void detach_client();
    void reply(pb::Code code, const std::string& reason, Index index = Index(),
               const pb::HistoryPoint* point = nullptr);
    void send_ack_to_client(uint64_t bytes);
    void finish_sending();

    ports::Clients& clients_;
    const SendToApplicationFn send_to_application_;
    Phase phase_ = Phase::none;
    // Empty if the client has disconnected or timed out. The application may still be loading.
    std::optional<Client> client_;
    Restore restore_;
    // The ID of the transfer in the messages to and from the application.
    uint64_t id_ = 0;
    // The number of bytes that have been passed on in this transfer.
    uint64_t transferred_bytes_ = 0;
    // The number of those bytes that the consumer has acknowledged.
    uint64_t acked_bytes_ = 0;
};

}  // namespace assent
