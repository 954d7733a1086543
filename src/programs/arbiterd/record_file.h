// The arbiter's only data file. It contains a full copy of the state followed by batches of
// changes, each synced before the next is written. This class treats batches as opaque bytes and is
// not thread-safe.
//
// The file is a segment in the ledger's format (ledger/format.h). A new file is written completely
// and then renamed over the old one. After each sync, an unsynced `close` record is appended, which
// the next batch overwrites. That record distinguishes a corrupted last batch from an incomplete
// write.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "ledger/segment.h"

namespace assent::arbiter {

class RecordFile {
  public:
    static constexpr const char* kName = "records";

    RecordFile(ledger::Env& env, std::string dir)
        : env_(env), path_(dir + "/" + kName), dir_(std::move(dir)) {}

    // Syncs the file and passes every batch to `on_batch`, oldest first. Returns false if the file
    // does not exist; create it with replace(). Throws Failure if the file is corrupted, is
    // unreadable, or has an unsupported version.
    bool load(const std::function<void(std::string_view batch)>& on_batch);

    // Returns the size in bytes of the largest batch that append() can write.
    size_t available_bytes() const;
    // Appends a batch and syncs it. After an error, the file must not be used again.
    Result<void> append(std::string_view batch);
    // Durably replaces the file with one that contains only `batch`. If it fails for lack of disk
    // space or another resource, the old file is intact. After other errors, either file may be on
    // disk.
    Result<void> replace(std::string_view batch);
    // Writes and syncs the `close` record, which tests the disk without using up space. After an
    // error, the file must not be used again.
    Result<void> test_disk();
    // Returns whether the file system has room for the new file that replace() will need.
    bool has_space_for_replacement() const { return env_.space(dir_).free >= file_.capacity; }

  private:
    Result<void> write(ledger::RecordKind kind, std::string_view batch);

    ledger::Env& env_;
    const std::string path_;
    const std::string dir_;
    ledger::Segment file_;
    // The offset at which the next batch starts. All earlier bytes are synced.
    uint64_t append_offset_ = 0;
    // The checksum of the record that holds the last batch.
    uint32_t previous_crc_ = 0;
};

}  // namespace assent::arbiter
