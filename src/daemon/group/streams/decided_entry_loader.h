// Reads decided entries from the ledger in batches, for a consumer that is too far behind to use
// the DecidedEntryCache.
#pragma once

#include <functional>
#include <optional>
#include <vector>

#include "consensus/core/decided_entry_reader.h"
#include "daemon/group/ports.h"

namespace assent {

class DecidedEntryLoader {
  public:
    // At least one entry. The entries are consecutive and start at the requested index.
    using Batch = Result<std::vector<DecidedEntry>>;
    using DoneFn = std::function<void(Batch)>;

    DecidedEntryLoader(ports::Ledger& ledger, ports::Reader reader)
        : ledger_(ledger), reader_(reader) {}

    // Loads a batch of decided entries that starts at `from` and ends no later than `upto`, which
    // must not exceed the confirm index in `delivered`. Reads about `bytes` at a time, and only as
    // far as is needed to determine the outcomes.
    // `done` is never called from within this function, and is not called at all if another load
    // starts first.
    void load(Index from, Index upto, const DecidedIndexes& delivered, uint64_t bytes, DoneFn done);

  private:
    struct Job {
        Index upto;
        DecidedIndexes delivered;
        uint64_t bytes = 0;
        DoneFn done;
    };
    void read(Index upto);
    void handle_read(Result<std::vector<EntryPtr>>&& entries);
    void finish(Batch batch);

    ports::Ledger& ledger_;
    const ports::Reader reader_;
    Job job_;
    // Incremented for each load, so that the result of an earlier read can be discarded.
    uint64_t generation_ = 0;
    // Kept between loads, so that entries that were read beyond the last batch are not read again.
    std::optional<DecidedEntryReader> decoder_;
    Index next_read_index_;
    // The entries whose outcome was already known when the current load started.
    std::vector<DecidedEntry> ready_entries_;
};

}  // namespace assent
