#include "consensus/core/decided_entry_reader.h"

#include <algorithm>
#include <utility>

#include "consensus/core/assert.h"

namespace assent {

void DecidedEntryReader::add(const EntryPtr& entry) {
    ASSENT_ASSERT(!last_read_index_ || entry->index == next(last_read_index_));
    last_read_index_ = entry->index;
    if (entry->announced.confirm) apply_announcement(entry->announced);
    if (entry->index > decided_index_) undecided_.push_back(entry);
    if (entry->kind == EntryKind::cancel && entry->cancel.index > decided_index_) {
        cancels_.try_emplace(entry->cancel.index, entry);
    }
    if (pending_announcement_.confirm && pending_announcement_.stored <= last_read_index_)
        apply_announcement(std::exchange(pending_announcement_, DecidedIndexes()));
}

void DecidedEntryReader::announce(const DecidedIndexes& announcement) {
    if (announcement.stored <= last_read_index_) {
        apply_announcement(announcement);
    } else {
        pending_announcement_ = std::max(pending_announcement_, announcement);
    }
}

void DecidedEntryReader::apply_announcement(const DecidedIndexes& announcement) {
    while (!undecided_.empty() && undecided_.front()->index <= announcement.confirm) {
        EntryPtr entry = std::move(undecided_.front());
        undecided_.pop_front();
        decided_index_ = entry->index;
        DecidedEntry decided_entry{entry, nullptr};
        auto cancel = cancels_.find(entry->index);
        if (cancel != cancels_.end()) {
            if (cancel->second->index <= announcement.stored) decided_entry.cancel = cancel->second;
            cancels_.erase(cancel);
        }
        decided_entries_.push_back(std::move(decided_entry));
    }
}

std::vector<DecidedEntry> DecidedEntryReader::take_decided() {
    return std::exchange(decided_entries_, {});
}

}  // namespace assent
