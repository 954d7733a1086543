#include "consensus/core/election/master_state.h"

#include <algorithm>
#include <utility>

#include "consensus/core/assert.h"
#include "consensus/core/context.h"
#include "consensus/core/membership/cluster_view.h"
#include "consensus/core/options.h"
#include "consensus/core/replication/outcome_tracker.h"
#include "consensus/core/storage/log.h"

namespace assent::core {

MasterState::MasterState(const Components& components)
    : options_(components.options), context_(components.context), log_(components.log),
      outcomes_(components.outcomes), view_(components.view) {}

bool MasterState::has_live_master() const {
    if (is_master_) return true;
    return master_ && view_.contains(master_) && context_.now_us() < master_expires_us();
}

int64_t MasterState::master_expires_us() const {
    const int64_t timeout_us = options_.master_timeout_us;
    if (!view_.transport().cpg_stalled) return last_master_contact_us_ + timeout_us;
    // CPG stalls when a host fails, so the silent master has most likely failed.
    const int64_t short_timeout_us = std::max(timeout_us / 2, 4 * options_.heartbeat_us);
    return last_master_contact_us_ + std::min(short_timeout_us, timeout_us);
}

bool MasterState::is_epoch_entry_stored() const {
    return outcomes_.stored_index() >= epoch_entry_index_;
}

bool MasterState::is_epoch_entry_confirmed() const {
    return outcomes_.confirm_index() >= epoch_entry_index_;
}

int64_t MasterState::tenure_us() const { return context_.elapsed_us(started_at_us_); }

DecidedIndexes MasterState::announced_indexes() const {
    // Announce nothing until the EPOCH entry is stored, because followers rely on an announced
    // stored index to cover everything that earlier masters stored (rules R6 and R15).
    if (!is_master_ || !is_epoch_entry_stored()) return {};
    return {outcomes_.confirm_index(), outcomes_.stored_index()};
}

void MasterState::record_master_contact() { last_master_contact_us_ = context_.now_us(); }

void MasterState::begin_mastership(std::vector<VoterId> electors,
                                   std::map<ArbiterId, ArbiterRecord> arbiter_votes) {
    ASSENT_PRECONDITION(!is_master_ && master_ == options_.node);
    is_master_ = true;
    started_at_us_ = context_.now_us();
    epoch_entry_index_ = next(log_.last_index());
    electors_ = std::move(electors);
    election_config_ = log_.config();
    arbiter_votes_ = std::move(arbiter_votes);
    unverified_votes_.clear();
}

}  // namespace assent::core
