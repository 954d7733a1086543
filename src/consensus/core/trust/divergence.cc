// Compares this ledger with those of other nodes (rules R3 and R16). In Raft, only unconfirmed
// entries can conflict. If confirmed entries conflict after a rollback, this node stops following,
// and it quarantines its ledger only if a quorum has the other history.
#include <algorithm>

#include "consensus/core/arbiters/arbiter_client.h"
#include "consensus/core/assert.h"
#include "consensus/core/digest.h"
#include "consensus/core/election/master_state.h"
#include "consensus/core/membership/cluster_view.h"
#include "consensus/core/membership/peer_table.h"
#include "consensus/core/membership/voter_sets.h"
#include "consensus/core/options.h"
#include "consensus/core/quorum.h"
#include "consensus/core/replication/follower.h"
#include "consensus/core/replication/outcome_tracker.h"
#include "consensus/core/status/stale_flags.h"
#include "consensus/core/storage/compaction.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/trust/ledger_trust.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

namespace {

// Returns the lowest index from which `runs` is certain not to be affected by merging.
Index first_unmerged_index(const std::vector<EpochRun>& runs) {
    return runs.size() >= kMaxRunsInPoint ? runs[1].first : Index();
}

}  // namespace

// Comparing with the master

bool LedgerTrust::verify_previous_entry(const Position& previous,
                                        const std::vector<EntryPtr>& entries) {
    const Index confirm = outcomes_.confirm_index();
    if (log_.contains(previous)) {
        // A match is weaker evidence if one of the two digests is unknown. This node forgets the
        // digests of old confirmed entries, so it also compares the first entry of the master's
        // epoch.
        if (previous.index < confirm && !verify_master_epoch()) return false;
        if (previous.digest || entries.empty()) return true;
        // The sender no longer knows the digest of `previous`, but the digest of the next entry is
        // derived from it and can be checked instead.
        if (extends_digest(log_.position_at(previous.index).digest, *entries.front())) return true;
    } else if (!log_.conflicts_with(previous)) {
        return false;  // this ledger is merely too short
    }

    if (previous.index <= follower_.matched_index()) {
        report_master_rollback(previous.index);
    } else if (previous.index <= confirm) {
        handle_confirmed_conflict(previous.index);
    } else if (log_.epoch_at(previous.index) == previous.epoch) {
        comparison_.needs_refetch = true;
        verify_master_epoch();  // may already show that confirmed entries differ
    }
    return false;
}

// Verifies that this ledger's entries of the master's epoch, if any, begin with its EPOCH entry.
bool LedgerTrust::verify_master_epoch() {
    if (!comparison_.epoch_entry.index) return false;  // wait for the next heartbeat
    const EpochRun* run = log_.find_run(comparison_.epoch_entry.epoch);
    if (!run || log_.has_epoch_start(comparison_.epoch_entry)) return true;
    // This ledger has entries from another master that used the same epoch number.
    const Index first = std::min(run->first, comparison_.epoch_entry.index);
    if (first <= outcomes_.confirm_index()) {
        handle_confirmed_conflict(first);
    } else {
        comparison_.needs_refetch = true;
    }
    return false;
}

Index LedgerTrust::protected_index() const {
    return std::max(outcomes_.confirm_index(), confirmed().position.index);
}

bool LedgerTrust::verify_truncation(Index from) {
    // A master never replaces its own entries (Leader Append-Only, Raft paper, section 5.3). If it
    // appears to, it has been rolled back, and the entries here may already be confirmed.
    if (from <= follower_.matched_index() || log_.epoch_at(prior(from)) == hard_state_.ballot()) {
        report_master_rollback(from);
        return false;
    }
    // Neither a confirmed entry nor a CANCEL that took effect may be removed, because clients and
    // the application have already received the outcome (rule R16).
    if (from <= protected_index()) {
        handle_confirmed_conflict(from);
        return false;
    }
    if (const Index cancelled = find_outcome_depending_on(from)) {
        handle_outcome_conflict(cancelled);
        return false;
    }
    return true;
}

bool LedgerTrust::verify_outcomes_unchanged(const Entry& entry) {
    ASSENT_PRECONDITION(entry.index == next(log_.last_index()));
    const Index changed = find_outcome_changed_by(entry);
    if (!changed) return true;
    handle_outcome_conflict(changed);
    return false;
}

