// Reads, appends to, repairs and replaces the arbiter's records file.
#include "arbiter/arbiterd/record_file.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <random>
#include <vector>

#include "common/base/log.h"
#include "consensus/ledger/advice.h"

namespace assent::arbiter {

using ledger::Env;
using ledger::kPageBytes;
using ledger::RecordKind;

namespace {

// The file is always segment number 1, because an arbiter has no other segments.
constexpr uint64_t kSegmentNumber = 1;
constexpr uint64_t kMinFreeBytes = 256u << 10;
// One test reads at most this much of each copy, because votes wait until the test has finished.
constexpr uint64_t kMaxScrubBytes = 512u << 10;

constexpr const char* kAdvice =
    " Nothing was changed. What to do: check the disk and the system log. If the file cannot be "
    "repaired, move the state directory aside and restart the arbiter. Then add each cluster "
    "again, by running 'assentctl arbiter add' on one of its nodes. The clusters will treat "
    "this as a new arbiter. Do not restore the file from a backup, because an arbiter that has "
    "lost some records could contradict its earlier votes.";

uint64_t random_number() {
    std::random_device device;
    return uint64_t(device()) << 32 | device();
}

template <typename T> T value_or_throw(Result<T>&& result) {
    if (!result) throw Failure(fmt::format("{}.{}", result.error(), kAdvice));
    return std::move(*result);
}

constexpr uint64_t round_up_to_page(uint64_t bytes) {
    return (bytes + kPageBytes - 1) / kPageBytes * kPageBytes;
}

std::string pad_to_page(std::string_view bytes) {
    std::string pages(bytes);
    pages.resize(round_up_to_page(pages.size()), '\0');
    return pages;
}

// Returns nothing if the page is unreadable or incomplete.
std::optional<std::string> read_page(ledger::File& file, uint64_t offset) {
    std::string page(kPageBytes, '\0');
    const Result<size_t> bytes_read = file.read_at(offset, page.data(), page.size());
    if (!bytes_read || *bytes_read != page.size()) return std::nullopt;
    return page;
}

// One half of the file, as it was found on the disk.
class FileCopy {
  public:
    struct Record {
        ledger::RecordHeader header;
        // The encoded record, including its header.
        std::string_view bytes;
    };

    FileCopy(ledger::File& file, uint64_t start, uint64_t size, uint32_t tag) : tag_(tag) {
        for (uint64_t offset = 0; offset < size; offset += kPageBytes) {
            const std::optional<std::string> page = read_page(file, start + offset);
            if (!page) unreadable_offsets_.push_back(offset);
            bytes_ += page.value_or(std::string(kPageBytes, '\0'));
        }
    }

    // Returns the record at `offset`, if it is intact and was written for that place in this file.
    std::optional<Record> find_record(uint64_t offset) const {
        if (offset >= bytes_.size()) return std::nullopt;
        Record record{{}, std::string_view(bytes_).substr(offset)};
        if (!parse_record(record.bytes, record.header) || record.header.segment_tag != tag_ ||
            record.header.durable_offset != offset)
            return std::nullopt;
        record.bytes = record.bytes.substr(0, ledger::record_bytes(record.header.payload_size));
        if (!verify_record(record.bytes, record.header)) return std::nullopt;
        return record;
    }

    // Returns the batch at `offset`, if it is intact and follows the record with `previous_crc`.
    std::optional<Record> find_batch(uint64_t offset, uint32_t previous_crc) const {
        const std::optional<Record> record = find_record(offset);
        const bool is_next = record && record->header.kind == RecordKind::entry &&
                             record->header.prev_crc == previous_crc;
        return is_next ? record : std::nullopt;
    }

    // Returns whether a record follows the page at `offset`, which proves that the page was synced.
    bool has_record_after(uint64_t offset) const {
        for (offset += kPageBytes; offset < bytes_.size(); offset += kPageBytes) {
            if (find_record(offset)) return true;
        }
        return false;
    }

    size_t count_unreadable_pages_from(uint64_t offset) const {
        return size_t(unreadable_offsets_.end() -
                      std::ranges::lower_bound(unreadable_offsets_, offset));
    }

