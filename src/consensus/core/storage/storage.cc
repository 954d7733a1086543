#include "consensus/core/storage/storage.h"

#include <algorithm>
#include <utility>

#include "consensus/core/assert.h"
#include "consensus/core/context.h"
#include "consensus/core/digest.h"
#include "consensus/core/election/master_state.h"
#include "consensus/core/options.h"
#include "consensus/core/replication/follower.h"
#include "consensus/core/replication/local_application.h"
#include "consensus/core/replication/outcome_tracker.h"
#include "consensus/core/status/stale_flags.h"
#include "consensus/core/storage/durability.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/storage/log.h"
#include "consensus/core/trust/ledger_trust.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

Storage::Storage(const Components& components, Index accepted_index)
    : options_(components.options), context_(components.context), follower_(components.follower),
      trust_(components.trust), master_state_(components.master_state), update_(components.update),
      log_(components.log), durability_(components.durability), hard_state_(components.hard_state),
      outcomes_(components.outcomes), application_(components.application),
      stale_(components.stale), saved_accepted_index_(accepted_index) {}

Index Storage::matched_index() const {
    return master_state_.is_master() ? log_.last_index() : follower_.matched_index();
}

// An unsynced entry would be lost in a power failure (rule R4), and an unmatched entry may differ
// from the master's entry at the same index (rule R5). Neither may count as a replica.
Index Storage::matched_durable_index() const {
    return std::min(durability_.durable_index(), matched_index());
}

// The acceptance itself must be durable, because a later master concludes that a write was never
// confirmed if enough voters report it as durable but not accepted (rules R5 and R7).
Index Storage::matched_accepted_index() const {
    return std::min(durability_.accepted_index(), matched_durable_index());
}

// A small table with unchanged members records acknowledgements or discards a backlog (rule R30).
// Such entries free space, and they stop when the subscribers have caught up.
bool Storage::has_space_for(const Entry& entry) const {
    constexpr size_t kMaxTableBytes = 64 << 10;
    if (disk_space_ != DiskSpace::exhausted || !is_for_application(entry.kind)) return true;
    const EntryPtr& previous = outcomes_.latest_members();
    return entry.kind == EntryKind::members && entry.data.size() <= kMaxTableBytes && previous &&
           *entry.member_ids == *previous->member_ids;
}

void Storage::start() { stamp_clock_.restart(context_.now_us()); }

void Storage::append(const EntryPtr& entry) {
    ASSENT_PRECONDITION(entry->epoch <= hard_state_.ballot());
    log_.append(entry);
    if (entry->stamp) stamp_clock_.record_append(entry->epoch, context_.now_us());
    appended_entries_.push_back(entry);
    outcomes_.track_entry(entry);
    if (entry->kind == EntryKind::cancel) report_invalidated_cancel_target(entry->cancel.index);
    // The indexes recorded in an entry are valid here, because this ledger now equals the ledger
    // of the entry's master up to that entry (rule R7).
    if (entry->announced.confirm) outcomes_.advance(entry->announced);
    if (entry->kind == EntryKind::config) {
        update_.log("CONFIG at {}: {} voters", entry->position(), entry->config->voters.size());
    } else if (entry->kind == EntryKind::history) {
        update_.log("HISTORY at {}: a new history starts, whose fencing numbers start at {}",
                    entry->position(), entry->fencing_number);
    } else if (entry->kind == EntryKind::skip) {
        update_.log("SKIP at {}: an operator has told all applications to skip {}",
                    entry->position(), to_string(entry->skip));
    }
    if (!options_.auto_accept && entry->kind == EntryKind::write) update_.add_prepare(entry);
}

void Storage::append_own_entry(const std::shared_ptr<Entry>& entry) {
    entry->fencing_number = std::max(entry->fencing_number, log_.last_fencing_number() + 1);
    entry->digest = compute_digest(log_.last().digest, *entry);
    append(entry);
}

void Storage::append_config(Epoch epoch, Config&& config, DecidedIndexes announced,
                            uint64_t fencing_number) {
    auto entry = std::make_shared<Entry>();
    entry->index = next(log_.last_index());
    entry->epoch = epoch;
    entry->kind = EntryKind::config;
    entry->config = std::make_shared<Config>(std::move(config));
    entry->announced = announced;
    entry->fencing_number = fencing_number;
    append_own_entry(entry);
}

