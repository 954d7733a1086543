// Opens a segment file and reads records from it. assent-arbiterd uses the same file format.
#pragma once

#include "ledger/env.h"
#include "ledger/format.h"

namespace assent::ledger {

// An open segment file.
struct Segment {
    uint32_t number = 0;
    // The tag that every valid record in this segment carries. See compute_segment_tag().
    uint32_t tag = 0;
    // The preallocated size in bytes. The file grows beyond it only to hold a record that is larger
    // than a whole segment.
    uint64_t capacity = 0;
    // The current size of the file.
    uint64_t bytes = 0;
    std::string path;
    std::shared_ptr<File> file;
};

// Reads a file through a buffer, at least `read_ahead_bytes` bytes at a time.
class BufferedReader {
  public:
    BufferedReader(File& file, size_t read_ahead_bytes)
        : file_(file), read_ahead_bytes_(read_ahead_bytes) {}
    // Returns `size` bytes at `offset`, or fewer at the end of the file. The view is valid until
    // the next call.
    Result<std::string_view> read(uint64_t offset, size_t size);

  private:
    File& file_;
    size_t read_ahead_bytes_;
    uint64_t start_offset_ = 0;
    std::string bytes_;
};

// The result of read_record().
struct ParsedRecord {
    // True if the record belongs to this segment and has a correct checksum.
    bool is_valid = false;
    // The record's header. It is meaningful only if has_valid_header is set.
    RecordHeader header;
    // True if the header is plausible and has this segment's tag, even if the checksum is wrong.
    bool has_valid_header = false;
    // Points into the reader's buffer and is valid until the reader is used again.
    std::string_view payload;
};
// Reads the record at `offset`. A missing or damaged record is not an error and is reported by
// ParsedRecord::is_valid. Returns an error only if the file cannot be read.
Result<ParsedRecord> read_record(BufferedReader& reader, const Segment& segment, uint64_t offset);

// Searches from offset `from` for a valid record that was written after the data at `break_offset`
// had been synced. Such a record proves that a break in the chain at `break_offset` is corruption
// and not an incomplete write. Returns the record's offset, or 0 if there is none.
Result<uint64_t> find_later_record(const Segment& segment, uint64_t from, uint64_t break_offset);
constexpr size_t kReadAheadBytes = 1 << 20;

// Opens a segment and checks its header. Throws Failure, which names the file, if it is damaged or
// is not segment `number` of `ledger`.
Segment open_segment(Env& env, const std::string& dir, uint32_t number, LedgerId ledger,
                     Env::Access access);

}  // namespace assent::ledger
