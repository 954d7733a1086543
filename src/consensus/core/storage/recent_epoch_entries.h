// The newest EPOCH entries of a ledger, which a master needs when it closes its epoch (rule R26).
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <vector>

#include "consensus/core/arbiters/arbiter_record.h"
#include "consensus/core/types.h"

namespace assent::core {

class RecentEpochEntries {
  public:
    // Returns the entries, oldest first.
    const std::vector<EntryPtr>& all() const { return entries_; }

    // Remembers a new last entry of the ledger if it is an EPOCH entry.
    void track(const EntryPtr& entry) {
        if (entry->kind != EntryKind::epoch) return;
        if (entries_.size() == EpochEnd::kMaxFinalEntries) entries_.erase(entries_.begin());
        entries_.push_back(entry);
    }
    // Forgets the entries from index `from` onwards.
    void truncate_from(Index from) {
        while (!entries_.empty() && entries_.back()->index >= from) entries_.pop_back();
    }

  private:
    std::vector<EntryPtr> entries_;
};

}  // namespace assent::core
