#include "consensus/core/rollback/divergence_detector.h"

#include <algorithm>

#include "consensus/core/arbiters/arbiter_client.h"
#include "consensus/core/compaction_point.h"
#include "consensus/core/digest.h"
#include "consensus/core/election/master_state.h"
#include "consensus/core/log_line.h"
#include "consensus/core/membership/cluster_view.h"
#include "consensus/core/membership/peer_table.h"
#include "consensus/core/membership/reconfiguration.h"
#include "consensus/core/membership/voter_sets.h"
#include "consensus/core/options.h"
#include "consensus/core/rollback/loss_detector.h"
#include "consensus/core/quorum.h"
#include "consensus/core/replication/follower.h"
#include "consensus/core/replication/outcome_tracker.h"
#include "consensus/core/status/stale_flags.h"
#include "consensus/core/storage/compaction.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/storage/log.h"
#include "consensus/core/storage/storage.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

DivergenceDetector::DivergenceDetector(const Components& components)
    : options_(components.options), losses_(components.losses), log_(components.log),
      hard_state_(components.hard_state), compaction_(components.compaction),
      follower_(components.follower), outcomes_(components.outcomes), view_(components.view),
      peers_(components.peers), reconfiguration_(components.reconfiguration),
      master_state_(components.master_state), update_(components.update),
      storage_(components.storage), arbiters_(components.arbiters), stale_(components.stale) {}

void DivergenceDetector::begin_epoch() {
    master_epoch_entry_ = Position();
    disputed_entry_ = EntryId();
    conflict_index_ = Index();
    has_diverged_from_master_ = needs_refetch_ = false;
}

// Comparing with the master

bool DivergenceDetector::verify_previous_entry(const Position& previous,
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
        needs_refetch_ = true;
        verify_master_epoch();  // may already show that confirmed entries differ
    }
    return false;
}

bool DivergenceDetector::verify_master_epoch() {
    if (!master_epoch_entry_.index) return false;  // wait for the next heartbeat
    const EpochRun* run = log_.find_run(master_epoch_entry_.epoch);
    if (!run || log_.has_epoch_start(master_epoch_entry_)) return true;
    // This ledger has entries from another master that used the same epoch number.
    const Index first = std::min(run->first, master_epoch_entry_.index);
    if (first <= outcomes_.confirm_index()) {
        handle_confirmed_conflict(first);
    } else {
        needs_refetch_ = true;
    }
    return false;
}

Index DivergenceDetector::protected_index() const {
    return std::max(outcomes_.confirm_index(), losses_.confirmed().position.index);
}

bool DivergenceDetector::truncate_conflict(Index from, Epoch master_entry_epoch) {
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
    // The entries are undecided, so the master's version wins (rule R3; Raft paper, section 5.3).
    const Epoch local_epoch = *log_.epoch_at(from);
    if (local_epoch == master_entry_epoch) {
        storage_.truncate_from(from, {"the master has a different entry at that index"});
    } else {
        storage_.truncate_from(
            from,
            {"the master's entry at that index has epoch {}, but the local entry had epoch {}",
             master_entry_epoch, local_epoch});
    }
    return true;
}

bool DivergenceDetector::verify_outcomes_unchanged(const Entry& entry) {
    const Index changed = find_outcome_changed_by(entry);
    if (!changed) return true;
    handle_outcome_conflict(changed);
    return false;
}

Index DivergenceDetector::find_delivered_target(const Entry& entry) const {
    const bool is_delivered =
        entry.kind == EntryKind::cancel && entry.cancel.index <= outcomes_.delivered_index();
    return is_delivered ? entry.cancel.index : Index();
}

Index DivergenceDetector::find_outcome_depending_on(Index from) const {
    const Index last = std::min(outcomes_.cancel_horizon(), log_.last_index());
    for (Index index = from; index <= last; index = next(index)) {
        const EntryPtr entry = log_.entry(index);
        if (const Index target = entry ? find_delivered_target(*entry) : Index()) return target;
    }
    return {};
}