// Returns the index of the delivered entry that `entry` cancels, or 0.
Index LedgerTrust::find_delivered_target(const Entry& entry) const {
    const bool is_delivered =
        entry.kind == EntryKind::cancel && entry.cancel.index <= outcomes_.delivered_index();
    return is_delivered ? entry.cancel.index : Index();
}

// Returns the index of a delivered entry whose CANCEL lies at or after `from`, or 0.
Index LedgerTrust::find_outcome_depending_on(Index from) const {
    const Index last = std::min(outcomes_.cancel_horizon(), log_.last_index());
    for (Index index = from; index <= last; index = next(index)) {
        const EntryPtr entry = log_.entry(index);
        if (const Index target = entry ? find_delivered_target(*entry) : Index()) return target;
    }
    return {};
}

Index LedgerTrust::find_outcome_changed_by(const Entry& entry) const {
    // If a CANCEL beyond the cancel horizon targets a delivered entry, that entry was delivered as
    // confirmed, so its outcome would change.
    if (entry.index > outcomes_.cancel_horizon()) return find_delivered_target(entry);
    // Up to the cancel horizon, CANCEL entries for delivered entries are expected after a
    // compaction point has been installed. They must be the same ones on which the compaction point
    // was based. Comparing the digest of the last one verifies this.
    const CompactionPointPtr& point = compaction_.latest_point();
    const bool is_last_cancel = point && entry.index == point->last_cancel.index;
    return is_last_cancel && !digests_agree(entry.digest, point->last_cancel.digest)
               ? point->position.index
               : Index();
}

// The master's ledger differs from a confirmed entry at `index` or before it.
void LedgerTrust::handle_confirmed_conflict(Index index) {
    comparison_.conflict_index =
        comparison_.conflict_index ? std::min(comparison_.conflict_index, index) : index;
    // Without the master's EPOCH entry the cause cannot be determined, so wait for a heartbeat.
    if (!comparison_.epoch_entry.index || comparison_.has_diverged) return;
    // If both ledgers have that entry, the master contradicts its own earlier entries.
    if (log_.has_epoch_start(comparison_.epoch_entry)) {
        report_master_rollback(outcomes_.confirm_index());
        return;
    }
    update_.log(
        "ALARM: this ledger has diverged from the ledger of master {}: they have different "
        "confirmed entries. This ledger is confirmed up to {}",
        master_state_.master(), log_.position_at(outcomes_.confirm_index()));
    comparison_.has_diverged = true;
    stale_.invalidate_status();
}

void LedgerTrust::handle_outcome_conflict(Index index) {
    if (!comparison_.epoch_entry.index || comparison_.has_diverged) return;
    comparison_.has_diverged = true;
    const Position position = log_.position_at(index);
    comparison_.disputed_entry = {position, log_.find_run(position.epoch)->digest};
    update_.log(
        "ALARM: entry {} has a different outcome on this node than on master {}. This ledger is "
        "confirmed up to {}",
        index, master_state_.master(), log_.position_at(outcomes_.confirm_index()));
    stale_.invalidate_status();
}

// The master learns of its rollback from the next STATUS.
void LedgerTrust::report_master_rollback(Index index) {
    update_.log(
        "ALARM: master {} has sent two different entries for index {}: its machine was rolled back "
        "while it was running",
        master_state_.master(), index);
    stale_.invalidate_status();
}

// Comparing with a compacted history

bool LedgerTrust::verify_compaction_point(const CompactionPoint& point) {
    ASSENT_PRECONDITION(point.position.epoch <= hard_state_.ballot());
    const Index confirm = protected_index();
    const Index index = point.position.index;
    // Below the confirm index, the digest may no longer be known.
    if (log_.contains(point.position) && (index >= confirm || has_same_epoch_starts(point)))
        return true;
    const Index last_write = confirmed().position.index;
    if (last_write && last_write < index && !has_same_writes(point)) {
        handle_confirmed_conflict(last_write);
    } else if (index <= confirm || !has_same_epoch_starts(point)) {
        handle_confirmed_conflict(index);
    } else {
        return true;
    }
    return false;
}

bool LedgerTrust::has_same_epoch_starts(const CompactionPoint& point) const {
    const Log remote_log(point.position, point.runs);
    const Index from =
        std::max(first_unmerged_index(point.runs), first_unmerged_index(log_.runs()));
    const Index upto = std::min(protected_index(), point.position.index);
    return std::all_of(log_.runs().begin(), log_.runs().end(), [&](const EpochRun& run) {
        const bool is_comparable = run.first >= from && run.first <= upto;
        return !is_comparable || remote_log.has_epoch_start({run.epoch, run.first, run.digest});
    });
}

