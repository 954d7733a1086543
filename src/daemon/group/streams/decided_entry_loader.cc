#include "daemon/group/streams/decided_entry_loader.h"

#include <utility>

#include "consensus/core/text.h"

namespace assent {

void DecidedEntryLoader::load(Index from, Index upto, const DecidedIndexes& delivered,
                              uint64_t bytes, DoneFn done) {
    if (!decoder_ || next(decoder_->decided_index()) != from) {
        decoder_.emplace(prior(from));
        next_read_index_ = from;
    }
    ++generation_;
    job_ = {upto, delivered, bytes, std::move(done)};
    decoder_->announce(delivered);
    ready_entries_ = decoder_->take_decided();
    read(ready_entries_.empty() ? delivered.stored : Index());
}

void DecidedEntryLoader::read(Index upto) {
    ledger_.read(reader_, next_read_index_, upto, job_.bytes,
                 [this, job = generation_](Result<std::vector<EntryPtr>>&& entries) {
                     if (job == generation_) handle_read(std::move(entries));
                 });
}

void DecidedEntryLoader::handle_read(Result<std::vector<EntryPtr>>&& entries) {
    std::vector<DecidedEntry> batch = std::exchange(ready_entries_, {});
    if (batch.empty()) {
        if (!entries || entries->empty()) {
            decoder_.reset();
            return finish(Error{entries
                                    ? fmt::format("the ledger has no entry {}", next_read_index_)
                                    : entries.error()});
        }
        for (const EntryPtr& e : *entries) decoder_->add(e);
        next_read_index_ = next(entries->back()->index);
        batch = decoder_->take_decided();
        if (batch.empty()) return read(job_.delivered.stored);
    }
    // The caller gets the entries above `upto` from the cache.
    while (!batch.empty() && batch.back().entry->index > job_.upto) {
        batch.pop_back();
        decoder_.reset();
    }
    // Discard undecided entries that were read ahead, because they may be truncated before the next
    // load.
    if (next_read_index_ > next(job_.delivered.confirm)) decoder_.reset();
    finish(std::move(batch));
}

void DecidedEntryLoader::finish(Batch batch) {
    const DoneFn done = std::exchange(job_.done, {});
    done(std::move(batch));
}

}  // namespace assent
