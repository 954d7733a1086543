// An in-memory cache of a group's most recent decided entries, shared by the local application and
// all watches. Older entries are read from the ledger with a DecidedEntryLoader.
#pragma once

#include <deque>
#include <vector>

#include "consensus/core/types.h"

namespace assent {

class DecidedEntryCache {
  public:
    using Iterator = std::deque<DecidedEntry>::const_iterator;

    // `delivered` holds the indexes up to which the replica has already delivered decided entries.
    explicit DecidedEntryCache(const DecidedIndexes& delivered, uint64_t max_bytes = 8 << 20)
        : max_bytes_(max_bytes), delivered_(delivered) {}

    // Appends the entries, and evicts the oldest ones if the cache exceeds its size limit.
    // `delivered` holds the replica's delivered indexes, including these entries.
    void add(std::vector<DecidedEntry> entries, const DecidedIndexes& delivered) {
        delivered_ = delivered;
        for (DecidedEntry& decided : entries) {
            const uint64_t bytes = accounted_bytes(*decided.entry);
            bytes_ += bytes;
            added_bytes_ += bytes;
            entries_.push_back(std::move(decided));
        }
        evict(max_bytes_, last());
    }

    // Evicts all but the most recent of the entries up to `consumed`. New entries can then reuse
    // memory that is still in the processor's cache.
    void release(Index consumed) { evict(kRecentBytes, consumed); }

    // Empties the cache after the ledger has skipped ahead to `delivered`, because the skipped
    // entries are never delivered.
    void restart(const DecidedIndexes& delivered) {
        delivered_ = delivered;
        entries_.clear();
        bytes_ = 0;
    }

    const DecidedIndexes& delivered() const { return delivered_; }
    Index last() const { return delivered_.confirm; }
    // Returns the total size of all entries that were ever added.
    uint64_t added_bytes() const { return added_bytes_; }
    // Returns the index of the oldest cached entry, or last() + 1 if the cache is empty.
    Index first() const { return entries_.empty() ? next(last()) : entries_.front().entry->index; }
    // Returns an iterator to the entry at `index`, which must be at least first().
    Iterator at(Index index) const {
        return entries_.begin() + std::ptrdiff_t(index.value - first().value);
    }
    Iterator end() const { return entries_.end(); }

  private:
    static constexpr uint64_t kRecentBytes = 128 << 10;

    void evict(uint64_t max_bytes, Index upto) {
        while (entries_.size() > 1 && bytes_ > max_bytes && first() <= upto) {
            bytes_ -= accounted_bytes(*entries_.front().entry);
            entries_.pop_front();
        }
    }

    const uint64_t max_bytes_;
    DecidedIndexes delivered_;
    // Consecutive entries that end at last().
    std::deque<DecidedEntry> entries_;
    uint64_t bytes_ = 0;
    uint64_t added_bytes_ = 0;
};

}  // namespace assent
