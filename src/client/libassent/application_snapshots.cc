#include "client/libassent/application_snapshots.h"

#include <fmt/format.h>

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <utility>

namespace assent::lib {

namespace {

constexpr uint64_t kMaxChunkBytes = 1u << 20;

std::string error_text(const std::string& operation) {
    return fmt::format("{}: {}", operation, std::strerror(errno));
}

}  // namespace

Result<Fd> ApplicationSnapshots::open_file() const {
    int fd = ::open(spool_directory_.c_str(), O_TMPFILE | O_RDWR | O_CLOEXEC, 0600);
    if (fd < 0 && (errno == EOPNOTSUPP || errno == EISDIR || errno == ENOENT)) {
        std::string name = spool_directory_ + "/assent-XXXXXX";
        fd = ::mkostemp(name.data(), O_CLOEXEC);
        if (fd >= 0) ::unlink(name.c_str());
    }
    if (fd < 0) return Error{error_text("cannot create a snapshot file in " + spool_directory_)};
    return Fd(fd);
}

// ---- Saving

int ApplicationSnapshots::begin_save(uint64_t token, const pb::ToApplication::SnapshotSave& save) {
    if (save.id() <= last_aborted_id_) return -1;
    std::string reason;
    pb::Code code = pb::BUSY;
    if (save_) {
        reason = "the application is saving another snapshot";
    } else if (Result<Fd> file = open_file(); file) {
        save_ = Save();
        save_->id = save.id();
        save_->token = token;
        save_->may_lag = save.may_lag();
        save_->chunk_bytes = std::clamp<uint64_t>(save.chunk_bytes(), 1, kMaxChunkBytes);
        save_->window = std::max<uint64_t>(save.window_bytes(), save_->chunk_bytes);
        save_->file = std::move(*file);
        return save_->file.get();
    } else {
        reason = file.error();
        code = pb::OTHER_ERROR;
    }
    pb::FromApplication message;
    message.mutable_snapshot_end()->set_id(save.id());
    message.mutable_snapshot_end()->set_code(code);
    message.mutable_snapshot_end()->set_reason(reason);
    send_(std::move(message));
    return -1;
}

void ApplicationSnapshots::end_save(pb::Code code, const std::string& reason) {
    pb::FromApplication message;
    pb::SnapshotEnd& end = *message.mutable_snapshot_end();
    end.set_id(save_->id);
    end.set_code(code);
    end.set_reason(reason);
    end.set_index(save_->index);
    end.set_bytes(save_->sent_bytes);
    save_.reset();
    send_(std::move(message));
}

bool ApplicationSnapshots::finish_save(uint64_t token, uint64_t index, const char* error) {
    orphaned_files_.erase(token);
    if (!save_ || save_->token != token || save_->sending) return false;
    if (!save_->is_session_alive) {
        save_.reset();
        return false;
    }
    struct stat status {};
    save_->index = index;
    if (error) {
        end_save(pb::OTHER_ERROR, error);
    } else if (::fstat(save_->file.get(), &status) != 0) {
        end_save(pb::OTHER_ERROR, error_text("cannot determine the size of the snapshot file"));
    } else {
        save_->length = uint64_t(status.st_size);
        save_->sending = true;
    }
    return true;
}

void ApplicationSnapshots::handle_ack(const pb::SnapshotAck& taken) {
    if (save_ && save_->id == taken.id())
        save_->acked_bytes =
            std::min(std::max(save_->acked_bytes, taken.bytes()), save_->sent_bytes);
}

// If the application is still writing the snapshot, its file stays open until it reports the
// result. A save whose callback has not run yet is never started.
void ApplicationSnapshots::abort_save(uint64_t id) {
    if (!save_ || save_->id != id) {
        last_aborted_id_ = std::max(last_aborted_id_, id);
        return;
    }
    if (save_->sending)
        save_.reset();
    else
        save_->is_session_alive = false;
}

void ApplicationSnapshots::send_chunks(size_t room) {
    while (is_sending() && save_->sent_bytes < save_->length && room > 0) {
        const uint64_t window_left =
            save_->window - std::min(save_->window, save_->sent_bytes - save_->acked_bytes);
        const uint64_t size =
            std::min({save_->chunk_bytes, window_left, save_->length - save_->sent_bytes});
        if (size == 0) return;
        pb::FromApplication message;
        pb::SnapshotChunk& chunk = *message.mutable_snapshot_chunk();
        chunk.set_id(save_->id);
        chunk.set_offset(save_->sent_bytes);
        chunk.set_estimated_bytes(save_->length);
        chunk.mutable_data()->resize(size);
        const ssize_t n = ::pread(save_->file.get(), chunk.mutable_data()->data(), size,
                                  off_t(save_->sent_bytes));
        if (n <= 0)
            return end_save(pb::OTHER_ERROR,
                            n < 0 ? error_text("cannot read the snapshot file")
                                  : "the snapshot file was truncated while it was being sent");
        chunk.mutable_data()->resize(size_t(n));
        save_->sent_bytes += uint64_t(n);
        room -= std::min(room, size_t(n));
        send_(std::move(message));
    }
    if (is_sending() && save_->sent_bytes >= save_->length) end_save(pb::DONE, "");
}

// ---- Loading

void ApplicationSnapshots::begin_load(uint64_t token, const pb::ToApplication::SnapshotLoad& load) {
    if (is_application_loading())
        return report_load(load.id(), pb::BUSY, "the application is loading another snapshot");
    load_ = Load();
    load_->id = load.id();
    load_->token = token;
    load_->index = load.index();
    load_->is_open_ended = load.open_ended();
    load_->is_trial = load.is_trial();
    load_->bytes = load.open_ended() ? UINT64_MAX : load.bytes();
    load_->window = load.window_bytes();
    load_->cluster = {load.cluster_high(), load.cluster_low()};
    Result<Fd> file = open_file();
    if (!file) return refuse_load(file.error());
    load_->file = std::move(*file);
}

void ApplicationSnapshots::report_load(uint64_t id, pb::Code code, const std::string& reason) {
    pb::FromApplication message;
    message.mutable_snapshot_loaded()->set_id(id);
    message.mutable_snapshot_loaded()->set_code(code);
    message.mutable_snapshot_loaded()->set_reason(reason);
    send_(std::move(message));
}

void ApplicationSnapshots::refuse_load(const std::string& reason) {
    report_load(std::exchange(load_, std::nullopt)->id, pb::OTHER_ERROR, reason);
}

void ApplicationSnapshots::handle_chunk(const pb::SnapshotChunk& chunk) {
    if (!load_ || load_->id != chunk.id() || load_->is_delivered) return;
    const std::string& data = chunk.data();
    if (chunk.offset() != load_->received_bytes ||
        data.size() > load_->bytes - load_->received_bytes)
        return refuse_load(
            "received a snapshot chunk that is out of order or exceeds the announced size");
    for (size_t written = 0; written < data.size();) {
        const ssize_t n = ::pwrite(load_->file.get(), data.data() + written, data.size() - written,
                                   off_t(load_->received_bytes));
        if (n < 0 && errno == EINTR) continue;
        if (n <= 0)
            return refuse_load(error_text("cannot write the snapshot file in " + spool_directory_));
        written += size_t(n);
        load_->received_bytes += uint64_t(n);
    }
    if (load_->received_bytes - load_->acked_bytes < load_->window / 4 &&
        load_->received_bytes < load_->bytes)
        return;
    load_->acked_bytes = load_->received_bytes;
    pb::FromApplication message;
    message.mutable_snapshot_ack()->set_id(load_->id);
    message.mutable_snapshot_ack()->set_bytes(load_->received_bytes);
    send_(std::move(message));
}

ApplicationSnapshots::Load* ApplicationSnapshots::handle_end(const pb::SnapshotEnd& end) {
    if (!load_ || load_->id != end.id() || load_->is_delivered) return nullptr;
    if (end.code() != pb::DONE) {
        load_.reset();
        return nullptr;
    }
    if (std::exchange(load_->is_complete, true)) return nullptr;
    if (load_->is_open_ended) {
        load_->index = end.index();
        load_->bytes = end.bytes();
    }
    if (load_->received_bytes != load_->bytes ||
        (end.bytes() != 0 && end.bytes() != load_->received_bytes)) {
        refuse_load(fmt::format("received {} bytes of the snapshot, but expected {}",
                                load_->received_bytes, load_->bytes));
        return nullptr;
    }
    return &*load_;
}

bool ApplicationSnapshots::deliver_load(uint64_t token) {
    if (!load_ || load_->token != token) return false;
    load_->is_delivered = true;
    ::lseek(load_->file.get(), 0, SEEK_SET);
    return true;
}

std::optional<ApplicationSnapshots::Load> ApplicationSnapshots::finish_load(uint64_t token,
                                                                            const char* error) {
    orphaned_files_.erase(token);
    if (!load_ || load_->token != token || !load_->is_delivered) return std::nullopt;
    std::optional<Load> load = std::exchange(load_, std::nullopt);
    if (load->is_session_alive)
        report_load(load->id, error ? pb::OTHER_ERROR : pb::DONE, error ? error : "");
    return load;
}

void ApplicationSnapshots::forget_transfers() {
    if (save_ && !save_->sending) orphaned_files_[save_->token] = std::move(save_->file);
    if (load_ && load_->is_delivered) orphaned_files_[load_->token] = std::move(load_->file);
    save_.reset();
    load_.reset();
}

// Files that the application may still be using are left open, because a closed descriptor could be
// reused for another file before an application thread writes to it.
ApplicationSnapshots::~ApplicationSnapshots() {
    forget_transfers();
    for (auto& [token, file] : orphaned_files_) (void)file.release();
}

void ApplicationSnapshots::abandon() {
    if (save_) (void)save_->file.release();
    if (load_) (void)load_->file.release();
    for (auto& [token, file] : orphaned_files_) (void)file.release();
    orphaned_files_.clear();
}

void ApplicationSnapshots::handle_session_loss() {
    if (save_) abort_save(save_->id);
    last_aborted_id_ = 0;
    if (load_ && load_->is_delivered)
        load_->is_session_alive = false;
    else
        load_.reset();
}

}  // namespace assent::lib
