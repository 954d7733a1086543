#include "consensus/ledger/segment.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstring>

#include "consensus/ledger/advice.h"

namespace assent::ledger {
namespace {

// A payload size above this limit is checked against the file size before the record is read.
constexpr uint32_t kMaxUncheckedPayloadBytes = 64 << 10;
constexpr size_t kZeroRunBytes = 4096;

bool is_all_zeros(std::string_view bytes) {
    return bytes.front() == '\0' &&
           std::memcmp(bytes.data(), bytes.data() + 1, bytes.size() - 1) == 0;
}

class SegmentView : public File {
  public:
    SegmentView(std::shared_ptr<File> file, uint64_t size, std::shared_ptr<const Overlay> overlay)
        : file_(std::move(file)), size_(size), overlay_(std::move(overlay)) {}

    Result<size_t> read_at(uint64_t offset, char* to, size_t size) override {
        const uint64_t end = std::max(offset, std::min(offset + size, size_));
        const uint64_t from = overlay_ ? std::clamp(overlay_->offset, offset, end) : end;
        const uint64_t until =
            overlay_ ? std::clamp(overlay_->offset + overlay_->bytes.size(), offset, end) : end;
        read_file(offset, to, from - offset);
        if (from < until)
            overlay_->bytes.copy(to + (from - offset), until - from, from - overlay_->offset);
        read_file(until, to + (until - offset), end - until);
        return size_t(end - offset);
    }
    Result<uint64_t> size() override { return size_; }
    Result<void> drop_cache() override { return file_ ? file_->drop_cache() : Result<void>(); }
    Result<void> write_at(uint64_t, std::string_view) override { return read_only_error(); }
    Result<void> sync() override { return read_only_error(); }

  private:
    static Error read_only_error() { return {"internal error: a segment view is read-only"}; }

    // Fills `to` completely. After an error, reads each page separately.
    void read_file(uint64_t offset, char* to, size_t size) {
        if (size == 0) return;
        const Result<size_t> bytes_read =
            file_ ? file_->read_at(offset, to, size) : Result<size_t>(0);
        if (bytes_read || page_start(offset) == page_start(offset + size - 1)) {
            std::fill(to + (bytes_read ? *bytes_read : 0), to + size, '\0');
            return;
        }
        for (size_t done = 0; done < size;) {
            const size_t part = std::min(size - done, kPageBytes - (offset + done) % kPageBytes);
            read_file(offset + done, to + done, part);
            done += part;
        }
    }

