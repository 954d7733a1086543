#include "consensus/core/replication/local_application.h"

#include <algorithm>

#include "consensus/core/assert.h"
#include "consensus/core/context.h"
#include "consensus/core/options.h"
#include "consensus/core/replication/outcome_tracker.h"
#include "consensus/core/status/stale_flags.h"
#include "consensus/core/storage/log.h"
#include "consensus/core/storage/storage.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

LocalApplication::LocalApplication(const Components& components, Index accepted_index)
    : options_(components.options), context_(components.context), log_(components.log),
      storage_(components.storage), update_(components.update), outcomes_(components.outcomes),
      stale_(components.stale), accepted_index_(accepted_index) {}

bool LocalApplication::is_accepting_implicitly() const {
    return options_.auto_accept && is_responsive() && !needs_snapshot() &&
           outcomes_.unapplied_bytes() <= options_.max_unapplied_bytes;
}

std::vector<Rejection> LocalApplication::reportable_rejections() const {
    std::vector<Rejection> rejections;
    for (const auto& [index, message] : prepare_log_.rejected()) {
        // Report only durable, matched entries, because the master uses a rejection as evidence
        // that its own entry at that index was never confirmed (rule R7).
        if (index > storage_.matched_durable_index() || rejections.size() >= kMaxRejections) break;
        if (index > storage_.matched_accepted_index()) rejections.push_back({index, message});
    }
    return rejections;
}

void LocalApplication::handle_state_change(AppState state) {
    if (is_responsive() != can_accept_writes(state)) {
        const char* change = can_accept_writes(state)
                                 ? "responding again"
                                 : "not responding: this node has stopped accepting writes";
        // The code that hosts the application already logs when it attaches or detaches.
        if (state == AppState::absent || state_ == AppState::absent) {
            update_.log_debug("the application is {}", change);
        } else {
            update_.log("the application is {}", change);
        }
    }
    if (state_ == state) return;
    state_ = state;
    stale_.invalidate_status();
    stale_.invalidate_availability();
}

void LocalApplication::handle_snapshot_progress(const LoadProgress& progress) {
    if (snapshot_progress_ != progress) stale_.invalidate_status();
    snapshot_progress_ = progress;
}

void LocalApplication::handle_prepare_results(const event::PrepareResults& results) {
    // Ignore responses at or below the accepted index, because a master may already have counted
    // the acceptance, which therefore cannot be retracted (rule R5).
    const auto is_result_needed = [this](Index index) {
        return index > std::max(outcomes_.delivered_index(), accepted_index_) &&
               index <= log_.last_index();
    };
    for (Index index : results.accepted) {
        if (is_result_needed(index)) prepare_log_.accept(index);
    }
    update_rejection_streak(!results.accepted.empty(), results.rejected.size());
    for (const Rejection& rejection : results.rejected) {
        if (!is_result_needed(rejection.index)) continue;
        update_.log_debug("the application rejected the write at index {}: {}", rejection.index,
                          rejection.reason);
        prepare_log_.reject(rejection);
        if (retry_at_us_ == kNever) retry_at_us_ = context_.now_us() + options_.master_timeout_us;
    }
}

void LocalApplication::update_rejection_streak(bool has_accepted, size_t rejections) {
    constexpr size_t kRejectingThreshold = 16;
    constexpr int64_t kStreakExpiryUs = 60'000'000;
    if (rejections) last_rejection_us_ = context_.now_us();
    const bool has_expired = context_.elapsed_us(last_rejection_us_) >= kStreakExpiryUs;
    rejection_streak_ = has_accepted || has_expired ? 0 : rejection_streak_ + rejections;
    const AppState state =
        rejection_streak_ >= kRejectingThreshold ? AppState::rejecting : AppState::healthy;
    if (!is_responsive() || state_ == state) return;
    state_ = state;
    stale_.invalidate_status();
}

void LocalApplication::expire_rejection_streak() {
    if (rejection_streak_) update_rejection_streak(false, 0);
}

void LocalApplication::handle_attached(const event::ApplicationAttached& attached) {
    ASSENT_ASSERT(attached.applied <= outcomes_.delivered_index());
    ++attach_count_;
    applied_index_ = attached.applied;
    if (attached.first) compacted_index_ = std::max(compacted_index_, prior(attached.first));
    outcomes_.record_applied(applied_index_);
    prepare_log_.clear();
    retry_at_us_ = kNever;
    if (options_.auto_accept) return;
    // Include the writes that are already accepted. Their acceptance remains valid, but the
    // application may need them in order to judge the writes that follow.
    for (Index index = next(outcomes_.delivered_index()); index <= log_.last_index();
         index = next(index)) {
        const EntryPtr entry = log_.entry(index);
        if (entry->kind == EntryKind::write) update_.add_prepare(entry);
    }
}

void LocalApplication::handle_applied(Index upto) {
    ASSENT_ASSERT(upto <= outcomes_.delivered_index());
    applied_index_ = std::max(applied_index_, upto);
    outcomes_.record_applied(applied_index_);
}

void LocalApplication::advance_accepted_index() {
    // A node that is waiting for a snapshot accepts nothing, because it does not have the complete
    // data. If it counted towards a quorum, losing one other disk could lose confirmed writes.
    if (needs_snapshot()) return;
    if (is_accepting_implicitly()) {
        accepted_index_ = log_.last_index();
        return;
    }
    // An entry that was delivered without being accepted on this node counts as accepted once it
    // has been applied. Until then, the accepted index cannot advance past it.
    accepted_index_ = std::max(accepted_index_, applied_index_);
    while (accepted_index_ >= outcomes_.delivered_index() && accepted_index_ < log_.last_index()) {
        const Index index = next(accepted_index_);
        const bool is_cancelled = index <= outcomes_.confirm_index() &&
                                  outcomes_.find_stored_cancel(index, outcomes_.stored_index());
        const bool needs_acceptance = log_.entry(index)->kind == EntryKind::write && !is_cancelled;
        if (needs_acceptance && !prepare_log_.is_accepted(index)) break;
        accepted_index_ = index;
    }
    prepare_log_.forget_accepted(accepted_index_);
    prepare_log_.forget_rejected(std::max(accepted_index_, outcomes_.confirm_index()));
}

void LocalApplication::retry_rejected_entries() {
    if (context_.now_us() < retry_at_us_) return;
    retry_at_us_ = rejected().empty() ? kNever : context_.now_us() + options_.master_timeout_us;
    for (const auto& [index, message] : rejected()) {
        if (const EntryPtr entry = log_.entry(index)) update_.add_prepare(entry);
    }
}

// A response applies to one particular entry, so it must not carry over to a different entry that
// later takes the same index (rule R5).
void LocalApplication::truncate_from(Index from) {
    ASSENT_PRECONDITION(from > outcomes_.delivered_index());
    accepted_index_ = std::min(accepted_index_, prior(from));
    prepare_log_.truncate_from(from);
    update_.withdraw_prepares_from(from);
}

void LocalApplication::reset_to(Index index) {
    prepare_log_.clear();
    accepted_index_ = compacted_index_ = index;
}

}  // namespace assent::core