void Storage::truncate_from(Index from, const LogText& cause) {
    ASSENT_ASSERT(from > outcomes_.confirm_index());
    update_.log("truncated the ledger from index {} (last entry was {}): {}", from, log_.last(),
                cause);
    // Peers and arbiters may still remember the entries that are removed here. Record their highest
    // epoch so that LedgerTrust does not mistake this truncation for a rollback.
    highest_truncated_epoch_ = std::max(highest_truncated_epoch_, log_.last().epoch);
    // After a rollback, the application may already have received outcomes for these entries from
    // an earlier incarnation. Report the first index whose outcome may now change. Removing a
    // CANCEL entry also affects the write that it cancelled, which may precede `from`.
    for (Index index = from; index <= log_.last_index(); index = next(index)) {
        const Entry& entry = *log_.entry(index);
        if (entry.kind == EntryKind::cancel) report_invalidated_cancel_target(entry.cancel.index);
    }
    report_invalidated_outcomes(from);
    // The outcome tracker reads the entries, so it must be notified before they are removed.
    outcomes_.truncate_from(from);
    log_.truncate_from(from);
    durability_.truncate_from(from);
    application_.truncate_from(from);

    while (!appended_entries_.empty() && appended_entries_.back()->index >= from)
        appended_entries_.pop_back();
    if (!truncated_from_ || from < truncated_from_) truncated_from_ = from;
    saved_accepted_index_ = std::min(saved_accepted_index_, prior(from));
}

void Storage::report_invalidated_outcomes(Index from) {
    if (from > outcomes_.delivered_index()) update_.report_outcomes_invalidated_from(from);
}

void Storage::report_invalidated_cancel_target(Index target) {
    // An earlier process cannot have delivered an entry that was appended after this one started.
    if (target <= trust_.last_index_at_start()) report_invalidated_outcomes(target);
}

void Storage::save_compaction_point(const CompactionPointPtr& point) {
    ASSENT_PRECONDITION(point->position.index <= outcomes_.delivered_index());
    new_compaction_point_ = point;
}

void Storage::reset_to(const CompactionPointPtr& point) {
    appended_entries_.clear();
    truncated_from_ = saved_accepted_index_ = Index();
    new_compaction_point_ = point;
    was_ledger_reset_ = true;
    durability_.truncate_from(Index(1));
    stamp_clock_.restart(context_.now_us());
    log_ = Log();
    log_.restore(point->position, point->runs, point->configs, {}, point->position.index,
                 {point->position.digest}, point->directives, point->fencing_number);
}

void Storage::release_entries(Index upto) { log_.release(upto); }

void Storage::issue_persist() {
    const Index accepted_index = application_.accepted_index();
    const bool accepted_index_changed = accepted_index != saved_accepted_index_;
    const bool ledger_changed =
        !appended_entries_.empty() || truncated_from_ || new_compaction_point_;
    if (!hard_state_.is_dirty() && !ledger_changed && !accepted_index_changed) return;

    Persist persist;
    persist.seq = durability_.issue(log_.last_index(), accepted_index, context_.now_us());
    if (hard_state_.is_dirty()) {
        persist.state = hard_state_.state();
        hard_state_.mark_saved(persist.seq);
    }
    persist.truncate_from = std::exchange(truncated_from_, Index());
    persist.compaction_point = std::exchange(new_compaction_point_, nullptr);
    persist.resets_ledger = std::exchange(was_ledger_reset_, false);
    persist.append.swap(appended_entries_);
    if (accepted_index_changed) persist.accepted_index = accepted_index;
    saved_accepted_index_ = accepted_index;
    update_.set_persist(std::move(persist));
}

void Storage::complete_persist(PersistSeq seq) {
    ASSENT_ASSERT(seq <= durability_.last_issued());
    durability_.complete(seq, context_.now_us());
}

void Storage::handle_disk_space(DiskSpace space) {
    if (space == disk_space_) return;
    disk_space_ = space;
    stale_.invalidate_status();
    stale_.invalidate_availability();
    switch (space) {
        case DiskSpace::sufficient: update_.log("the ledger has disk space again"); break;
        case DiskSpace::low:
            update_.log(
                "the ledger is low on disk space: completing in-flight writes and refusing new "
                "ones");
            break;
        case DiskSpace::exhausted:
            update_.log(
                "the ledger is out of disk space: refusing writes until space is available");
            break;
    }
}

}  // namespace assent::core