// Returns whether the history of `point`, which is longer, includes confirmed(). The point has no
// digest for that entry, so its epochs and its client table (rule R10) are compared instead.
bool LedgerTrust::has_same_writes(const CompactionPoint& point) const {
    const EntryId last = confirmed();
    const Index index = last.position.index;
    if (index <= follower_.matched_index()) return true;
    const LedgerOutline outline{point.position, point.runs, {}};
    if (index >= first_unmerged_index(point.runs) && outline.lacks(last)) return false;

    ClientTable table(options_.max_clients, options_.max_outcomes);
    table.restore(point.clients);
    bool has_last_write = false;
    for (const ClientRecord& client : outcomes_.clients().records().clients) {
        for (const auto& [sequence, own] : client.outcomes) {
            const RecordedOutcome other = table.find(client.id, sequence);
            // The table does not remember the eviction of a client whose ID is from a later index.
            if (other.outcome == Outcome::unknown || client.id.creation_index > client.last_written)
                continue;
            if (other.index != own.index || !digests_agree(other.hash, own.hash)) return false;
            has_last_write = has_last_write || own.index == index;
        }
    }
    // A false alarm after a resume is better than a silent loss.
    return has_last_write || !hard_state_.state().contested_index;
}

// No master can follow one that decides alone, unless it has that master's vote. If the group has
// moved on regardless, this process was probably resumed from a snapshot of its memory. It cannot
// know which of its writes came after the resume.
void LedgerTrust::save_contested_write() {
    const Index saved = hard_state_.state().contested_index;
    if (master_state_.is_master() && !saved) return;
    const bool has_voted = hard_state_.voted_for() && hard_state_.voted_for() != options_.node;
    last_shared_ = std::max(last_shared_, log_.position_at(follower_.matched_index()));
    if (has_voted && !saved) last_shared_ = std::max(last_shared_, log_.last());

    const Index confirm = std::min(std::max(outcomes_.confirm_index(), saved), log_.last_index());
    const Position last = find_last_write(confirm).position;
    if (last <= last_shared_) {
        if (saved) hard_state_.set_contested_index(Index());
    } else if (saved != last.index && !master_state_.is_master() &&
               (is_exiting() || !evidence_.empty() || hard_state_.is_rolled_back() ||
                master_state_.master())) {
        hard_state_.set_contested_index(last.index);
    }
}

// Choosing between two histories

// This node discards confirmed entries only if a quorum of the voters in its own configuration has
// the other history. The master's announcements do not prove that, because after a restore the
// master may be using a configuration that was replaced long ago (rule R16).
bool LedgerTrust::maybe_quarantine_ledger() {
    if (!comparison_.has_diverged || !follower_.first_announced_stored_index()) return false;
    const NodeId master = master_state_.master();
    const Status* status = peers_.latest_status(master);
    if (!status || status->master_epoch != hard_state_.ballot()) return false;
    dispute_hidden_loss(*status);
    if (!is_accounted_for_by(*status)) return false;

    const Config& config = log_.config();
    const auto has_other_history = [this](const Voter& voter) {
        return shares_history_with_master(voter);
    };
    const auto has_recorded_master = [this](ArbiterId id) {
        const ArbiterSession* session = arbiters_.find_connected(id);
        return session && session->record.in_sync.epoch == hard_state_.ballot() &&
               digests_agree(session->record.in_sync.digest, comparison_.epoch_entry.digest);
    };
    // A minority is enough if the arbiters have recorded an in-sync set of that master.
    const bool needs_arbiters =
        !is_outranked_by(master, *status) && !is_majority(config, has_other_history);
    if (needs_arbiters) {
        if (!log_.has_arbiters() || !can_reach_quorum(config, has_other_history)) return false;
        if (!is_arbiter_majority(config, has_recorded_master)) return true;
    }
    update_.request_exit(
        ExitKind::quarantine,
        {"this ledger (confirmed up to index {}) has diverged from the history of master {}, which "
         "a majority follows: conflicting writes were made after a disk was restored. At the next "
         "start, assentd will quarantine the local data and resynchronize from the other nodes",
         outcomes_.confirm_index(), master});
    return needs_arbiters;
}

