#include "consensus/core/ledger_outline.h"

#include <algorithm>

#include "consensus/core/digest.h"

namespace assent {

bool is_at_or_before(const EntryId& earlier, const EntryId& later) {
    return earlier.position.epoch == later.position.epoch &&
           digests_agree(earlier.epoch_digest, later.epoch_digest) &&
           earlier.position.index <= later.position.index;
}

bool LedgerOutline::contains(const EntryId& id) const {
    if (!id) return true;
    const Position& position = id.position;
    if (position.index > last.index) return false;
    if (position.index == last.index && !digests_agree(position.digest, last.digest)) return false;
    const auto run = std::find_if(runs.rbegin(), runs.rend(), [&](const EpochRun& candidate) {
        return candidate.first <= position.index;
    });
    return run != runs.rend() && run->epoch == position.epoch &&
           digests_agree(run->digest, id.epoch_digest);
}

bool LedgerOutline::lacks(const EntryId& id) const {
    const bool is_older_than_runs = !runs.empty() && id.position.epoch < runs.front().epoch &&
                                    id.position.index < runs.front().first;
    return !is_older_than_runs && !contains(id);
}

bool LedgerOutline::has_given_up(const EntryId& id) const {
    return std::any_of(lost.begin(), lost.end(),
                       [&id](const EntryId& last_lost) { return is_at_or_before(id, last_lost); });
}

}  // namespace assent
