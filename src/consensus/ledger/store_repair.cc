// The part of Store that rewrites damaged data (rule R25).
#include <fmt/format.h>

#include "consensus/ledger/store.h"

namespace assent::ledger {

LedgerImage Store::image() const {
    const std::lock_guard guard(mutex_);
    LedgerImage image{.dir = options_.dir,
                      .cluster = durable_.cluster,
                      .files = {segments_.begin(), segments_.upper_bound(durable_.segment)},
                      .tail = durable_.tail,
                      .tail_bytes_at_home = durable_.tail_bytes_at_home,
                      .tail_bytes_in_shadow = durable_.tail_bytes_in_shadow,
                      .last = durable_.last};
    return image;
}

Result<void> Store::repair(const LedgerRepair& repair) {
    if (error_) return *error_;
    if (repair.state_copy) {
        state_file_.mark_damaged(*repair.state_copy);
        if (Result<void> result = save_state(); !result) return result;
    }
    for (const uint32_t number : repair.headers) {
        if (!segments_.contains(number)) continue;
        if (Result<void> result = rewrite_header(segments_.at(number)); !result) return result;
    }
    for (const uint64_t offset : repair.tail_copies) {
        if (tail_.empty() || (offset != kShadowOffset && offset != page_start(offset_))) continue;
        // The other copy is brought up to date first, because this write can destroy the page. In
        // a sealed ledger, that copy already has all entries and must not be put at risk.
        if (Result<void> result = is_sealed_ ? Result<void>() : mirror_tail(); !result)
            return result;
        if (Result<void> result = write_page(current_, offset, tail_); !result) return result;
    }
    if (repair.patch && can_apply(*repair.patch)) {
        if (Result<void> result = apply_patch(*repair.patch); !result) return result;
    }
    return sync();
}

Result<void> Store::rewrite_header(const Segment& segment) {
    return write_page(segment, 0, encode_header_page(state_, segment.number, segment.capacity));
}

// Writes a page that recovery has completed from the shadow page back to its own offset.
Result<void> Store::restore_page(const Segment& segment, const Overlay& page) {
    // If the last write to the shadow page was torn, that page can lack older records, which the
    // following write would endanger.
    const std::string& bytes = page.bytes;
    if (!read_page(*segment.file, kShadowOffset).value_or("").starts_with(bytes)) {
        if (Result<void> result = write_page(segment, kShadowOffset, bytes); !result) return result;
    }
    return write_page(segment, page.offset, bytes);
}

// Appends and syncs the facts that a damaged range may have contained and that no peer can supply.
Result<void> Store::restate() {
    if (newest_compaction_point_) {
        const CompactionPointPtr point = newest_compaction_point_;
        if (Result<void> result = append_compaction_point(*point, false); !result)
            return fail(result.failure());
    }
    if (Result<void> result =
            append_empty_record(RecordKind::accepted_index, outline_.accepted_index);
        !result)
        return fail(result.failure());
    if (Result<void> result = flush(); !result) return result;
    return sync();
}

// Returns the indexes of the entries whose records are in the range that `patch` replaces.
std::vector<Index> Store::list_patched_entries(const SegmentPatch& patch) const {
    const auto find = [&](uint64_t offset) {
        const auto found =
            std::ranges::lower_bound(table_.locations, Location{patch.segment, uint32_t(offset)});
        return table_.first.value + uint64_t(found - table_.locations.begin());
    };
    std::vector<Index> indexes;
    const uint64_t end = find(patch.overlay.offset + patch.overlay.bytes.size());
    for (uint64_t i = find(patch.overlay.offset); i < end; ++i) indexes.emplace_back(i);
    return indexes;
}

bool Store::can_apply(const SegmentPatch& patch) const {
    return segments_.contains(patch.segment) &&
           std::ranges::all_of(list_patched_entries(patch), [&](Index index) {
               return patch.table.has(index) && segments_.contains(patch.table[index].segment);
           });
}

// Replaces a segment with a patched copy, because writing in place would endanger the intact
// records in the same pages.
Result<void> Store::apply_patch(const SegmentPatch& patch) {
    // The scrubber repeats its request, and each futile attempt would use up more of the segment.
    if (env_.space(options_.dir).free < segments_.at(patch.segment).bytes) return {};
    if (Result<void> result = restate(); !result) return result;
    // Waiting for space can have dropped the segment.
    if (!can_apply(patch)) return {};
    if (Result<void> result = mirror_tail(); !result) return result;
    const bool is_current = patch.segment == current_.number;
    Segment segment = segments_.at(patch.segment);
    const Segment view =
        make_view(make_view(segment, is_current ? durable_.tail : nullptr), patch.overlay);
    auto file = copy_segment(env_, view, path(kReplacementName));
    // The ledger is unchanged, and the scrubber will request the repair again.
    if (!file) return {};
    if (Result<void> result = env_.rename(path(kReplacementName), segment.path); !result) {
        if (result.failure().is_shortage) result = env_.unlink(path(kReplacementName));
        return result ? result : fail(result.failure());
    }
    if (Result<void> result = env_.sync_dir(options_.dir); !result) return fail(result.failure());
    segment.file = std::move(*file);
    if (is_current) {
        current_.file = segment.file;
        tail_ = read_page(*view.file, page_start(offset_)).value().substr(0, tail_.size());
        tail_place_ = TailPlace::home;
    }
    const std::vector<Index> indexes = list_patched_entries(patch);
    const std::lock_guard guard(mutex_);
    segments_.at(patch.segment).file = segment.file;
    for (const Index index : indexes)
        table_.locations[index.value - table_.first.value] = patch.table[index];
    update_durable_state();
    return {};
}

}  // namespace assent::ledger
