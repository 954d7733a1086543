// Transfers snapshots between the daemon and the application. Each snapshot is spooled in an
// unnamed temporary file, so that the application never sees a partial snapshot and the transfer
// never waits for the application.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>

#include "assent/assent.h"
#include "common/base/failure.h"
#include "common/base/fd.h"
#include "proto/client.pb.h"

namespace assent::lib {

class ApplicationSnapshots {
  public:
    using SendFn = std::function<void(pb::FromApplication&&)>;

    ApplicationSnapshots(std::string spool_directory, SendFn send)
        : spool_directory_(std::move(spool_directory)), send_(std::move(send)) {}

    // ---- Saving. The application identifies a snapshot by its `token`.

    // Returns the descriptor to which the application must write the snapshot. Returns -1 if the
    // save was aborted or cannot start. If it cannot start, the reason is sent to the daemon.
    int begin_save(uint64_t token, const pb::ToApplication::SnapshotSave& save);
    // Starts sending the snapshot, or reports `error` to the daemon. Returns false if the daemon no
    // longer expects this snapshot.
    bool finish_save(uint64_t token, uint64_t index, const char* error);
    void handle_ack(const pb::SnapshotAck& taken);
    void abort_save(uint64_t id);
    // Sends as many chunks as the flow control window allows, up to about `room` bytes.
    void send_chunks(size_t room);
    bool may_lag(uint64_t token) const { return save_ && save_->token == token && save_->may_lag; }
    bool is_sending() const { return save_ && save_->sending; }

    // ---- Loading
    struct Load {
        // The daemon's ID for this transfer.
        uint64_t id = 0;
        uint64_t token = 0;
        uint64_t index = 0;
        uint64_t bytes = 0;
        uint64_t window = 0;
        uint64_t received_bytes = 0;
        // The value of `received_bytes` that was last acknowledged to the daemon.
        uint64_t acked_bytes = 0;
        assent_cluster_id_t cluster{};
        Fd file;
        // True if the index and the size are not known until SnapshotEnd arrives.
        bool is_open_ended = false;
        bool is_trial = false;
        // True once SnapshotEnd has been received.
        bool is_complete = false;
        // True once the file has been passed to the application.
        bool is_delivered = false;
        // False if the session that carried the snapshot has been lost.
        bool is_session_alive = true;
    };
    void begin_load(uint64_t token, const pb::ToApplication::SnapshotLoad& load);
    void handle_chunk(const pb::SnapshotChunk& chunk);
    // Returns the load that this message completes, or nullptr if the load failed or is unknown.
    Load* handle_end(const pb::SnapshotEnd& end);
    // Marks the load as passed to the application. Returns false if the load no longer exists.
    bool deliver_load(uint64_t token);
    // Reports the application's result to the daemon and returns the finished load. Returns nothing
    // if the application was not given a load with this token.
    std::optional<Load> finish_load(uint64_t token, const char* error);
    bool is_application_loading() const { return load_ && load_->is_delivered; }

    // Aborts the transfers of a session that has been lost.
    void handle_session_loss();
    // Discards the state of all transfers. Files that were passed to the application stay open,
    // because one of its threads may still be using them.
    void forget_transfers();
    // Forgets the descriptors without closing them, because the program has already closed them.
    void abandon();
    ~ApplicationSnapshots();

  private:
    struct Save {
        uint64_t id = 0;
        uint64_t token = 0;
        uint64_t index = 0;
        bool may_lag = false;
        uint64_t chunk_bytes = 0;
        uint64_t window = 0;
        uint64_t length = 0;
        uint64_t sent_bytes = 0;
        uint64_t acked_bytes = 0;
        Fd file;
        bool sending = false;
        bool is_session_alive = true;
    };

    Result<Fd> open_file() const;
    void end_save(pb::Code code, const std::string& reason);
    void report_load(uint64_t id, pb::Code code, const std::string& reason);
    void refuse_load(const std::string& reason);

    const std::string spool_directory_;
    const SendFn send_;
    std::optional<Save> save_;
    // The highest ID of a save that was aborted before the application started it.
    uint64_t last_aborted_id_ = 0;
    std::optional<Load> load_;
    // The files of discarded transfers that the application may still be using, by token.
    std::map<uint64_t, Fd> orphaned_files_;
};

}  // namespace assent::lib
