// The part of AttachedHost that identifies a write which crashes the application, and that keeps
// the store consistent with SKIP entries (rule R20 in doc/internals/protocol.md).
#include <algorithm>

#include "base/failure.h"
#include "base/log.h"
#include "core/text.h"
#include "group/attached/attached.h"

namespace assent::attached {

namespace {

std::string describe_step(const ports::ApplicationStep& step) {
    std::string text = fmt::format("the confirmed write at index {}", step.position.index);
    if (step.position.step) text += fmt::format(", step {}", step.position.step);
    if (!step.name.empty()) text += fmt::format(" ({})", step.name);
    return text;
}

std::string describe_crash_count(unsigned count) {
    return "the application crashed " + (count == 1 ? "once" : fmt::format("{} times", count));
}

}  // namespace

// The page is untrusted, and may name a write that a previous session delivered.
std::optional<ports::ApplicationStep> AttachedHost::read_current_step() const {
    if (!progress_page_) return std::nullopt;
    ports::ApplicationStep step = progress_page_->read();
    const Index index = step.position.index;
    if (index <= session_->applied() || index > session_->last_write()) return std::nullopt;
    return step;
}

std::string AttachedHost::describe_current_step() const {
    const std::optional<ports::ApplicationStep> step = read_current_step();
    return step ? "; it is processing " + describe_step(*step) : "";
}

void AttachedHost::attribute_crash_to_write() {
    const std::optional<SocketSession::CurrentWrite> current = session_->current_write();
    if (!current) return;
    const std::optional<ports::ApplicationStep> step = read_current_step();
    const IndexRange& unapplied = current->unapplied;
    if (!step) crash_tracker_.record_suspected_prepares(current->highest_prepare_index);
    if (!step && !unapplied.is_empty()) crash_tracker_.record_suspected_writes(unapplied);
    if (step) {
        record_stop(*step);
    } else if (unapplied.is_empty()) {
        crash_tracker_.record_crash(current->entry, ports_.clock.raw_us());
        last_crash_description_ =
            fmt::format("{} while processing the write at index {}",
                        describe_crash_count(crash_tracker_.crash_count(current->entry)),
                        current->entry.index);
    } else if (unapplied.first == unapplied.last && session_->is_applying_isolated_write()) {
        record_stop({{unapplied.first}});
    } else {
        last_crash_description_ = fmt::format(
            "the application crashed before it had reported the confirmed writes at indexes {} to "
            "{} as applied; further crashes will identify the cause",
            unapplied.first, unapplied.last);
    }
    ASSENT_LOG(lifecycle_log_level(LOG_WARNING), "group {}: {}", group_, last_crash_description_);
}

void AttachedHost::record_stop(const ports::ApplicationStep& step) {
    last_stop_ = step.position;
    const Position entry =
        core_.position_at(last_stop_.index).value_or(Position{{}, last_stop_.index});
    crash_tracker_.record_crash(entry, ports_.clock.raw_us());
    last_crash_description_ = fmt::format(
        "{} while processing {}. If every replica stops there again after a restart, repair the "
        "program or run 'assentctl -g {} repair skip {}'. Otherwise, see 'A command stops every "
        "replica' in the runbook",
        describe_crash_count(crash_tracker_.crash_count(entry)), describe_step(step), group_,
        to_string(last_stop_));
}

bool AttachedHost::is_beyond_store(Index index) const {
    return index > max_store_index_ || (last_stop_.index && index >= last_stop_.index);
}

// If nothing is known about the store, only a replay into an empty store is certain to work.
bool AttachedHost::can_replay_up_to(Index index) const {
    const bool precedes_write = is_beyond_store(index) && !contains_invalid_entries(prior(index));
    const Index durable = session_ ? session_->durable() : last_durable_index_;
    return next(skip_gap(precedes_write ? durable : Index())) >= core_.first();
}

pb::WriteProgress::State AttachedHost::classify_write(Index index) const {
    if (!divergence_.empty() || is_store_invalid_ || needs_snapshot())
        return pb::WriteProgress::INVALID;
    const Index applied = session_ ? session_->applied() : last_durable_index_;
    if (index <= applied || index < core_.first()) return pb::WriteProgress::APPLIED;
    if (session_ && index <= std::max(max_store_index_, session_->last_write()))
        return pb::WriteProgress::IN_PROGRESS;
    // Clients may have seen the write's effects even if the application has lost them in a restart.
    return is_beyond_store(index) && index > max_applied_index_
               ? pb::WriteProgress::NOT_APPLIED
               : pb::WriteProgress::POSSIBLY_APPLIED;
}

pb::WriteProgress AttachedHost::report_write_progress(Index index) const {
    pb::WriteProgress progress;
    progress.set_state(classify_write(index));
    progress.set_can_replay(can_replay_up_to(index));
    progress.set_stop_index(last_stop_.index.value);
    progress.set_stop_step(last_stop_.step);
    return progress;
}

// A SKIP entry that has taken effect can disappear in a forced recovery or a rollback.
void AttachedHost::track_skip_entries() {
    if (core_.directives() == known_directives_) return;
    const std::vector<EntryPtr> current = core_.directives();
    const std::vector<EntryPtr> previous = std::exchange(known_directives_, current);
    const auto handle_missing = [this](const auto& entries, const auto& others) {
        for (const EntryPtr& entry : entries) {
            if (entry->kind == EntryKind::skip &&
                !std::ranges::count(others, entry->digest, &Entry::digest))
                handle_skip_change(entry->skip.index);
        }
    };
    handle_missing(current, previous);
    handle_missing(previous, current);
}

// The store's next Attach request shows whether the store really contains the write.
void AttachedHost::handle_skip_change(Index target) {
    if (last_stop_.index == target) last_crash_description_.clear();
    if (snapshots_.pending_restore())
        snapshots_.abort_transfer(pb::BUSY, "an operator has just skipped a write; try again");
    const Index last_received =
        std::max(max_store_index_, session_ ? session_->last_write() : Index());
    if (last_received < target && !snapshots_.is_loading()) return;
    const bool is_recorded = invalidate_store_from(target);
    disconnect(fmt::format("a skip has changed the effect of the write at index {}. A store that "
                           "has passed this write will be replaced with another node's state",
                           target),
               pb::BUSY);
    if (!is_recorded) {
        throw Failure(fmt::format(
            "group {}: cannot record that the application's store is invalid from index {}. Free "
            "some space on the ledger's disk, and restart assentd",
            group_, target));
    }
    if (max_applied_index_ < target) return;
    results_.clear();
    result_bytes_ = 0;
    results_known_after_ = max_applied_index_;
}

}  // namespace assent::attached
