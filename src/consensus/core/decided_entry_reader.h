// Derives the outcomes of entries from the ledger alone (rule R7). It is used during recovery and
// when an application is catching up.
//
// The first entry of each batch records an announcement, which consists of the master's confirm
// index and stored index. A ledger that contains this entry matches that master's ledger up to the
// entry (rule R3). Therefore, if an entry at or below the confirm index was cancelled, its CANCEL
// entry is at or below the stored index.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <deque>
#include <map>
#include <vector>

#include "consensus/core/types.h"

namespace assent {

class DecidedEntryReader {
  public:
    // Creates a reader that returns the decided entries after index `after`.
    explicit DecidedEntryReader(Index after) : decided_index_(after) {}

    // Adds the next ledger entry. For an entry at or below decided_index(), only its announcement
    // is used.
    void add(const EntryPtr& entry);
    // Records confirm and stored indexes that did not come from a ledger entry. They take effect
    // once all entries up to that stored index have been added.
    void announce(const DecidedIndexes& announcement);
    // Returns the entries that were decided since the last call, in index order.
    std::vector<DecidedEntry> take_decided();

    // Returns the index up to which all entries are decided.
    Index decided_index() const { return decided_index_; }
    // Returns the entries that are not decided yet, in index order.
    const std::deque<EntryPtr>& undecided() const { return undecided_; }

  private:
    void apply_announcement(const DecidedIndexes& announcement);

    Index decided_index_;
    Index last_read_index_;
    DecidedIndexes pending_announcement_;
    std::deque<EntryPtr> undecided_;
    // The pending CANCEL entries, keyed by the index that they cancel.
    std::map<Index, EntryPtr> cancels_;
    std::vector<DecidedEntry> decided_entries_;
};

}  // namespace assent
