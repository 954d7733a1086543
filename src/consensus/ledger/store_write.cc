// The part of Store that appends records and syncs them.
#include <fmt/format.h>

#include <utility>

#include "consensus/core/text.h"
#include "consensus/ledger/store.h"
#include "consensus/wire/compaction_point_codec.h"
#include "consensus/wire/entry_codec.h"

namespace assent::ledger {
namespace {

// A write buffer that has grown beyond this size is freed after use.
constexpr size_t kMaxIdleBufferBytes = 4 << 20;

// The maximum size of a record of writes, without its packed entries.
constexpr uint64_t kRunOverheadBytes = record_bytes(wire::kMaxWriteRunHeadBytes) + kRecordAlign;

// Estimates the size of the records for `batch`, up to one page. An error costs only space or time.
uint64_t estimate_bytes(std::span<const Persist> batch) {
    uint64_t bytes = 0;
    for (const Persist& request : batch) {
        if (request.compaction_point) bytes += kPageBytes;
        if (request.truncate_from || request.append.empty()) bytes += kRecordHeaderBytes;
        for (EntrySpan entries = request.append; !entries.empty();) {
            bytes += kRunOverheadBytes;
            for (const EntryPtr& entry : take_run(entries))
                bytes += wire::measure_packed_entry(*entry);
            if (bytes >= kPageBytes) return bytes;
        }
    }
    return bytes;
}

// Returns whether the only change from `before` to `after` is a later confirmed entry.
bool is_only_confirmation(NodeState before, const NodeState& after) {
    const EntryId previous = std::exchange(before.known_confirmed, after.known_confirmed);
    return before == after && after.known_confirmed.position.index > previous.position.index;
}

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
        const bool can_seal = !has_records && is_only_confirmation(state_.state, *state) &&
                              state->known_confirmed.position == outline_.last &&
                              has_room_to_close(kConfirmationCopyBytes);
        state_.state = *state;
        if (can_seal) return seal_with_confirmation();
        if (Result<void> result = save_state(); !result) return result;
    }
    if (!has_records) return {};
    skip_endangered_page(batch);
    for (const Persist& request : batch) {
        if (Result<void> result = append_request(request); !result) return fail(result.failure());
    }
    return flush();
}

