// A short description of a ledger, from which another host can decide whether that ledger contains
// a confirmed entry (rule R24 in doc/internals/protocol.md).
#pragma once

#include "consensus/core/types.h"

namespace assent {

constexpr size_t kMaxOutlineRuns = 16;
constexpr size_t kMaxOutlineLosses = 16;

// Returns whether `earlier` is `later` or precedes it in the same epoch of the same history.
bool is_at_or_before(const EntryId& earlier, const EntryId& later);

struct LedgerOutline {
    Position last;
    // The newest epochs, oldest first, at most kMaxOutlineRuns.
    std::vector<EpochRun> runs;
    // The confirmed entries that the ledger's owner has given up, at most kMaxOutlineLosses.
    std::vector<EntryId> lost;

    // Return whether the ledger certainly has, or certainly does not have, the entry `id`. Both are
    // false for an entry that is older than the listed epochs.
    bool contains(const EntryId& id) const;
    bool lacks(const EntryId& id) const;
    // Returns whether `lost` includes the entry `id`.
    bool has_given_up(const EntryId& id) const;
    // Returns whether the ledger lacks the confirmed entry `id` and has not given it up.
    bool is_behind(const EntryId& id) const { return lacks(id) && !has_given_up(id); }

    bool operator==(const LedgerOutline&) const = default;
};

}  // namespace assent
