#include "consensus/core/trust/ledger_trust.h"

#include "consensus/core/context.h"
#include "consensus/core/options.h"
#include "consensus/core/replication/outcome_tracker.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

LedgerTrust::LedgerTrust(const Components& components, const RecoveredLedger& recovered)
    : options_(components.options), context_(components.context), log_(components.log),
      durability_(components.durability), storage_(components.storage),
      compaction_(components.compaction), follower_(components.follower),
      outcomes_(components.outcomes), master_state_(components.master_state),
      view_(components.view), peers_(components.peers), arbiters_(components.arbiters),
      update_(components.update), hard_state_(components.hard_state), stale_(components.stale),
      log_at_start_(recovered.last, recovered.runs), ballot_at_start_(recovered.state.ballot),
      accepted_index_at_start_(recovered.accepted_index) {}

LogText LedgerTrust::find_objection(const VoteRequest& request) const {
    if (!is_most_recent_of_all(request.last))
        return {"this ledger was rolled back and must catch up first"};
    if (!list_nodes_ahead_of(request.last).empty())
        return {"this node has booted, and another voter has a more recent ledger"};
    if (!has_confirmed_entries(request.outline))
        return {"the candidate's ledger lacks a confirmed entry"};
    return {};
}

bool LedgerTrust::can_campaign() const {
    return is_most_recent_of_all(log_.last()) && list_nodes_ahead_of(log_.last()).empty() &&
           !missing();
}

void LedgerTrust::describe_ledger(Status& status) const {
    status.outline = make_outline_with_losses(outcomes_.stored_index());
    status.confirmed = confirmed();
    status.disputed = comparison_.disputed_entry;
    status.replaced_incarnation = replaced_incarnation_;
}

void LedgerTrust::start() {
    arbiter_deadline_us_ = context_.now_us() + kResponseTimeoutUs;
    add_evidence({.entry = hard_state_.state().known_confirmed});
    const Index contested = hard_state_.state().contested_index;
    if (contested && contested <= log_.last_index()) {
        add_evidence({.entry = find_last_write(contested)});
    } else {
        last_shared_ = log_.last();
    }
}

Verdict LedgerTrust::handle_status(const Header& header, const Status& status) {
    collect_evidence(header, status);
    if (status.ledger_empty) unmatched_confirmed_positions_.erase({header.from, header.ledger});
    return check_observations(header.from, status);
}

Verdict LedgerTrust::review() {
    announce_silence();
    discard_settled_evidence();
    if (is_exiting()) return {.must_resign = true, .cause = {"this machine was rolled back"}};
    const EntryId entry = missing();
    if (!entry) return {};
    // No master of an earlier epoch has the entry, so this node must not support one.
    return {.must_resign = true,
            .min_ballot = entry.position.epoch,
            .cause = {"this ledger lacks the confirmed entry {}", entry.position}};
}

void LedgerTrust::save_conclusions() {
    save_contested_write();
    if (is_exiting()) {
        // The next process would otherwise take the last confirmed writes for undecided ones.
        if (!hard_state_.state().contested_index || hard_state_.is_durable())
            update_.request_exit(ExitKind::restart, exit_message_);
        return;
    }
    if (const EntryId entry = missing()) save_missing_entry(entry);
    save_confirmed_entry();
    maybe_finish_recovery();
}

void LedgerTrust::reset_for_new_cluster() {
    evidence_.clear();
    last_shared_ = log_.last();
    hard_state_.set_known_confirmed({});
    mark_caught_up();
}

}  // namespace assent::core
