// The arbiter's only data file. It contains a full copy of the state followed by batches of
// changes, each synced before the next is written. This class treats batches as opaque bytes and is
// not thread-safe.
//
// Each half of the file is a complete copy, and each batch has 4 KiB pages of its own. An append
// therefore never writes to a page with synced data, and a damaged page can be repaired from the
// other copy. See doc/reference/arbiter-format.md.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "consensus/ledger/env.h"
#include "consensus/ledger/format.h"

namespace assent::arbiter {

class RecordFile {
  public:
    static constexpr const char* kName = "records";

    RecordFile(ledger::Env& env, std::string dir)
        : env_(env), path_(dir + "/" + kName), dir_(std::move(dir)) {}

    // Passes every batch to `on_batch`, oldest first, and durably repairs pages that are intact in
    // only one copy. Returns false if the file does not exist; create it with replace(). Throws
    // Failure if a synced batch is lost in both copies, or the file has an unsupported version.
    bool load(const std::function<void(std::string_view batch)>& on_batch);

    // Returns the size in bytes of the largest batch that append() can write.
    size_t available_bytes() const;
    // Appends a batch and syncs it. After an error, the file must not be used again.
    Result<void> append(std::string_view batch);
    // Durably replaces the file with one that contains only `batch`. If it fails for lack of disk
    // space or another resource, the old file is intact. After other errors, either file may be on
    // disk.
    Result<void> replace(std::string_view batch);
    // Tests that the disk accepts a write, without using up space. Then reads the file from the
    // disk, or the next part of a large file, and repairs damaged pages. After an error, the file
    // must not be used again.
    Result<void> test_disk();
    // Returns whether the file system has room for the new file that replace() will need.
    bool has_space_for_replacement() const { return env_.space(dir_).free >= 2 * copy_bytes_; }
    // Returns the number of pages that this object has repaired.
    uint64_t repaired_pages() const { return repaired_pages_; }

  private:
    // Reads the segment header of either copy, and starts `contents_` with it.
    void load_header();
    // Returns the whole pages of a record that follows `contents_`.
    std::string encode_record(ledger::RecordKind kind, std::string_view batch) const;
    // Adds the pages of a batch to `contents_`.
    void add_to_contents(std::string_view pages);
    Result<void> write_both_copies(uint64_t offset, std::string_view bytes);
    // Writes the `close` record, which shows that all earlier batches were synced.
    Result<void> write_close_record();
    // Compares the range from `begin` to `end` of both copies with `contents_`, and durably
    // rewrites the pages that differ or are unreadable. The cache must have been dropped.
    Result<void> repair(uint64_t begin, uint64_t end);

    ledger::Env& env_;
    const std::string path_;
    const std::string dir_;
    std::unique_ptr<ledger::File> file_;
    // The size of one copy, which is also the offset of the second copy.
    uint64_t copy_bytes_ = 0;
    // The tag of all records in this file. See ledger::compute_segment_tag().
    uint32_t tag_ = 0;
    // The synced pages with which each copy begins. The next batch follows them.
    std::string contents_;
    // The checksum of the record that holds the last batch.
    uint32_t previous_crc_ = 0;
    // The offset within each copy at which the next test starts to read.
    uint64_t scrub_offset_ = 0;
    uint64_t repaired_pages_ = 0;
};

}  // namespace assent::arbiter
