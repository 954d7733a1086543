#include "daemon/group/streams/feed.h"

#include <utility>

namespace assent {

void DecidedEntryFeed::restart(Index next) {
    next_index_ = next;
    ready_entries_.clear();
    ++generation_;
    is_reading_ = false;
    read_error_.clear();
}

const DecidedEntry* DecidedEntryFeed::front() {
    if (!ready_entries_.empty()) return &ready_entries_.front();
    if (is_caught_up()) return nullptr;
    if (next_index_ >= cache_.first()) return &*cache_.at(next_index_);
    if (!is_reading_ && read_error_.empty()) read();
    return nullptr;
}

void DecidedEntryFeed::pop() {
    next_index_ = next(next_index_);
    if (!ready_entries_.empty()) ready_entries_.pop_front();
}

void DecidedEntryFeed::read() {
    is_reading_ = true;
    loader_.load(next_index_, prior(cache_.first()), cache_.delivered(), read_bytes_,
                 [this, generation = generation_](DecidedEntryLoader::Batch batch) {
                     if (generation != generation_) return;
                     is_reading_ = false;
                     read_error_ = std::move(batch.error);
                     for (DecidedEntry& decided : batch.entries)
                         ready_entries_.push_back(std::move(decided));
                 });
}

}  // namespace assent