  private:
    uint32_t tag_;
    // Unreadable pages are filled with zeros.
    std::string bytes_;
    std::vector<uint64_t> unreadable_offsets_;
};

Failure make_damage_error(const std::string& path, uint64_t offset) {
    return Failure(fmt::format("{} is damaged at offset {}, and its second copy is unusable too.{}",
                               path, offset, kAdvice));
}

}  // namespace

bool RecordFile::load(const std::function<void(std::string_view)>& on_batch) {
    const auto names = env_.list(dir_);
    if (!names) throw Failure(names.error());
    if (std::find(names->begin(), names->end(), kName) == names->end()) return false;
    file_ = value_or_throw(env_.open(path_, Env::Access::write));
    // Sync the directory and the file, and drop the cached pages. This ensures that the data we
    // read is durable, and was not merely left in the page cache by a failed sync.
    Result<void> result = env_.sync_dir(dir_);
    if (result) result = file_->sync();
    if (result) result = file_->drop_cache();
    if (!result) throw Failure(fmt::format("{}.{}", result.error(), kAdvice));
    load_header();

    const FileCopy first(*file_, 0, copy_bytes_, tag_);
    const FileCopy second(*file_, copy_bytes_, copy_bytes_, tag_);
    for (;;) {
        auto batch = first.find_batch(contents_.size(), previous_crc_);
        if (!batch) batch = second.find_batch(contents_.size(), previous_crc_);
        if (!batch) break;
        on_batch(batch->bytes.substr(ledger::kRecordHeaderBytes, batch->header.payload_size));
        add_to_contents(pad_to_page(batch->bytes));
    }
    // An acknowledged batch was synced in both copies, so one damaged page cannot hide it. Refuse
    // the file if there is any sign of more damage. The first batch cannot be an incomplete write,
    // because it was synced before the file was renamed.
    const uint64_t end = contents_.size();
    if (end == kPageBytes || first.has_record_after(end) || second.has_record_after(end) ||
        first.count_unreadable_pages_from(end) + second.count_unreadable_pages_from(end) > 1)
        throw make_damage_error(path_, end);
    if (result = repair(0, end); !result) {
        throw Failure(
            fmt::format("cannot repair the arbiter's records: {}. Check the disk and the "
                        "system log",
                        result.error()));
    }
    return true;
}

void RecordFile::load_header() {
    const uint64_t file_bytes = value_or_throw(file_->size());
    for (const uint64_t offset : {uint64_t(0), file_bytes / 2}) {
        const std::optional<std::string> page = read_page(*file_, offset);
        if (!page) continue;
        ledger::SegmentBlock block;
        const std::string_view header = std::string_view(*page).substr(0, ledger::kBlockBytes);
        ledger::refuse_unknown_format(path_, header);
        if (decode_segment(header, block) != ledger::BlockError::none) continue;
        if (block.number != kSegmentNumber || 2 * block.capacity != file_bytes ||
            block.capacity % kPageBytes != 0)
            continue;
        copy_bytes_ = block.capacity;
        tag_ = compute_segment_tag(block);
        contents_ = pad_to_page(encode_segment(block));
        previous_crc_ = 0;
        return;
    }
    throw make_damage_error(path_, 0);
}

size_t RecordFile::available_bytes() const {
    // The last page is reserved for the `close` record.
    const uint64_t used_bytes = contents_.size() + ledger::kRecordHeaderBytes + kPageBytes;
    return copy_bytes_ - std::min(used_bytes, copy_bytes_);
}

std::string RecordFile::encode_record(RecordKind kind, std::string_view batch) const {
    std::string bytes(ledger::kRecordHeaderBytes, '\0');
    bytes += batch;
    ledger::RecordHeader header{.prev_crc = previous_crc_,
                                .segment_tag = tag_,
                                .durable_offset = uint32_t(contents_.size()),
                                .kind = kind};
    finish_record(bytes, 0, header);
    return pad_to_page(bytes);
}

void RecordFile::add_to_contents(std::string_view pages) {
    ledger::RecordHeader header;
    parse_record(pages, header);
    previous_crc_ = header.crc;
    contents_ += pages;
}

Result<void> RecordFile::write_both_copies(uint64_t offset, std::string_view bytes) {
    if (Result<void> result = file_->write_at(offset, bytes); !result) return result;
    return file_->write_at(copy_bytes_ + offset, bytes);
}

Result<void> RecordFile::write_close_record() {
    return file_->write_at(contents_.size(), encode_record(RecordKind::close, {}));
}

Result<void> RecordFile::append(std::string_view batch) {
    const std::string pages = encode_record(RecordKind::entry, batch);
    Result<void> result = write_both_copies(contents_.size(), pages);
    if (result) result = file_->sync();
    if (result) {
        add_to_contents(pages);
        result = write_close_record();
    }
    // Never retry an append. The space was preallocated, so a full disk is not the cause, and a
    // successful sync after a failed one does not prove that the data is durable.
    if (!result) result.failure().is_shortage = false;
    return result;
}

Result<void> RecordFile::test_disk() {
    Result<void> result = write_close_record();
    if (result) result = file_->sync();
    if (result) result = file_->drop_cache();
    if (!result) return result;
    const uint64_t begin = scrub_offset_;
    const uint64_t end = std::min<uint64_t>(begin + kMaxScrubBytes, contents_.size());
    scrub_offset_ = end == contents_.size() ? 0 : end;
    return repair(begin, end);
}

Result<void> RecordFile::repair(uint64_t begin, uint64_t end) {
    std::vector<uint64_t> repaired;
    for (const uint64_t copy_start : {uint64_t(0), copy_bytes_}) {
        for (uint64_t offset = begin; offset < end; offset += kPageBytes) {
            const std::string_view page = std::string_view(contents_).substr(offset, kPageBytes);
            if (read_page(*file_, copy_start + offset) == page) continue;
            if (Result<void> result = file_->write_at(copy_start + offset, page); !result)
                return result;
            repaired.push_back(copy_start + offset);
        }
    }
    if (repaired.empty()) return {};
    if (Result<void> result = file_->sync(); !result) return result;
    repaired_pages_ += repaired.size();
    ASSENT_WARNING(
        "repaired {} damaged or incomplete pages of {}, the first at offset {}. No "
        "record was lost. Check the disk unless the arbiter was interrupted while it "
        "was writing",
        repaired.size(), path_, repaired.front());
    return {};
}

Result<void> RecordFile::replace(std::string_view batch) {
    if (batch.size() > ledger::kMaxPayloadBytes)
        return Error{
            fmt::format("{} would exceed the size limit because this arbiter has too many clusters",
                        path_),
            true};
    const std::string temporary_path = path_ + ".new";
    auto file = env_.open(temporary_path, Env::Access::create_secret);
    if (!file) return Error{file.error(), true};
    ledger::SegmentBlock block{LedgerId(random_number()), kSegmentNumber, 0,
                               uint32_t(random_number())};
    const uint64_t batch_bytes = round_up_to_page(ledger::record_bytes(uint32_t(batch.size())));
    block.capacity = kPageBytes + 2 * batch_bytes + kMinFreeBytes;
    RecordFile next(env_, dir_);
    next.file_ = std::move(*file);
    next.copy_bytes_ = block.capacity;
    next.tag_ = compute_segment_tag(block);
    next.contents_ = pad_to_page(encode_segment(block));
    next.add_to_contents(next.encode_record(RecordKind::entry, batch));
    std::string copy = next.contents_;
    copy.resize(block.capacity, '\0');
    if (Result<void> result = next.write_both_copies(0, copy); !result) return result;
    if (Result<void> result = next.file_->sync(); !result) return result;
    if (Result<void> result = env_.rename(temporary_path, path_); !result) return result;
    if (Result<void> result = env_.sync_dir(dir_); !result) {
        result.failure().is_shortage = false;
        return result;
    }
    file_ = std::move(next.file_);
    copy_bytes_ = next.copy_bytes_;
    tag_ = next.tag_;
    contents_ = std::move(next.contents_);
    previous_crc_ = next.previous_crc_;
    scrub_offset_ = 0;
    return {};
}

}  // namespace assent::arbiter