Index DivergenceDetector::find_outcome_changed_by(const Entry& entry) const {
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

void DivergenceDetector::handle_confirmed_conflict(Index index) {
    conflict_index_ = conflict_index_ ? std::min(conflict_index_, index) : index;
    // Without the master's EPOCH entry the cause cannot be determined, so wait for a heartbeat.
    if (!master_epoch_entry_.index || has_diverged_from_master_) return;
    // If both ledgers have that entry, the master contradicts its own earlier entries.
    if (log_.has_epoch_start(master_epoch_entry_)) {
        report_master_rollback(outcomes_.confirm_index());
        return;
    }
    update_.log(
        "ALARM: this ledger has diverged from the ledger of master {}: they have different "
        "confirmed entries. This ledger is confirmed up to {}",
        master_state_.master(), log_.position_at(outcomes_.confirm_index()));
    has_diverged_from_master_ = true;
    stale_.invalidate_status();
}

void DivergenceDetector::handle_outcome_conflict(Index index) {
    if (!master_epoch_entry_.index || has_diverged_from_master_) return;
    has_diverged_from_master_ = true;
    const Position position = log_.position_at(index);
    disputed_entry_ = {position, log_.find_run(position.epoch)->digest};
    update_.log(
        "ALARM: entry {} has a different outcome on this node than on master {}. This ledger is "
        "confirmed up to {}",
        index, master_state_.master(), log_.position_at(outcomes_.confirm_index()));
    stale_.invalidate_status();
}

void DivergenceDetector::report_master_rollback(Index index) {
    update_.log(
        "ALARM: master {} has sent two different entries for index {}: its machine was rolled back "
        "while it was running",
        master_state_.master(), index);
    stale_.invalidate_status();
}

// Choosing between two histories

// This node discards confirmed entries only if a quorum of the voters in its own configuration has
// the other history. The master's announcements do not prove that, because after a restore the
// master may be using a configuration that was replaced long ago (rule R16).
void DivergenceDetector::maybe_quarantine_ledger() {
    if (!has_diverged_from_master_ || !follower_.first_announced_stored_index()) return;
    const NodeId master = master_state_.master();
    const Status* status = peers_.latest_status(master);
    if (!status || status->master_epoch != hard_state_.ballot()) return;
    dispute_hidden_loss(*status);
    if (!is_accounted_for_by(*status)) return;
    if (!losses_.is_outranked_by(master, *status) && !has_quorum_adopted_master()) return;
    update_.request_exit(
        ExitKind::quarantine,
        {"this ledger (confirmed up to index {}) has diverged from the history of master {}, which "
         "a majority follows: conflicting writes were made after a disk was restored. At the next "
         "start, assentd will quarantine the local data and resynchronize from the other nodes",
         outcomes_.confirm_index(), master});
}

// An outline does not show a fork that is older than its runs. Nor does it show a fork within an
// epoch, which occurs if a master is resumed from a snapshot of its memory.
void DivergenceDetector::dispute_hidden_loss(const Status& master) {
    const EntryId confirmed = losses_.confirmed();
    const bool is_lost = conflict_index_ && conflict_index_ <= confirmed.position.index;
    if (!is_lost || disputed_entry_ || master.outline.lacks(confirmed)) return;
    disputed_entry_ = confirmed;
    stale_.invalidate_status();
}

// A master that lacks confirmed writes either steps down or records their loss (rule R24).
bool DivergenceDetector::is_accounted_for_by(const Status& master) const {
    if (disputed_entry_ && !master.outline.has_given_up(disputed_entry_)) return false;
    return !master.outline.is_behind(losses_.confirmed());
}

bool DivergenceDetector::has_quorum_adopted_master() {
    const Config& config = log_.config();
    const auto has_other_history = [this](const Voter& voter) {
        return shares_history_with_master(voter);
    };
    if (is_majority(config, has_other_history)) return true;
    // Fewer voters are enough if the arbiters have recorded an in-sync set of that master.
    if (!log_.has_arbiters() || !can_reach_quorum(config, has_other_history)) return false;
    arbiters_.refresh_records(options_.heartbeat_us);
    const auto has_recorded_master = [this](ArbiterId id) {
        const ArbiterSession* session = arbiters_.find_connected(id);
        return session && session->record.in_sync.epoch == hard_state_.ballot() &&
               digests_agree(session->record.in_sync.digest, master_epoch_entry_.digest);
    };
    return is_arbiter_majority(config, has_recorded_master);
}

bool DivergenceDetector::shares_history_with_master(const Voter& voter) const {
    const NodeId master = master_state_.master();
    const Peer* peer = peers_.find(voter.node);
    if (!peer || peer->ledger_id() != voter.ledger || !view_.contains(voter.node)) return false;
    if (voter.node == master) return true;
    const Status* status = peers_.latest_status(voter.node);
    if (!status || status->master != master || status->master_epoch != hard_state_.ballot())
        return false;
    // It is not enough that the voter follows the master, because it might not have compared its
    // ledger with the master's yet.
    const bool has_epoch_entry = status->last.epoch == hard_state_.ballot() &&
                                 status->epoch_digest &&
                                 digests_agree(status->epoch_digest, master_epoch_entry_.digest);
    const bool has_diverged =
        std::find(status->diverged_nodes.begin(), status->diverged_nodes.end(), master) !=
        status->diverged_nodes.end();
    return has_epoch_entry && !has_diverged;
}

// Comparing with voters

bool DivergenceDetector::verify_voter_history(const Header& header, const Position& confirmed) {
    const Member voter{header.from, header.ledger};
    if (log_.contains(confirmed)) {
        unmatched_confirmed_positions_.erase(voter);
        return true;
    }
    const bool is_new = unmatched_confirmed_positions_.insert_or_assign(voter, confirmed).second;
    if (is_new)
        update_.log(
            "ALARM: node {} has confirmed entries up to {} that are not in this ledger, which is "
            "confirmed up to {}: its vote does not count",
            header.from, confirmed, log_.position_at(outcomes_.confirm_index()));
    stale_.invalidate_status();
    return false;
}

void DivergenceDetector::handle_status(const Header& header, const Status& status) {
    if (status.ledger_empty) unmatched_confirmed_positions_.erase({header.from, header.ledger});
}

bool DivergenceDetector::is_missing_entries_of(const Member& member) const {
    const auto unmatched = unmatched_confirmed_positions_.find(member);
    if (unmatched == unmatched_confirmed_positions_.end()) return false;
    // The recorded mismatch is obsolete if the node now has a different ledger, or if this ledger
    // has caught up.
    const Peer* peer = peers_.find(member.node);
    return peer && peer->ledger_id() == member.ledger && !log_.contains(unmatched->second);
}

bool DivergenceDetector::has_different_history(const Voter& voter) const {
    if (voter.node == options_.node) return false;
    if (is_missing_entries_of({voter.node, voter.ledger})) return true;
    const Status* status = peers_.latest_status(voter.node);
    return status && std::find(status->diverged_nodes.begin(), status->diverged_nodes.end(),
                               options_.node) != status->diverged_nodes.end();
}

std::vector<NodeId> DivergenceDetector::list_diverged_nodes() const {
    std::vector<NodeId> nodes;
    for (const auto& [member, confirmed] : unmatched_confirmed_positions_) {
        if (is_missing_entries_of(member)) nodes.push_back(member.node);
    }
    if (has_diverged_from_master_) nodes.push_back(master_state_.master());
    return nodes;
}

NodeId DivergenceDetector::find_non_voter_ahead() const {
    if (master_state_.has_live_master() || log_.config().voters.empty()) return {};
    NodeId most_recent = options_.node;
    Position last = log_.last();
    bool is_voter = reconfiguration_.is_current_or_previous_voter();
    for (const auto& [node, status] : peers_.latest_statuses()) {
        if (!view_.contains(node) || status.last <= last) continue;
        most_recent = node;
        last = status.last;
        is_voter = std::ranges::binary_search(status.voters, node);
    }
    const auto is_behind = [&](const Voter& voter) {
        // The most recent ledger may be on a disk that has replaced this voter's disk.
        if (voter.node == most_recent) return !peers_.is_present(voter);
        if (voter.node == options_.node) return log_.last() < last;
        const Status* status = peers_.latest_status(voter.node);
        return view_.contains(voter.node) && status && status->last < last;
    };
    return !is_voter && holds_for_all_voters(log_.config(), is_behind) ? most_recent : NodeId();
}

std::vector<Reason> DivergenceDetector::describe_other_histories() const {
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