// A batch that extends beyond the last page cannot go to the shadow page. If the only copy of that
// page is at its own offset, the batch starts at the next page, so that it needs only one write.
void Store::skip_endangered_page(std::span<const Persist> batch) {
    // Without a next segment, the writes in flight need all of the remaining space.
    if (!shortage_reason_.empty()) return;
    const uint64_t next_page = round_up_to_page(offset_);
    if (segment_ended_ || !is_tail_endangered() || next_page + kPageBytes > current_.capacity ||
        offset_ + estimate_bytes(batch) < next_page)
        return;
    offset_ = next_page;
    tail_.clear();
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
        newest_compaction_point_ = request.compaction_point;
    }
    for (EntrySpan entries = request.append; !entries.empty();) {
        const EntrySpan run = select_run(entries);
        entries = entries.subspan(run.size());
        // If the accepted index is that of the last appended entry, set a flag on its record
        // instead of writing a separate record.
        const bool accepted = entries.empty() && request.accepted_index == run.back()->index;
        if (Result<void> result = append_run(run, accepted); !result) return result;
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

// Returns the first run of `entries`. A run is shortened to fit into the current segment, because
// the disk may have no space for another segment.
EntrySpan Store::select_run(EntrySpan entries) const {
    const EntrySpan run = take_run(entries);
    if (segment_ended_) return run.first(1);
    // The segment may also need its start record and its end record.
    uint64_t end = end_offset() + kRunOverheadBytes + 2 * record_bytes(kStartPayloadBytes);
    for (size_t count = 0; count < run.size(); ++count) {
        end += wire::measure_packed_entry(*run[count]);
        if (end > current_.capacity) return run.first(std::max<size_t>(count, 1));
    }
    return run;
}

Result<void> Store::append_run(EntrySpan run, bool accepted) {
    const Entry& entry = *run.front();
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
    header.successors = uint16_t(run.size() - 1);
    if (Result<void> result = append_record(
            header, [run](std::string& to) { wire::encode_run(run, to); }, location);
        !result)
        return result;
    for (const EntryPtr& appended : run) {
        changes_.push_back({appended->index, location});
        outline_.append(appended->position());
    }
    if (accepted) outline_.accepted_index = header.last_index();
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
    if (resets_ledger) {
        outline_.begin_after(compaction_point.position);
        changes_.push_back({next(compaction_point.position.index), {}, true, true});
    }
    changes_.push_back(
        {.index = Index(header.index), .location = compaction_point_, .is_point = true});
    return {};
}

template <typename Encode>
Result<void> Store::append_record(RecordHeader header, const Encode& encode, Location& location) {
    if (segment_ended_) {
        if (Result<void> result = switch_segment(); !result) return result;
    }
    if (end_offset() == kFirstRecordOffset) append_start_record();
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

Result<void> Store::append_empty_record(RecordKind kind, Index index) {
    if (segment_ended_ || !has_room_for(kRecordHeaderBytes)) {
        if (Result<void> result = switch_segment(); !result) return result;
    }
    if (end_offset() == kFirstRecordOffset) append_start_record();
    const size_t record_start = buffer_.size();
    buffer_.append(kRecordHeaderBytes, '\0');
    RecordHeader header;
    header.kind = kind;
    header.index = index.value;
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
    if (header.kind == RecordKind::close) return;
    is_sealed_ = false;
    last_record_ = {current_.number, uint32_t(offset_ + record_start)};
    last_record_crc_ = header.crc;
}

// Returns whether a record of this size fits and still leaves room for the end record. An empty
// segment accepts a record of any size, and its file grows if necessary.
bool Store::has_room_for(uint64_t bytes) const {
    const bool is_empty = end_offset() <= kFirstRecordOffset + record_bytes(kStartPayloadBytes);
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
        if (Result<void> result = sync_segment(); !result) return result;
        if (tail_place_ == TailPlace::shadow) {
            if (Result<void> result = mirror_tail(); !result) return result;
        }
        current_.file->release_page_writer();
    }
    for (Result<void> result; !(result = create_next_segment());) {
        if (error_ || !wait_for_retry(result.failure())) return fail(result.failure());
        // All earlier records are durable now, so try to free space by dropping unneeded segments.
        if (Result<void> cleanup = sync(); !cleanup) return cleanup;
        if (Result<void> cleanup = compact(true); !cleanup) return cleanup;
    }
    current_ =
        segments_.at(current_.number == 0 ? uint32_t(state_.first_segment) : current_.number + 1);
    offset_ = synced_offset_ = kFirstRecordOffset;
    tail_.clear();
    segment_ended_ = false;
    return {};
}

// Writes buffer_, but never to the only copy of a synced record, because a power failure can
// destroy the pages that are being written (rule R25). While the last page is being filled, the
// writes therefore alternate between its own offset and the shadow page.
Result<void> Store::flush() {
    if (buffer_.empty()) return {};
    // The choice of the page assumes that the previous write is durable.
    if (Result<void> result = sync_segment(); !result) return result;
    if (is_tail_endangered() && tail_.size() + buffer_.size() >= kPageBytes) {
        if (Result<void> result = mirror_tail(); !result) return result;
    }
    tail_place_ = is_tail_endangered() ? TailPlace::shadow : TailPlace::home;
    const uint64_t target = tail_place_ == TailPlace::shadow ? kShadowOffset : page_start(offset_);
    bytes_ += buffer_.size();
    offset_ += buffer_.size();
    buffer_.insert(0, tail_);
    tail_.assign(buffer_, page_start(buffer_.size()));
    buffer_.resize(round_up_to_page(buffer_.size()), '\0');
    needs_sync_ = true;
    if (Result<void> result = write_pages(current_, target, buffer_); !result) return result;
    if (const uint64_t end = round_up_to_page(offset_); end > current_.bytes) {
        const std::lock_guard guard(mutex_);
        segment_file_bytes_ += end - current_.bytes;
        segments_.at(current_.number).bytes = current_.bytes = end;
    }
    if (buffer_.capacity() > kMaxIdleBufferBytes) {
        buffer_ = std::string();
    } else {
        buffer_.clear();
    }
    return {};
}

Result<void> Store::write_pages(const Segment& segment, uint64_t offset, std::string_view bytes) {
    // Only an entry that is too large for any segment extends beyond the preallocated space.
    const bool is_preallocated = offset + bytes.size() <= segment.capacity;
    File& file = *segment.file;
    for (Result<void> result; !(result = is_preallocated ? file.write_pages(offset, bytes)
                                                         : file.write_at(offset, bytes));) {
        if (!wait_for_retry(result.failure())) return fail(result.failure());
    }
    return {};
}

// Writes and syncs one page.
Result<void> Store::write_page(const Segment& segment, uint64_t offset, const std::string& bytes) {
    if (Result<void> result = write_pages(segment, offset, pad_to_page(bytes)); !result)
        return result;
    ++sync_count_;
    if (Result<void> result = segment.file->sync(); !result) return fail(result.failure());
    if (segment.number != current_.number) segment.file->release_page_writer();
    return {};
}

// Writes and syncs the outdated copy of the last page. The other copy must be durable.
Result<void> Store::mirror_tail() {
    if (tail_.empty() || tail_place_ == TailPlace::both) return {};
    const uint64_t target = tail_place_ == TailPlace::home ? kShadowOffset : page_start(offset_);
    tail_place_ = TailPlace::both;
    return write_page(current_, target, tail_);
}

Result<void> Store::sync_segment() {
    if (!needs_sync_) return {};
    ++sync_count_;
    if (Result<void> result = current_.file->sync(); !result) return fail(result.failure());
    needs_sync_ = false;
    synced_offset_ = offset_;
    return {};
}

// Requires the lock, and that everything is synced.
void Store::update_durable_state() {
    durable_.cluster = state_.state.cluster;
    durable_.last = outline_.last;
    // A skipped page that no record follows yet is still the last page.
    if (offset_ != synced_offset_) return;
    durable_.segment = current_.number;
    durable_.tail = std::make_shared<const Overlay>(Overlay{page_start(offset_), tail_, true});
    // After seal_with_confirmation(), the outdated copy lacks only the close record.
    const size_t close_bytes = std::min<size_t>(tail_.size(), record_bytes(kConfirmationCopyBytes));
    const size_t outdated_bytes = is_sealed_ ? tail_.size() - close_bytes : 0;
    durable_.tail_bytes_at_home = tail_place_ == TailPlace::shadow ? outdated_bytes : tail_.size();
    durable_.tail_bytes_in_shadow = tail_place_ == TailPlace::home ? outdated_bytes : tail_.size();
}

Result<void> Store::sync() {
    if (error_) return *error_;
    if (Result<void> result = sync_segment(); !result) return result;
    watermark_.record = last_record_;
    watermark_.record_crc = last_record_crc_;
    publish_watermark();
    const std::lock_guard guard(mutex_);
    update_durable_state();
    for (const TableChange& change : changes_) {
        if (change.is_reset) points_.clear();
        if (change.is_point) {
            points_[change.index] = change.location;
        } else if (change.is_truncation) {
            table_.truncate(change.is_reset ? Index(1) : change.index);
            next_index_ = change.index;
        } else {
            table_.append(change.index, change.location);
        }
    }
    changes_.clear();
    return {};
}

// A close record never starts a segment, and must leave room for the end record.
bool Store::has_room_to_close(uint32_t payload_bytes) const {
    return !segment_ended_ && end_offset() > kFirstRecordOffset &&
           end_offset() + record_bytes(payload_bytes) + kRecordHeaderBytes <= current_.capacity;
}

// Writes and syncs a close record. That write goes to the outdated copy of the last page, so both
// copies then have all earlier records.
Result<void> Store::write_close_record(std::string_view payload) {
    if (Result<void> result = sync(); !result) return result;
    buffer_.assign(kRecordHeaderBytes, '\0').append(payload);
    seal_record(0, {.kind = RecordKind::close,
                    .index = outline_.last.index.value,
                    .epoch = outline_.last.epoch.value});
    if (Result<void> result = flush(); !result) return result;
    return sync_segment();
}

// Saves that the last entry is confirmed (rule R24) and closes the records (rule R25) with one sync.
Result<void> Store::seal_with_confirmation() {
    const ConfirmationCopy copy{state_.sequence, state_.state.known_confirmed};
    if (Result<void> result = write_close_record(encode_confirmation(copy)); !result) return result;
    is_sealed_ = needs_confirmation_mirror_ = true;
    return {};
}

// The close record and the first state file are each other's second copy, because both show that
// the ledger must extend to the confirmed entry.
Result<void> Store::mirror_confirmation() {
    if (error_) return *error_;
    if (!std::exchange(needs_confirmation_mirror_, false)) return {};
    for (Result<void> result; !(result = state_file_.save_first_copy(state_));) {
        if (!wait_for_retry(result.failure())) return fail(result.failure());
    }
    return {};
}

Result<void> Store::seal() {
    if (Result<void> result = sync(); !result) return result;
    const bool lacks_only_mirror = is_sealed_ && needs_confirmation_mirror_;
    if (Result<void> result = mirror_confirmation(); !result || lacks_only_mirror) return result;
    if (!is_sealed_ && has_room_to_close(0)) {
        if (Result<void> result = write_close_record({}); !result) return result;
    }
    if (Result<void> result = mirror_tail(); !result) return result;
    is_sealed_ = true;
    return sync();
}

Result<void> Store::close() {
    if (Result<void> result = mirror_confirmation(); !result) return result;
    if (Result<void> result = seal(); !result) return result;
    (void)fail(Error{fmt::format("the ledger in {} is closed", options_.dir)});
    lock_.reset();
    return {};
}

}  // namespace assent::ledger
