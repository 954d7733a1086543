// Opens a segment file and reads records from it.
#pragma once

#include "consensus/ledger/env.h"
#include "consensus/ledger/format.h"

namespace assent::ledger {

// The first page of a segment contains only the header. The second page is the shadow page, which
// holds another copy of the last, partially filled page (rule R25). The records follow.
constexpr uint32_t kShadowOffset = kPageBytes;
constexpr uint32_t kFirstRecordOffset = 2 * kPageBytes;
constexpr size_t kReadAheadBytes = 1 << 20;

constexpr uint64_t page_start(uint64_t offset) { return offset / kPageBytes * kPageBytes; }
constexpr uint64_t round_up_to_page(uint64_t offset) { return page_start(offset + kPageBytes - 1); }
// Appends zeros to `bytes` up to the next page boundary.
std::string pad_to_page(std::string bytes);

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
    // True if the header was invalid or unreadable when the file was opened.
    bool has_damaged_header = false;
    // If the file is truncated, its actual size, or 0 if it is missing. `file` is then a view in
    // which zeros replace the lost part, and `bytes` includes those zeros.
    std::optional<uint64_t> remaining_bytes{};
};

// Describes a segment that has Segment::remaining_bytes.
std::string describe_incomplete(const Segment& segment);

// Bytes that replace a part of a segment.
struct Overlay {
    uint64_t offset = 0;
    std::string bytes;
    // If true, the segment ends after these bytes.
    bool is_end = false;
};

// Returns a read-only view of `segment` with `overlay`, if given, in place of the file's contents.
// Unreadable pages appear as zeros, so that they are handled like any other damage and do not hide
// their neighbours. Reading from a view never fails.
Segment make_view(const Segment& segment, std::shared_ptr<const Overlay> overlay = nullptr);
Segment make_view(const Segment& segment, Overlay overlay);

// Returns the page at `offset`, padded with zeros at the end of the file, or nothing if the page is
// unreadable.
std::optional<std::string> read_page(File& file, uint64_t offset);

// Reads a file through a buffer, at least `read_ahead_bytes` bytes at a time.
class BufferedReader {
  public:
    BufferedReader(File& file, size_t read_ahead_bytes)
        : file_(file), read_ahead_bytes_(read_ahead_bytes) {}
    // Returns `size` bytes at `offset`, or fewer at the end of the file or after a read error. The
    // result is valid until the next call.
    std::string_view read(uint64_t offset, size_t size);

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
    uint32_t offset = 0;
    // The record's header. It is meaningful only if has_valid_header is set.
    RecordHeader header;
    // True if the header is plausible and has this segment's tag, even if the checksum is wrong.
    bool has_valid_header = false;
    // Points into the reader's buffer and is valid until the reader is used again.
    std::string_view payload;
};
// Reads the record at `offset`. A missing, damaged or unreadable record is not valid.
ParsedRecord read_record(BufferedReader& reader, const Segment& segment, uint64_t offset);

// Returns all entries of the record at `offset`, or an error unless it is intact and has `index`.
Result<std::vector<EntryPtr>> read_run(BufferedReader& reader, const Segment& segment,
                                       uint64_t offset, Index index);

// Searches a view from offset `from` for a valid record that was written after the data at
// `break_offset` had been synced. Such a record proves that a break in the chain at `break_offset`
// is damage and not an incomplete write. Returns the record's offset, or 0 if there is none.
uint64_t find_later_record(const Segment& view, uint64_t from, uint64_t break_offset);
// Like find_later_record(), but searches the shadow page and returns whether it has such a record.
bool has_later_record_in_shadow(const Segment& view, uint64_t break_offset);

// Opens segment `number` of the ledger that `state` describes. Throws Failure, which names the
// file, if it cannot be opened or is another segment. A damaged header is tolerated, because the
// state files contain the same information. The caller must check Segment::remaining_bytes.
Segment open_segment(Env& env, const std::string& dir, uint32_t number, const StateBlock& state,
                     Env::Access access);
// Returns the first page of a segment.
std::string encode_header_page(const StateBlock& state, uint32_t number, uint64_t capacity);

// Writes the contents of `view` to the new file `path`, fills it with zeros up to the segment's
// capacity, and syncs it. Removes the file after an error.
Result<std::unique_ptr<File>> copy_segment(Env& env, const Segment& view, const std::string& path);
// The name under which the replacement for a damaged segment is written.
constexpr const char* kReplacementName = "repair.new";

}  // namespace assent::ledger
