// Supplies one consumer with decided entries in index order and at its own pace. Recent entries
// come from the in-memory cache, and older entries are read from the ledger. The application, each
// watch, each subscriber and each listener have a feed.
#pragma once

#include <deque>

#include "daemon/group/streams/decided_entry_cache.h"
#include "daemon/group/streams/feed_reader.h"

namespace assent {

struct FeedOptions {
    // The index of the first entry.
    Index first{1};
    // The size of one ledger read.
    uint64_t read_bytes = 1 << 20;
    // Returns the highest index at which a CANCEL of a decided write can be. The default is the
    // cache's stored index.
    std::function<Index()> last_possible_cancel{};
    // Called after each ledger read, whether or not it has succeeded. It may destroy the feed.
    std::function<void()> on_read{};
};

class DecidedEntryFeed {
  public:
    // Consecutive entries. They are valid until the feed or the cache changes.
    struct Range {
        DecidedEntryCache::Iterator begin, end;
        bool empty() const { return begin == end; }
    };

    // `cache` must outlive the feed. Several feeds may share `reader`.
    DecidedEntryFeed(const DecidedEntryCache& cache, std::shared_ptr<FeedReader> reader,
                     FeedOptions options = {})
        : cache_(cache), reader_(std::move(reader)), options_(std::move(options)) {}
    DecidedEntryFeed(const DecidedEntryFeed&) = delete;
    DecidedEntryFeed& operator=(const DecidedEntryFeed&) = delete;

    // Restarts the feed at index `next`, and discards buffered entries and any read in progress.
    void restart(Index next);
    Index next_index() const { return next_index_; }
    // Returns the next entries, or none if they are undecided or still being read from the ledger.
    // After an empty result, the caller should try again at the end of a later batch.
    // `max_read_bytes` lowers the size of a ledger read that this call starts.
    Range peek(uint64_t max_read_bytes = UINT64_MAX);
    // Likewise returns only the next entry, or null.
    const DecidedEntry* front();
    // Consumes `count` of the entries that peek() has returned.
    void pop(size_t count = 1);

    bool has_buffered_entries() const { return !buffer_.empty(); }
    // Frees the entries that were read from the ledger and not consumed. They are read again later.
    void discard_buffer() { buffer_.clear(); }
    // Returns whether all decided entries have been consumed.
    bool is_caught_up() const { return next_index_ > cache_.last(); }
    // Returns whether the next entry is too old for the cache and must be read from the ledger.
    bool is_behind() const { return !is_caught_up() && next_index_ < cache_.first(); }
    // Returns the outcome of the last ledger read. After an error, no further read is attempted
    // until retry() is called.
    const Result<void>& last_read() const { return last_read_; }
    void retry() { last_read_ = {}; }

  private:
    void read(uint64_t bytes);

    const DecidedEntryCache& cache_;
    const std::shared_ptr<FeedReader> reader_;
    const FeedOptions options_;
    Index next_index_ = options_.first;
    // Entries that were read from the ledger, starting at next_index_.
    std::deque<DecidedEntry> buffer_;
    // Set while a read is queued or in progress.
    FeedReader::Ticket ticket_;
    Result<void> last_read_;
};

}  // namespace assent
