// Supplies an application with decided entries in index order and at its own pace. Recent entries
// come from the in-memory cache, and older entries are read from the ledger.
#pragma once

#include <deque>
#include <string>

#include "daemon/group/streams/decided_entry_cache.h"
#include "daemon/group/streams/decided_entry_loader.h"

namespace assent {

class DecidedEntryFeed {
  public:
    // `read_bytes` is the size of one ledger read. `cache` and `ledger` must outlive the feed.
    DecidedEntryFeed(const DecidedEntryCache& cache, ports::Ledger& ledger,
                     uint64_t read_bytes = 1 << 20,
                     ports::Reader reader = ports::Reader::application)
        : cache_(cache), read_bytes_(read_bytes), loader_(ledger, reader) {}

    // Restarts the feed at index `next`, and discards buffered entries and any read in progress.
    void restart(Index next);
    // Returns the next entry, or null if it is undecided or still being read from the ledger. After
    // a null result, the caller should try again at the end of a later batch.
    const DecidedEntry* front();
    void pop();

    // Returns whether all decided entries have been consumed.
    bool is_caught_up() const { return next_index_ > cache_.last(); }
    // Returns whether the next entry is too old for the cache and must be read from the ledger.
    bool is_behind() const { return !is_caught_up() && next_index_ < cache_.first(); }
    // Returns the error of the last ledger read, or an empty string. No further read is attempted
    // until retry() is called.
    const std::string& read_error() const { return read_error_; }
    void retry() { read_error_.clear(); }

  private:
    void read();

    const DecidedEntryCache& cache_;
    const uint64_t read_bytes_;
    Index next_index_{1};
    // Entries that were read from the ledger, starting at next_.
    std::deque<DecidedEntry> ready_entries_;
    // Incremented by restart(), so that the result of an earlier read can be discarded.
    uint64_t generation_ = 0;
    bool is_reading_ = false;
    std::string read_error_;
    DecidedEntryLoader loader_;
};

}  // namespace assent
