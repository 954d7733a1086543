// The part of Store that appends records and syncs them.
#include <fmt/format.h>

#include <utility>

#include "core/text.h"
#include "ledger/store.h"
#include "wire/compaction_point_codec.h"
#include "wire/entry_codec.h"

namespace assent::ledger {
namespace {

// A write buffer that has grown beyond this size is freed after use.
constexpr size_t kMaxIdleBufferBytes = 4 << 20;

}  // namespace

Result<void> Store::write(std::span<const Persist> batch) {
    if (error_) return *error_;
    const NodeState* state = nullptr;
    bool has_records = false;
    for (const Persist& request : batch) {
        if (request.state) state = &*request.state;
        has_records = has_records || request.truncate_from || request.compaction_point ||
                      !request.append.empty() || request.accepted_index;
    }
    // Save the ballot first, because it must be durable before any entry of its epoch is.
    if (state != nullptr && *state != state_.state) {
        if (state->ledger != state_.state.ledger || state->node != state_.state.node) {
            return fail(Error{fmt::format(
                "internal error: attempt to change the node ID or ledger ID of the ledger in {}",
                options_.dir)});
        }
        state_.state = *state;
        if (Result<void> result = save_state(); !result) return result;
    }
    if (!has_records) return {};
    for (const Persist& request : batch) {
        if (Result<void> result = append_request(request); !result) return fail(result.failure());
    }
    return flush();
}

Result<void> Store::append_request(const Persist& request) {
    if (request.truncate_from && outline_.would_truncate(request.truncate_from)) {
        if (Result<void> result = append_empty_record(RecordKind::truncate, request.truncate_from);
            !result)
            return result;
        outline_.truncate(request.truncate_from);
        changes_.push_back({request.truncate_from, {}, true});
    }
    if (request.compaction_point) {
        if (Result<void> result =
                append_compaction_point(*request.compaction_point, request.resets_ledger);
            !result)
            return result;
    }
    for (const EntryPtr& entry : request.append) {
        // If the accepted index is that of the last appended entry, set a flag on that entry
        // instead of writing a separate record.
        const bool accepted = request.accepted_index && *request.accepted_index == entry->index &&
                              entry == request.append.back();
        if (Result<void> result = append_entry(*entry, accepted); !result) return result;
    }
    if (request.accepted_index && *request.accepted_index != outline_.accepted_index) {
        if (Result<void> result =
                append_empty_record(RecordKind::accepted_index, *request.accepted_index);
            !result)
            return result;
        outline_.accepted_index = *request.accepted_index;
    }
    return {};
}

Result<void> Store::append_entry(const Entry& entry, bool accepted) {
    if (!outline_.can_append(entry.position())) {
        return Error{fmt::format(
            "internal error: cannot append entry {} to the ledger in {}, which ends at {}",
            entry.position(), options_.dir, outline_.last)};
    }
    Location location;
    RecordHeader header;
    header.kind = RecordKind::entry;
    header.flags = accepted ? kAcceptedFlag : 0;
    header.index = entry.index.value;
    header.epoch = entry.epoch.value;
    if (Result<void> result = append_record(
            header, [&entry](std::string& to) { wire::encode_entry(entry, to); }, location);
        !result)
        return result;
    changes_.push_back({entry.index, location});
    outline_.append(entry.position());
    if (accepted) outline_.accepted_index = entry.index;
    return {};
}

Result<void> Store::append_compaction_point(const CompactionPoint& compaction_point,
                                            bool resets_ledger) {
    RecordHeader header;
    header.kind = resets_ledger ? RecordKind::begin : RecordKind::compaction_point;
    header.index = compaction_point.position.index.value;
    header.epoch = compaction_point.position.epoch.value;
    if (Result<void> result = append_record(
            header,
            [&compaction_point](std::string& to) {
                wire::encode_compaction_point(compaction_point, to);
            },
            compaction_point_);
        !result)
        return result;
    outline_.compaction_point = compaction_point.position;
    if (!resets_ledger) return {};
    outline_.begin_after(compaction_point.position);
    changes_.push_back({next(compaction_point.position.index), {}, true, true});
    return {};
}

template <typename Encode>
Result<void> Store::append_record(RecordHeader header, const Encode& encode, Location& location) {
    if (segment_ended_) {
        if (Result<void> result = switch_segment(); !result) return result;
    }
    if (end_offset() == kBlockBytes) append_start_record();
    size_t record_start = buffer_.size();
    buffer_.resize(record_start + kRecordHeaderBytes, '\0');
    encode(buffer_);
    if (buffer_.size() - record_start - kRecordHeaderBytes > kMaxPayloadBytes) {
        return Error{fmt::format("the {} record at index {} is too large for the ledger in {}",
                                 name_of(header.kind), header.index, options_.dir)};
    }
    // The record might not fit. Take it out of the buffer and switch segments if necessary.
    if (end_offset() + kRecordAlign + kRecordHeaderBytes > current_.capacity) {
        const std::string payload = buffer_.substr(record_start + kRecordHeaderBytes);
        buffer_.resize(record_start);
        if (!has_room_for(record_bytes(uint32_t(payload.size())))) {
            if (Result<void> result = switch_segment(); !result) return result;
            append_start_record();
        }
        record_start = buffer_.size();
        buffer_.append(kRecordHeaderBytes, '\0').append(payload);
    }
    location = {current_.number, uint32_t(offset_ + record_start)};
    seal_record(record_start, header);
    return {};
}

Result<void> Store::append_empty_record(RecordKind kind, Index index, Epoch epoch) {
    if (segment_ended_ || !has_room_for(kRecordHeaderBytes)) {
        if (Result<void> result = switch_segment(); !result) return result;
    }
    if (end_offset() == kBlockBytes) append_start_record();
    const size_t record_start = buffer_.size();
    buffer_.append(kRecordHeaderBytes, '\0');
    RecordHeader header;
    header.kind = kind;
    header.index = index.value;
    header.epoch = epoch.value;
    seal_record(record_start, header);
    return {};
}

void Store::append_start_record() {
    const size_t record_start = buffer_.size();
    buffer_.append(kRecordHeaderBytes, '\0').append(encode_start(outline_.accepted_index));
    RecordHeader header;
    header.kind = RecordKind::start;
    header.index = outline_.last.index.value;
    header.epoch = outline_.last.epoch.value;
    seal_record(record_start, header);
}

void Store::seal_record(size_t record_start, RecordHeader header) {
    header.prev_crc = prev_crc_;
    header.segment_tag = current_.tag;
    header.start_number = start_number_;
    header.durable_offset = uint32_t(synced_offset_);
    finish_record(buffer_, record_start, header);
    prev_crc_ = header.crc;
}

// Returns whether a record of this size fits and still leaves room for the end record. An empty
// segment accepts a record of any size, and its file grows if necessary.
bool Store::has_room_for(uint64_t bytes) const {
    const bool is_empty = end_offset() <= kBlockBytes + record_bytes(kStartPayloadBytes);
    return is_empty || end_offset() + bytes + kRecordHeaderBytes <= current_.capacity;
}

// Ends the current segment and switches to the next one. The full segment is synced before the next
// one receives any record, so that only the last segment can contain an incomplete write.
Result<void> Store::switch_segment() {
    if (!segment_ended_) {
        const size_t record_start = buffer_.size();
        buffer_.append(kRecordHeaderBytes, '\0');
        RecordHeader header;
        header.kind = RecordKind::end;
        seal_record(record_start, header);
        segment_ended_ = true;
        if (Result<void> result = flush(); !result) return result;
        ++sync_count_;
        if (Result<void> result = current_.file->sync(); !result) return fail(result.failure());
        needs_sync_ = false;
        current_.file->release_page_writer();
    }
    for (Result<void> result; !(result = create_next_segment(true));) {
        if (error_ || !wait_for_retry(result.failure())) return fail(result.failure());
        // All earlier records are durable now, so try to free space by dropping unneeded segments.
        if (Result<void> cleanup = sync(); !cleanup) return cleanup;
        if (Result<void> cleanup = compact(true); !cleanup) return cleanup;
    }
    current_ =
        segments_.at(current_.number == 0 ? uint32_t(state_.first_segment) : current_.number + 1);
    offset_ = synced_offset_ = kBlockBytes;
    segment_ended_ = false;
    return {};
}

Result<void> Store::flush() {
    if (buffer_.empty()) return {};
    const size_t size = buffer_.size();
    const uint64_t page_end = (end_offset() + kPageBytes - 1) / kPageBytes * kPageBytes;
    // Only an entry that is too large for any segment extends beyond the preallocated space.
    const bool is_preallocated = page_end <= current_.capacity;
    if (is_preallocated) buffer_.resize(page_end - offset_, '\0');
    needs_sync_ = true;
    File& file = *current_.file;
    for (Result<void> result; !(result = is_preallocated ? file.write_pages(offset_, buffer_)
                                                         : file.write_at(offset_, buffer_));) {
        if (!wait_for_retry(result.failure())) return fail(result.failure());
    }
    bytes_ += size;
    offset_ += size;
    if (!is_preallocated) {
        const std::lock_guard guard(mutex_);
        segment_file_bytes_ +=
            offset_ - std::exchange(segments_.at(current_.number).bytes, offset_);
    }
    if (buffer_.capacity() > kMaxIdleBufferBytes) {
        buffer_ = std::string();
    } else {
        buffer_.clear();
    }
    return {};
}

Result<void> Store::sync() {
    if (error_) return *error_;
    if (needs_sync_) {
        ++sync_count_;
        if (Result<void> result = current_.file->sync(); !result) return fail(result.failure());
        needs_sync_ = false;
        synced_offset_ = offset_;
    }
    const std::lock_guard guard(mutex_);
    for (const TableChange& change : changes_) {
        if (change.is_truncation) {
            table_.truncate(change.is_reset ? Index(1) : change.index);
            next_index_ = change.index;
        } else {
            table_.append(change.index, change.location);
        }
    }
    changes_.clear();
    return {};
}

Result<void> Store::close() {
    if (error_) return *error_;
    const bool has_room = !segment_ended_ && end_offset() > kBlockBytes &&
                          end_offset() + 2 * kRecordHeaderBytes <= current_.capacity;
    if (has_room) {
        if (Result<void> result = sync(); !result) return result;
        if (Result<void> result =
                append_empty_record(RecordKind::close, outline_.last.index, outline_.last.epoch);
            !result)
            return fail(result.failure());
        if (Result<void> result = flush(); !result) return result;
    }
    if (Result<void> result = sync(); !result) return result;
    (void)fail(Error{fmt::format("the ledger in {} is closed", options_.dir)});
    lock_.reset();
    return {};
}

}  // namespace assent::ledger
