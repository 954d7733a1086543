// Checks references to a point in a group's history that are kept outside the ledger, for example
// by a watching client or in a snapshot file. See HistoryPoint in client.proto.
#pragma once

#include <cstdint>

#include "daemon/group/core.h"
#include "proto/client.pb.h"

namespace assent {

enum class HistoryMatch : uint8_t {
    same,
    different,
    // The point is beyond the decided entries, and none of them contradicts it.
    undetermined,
};

pb::HistoryPoint history_point(const Core& core, const Position& position);
// Returns the point at `index`. If the ledger does not reach `index`, only the index is filled in.
pb::HistoryPoint history_point(const Core& core, Index index);
// Adds the current cluster's ID to a point at which a watch can resume.
pb::HistoryPoint with_cluster_id(const Core& core, pb::HistoryPoint point);

// Returns whether the ledger contains the entry at `point`, decided or not. Digests are considered
// equal if either of them is unknown.
bool ledger_contains(const Core& core, const pb::HistoryPoint& point);

// Returns the point of a snapshot that the local application has saved at `index`.
pb::HistoryPoint make_snapshot_point(const Core& core, Index index);

// Returns the ID of the cluster in which the entry at `index` was created.
ClusterId find_cluster_id(const Core& core, Index index);
// Returns the ID of the history in which the entry at `index` was created. The ID changes with each
// forced recovery, each bootstrap from a snapshot and each HISTORY or SKIP entry, at the same index
// on all nodes (rule R19).
ClusterId find_history_id(const Core& core, Index index);
// Does the same for the CONFIG entries and directives of any ledger that belongs to `cluster`.
ClusterId find_history_id(const std::vector<EntryPtr>& configs,
                          const std::vector<EntryPtr>& directives, Index index,
                          const ClusterId& cluster);
// Returns the ID of the history to which the next write will belong, as far as this node knows.
ClusterId find_current_history_id(const Core& core);

// Returns the steps of the write at `index` that stored SKIP entries name (rule R20). The step 0
// stands for the whole write.
std::vector<uint32_t> find_skipped_steps(const Core& core, Index index);
// Does the same for the directives of any ledger, which count up to the index `stored`.
std::vector<uint32_t> find_skipped_steps(const std::vector<EntryPtr>& directives, Index index,
                                         Index stored);
bool is_skipped(const Core& core, WriteStep target);
// Identifies the SKIP entries that follow `index` but affect the state at `index`. Returns 0 if
// there are none.
uint64_t compute_skip_digest(const Core& core, Index index);
// Returns whether the snapshot at `point` omits exactly the writes and steps that this ledger
// skips.
bool has_same_skips(const Core& core, const pb::HistoryPoint& point);

// Compares `point` with the entries up to `decided`, which never change.
HistoryMatch match_history(const Core& core, Index decided, const pb::HistoryPoint& point);

}  // namespace assent
