// A run is a sequence of consecutive entries that are allocated, encoded, checksummed and stored
// together. The writes of one proposal form runs, whichever clients have sent them. A lone write,
// like an entry of any other kind, is a run of one. Each write keeps its own index, because the
// index identifies its outcome, its version and its fencing number.
#pragma once

#include <span>

#include "consensus/core/assert.h"
#include "consensus/core/types.h"

namespace assent {

using EntrySpan = std::span<const EntryPtr>;

// These limits bound the data that one damaged page invalidates, or that one pointer keeps alive.
constexpr size_t kMaxRunEntries = 64;
constexpr size_t kMaxRunWriteBytes = 1024;

// Returns whether `entry` may follow `previous` in a run. A node may end a run earlier. The result
// depends only on the two entries, so that the longest possible runs never need more space than
// any other division. The repair of a ledger in place relies on that (rule R25).
inline bool continues_run(const Entry& previous, const Entry& entry) {
    const auto is_small_write = [](const Entry& e) {
        return e.kind == EntryKind::write && e.data.size() <= kMaxRunWriteBytes;
    };
    return is_small_write(previous) && is_small_write(entry) && entry.epoch == previous.epoch &&
           entry.index == next(previous.index) && entry.index.value % kMaxRunEntries != 0 &&
           entry.fencing_number == previous.fencing_number + 1 &&
           entry.announced == DecidedIndexes();
}

// Removes the longest possible run from the front of `entries`, which must not be empty, and
// returns that run.
inline EntrySpan take_run(EntrySpan& entries) {
    size_t count = 1;
    while (count < entries.size() && continues_run(*entries[count - 1], *entries[count])) ++count;
    const EntrySpan run = entries.first(count);
    entries = entries.subspan(count);
    return run;
}

// Creates entries in one block of memory, which is freed with the last pointer to any of them.
class RunAllocator {
  public:
    RunAllocator() = default;
    explicit RunAllocator(size_t capacity) : entries_(std::make_shared<std::vector<Entry>>()) {
        entries_->reserve(capacity);
    }

    bool is_full() const { return !entries_ || entries_->size() == entries_->capacity(); }
    std::shared_ptr<Entry> make_entry() {
        ASSENT_ASSERT(!is_full());
        return {entries_, &entries_->emplace_back()};
    }

  private:
    std::shared_ptr<std::vector<Entry>> entries_;
};

}  // namespace assent
