// A summary of the decided entries that compaction removes (rule R11), comparable to the metadata
// of a Raft snapshot. Each node creates its own compaction points. A compacted ledger starts with
// one, and a follower that is too far behind receives one from another node.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <memory>
#include <vector>

#include "consensus/core/clients.h"
#include "consensus/core/types.h"

namespace assent {

// The maximum number of entries of each kind of directive that a compaction point keeps.
constexpr size_t kMaxDirectivesPerKind = 1'024;
// The maximum number of epochs that a compaction point lists individually.
constexpr size_t kMaxRunsInPoint = 16'384;

struct CompactionPoint {
    // The last entry that the compaction point covers.
    Position position;
    // The last CANCEL entry that applies to a covered entry, or `position` if that is later.
    Position last_cancel;
    std::vector<EpochRun> runs;  // oldest first
    // The first CONFIG entry of each cluster and the last two CONFIG entries up to `position`,
    // oldest first.
    std::vector<EntryPtr> configs;
    ClientRecords clients;
    // The HISTORY and SKIP entries up to `position`, oldest first. An application needs them when
    // it replays entries that the ledger still retains below the compaction point.
    std::vector<EntryPtr> directives{};
    // The fencing number of the entry at `position`.
    uint64_t fencing_number = 0;
    // The last MEMBERS entry up to `position`, or null if there is none.
    EntryPtr members{};
    // The highest application version in the stamp of a confirmed write up to `position`.
    uint32_t max_stamped_version = 0;
};

// Compaction points are immutable and can be shared across threads.
using CompactionPointPtr = std::shared_ptr<const CompactionPoint>;

}  // namespace assent
