// In-memory metadata about the entries of a ledger. The write path and recovery share this code, so
// that both enforce the same rules about which record may follow which.
#pragma once

#include <algorithm>
#include <deque>

#include "consensus/core/types.h"

namespace assent::ledger {

// The shape of a ledger without the entries themselves: its first and last position, its epochs and
// its accepted index.
struct Outline {
    // The index of the first stored entry, or 0 if no entry is stored.
    Index first;
    // The position of the last entry, or index 0 if there is none. If it is set while `first` is 0,
    // all entries up to this position have been compacted.
    Position last;
    // The position of the entry that precedes `first`.
    Position before_first;
    // The position of the newest compaction point, or index 0 if there is none.
    Position compaction_point;
    Index accepted_index;
    // The epoch and first index of each run of stored entries that share an epoch.
    std::deque<EpochRun> runs;

    // Returns whether an entry at `position` may follow the last entry. Any position is accepted if
    // `last` is unknown, which happens when a truncation reaches back into compacted entries.
    bool can_append(Position position) const {
        if (!position.index) return false;
        return !last.index || (position.index == next(last.index) && position.epoch >= last.epoch);
    }
    void append(Position position) {
        if (!first) {
            first = position.index;
            before_first = last;
        }
        if (runs.empty() || runs.back().epoch != position.epoch)
            runs.push_back({position.epoch, position.index});
        last = position;
    }
    // Returns whether entries are missing that no compaction point summarizes.
    bool lacks_compaction_point() const {
        return first ? first > next(compaction_point.index) : last != compaction_point;
    }
    bool would_truncate(Index from) const { return last.index >= from || accepted_index >= from; }
    void truncate(Index from) {
        accepted_index = std::min(accepted_index, prior(from));
        if (last.index < from) return;
        while (!runs.empty() && runs.back().first >= from) runs.pop_back();
        if (!first || from <= first) {
            last = from == first ? before_first : Position();
            first = Index();
            runs.clear();
        } else {
            last = {runs.back().epoch, prior(from)};
        }
    }
    // Forgets the entries below `index`, which must not be above the last entry.
    void drop_before(Index index) {
        if (index <= first) return;
        auto run = runs.begin();
        while (std::next(run) != runs.end() && std::next(run)->first < index) ++run;
        before_first = {run->epoch, prior(index)};
        first = index;
        while (runs.size() > 1 && runs[1].first <= index) runs.pop_front();
    }
    void drop_all() {
        first = Index();
        runs.clear();
    }
    // Discards all entries and continues the ledger after `position`.
    void begin_after(Position position) {
        first = Index();
        last = position;
        accepted_index = position.index;
        runs.clear();
    }
};

// The segment number and byte offset of a record.
struct Location {
    uint32_t segment = 0;
    uint32_t offset = 0;
    auto operator<=>(const Location&) const = default;
};

// Maps consecutive entry indexes to the locations of their records. Segment numbers never decrease
// from one entry to the next.
struct LocationTable {
    Index first;
    std::deque<Location> locations;

    Index end() const { return Index(first.value + locations.size()); }
    bool has(Index i) const { return i >= first && i < end() && !locations.empty(); }
    const Location& operator[](Index i) const { return locations[i.value - first.value]; }
    void append(Index i, Location location) {
        if (locations.empty()) first = i;
        locations.push_back(location);
    }
    void truncate(Index from) {
        while (!locations.empty() && prior(end()) >= from) locations.pop_back();
    }
    void drop_segments_below(uint32_t segment) {
        while (!locations.empty() && locations.front().segment < segment) {
            locations.pop_front();
            first = next(first);
        }
    }
};

}  // namespace assent::ledger
