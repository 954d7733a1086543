#include "ledger/segment.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstring>

#include "ledger/advice.h"

namespace assent::ledger {

// A payload size above this limit is checked against the file size before the record is read.
constexpr uint32_t kMaxUncheckedPayloadBytes = 64 << 10;
constexpr size_t kZeroRunBytes = 4096;

static bool is_all_zeros(std::string_view bytes) {
    return bytes.front() == '\0' &&
           std::memcmp(bytes.data(), bytes.data() + 1, bytes.size() - 1) == 0;
}

Result<std::string_view> BufferedReader::read(uint64_t offset, size_t size) {
    if (offset < start_offset_ || offset + size > start_offset_ + bytes_.size()) {
        bytes_.resize(std::max(size, read_ahead_bytes_));
        start_offset_ = offset;
        auto bytes_read = file_.read_at(offset, bytes_.data(), bytes_.size());
        if (!bytes_read) {
            bytes_.clear();
            return Error{bytes_read.error()};
        }
        bytes_.resize(*bytes_read);
    }
    const std::string_view buffered(bytes_);
    return buffered.substr(std::min<uint64_t>(offset - start_offset_, buffered.size()), size);
}

Result<ParsedRecord> read_record(BufferedReader& reader, const Segment& segment, uint64_t offset) {
    ParsedRecord record;
    auto header_bytes = reader.read(offset, kRecordHeaderBytes);
    if (!header_bytes) return Error{header_bytes.error()};
    if (!parse_record(*header_bytes, record.header)) return record;
    if (record.header.segment_tag != segment.tag) return record;
    if (record.header.durable_offset > offset || record.header.durable_offset < kBlockBytes)
        return record;
    record.has_valid_header = true;
    // The payload size may come from a torn header, so check it against the file size before
    // allocating memory.
    if (record.header.payload_size > kMaxUncheckedPayloadBytes) {
        auto size = segment.file->size();
        if (!size) return Error{size.error()};
        if (offset + record_bytes(record.header.payload_size) > *size) return record;
    }
    auto record_data = reader.read(offset, record_bytes(record.header.payload_size));
    if (!record_data) return Error{record_data.error()};
    record.is_valid = verify_record(*record_data, record.header);
    if (record.is_valid)
        record.payload = record_data->substr(kRecordHeaderBytes, record.header.payload_size);
    return record;
}

Result<uint64_t> find_later_record(const Segment& segment, uint64_t from, uint64_t break_offset) {
    BufferedReader reader(*segment.file, std::min<uint64_t>(kReadAheadBytes, segment.capacity));
    for (uint64_t offset = from;; offset += kRecordAlign) {
        const uint64_t remaining_bytes = segment.bytes - std::min(offset, segment.bytes);
        auto header_bytes = reader.read(offset, std::min<uint64_t>(kZeroRunBytes, remaining_bytes));
        if (!header_bytes) return Error{header_bytes.error()};
        if (header_bytes->size() < kRecordHeaderBytes) return 0;
        // Skip runs of zeros quickly, because most of a segment is unused and no header is all
        // zeros.
        if (header_bytes->size() == kZeroRunBytes && is_all_zeros(*header_bytes)) {
            offset += kZeroRunBytes - kRecordHeaderBytes;
            continue;
        }
        RecordHeader header;
        if (!parse_record(*header_bytes, header) || header.segment_tag != segment.tag ||
            header.durable_offset <= break_offset)
            continue;
        auto record = read_record(reader, segment, offset);
        if (!record) return Error{record.error()};
        if (record->is_valid) return offset;
    }
}

Segment open_segment(Env& env, const std::string& dir, uint32_t number, LedgerId ledger,
                     Env::Access access) {
    const std::string path = dir + "/" + segment_name(number);
    auto file = env.open(path, access);
    if (!file)
        throw Failure(fmt::format("{}. The ledger requires this segment.{}", file.error(),
                                  recovery_advice(dir)));
    BufferedReader reader(**file, kBlockBytes);
    auto bytes = reader.read(0, kBlockBytes);
    auto size = (*file)->size();
    if (!bytes) throw Failure(bytes.error() + "." + recovery_advice(dir));
    if (!size) throw Failure(size.error() + "." + recovery_advice(dir));
    SegmentBlock block;
    switch (decode_segment(*bytes, block)) {
        case BlockError::none: break;
        case BlockError::newer: throw Failure(path + kNewerVersionMessage);
        case BlockError::older: throw Failure(path + kOlderVersionMessage);
        case BlockError::damaged:
            throw Failure(fmt::format("{} is damaged at offset 0: the segment header is invalid.{}",
                                      path, recovery_advice(dir)));
    }
    if (block.ledger != ledger || block.number != number) {
        throw Failure(
            fmt::format("{} is not segment {} of this ledger: its header has a different ledger ID "
                        "or segment number, so the file was copied or renamed.{}",
                        path, number, recovery_advice(dir)));
    }
    if (*size < block.capacity) {
        throw Failure(fmt::format(
            "{} is damaged at offset {}: the file is truncated (its original size was {} bytes).{}",
            path, *size, block.capacity, recovery_advice(dir)));
    }
    return {number,         compute_segment_tag(block),
            block.capacity, *size,
            path,           std::shared_ptr<File>(std::move(*file))};
}

}  // namespace assent::ledger
