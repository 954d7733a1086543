#include "consensus/core/recovered_ledger.h"

#include <algorithm>

#include "consensus/core/assert.h"
#include "consensus/core/storage/log.h"

namespace assent {

RecoveredLedger::RecoveredLedger(const Options& options, const NodeState& node_state,
                                 Index accepted_index, CompactionPointPtr point)
    : state(node_state), accepted_index(accepted_index),
      clients(options.max_clients, options.max_outcomes), compaction_point(std::move(point)),
      reader_(compaction_point ? compaction_point->position.index : Index()) {
    if (!compaction_point) return;
    last = compaction_point->position;
    runs = compaction_point->runs;
    configs = compaction_point->configs;
    directives = compaction_point->directives;
    members = compaction_point->members;
    max_stamped_version = compaction_point->max_stamped_version;
    decided_fencing_number = compaction_point->fencing_number;
    digests = {last.digest};
    last_cancel_ = compaction_point->last_cancel.index;
    clients.restore(compaction_point->clients);
}

void RecoveredLedger::add(const EntryPtr& entry) {
    ASSENT_ASSERT(entry->index == next(last.index));
    last = entry->position();
    if (runs.empty() || runs.back().epoch != entry->epoch)
        runs.push_back({entry->epoch, entry->index, entry->digest});
    if (entry->kind == EntryKind::config) configs.push_back(entry);
    if (is_directive(entry->kind)) directives.push_back(entry);
    reader_.add(entry);
    consume_decided_entries();
}

// Every CANCEL in the ledger that targets an applied entry has taken effect, because a master
// cancels only entries that were never confirmed (rule R7).
void RecoveredLedger::mark_applied(Index index) {
    if (index <= reader_.decided_index() || index > last.index) return;
    Index stored = index;
    for (const EntryPtr& entry : reader_.undecided()) {
        if (entry->kind == EntryKind::cancel && entry->cancel.index && entry->cancel.index <= index)
            stored = std::max(stored, entry->index);
    }
    reader_.announce({index, stored});
    consume_decided_entries();
}

DecidedIndexes RecoveredLedger::decided() const {
    return {reader_.decided_index(), std::max(last_cancel_, reader_.decided_index())};
}

void RecoveredLedger::consume_decided_entries() {
    for (const DecidedEntry& decided_entry : reader_.take_decided()) {
        clients.record_decided(decided_entry);
        if (decided_entry.entry->kind == EntryKind::members) members = decided_entry.entry;
        max_stamped_version = std::max(max_stamped_version, stamped_version(decided_entry));
        if (decided_entry.cancel)
            last_cancel_ = std::max(last_cancel_, decided_entry.cancel->index);
        decided_fencing_number = decided_entry.entry->fencing_number;
        decided_bytes += accounted_bytes(*decided_entry.entry);
        digests.push_back(decided_entry.entry->digest);
        if (digests.size() > core::Log::kMaxReleasedDigests) digests.pop_front();
    }
}

}  // namespace assent
