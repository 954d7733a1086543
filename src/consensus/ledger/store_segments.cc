// The part of Store that preallocates, drops and recycles segment files.
#include <fmt/format.h>

#include <algorithm>
#include <bit>

#include "consensus/ledger/store.h"
#include "consensus/wire/compaction_point_codec.h"

namespace assent::ledger {
namespace {

constexpr uint64_t kMaxFirstSegmentBytes = 4 << 20;

// The segments of a new ledger double until they reach `full_bytes`, so that a group with little
// data occupies little space. Returns the number of segments below that size.
uint64_t count_small_segments(uint64_t full_bytes) {
    return std::bit_width((full_bytes - 1) / kMaxFirstSegmentBytes);
}

uint64_t compute_capacity(uint64_t number, uint64_t full_bytes) {
    const uint64_t first_full = count_small_segments(full_bytes) + 1;
    return page_start(full_bytes >> (first_full - std::min(number, first_full)));
}

}  // namespace

// The small segments count as one, because together they are smaller than a full segment.
bool Store::exceeds_retention() const {
    const uint64_t last_small = count_small_segments(options_.segment_bytes);
    return current_.number > std::max(state_.first_segment, last_small) + retained_segments_;
}

bool Store::needs_next_segment() const {
    if (error_ || current_.number == 0 || current_.number != state_.last_segment) return false;
    return end_offset() > current_.capacity / 8;
}

bool Store::needs_next_segment_urgently() const {
    return needs_next_segment() &&
           (!next_.file || count_overdue_zeros() >= StepSizer::kMinStepBytes);
}

// The zeros keep pace with the records, so that each batch is delayed in proportion to its size.
// The last zeros are due when the records have used two thirds of the room that they had at first.
uint64_t Store::count_overdue_zeros() const {
    const uint64_t room = current_.capacity - std::min(current_.capacity, next_.start_offset);
    const uint64_t allowed = room / 3 * 2, used = end_offset() - next_.start_offset;
    if (used >= allowed) return UINT64_MAX;
    const uint64_t due = page_start(next_.capacity * used / allowed);
    return due - std::min(due, next_.zeroed_bytes);
}

Result<void> Store::prepare_next_segment(uint64_t step_bytes) {
    if (error_) return *error_;
    Result<void> result = create_next_segment(step_bytes);
    if (!result && result.failure().is_shortage && space_waiter_) return {};
    return result ? result : fail(result.failure());
}

// Handles a failure to create the next segment. After a resource shortage, deletes the partial
// file, which holds no ledger data, and records the reason. Any other error puts the store into the
// failed state.
Result<void> Store::abandon_next_segment(Error error) {
    if (!error.is_shortage || !space_waiter_) return fail(error);
    discard_partial_segment();
    shortage_reason_ = error.text;
    return error;
}

void Store::discard_partial_segment() {
    if (!next_.file) return;
    next_ = {};
    // A failure is harmless, because the next attempt truncates the file.
    (void)env_.unlink(path("new"));
}

// Creates the next segment from a spare file or by writing zeros, unless it already exists. One
// call writes at most `step_bytes`, or all overdue zeros if that is more.
Result<void> Store::create_next_segment(uint64_t step_bytes) {
    if (error_) return *error_;
    if (state_.last_segment >= std::max<uint64_t>(state_.first_segment, current_.number + 1ull)) {
        shortage_reason_.clear();
        return {};
    }
    if (!spares_.empty()) {
        discard_partial_segment();
        const std::string name = spares_.back();
        spares_.pop_back();
        auto file = env_.open(path(name), Env::Access::write);
        if (!file) return fail(Error{file.error()});
        return install_segment(path(name), std::move(*file), options_.segment_bytes);
    }
    const uint64_t capacity = compute_capacity(state_.last_segment + 1, options_.segment_bytes);
    if (!next_.file) {
        const FileSystemSpace space = env_.space(options_.dir);
        // The deletions that free the volume need segments too. Other writes remain refused,
        // because less than the reserve is then free.
        const uint64_t kept_free = is_segment_nearly_full() ? space.reserve() / 2 : space.reserve();
        if (space_waiter_ && space.free < kept_free + capacity) {
            return abandon_next_segment(
                {fmt::format("the file system of {} has {} MiB left, but the next ledger "
                             "segment needs {} MiB",
                             options_.dir, space.free >> 20, (kept_free + capacity) >> 20),
                 true});
        }
        auto file = env_.open(path("new"), Env::Access::create);
        if (!file) return abandon_next_segment({file.error(), true});
        next_ = {std::move(*file), capacity, end_offset()};
        // A lack of space must be detected early, because the writes in flight then have to fit
        // into the current segment.
        if (Result<void> result = next_.file->reserve(capacity); !result)
            return abandon_next_segment(result.failure());
        shortage_reason_.clear();
    }
    // Reserving is not enough, because the first sync of a block that has never been written
    // requires a journal write.
    const uint64_t step =
        std::min(capacity - next_.zeroed_bytes, std::max(step_bytes, count_overdue_zeros()));
    if (Result<void> result = next_.file->write_zeros(next_.zeroed_bytes, step); !result)
        return abandon_next_segment(result.failure());
    next_.zeroed_bytes += step;
    if (next_.zeroed_bytes < capacity) return {};
    return install_segment(path("new"), std::move(next_.file), capacity);
}

// Turns the preallocated file `from` into the next segment. The segment becomes part of the ledger
// only when the state block lists it, and by then its header and its name are durable.
Result<void> Store::install_segment(const std::string& from, std::unique_ptr<File> file,
                                    uint64_t capacity) {
    const auto number = uint32_t(state_.last_segment + 1);
    const SegmentBlock block{state_.state.ledger, number, capacity, state_.salt};
    const std::string to = path(segment_name(number));
    ++sync_count_;
    // On a copy-on-write file system, each of these steps can run out of space.
    Result<void> prepared = file->write_at(0, encode_header_page(state_, number, block.capacity));
    if (prepared) prepared = file->sync();
    if (prepared) prepared = env_.rename(from, to);
    if (!prepared) {
        // A failure is harmless, because the next start reuses or removes the file.
        if (prepared.failure().is_shortage) (void)env_.unlink(from);
        return abandon_next_segment(prepared.failure());
    }
    if (Result<void> result = env_.sync_dir(options_.dir); !result) return fail(result.failure());
    state_.last_segment = number;
    if (Result<void> result = save_state(); !result) return result;
    segment_file_bytes_ += block.capacity;
    shortage_reason_.clear();
    const std::lock_guard guard(mutex_);
    segments_.emplace(number, Segment{number, compute_segment_tag(block), block.capacity,
                                      block.capacity, to, std::move(file)});
    return {};
}

Result<void> Store::compact(bool is_low_on_space, uint64_t affordable_bytes) {
    if (error_) return *error_;
    if (is_low_on_space) {
        for (const std::string& name : std::exchange(spares_, {})) {
            if (Result<void> result = env_.unlink(path(name)); !result)
                return fail(result.failure());
        }
    }
    const uint64_t segment_bytes = options_.segment_bytes;
    retained_segments_ = (options_.retain_bytes + segment_bytes - 1) / segment_bytes;
    if (is_low_on_space)
        retained_segments_ = std::min(retained_segments_, affordable_bytes / segment_bytes);
    const std::vector<Segment> dropped = drop_segments(is_low_on_space);
    if (dropped.empty()) return {};
    if (Result<void> result = save_state(); !result) return result;
    return recycle_segments(dropped, is_low_on_space ? 0 : kMaxSpares);
}

void Store::release(Index applied) {
    const std::lock_guard guard(mutex_);
    released_index_ = applied;
}

void Store::retain_backlog(std::optional<Index> after) {
    const std::lock_guard guard(mutex_);
    backlog_after_ = after;
}

uint64_t Store::measure_backlog(Index after) const {
    const std::lock_guard guard(mutex_);
    const Index first = std::max(next(after), table_.first);
    if (!table_.has(first) || !durable_.tail) return 0;
    uint64_t end = durable_.tail->offset + durable_.tail->bytes.size();
    for (auto it = segments_.find(table_[first].segment);
         it != segments_.end() && it->first < durable_.segment; ++it)
        end += it->second.bytes;
    return end - std::min<uint64_t>(end, table_[first].offset);
}

// Among the points whose later entries are all stored, returns the newest one that precedes the
// backlog, or else the oldest one. Requires the lock.
std::map<Index, Location>::const_iterator Store::find_backlog_point() const {
    if (!backlog_after_ || table_.locations.empty()) return points_.end();
    const auto oldest = points_.lower_bound(prior(table_.first));
    if (oldest == points_.end() || oldest->first > *backlog_after_) return oldest;
    return std::prev(points_.upper_bound(*backlog_after_));
}

CompactionPointPtr Store::read_backlog_point() const {
    std::unique_lock lock(mutex_);
    const auto found = find_backlog_point();
    if (found == points_.end()) return nullptr;
    const auto [index, location] = *found;
    const Segment view = make_view(segments_.at(location.segment),
                                   location.segment == durable_.segment ? durable_.tail : nullptr);
    lock.unlock();
    BufferedReader reader(*view.file, kPageBytes);
    const ParsedRecord record = read_record(reader, view, location.offset);
    // A repair may have replaced the record (rule R25).
    if (!record.is_valid || record.header.kind == RecordKind::entry) return nullptr;
    const Result<CompactionPointPtr> point = wire::decode_compaction_point(record.payload);
    return point && (*point)->position.index == index ? *point : nullptr;
}

// Returns the first segment that the entries above `after` and the record of a compaction point in
// `point_segment` need. Requires the lock.
uint32_t Store::find_first_needed_segment(Index after, uint32_t point_segment) const {
    if (next(after) >= table_.end() || table_.locations.empty()) return point_segment;
    return std::min(point_segment, table_[std::max(next(after), table_.first)].segment);
}

// Returns the oldest compaction point that does not need the first segment. Requires the lock.
Index Store::find_releasing_point() const {
    for (const auto& [index, location] : points_) {
        if (find_first_needed_segment(index, location.segment) > state_.first_segment) return index;
    }
    return {};
}

// Removes the unneeded segments from the in-memory state and returns them. The lock is held from
// reading released_ until table_ is updated, so that first() is accurate as soon as release()
// returns, however slow the disk is.
std::vector<Segment> Store::drop_segments(bool is_low_on_space) {
    backlog_held_upto_ = {};
    if (!outline_.compaction_point.index || !exceeds_retention()) return {};
    const std::lock_guard guard(mutex_);
    const Index unneeded = std::min(released_index_, outline_.compaction_point.index);
    uint32_t first_kept_segment = find_first_needed_segment(unneeded, compaction_point_.segment);
    if (first_kept_segment <= state_.first_segment) return {};
    if (backlog_after_) {
        const auto point = find_backlog_point();
        const bool is_usable = point != points_.end() && point->first <= *backlog_after_;
        first_kept_segment =
            std::min(first_kept_segment,
                     is_usable ? find_first_needed_segment(point->first, point->second.segment)
                               : find_first_needed_segment(Index(), first_kept_segment));
    }
    if (first_kept_segment <= state_.first_segment) {
        if (is_low_on_space) backlog_held_upto_ = find_releasing_point();
        return {};
    }
    first_kept_segment =
        std::min(first_kept_segment, uint32_t(current_.number - retained_segments_));
    state_.first_segment = first_kept_segment;
    table_.drop_segments_below(first_kept_segment);
    std::erase_if(points_,
                  [&](const auto& item) { return item.second.segment < first_kept_segment; });
    std::vector<Segment> dropped;
    while (segments_.begin()->first < first_kept_segment) {
        dropped.push_back(segments_.begin()->second);
        segment_file_bytes_ -= dropped.back().bytes;
        segments_.erase(segments_.begin());
    }
    if (!table_.locations.empty()) {
        outline_.drop_before(table_.first);
    } else if (outline_.first) {
        outline_.drop_all();
        next_index_ = next(outline_.last.index);
    }
    return dropped;
}

// Renames dropped segments to spare files, up to `max_spares`, and deletes the others. The state
// block that excludes them must already be durable.
Result<void> Store::recycle_segments(const std::vector<Segment>& dropped, size_t max_spares) {
    std::vector<std::string> spares;
    for (const Segment& segment : dropped) {
        auto file = env_.open(segment.path, Env::Access::read);
        if (!file) return fail(Error{file.error()});
        auto size = (*file)->size();
        if (!size) return fail(Error{size.error()});
        if (*size == options_.segment_bytes && spares_.size() + spares.size() < max_spares) {
            const std::string name = spare_name(segment.number);
            const Result<void> result = env_.rename(segment.path, path(name));
            if (result) {
                spares.push_back(name);
                continue;
            }
            if (!result.failure().is_shortage) return fail(result.failure());
        }
        if (Result<void> result = env_.unlink(segment.path); !result) return fail(result.failure());
    }
    // Sync the directory before a spare is reused, because a crash could otherwise leave one file
    // under two names.
    if (!dropped.empty()) {
        if (Result<void> result = env_.sync_dir(options_.dir); !result)
            return fail(result.failure());
    }
    spares_.insert(spares_.end(), spares.begin(), spares.end());
    return {};
}

}  // namespace assent::ledger
