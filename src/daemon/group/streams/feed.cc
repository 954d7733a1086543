#include "daemon/group/streams/feed.h"

#include <algorithm>
#include <iterator>

namespace assent {

void DecidedEntryFeed::restart(Index next) {
    next_index_ = next;
    buffer_.clear();
    ticket_.reset();
    reader_->abandon_unwanted_read();
    retry();
}

DecidedEntryFeed::Range DecidedEntryFeed::peek(uint64_t max_read_bytes) {
    if (!buffer_.empty()) return {buffer_.begin(), buffer_.end()};
    if (is_caught_up()) return {};
    if (next_index_ >= cache_.first()) return {cache_.at(next_index_), cache_.end()};
    if (!ticket_ && last_read_) {
        const uint64_t bytes = std::min(options_.read_bytes, max_read_bytes);
        ticket_ = reader_->enqueue([this, bytes] { read(bytes); });
    }
    return {};
}

const DecidedEntry* DecidedEntryFeed::front() {
    const Range entries = peek();
    return entries.empty() ? nullptr : &*entries.begin;
}

void DecidedEntryFeed::pop(size_t count) {
    next_index_ = Index(next_index_.value + count);
    for (; count && !buffer_.empty(); --count) buffer_.pop_front();
}

void DecidedEntryFeed::read(uint64_t bytes) {
    DecidedIndexes delivered = cache_.delivered();
    if (options_.last_possible_cancel) delivered.stored = options_.last_possible_cancel();
    // The callback has its own copy of `on_read`, because that function may destroy the feed.
    const auto finish = [this, on_read = options_.on_read](DecidedEntryLoader::Batch batch) {
        ticket_.reset();
        if (batch) {
            std::ranges::move(*batch, std::back_inserter(buffer_));
        } else {
            last_read_ = Error{batch.error()};
        }
        if (on_read) on_read();
    };
    reader_->loader().load(next_index_, prior(cache_.first()), delivered, bytes,
                           reader_->complete(finish));
}

}  // namespace assent
