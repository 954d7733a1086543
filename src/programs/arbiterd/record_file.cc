// Reads, appends to and replaces the arbiter's records file.
#include "programs/arbiterd/record_file.h"

#include <fmt/format.h>

#include <algorithm>
#include <random>

#include "ledger/advice.h"

namespace assent::arbiter {

using ledger::Env;
using ledger::kBlockBytes;
using ledger::RecordKind;

namespace {

// The file is always segment number 1, because an arbiter has no other segments.
constexpr uint64_t kSegmentNumber = 1;
constexpr uint64_t kMinFreeBytes = 256u << 10;
constexpr uint32_t kEmptyRecordBytes = ledger::record_bytes(0);

constexpr const char* kAdvice =
    " Nothing was changed. What to do: check the disk and the system log. If the file cannot be "
    "repaired, move the state directory aside and restart the arbiter. Then add each cluster "
    "again, using the output of 'assentctl arbiter key' from that cluster. The clusters will treat "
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

}  // namespace

bool RecordFile::load(const std::function<void(std::string_view)>& on_batch) {
    const auto names = env_.list(dir_);
    if (!names) throw Failure(names.error());
    if (std::find(names->begin(), names->end(), kName) == names->end()) return false;
    file_.path = path_;
    file_.file = value_or_throw(env_.open(path_, Env::Access::write));
    // Sync the directory and the file, and drop the cached pages. This ensures that the data we
    // read is durable, and was not merely left in the page cache by a failed sync.
    Result<void> result = env_.sync_dir(dir_);
    if (result) result = file_.file->sync();
    if (result) result = file_.file->drop_cache();
    if (!result) throw Failure(fmt::format("{}.{}", result.error(), kAdvice));
    file_.bytes = value_or_throw(file_.file->size());

    const auto make_damage_error = [this](uint64_t offset) {
        return Failure(fmt::format("{} is damaged at offset {}.{}", path_, offset, kAdvice));
    };
    ledger::BufferedReader reader(*file_.file, ledger::kReadAheadBytes);
    ledger::SegmentBlock block;
    switch (ledger::decode_segment(value_or_throw(reader.read(0, kBlockBytes)), block)) {
        case ledger::BlockError::none: break;
        case ledger::BlockError::newer: throw Failure(path_ + ledger::kNewerVersionMessage);
        case ledger::BlockError::older: throw Failure(path_ + ledger::kOlderVersionMessage);
        case ledger::BlockError::damaged: throw make_damage_error(0);
    }
    if (block.number != kSegmentNumber || block.capacity != file_.bytes) throw make_damage_error(0);
    file_.tag = ledger::compute_segment_tag(block);
    file_.capacity = block.capacity;

    append_offset_ = kBlockBytes;
    previous_crc_ = 0;
    for (;;) {
        const ledger::ParsedRecord record =
            value_or_throw(read_record(reader, file_, append_offset_));
        if (!record.is_valid || record.header.prev_crc != previous_crc_ ||
            record.header.kind != RecordKind::entry)
            break;
        on_batch(record.payload);
        previous_crc_ = record.header.crc;
        append_offset_ += ledger::record_bytes(record.header.payload_size);
    }
    // The first batch cannot be an incomplete write, because it was synced before the file was
    // renamed.
    if (append_offset_ == kBlockBytes ||
        value_or_throw(find_later_record(file_, append_offset_, append_offset_)))
        throw make_damage_error(append_offset_);
    return true;
}

size_t RecordFile::available_bytes() const {
    const uint64_t remaining = file_.capacity - append_offset_;
    return remaining < 2 * kEmptyRecordBytes + ledger::kRecordAlign
               ? 0
               : remaining - 2 * kEmptyRecordBytes - ledger::kRecordAlign;
}

Result<void> RecordFile::write(RecordKind kind, std::string_view batch) {
    std::string bytes(ledger::kRecordHeaderBytes, '\0');
    bytes += batch;
    ledger::RecordHeader header{.prev_crc = previous_crc_,
                                .segment_tag = file_.tag,
                                .durable_offset = uint32_t(append_offset_),
                                .kind = kind};
    finish_record(bytes, 0, header);
    if (Result<void> result = file_.file->write_at(append_offset_, bytes); !result) return result;
    if (kind == RecordKind::close) return {};
    append_offset_ += bytes.size();
    previous_crc_ = header.crc;
    return {};
}

Result<void> RecordFile::append(std::string_view batch) {
    Result<void> result = write(RecordKind::entry, batch);
    if (result) result = file_.file->sync();
    if (result) result = write(RecordKind::close, {});
    // Never retry an append. The space was preallocated, so a full disk is not the cause, and a
    // successful sync after a failed one does not prove that the data is durable.
    if (!result) result.failure().is_shortage = false;
    return result;
}

Result<void> RecordFile::test_disk() {
    Result<void> result = write(RecordKind::close, {});
    if (result) result = file_.file->sync();
    return result;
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
    block.capacity = kBlockBytes + 2 * ledger::record_bytes(uint32_t(batch.size())) + kMinFreeBytes;
    RecordFile next(env_, dir_);
    next.file_ = {kSegmentNumber, compute_segment_tag(block),
                  block.capacity, block.capacity,
                  path_,          std::move(*file)};
    next.append_offset_ = kBlockBytes;
    ledger::File& output = *next.file_.file;
    if (Result<void> result = output.write_at(0, encode_segment(block)); !result) return result;
    if (Result<void> result = next.write(RecordKind::entry, batch); !result) return result;
    if (Result<void> result =
            output.write_at(next.append_offset_,
                            std::string(block.capacity - next.append_offset_, '\0'));
        !result)
        return result;
    if (Result<void> result = output.sync(); !result) return result;
    if (Result<void> result = env_.rename(temporary_path, path_); !result) return result;
    if (Result<void> result = env_.sync_dir(dir_); !result) {
        result.failure().is_shortage = false;
        return result;
    }
    file_ = std::move(next.file_);
    append_offset_ = next.append_offset_;
    previous_crc_ = next.previous_crc_;
    return {};
}

}  // namespace assent::arbiter
