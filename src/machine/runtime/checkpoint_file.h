// The checkpoint file of a replica, and the directory that holds it. A snapshot has the same format
// (see doc/reference/machine-format.md). Failures of the file system throw FatalError.
#pragma once

#include <functional>
#include <string>
#include <string_view>

#include "common/base/failure.h"
#include "common/base/fd.h"
#include "machine/runtime/output.h"
#include "proto/machine.pb.h"

namespace assent::machine {

// Passes the body of a checkpoint, which is the output of StateMachine::save(), to a sink.
using BodyWriter = std::function<void(const Sink& sink)>;

// Writes a checkpoint to the empty file `fd` without syncing it, and returns its size in bytes.
uint64_t write_checkpoint(int fd, const pb::CheckpointHeader& header, const BodyWriter& write_body);

// A checkpoint that has been verified and mapped into memory.
class MappedCheckpoint {
  public:
    // Reads the file `fd`, which may be closed afterwards. Check integrity() before any other use.
    explicit MappedCheckpoint(int fd);
    MappedCheckpoint(const MappedCheckpoint&) = delete;
    ~MappedCheckpoint();

    // Returns an error that describes the damage, unless the file is intact.
    const Result<void>& integrity() const { return integrity_; }
    const pb::CheckpointHeader& header() const { return header_; }
    // Returns the saved state. The bytes are valid for the lifetime of this object.
    std::string_view body() const { return body_; }
    uint64_t file_bytes() const { return size_; }

  private:
    Result<void> verify_checksum(int fd) const;

    Result<void> integrity_;
    void* mapping_ = nullptr;
    size_t size_ = 0;
    pb::CheckpointHeader header_;
    std::string_view body_;
};

class CheckpointDirectory {
  public:
    // Creates and locks the directory. Throws FatalError with CS_ERR_BUSY if another process holds
    // the lock for more than a few seconds.
    explicit CheckpointDirectory(std::string path);

    const std::string& path() const { return path_; }
    // Returns the descriptor that holds the lock. A child process that writes a checkpoint keeps it
    // open, so that it cannot replace the checkpoint of its parent's successor.
    int fd() const { return fd_.get(); }

    // Opens the checkpoint. The descriptor is invalid if there is none.
    Fd open_checkpoint() const;
    // Writes and syncs a new checkpoint under a temporary name, and returns its size in bytes.
    uint64_t stage(const pb::CheckpointHeader& header, const BodyWriter& write_body) const;
    // Atomically and durably replaces the checkpoint with the one that stage() wrote.
    void commit() const;
    // Gives the file that stage() wrote a name that is never loaded, and returns its new path.
    std::string keep_staged_as_refused() const;
    // Creates an empty file that disappears when its descriptor is closed.
    Fd open_unnamed_file() const;
    // Removes the temporary file, if it exists.
    void discard_staged() const;
    // Renames the checkpoint so that it is not loaded again, and returns its new path.
    std::string quarantine() const;

  private:
    void rename_durably(const char* from, const char* to) const;

    const std::string path_;
    Fd fd_;
};

}  // namespace assent::machine
