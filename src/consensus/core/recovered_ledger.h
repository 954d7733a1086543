// Collects the state that a replica needs at startup. The caller adds the ledger's entries in
// order. Only undecided entries are retained, so the ledger may be larger than the available
// memory.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include "consensus/core/compaction_point.h"
#include "consensus/core/decided_entry_reader.h"
#include "consensus/core/options.h"
#include "consensus/core/types.h"

namespace assent {

class RecoveredLedger {
  public:
    // `compaction_point` is the newest one in the ledger, or null if the ledger starts at index 1.
    RecoveredLedger(const Options& options, const NodeState& state, Index accepted_index,
                    CompactionPointPtr compaction_point = nullptr);
    // Adds the next entry. Entries must be consecutive and start after the compaction point.
    void add(const EntryPtr& entry);
    // Marks the entries up to `index` as decided, because the application has durably applied them.
    // Call this after adding all entries. A decision reaches the ledger only with the next batch,
    // so without this call an applied entry could look undecided and be truncated.
    void mark_applied(Index index);
    // Returns how far the ledger was decided when the previous process stopped.
    // - `confirm` is the last entry whose outcome is known. The replica resumes delivery after it.
    //   The application may be behind this index, or ahead of it if it has loaded a snapshot.
    // - `stored` is at least `confirm`, and is at least the index of every CANCEL entry that
    //   cancelled an entry up to `confirm`. It can lie beyond the end of the ledger if the
    //   compaction point was received from another node.
    DecidedIndexes decided() const;
    // Returns the entries after decided().confirm, in index order.
    std::vector<EntryPtr> undecided_entries() const {
        return {reader_.undecided().begin(), reader_.undecided().end()};
    }

    NodeState state;
    Index accepted_index;
    Position last;
    std::vector<EpochRun> runs;     // oldest first
    std::vector<EntryPtr> configs;  // every CONFIG entry, oldest first
    ClientTable clients;            // the client table at decided().confirm
    CompactionPointPtr compaction_point;
    // The HISTORY and SKIP entries, oldest first.
    std::vector<EntryPtr> directives;
    // The last MEMBERS entry up to decided().confirm, or null.
    EntryPtr members;
    // The highest stamped_version() up to decided().confirm.
    uint32_t max_stamped_version = 0;
    // The fencing number of the entry at decided().confirm.
    uint64_t decided_fencing_number = 0;
    // The digests of the most recent decided entries.
    std::deque<uint64_t> digests;
    // The size of the decided entries after the compaction point.
    uint64_t decided_bytes = 0;

  private:
    void consume_decided_entries();
    DecidedEntryReader reader_;
    Index last_cancel_;
};

}  // namespace assent