    // Null if the file is missing.
    const std::shared_ptr<File> file_;
    const uint64_t size_;
    const std::shared_ptr<const Overlay> overlay_;
};

Result<void> write_copy(const Segment& view, File& file) {
    BufferedReader reader(*view.file, 0);
    const uint64_t size = round_up_to_page(std::max(view.bytes, view.capacity));
    for (uint64_t offset = 0; offset < size; offset += kReadAheadBytes) {
        const size_t part = std::min<uint64_t>(kReadAheadBytes, size - offset);
        std::string bytes(reader.read(offset, part));
        bytes.resize(part, '\0');
        if (Result<void> result = file.write_at(offset, bytes); !result) return result;
    }
    return file.sync();
}

}  // namespace

std::string pad_to_page(std::string bytes) {
    bytes.resize(round_up_to_page(bytes.size()), '\0');
    return bytes;
}

Segment make_view(const Segment& segment, std::shared_ptr<const Overlay> overlay) {
    Segment view = segment;
    if (overlay) {
        const uint64_t end = overlay->offset + overlay->bytes.size();
        view.bytes = overlay->is_end ? end : std::max(view.bytes, end);
    }
    view.file = std::make_shared<SegmentView>(segment.file, view.bytes, std::move(overlay));
    return view;
}

Segment make_view(const Segment& segment, Overlay overlay) {
    return make_view(segment, std::make_shared<const Overlay>(std::move(overlay)));
}

std::optional<std::string> read_page(File& file, uint64_t offset) {
    std::string page(kPageBytes, '\0');
    if (!file.read_at(offset, page.data(), page.size())) return std::nullopt;
    return page;
}

std::string_view BufferedReader::read(uint64_t offset, size_t size) {
    if (offset < start_offset_ || offset + size > start_offset_ + bytes_.size()) {
        bytes_.resize(std::max(size, read_ahead_bytes_));
        start_offset_ = offset;
        const Result<size_t> bytes_read = file_.read_at(offset, bytes_.data(), bytes_.size());
        bytes_.resize(bytes_read ? *bytes_read : 0);
    }
    const std::string_view buffered(bytes_);
    return buffered.substr(std::min<uint64_t>(offset - start_offset_, buffered.size()), size);
}

ParsedRecord read_record(BufferedReader& reader, const Segment& segment, uint64_t offset) {
    ParsedRecord record;
    record.offset = uint32_t(offset);
    const RecordHeader& header = record.header;
    if (!parse_record(reader.read(offset, kRecordHeaderBytes), record.header)) return record;
    if (header.segment_tag != segment.tag || header.durable_offset < kFirstRecordOffset)
        return record;
    const uint64_t end = offset + record_bytes(header.payload_size);
    if (header.flags & kBridgeFlag ? header.durable_offset < end : header.durable_offset > offset)
        return record;
    record.has_valid_header = true;
    // The payload size may come from a torn header, so check it against the file size before
    // allocating memory.
    if (header.payload_size > kMaxUncheckedPayloadBytes && end > segment.bytes) return record;
    const std::string_view bytes = reader.read(offset, end - offset);
    record.is_valid = verify_record(bytes, record.header);
    if (record.is_valid) record.payload = bytes.substr(kRecordHeaderBytes, header.payload_size);
    return record;
}

Result<std::vector<EntryPtr>> read_run(BufferedReader& reader, const Segment& segment,
                                       uint64_t offset, Index index) {
    const ParsedRecord record = read_record(reader, segment, offset);
    const RecordHeader& header = record.header;
    if (!record.is_valid || header.kind != RecordKind::entry || index < Index(header.index) ||
        index > header.last_index())
        return Error{"the record is damaged or unreadable"};
    return decode_entries(header, record.payload);
}

uint64_t find_later_record(const Segment& view, uint64_t from, uint64_t break_offset) {
    BufferedReader reader(*view.file, std::min<uint64_t>(kReadAheadBytes, view.capacity));
    for (uint64_t offset = from;; offset += kRecordAlign) {
        const uint64_t remaining_bytes = view.bytes - std::min(offset, view.bytes);
        const std::string_view bytes =
            reader.read(offset, std::min<uint64_t>(kZeroRunBytes, remaining_bytes));
        if (bytes.size() < kRecordHeaderBytes) return 0;
        // Skip runs of zeros quickly, because most of a segment is unused and no header is all
        // zeros.
        if (bytes.size() == kZeroRunBytes && is_all_zeros(bytes)) {
            offset += kZeroRunBytes - kRecordHeaderBytes;
            continue;
        }
        RecordHeader header;
        if (parse_record(bytes, header) && header.segment_tag == view.tag &&
            header.durable_offset > break_offset && read_record(reader, view, offset).is_valid)
            return offset;
    }
}

bool has_later_record_in_shadow(const Segment& view, uint64_t break_offset) {
    const std::string page = read_page(*view.file, kShadowOffset).value_or("");
    for (std::string_view rest = page; !rest.empty(); rest.remove_prefix(kRecordAlign)) {
        RecordHeader header;
        if (parse_record(rest, header) && header.segment_tag == view.tag &&
            header.durable_offset > break_offset &&
            verify_record(rest.substr(0, record_bytes(header.payload_size)), header))
            return true;
    }
    return false;
}

Segment open_segment(Env& env, const std::string& dir, uint32_t number, const StateBlock& state,
                     Env::Access access) {
    const std::string path = dir + "/" + segment_name(number);
    auto file = env.open(path, access);
    if (!file) {
        const auto names = env.list(dir);
        if (!names || std::ranges::count(*names, segment_name(number)) != 0)
            throw Failure(fmt::format("{}. The ledger requires this segment.{}", file.error(),
                                      recovery_advice(dir)));
        file = std::unique_ptr<File>(std::make_unique<SegmentView>(nullptr, 0, nullptr));
    }
    auto size = (*file)->size();
    if (!size) throw Failure(size.error() + "." + recovery_advice(dir));
    SegmentBlock block;
    const std::string header = read_page(**file, 0).value_or("").substr(0, kBlockBytes);
    refuse_unknown_format(path, header);
    const BlockError error = decode_segment(header, block);
    if (error == BlockError::damaged) {
        block = {state.state.ledger, number,
                 std::clamp(page_start(*size), kMinSegmentBytes, kMaxSegmentBytes), state.salt};
    }
    if (block.ledger != state.state.ledger || block.number != number || block.salt != state.salt) {
        throw Failure(
            fmt::format("{} is not segment {} of this ledger: its header has a different ledger ID "
                        "or segment number, so the file was copied or renamed.{}",
                        path, number, recovery_advice(dir)));
    }
    Segment segment{number,           compute_segment_tag(block),  block.capacity, *size, path,
                    std::move(*file), error == BlockError::damaged};
    segment.bytes = std::max({*size, block.capacity, kMinSegmentBytes});
    if (segment.bytes == *size) return segment;
    segment.remaining_bytes = *size;
    return make_view(segment);
}

std::string describe_incomplete(const Segment& segment) {
    if (segment.remaining_bytes == 0u) return segment.path + " is missing or empty";
    return fmt::format("{} is damaged at offset {}: the file is truncated", segment.path,
                       segment.remaining_bytes.value());
}

std::string encode_header_page(const StateBlock& state, uint32_t number, uint64_t capacity) {
    return pad_to_page(encode_segment({state.state.ledger, number, capacity, state.salt}));
}

Result<std::unique_ptr<File>> copy_segment(Env& env, const Segment& view, const std::string& path) {
    auto file = env.open(path, Env::Access::create);
    if (!file) return file;
    const Result<void> result = write_copy(view, **file);
    if (result) return file;
    // A failure is harmless, because the next attempt truncates the file.
    (void)env.unlink(path);
    return result.failure();
}

}  // namespace assent::ledger