// An outline does not show a fork that is older than its runs. Nor does it show a fork within an
// epoch, which occurs if a master is resumed from a snapshot of its memory.
void LedgerTrust::dispute_hidden_loss(const Status& master) {
    const EntryId last = confirmed();
    const bool is_lost =
        hard_state_.state().contested_index ||
        (comparison_.conflict_index && comparison_.conflict_index <= last.position.index);
    if (!is_lost || comparison_.disputed_entry || master.outline.lacks(last)) return;
    comparison_.disputed_entry = last;
    stale_.invalidate_status();
}

// A master that lacks confirmed writes either steps down or records their loss (rule R24).
bool LedgerTrust::is_accounted_for_by(const Status& master) const {
    if (comparison_.disputed_entry && !master.outline.has_given_up(comparison_.disputed_entry))
        return false;
    return !master.outline.is_behind(confirmed());
}

bool LedgerTrust::shares_history_with_master(const Voter& voter) const {
    const NodeId master = master_state_.master();
    const Peer* peer = peers_.find(voter.node);
    if (!peer || peer->ledger_id() != voter.ledger || !view_.contains(voter.node)) return false;
    if (voter.node == master) return true;
    const Status* status = peers_.latest_status(voter.node);
    if (!status || status->master != master || status->master_epoch != hard_state_.ballot())
        return false;
    // It is not enough that the voter follows the master, because it might not have compared its
    // ledger with the master's yet.
    const bool has_epoch_entry =
        status->last.epoch == hard_state_.ballot() && status->epoch_digest &&
        digests_agree(status->epoch_digest, comparison_.epoch_entry.digest);
    const bool has_diverged = std::ranges::contains(status->diverged_nodes, master);
    return has_epoch_entry && !has_diverged;
}

// Comparing with voters

bool LedgerTrust::verify_voter_history(const Header& header, const Position& confirmed) {
    const VoterId voter{header.from, header.ledger};
    if (log_.contains(confirmed)) {
        unmatched_confirmed_positions_.erase(voter);
        return true;
    }
    const bool is_new = unmatched_confirmed_positions_.insert_or_assign(voter, confirmed).second;
    if (is_new)
        update_.log(
            "ALARM: {:node} has confirmed entries up to {} that are not in this ledger, which is "
            "confirmed up to {}: its vote does not count",
            header.from, confirmed, log_.position_at(outcomes_.confirm_index()));
    stale_.invalidate_status();
    return false;
}

bool LedgerTrust::is_missing_entries_of(const VoterId& voter_id) const {
    const auto unmatched = unmatched_confirmed_positions_.find(voter_id);
    if (unmatched == unmatched_confirmed_positions_.end()) return false;
    // The recorded mismatch is obsolete if the node now has a different ledger, or if this ledger
    // has caught up.
    const Peer* peer = peers_.find(voter_id.node);
    return peer && peer->ledger_id() == voter_id.ledger && !log_.contains(unmatched->second);
}

bool LedgerTrust::has_different_history(const Voter& voter) const {
    if (voter.node == options_.node) return false;
    if (is_missing_entries_of({voter.node, voter.ledger})) return true;
    const Status* status = peers_.latest_status(voter.node);
    return status && std::ranges::contains(status->diverged_nodes, options_.node);
}

std::vector<NodeId> LedgerTrust::list_diverged_nodes() const {
    std::vector<NodeId> nodes;
    for (const auto& [voter_id, confirmed] : unmatched_confirmed_positions_) {
        if (is_missing_entries_of(voter_id)) nodes.push_back(voter_id.node);
    }
    if (comparison_.has_diverged) nodes.push_back(master_state_.master());
    return nodes;
}

std::vector<Reason> LedgerTrust::describe_other_histories() const {
    std::vector<Reason> descriptions;
    for (const Voter& voter : log_.config().voters) {
        if (!view_.contains(voter.node) || !has_different_history(voter)) continue;
        Reason& description =
            descriptions.emplace_back(Reason{ReasonCode::plan_diverged, voter.node});
        description.positions.push_back(log_.position_at(outcomes_.confirm_index()));
        const auto unmatched = unmatched_confirmed_positions_.find({voter.node, voter.ledger});
        if (unmatched != unmatched_confirmed_positions_.end())
            description.positions.push_back(unmatched->second);
    }
    return descriptions;
}

}  // namespace assent::core
