#include "consensus/core/replication/progress_tracker.h"

#include <algorithm>

#include "consensus/core/arbiters/in_sync_tracker.h"
#include "consensus/core/assert.h"
#include "consensus/core/context.h"
#include "consensus/core/election/master_state.h"
#include "consensus/core/election/mastership.h"
#include "consensus/core/log_line.h"
#include "consensus/core/membership/peer_table.h"
#include "consensus/core/options.h"
#include "consensus/core/quorum.h"
#include "consensus/core/reads/heartbeats.h"
#include "consensus/core/replication/outcome_tracker.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/storage/log.h"
#include "consensus/core/storage/storage.h"
#include "consensus/core/trust/ledger_trust.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

ProgressTracker::ProgressTracker(const Components& components)
    : options_(components.options), context_(components.context), log_(components.log),
      hard_state_(components.hard_state), storage_(components.storage),
      master_state_(components.master_state), update_(components.update),
      outcomes_(components.outcomes), mastership_(components.mastership),
      heartbeats_(components.heartbeats), peers_(components.peers), in_sync_(components.in_sync),
      trust_(components.trust) {}

void ProgressTracker::handle_ack(const Header& header, const Ack& ack) {
    if (!master_state_.is_master()) return;
    // An ACK from another epoch refers to another master's ledger (rule R5).
    if (ack.epoch != hard_state_.ballot()) return;
    FollowerProgress* follower = record_contact(header);
    // A correct follower never reports an accepted index above its durable index (rule R5). Drop
    // such an ACK, because counting it could confirm a write that the follower has not stored.
    if (!follower || ack.accepted > ack.durable) return;

    const Position acknowledged{log_.epoch_at(ack.durable).value_or(ack.epoch), ack.durable,
                                ack.digest};
    if (!trust_.verify_ack(header.from, acknowledged)) return;
    if (ack.durable > follower->progress.durable &&
        find_voter(log_.config(), header.from, header.ledger)) {
        last_progress_us_ = context_.now_us();
    }
    // Unlike matchIndex in Raft, these indexes may decrease, because a node that was rolled back no
    // longer has everything that it acknowledged (rule R15).
    follower->progress.durable = ack.durable;
    follower->progress.accepted = ack.accepted;
    follower->max_accepted = std::max(follower->max_accepted, ack.accepted);
    follower->rejections = ack.rejected;
    follower->may_have_forgotten = ack.may_have_forgotten;
    follower->needs_snapshot = ack.needs_snapshot;
    peers_.record_durable(header.from, acknowledged, ack.accepted);

    // A follower that needs a snapshot reports the decided indexes of its compaction point.
    // Compaction covers only decided entries, and both ledgers match up to `ack.durable`, so the
    // same entries are decided here too. Adopting the indexes lets the local application advance
    // far enough to provide the snapshot (rule R11).
    const DecidedIndexes& decided = ack.compaction_indexes;
    if (ack.needs_snapshot && decided.confirm <= decided.stored && decided.stored <= ack.durable) {
        peers_.record_compacted_index(decided.confirm);
        outcomes_.advance(decided);
    }
}

void ProgressTracker::advance_indexes() {
    ASSENT_PRECONDITION(master_state_.is_master());
    const Index stored = quorum_index(&Progress::durable, storage_.matched_durable_index());
    // Do not advance until a quorum has stored this master's EPOCH entry. An entry from an earlier
    // epoch can still be overwritten by a later master even when a majority has it, so counting its
    // replicas proves nothing (rule R6; Raft paper, section 5.4.2).
    if (stored < master_state_.epoch_entry_index()) return;
    outcomes_.advance_stored_index(stored);
    mastership_.reset_epoch_entry_backoff();
    advance_confirm_index(quorum_index(&Progress::accepted, storage_.matched_accepted_index()));
}

Index ProgressTracker::quorum_index(Index Progress::*field, Index own_index) const {
    const auto index_of = [&](const Voter& voter) {
        if (voter.node == options_.node)
            return voter.ledger == hard_state_.ledger_id() ? own_index : Index();
        const FollowerProgress* follower = find(voter);
        return follower ? follower->progress.*field : Index();
    };
    Index index = highest_quorum_value<Index>(in_sync_.quorum(), index_of);
    // Also wait for the nodes that are about to join the in-sync set, so that they can catch up.
    for (const VoterId& voter_id : in_sync_.joining_voters()) {
        index = std::min(index, index_of(Voter{voter_id.node, voter_id.ledger}));
    }
    return index;
}

void ProgressTracker::advance_confirm_index(Index accepted) {
    ASSENT_PRECONDITION(master_state_.is_epoch_entry_stored());
    const Index stored = outcomes_.stored_index();
    const Index old_confirm = outcomes_.confirm_index();
    Index new_confirm = old_confirm;
    for (Index index = next(old_confirm); index <= stored; index = next(index)) {
        if (log_.entry(index)->kind == EntryKind::write) {
            // A write that has a CANCEL in the ledger must not be confirmed, even if a quorum has
            // accepted it in the meantime, because the CANCEL may survive a change of master. The
            // write does not count as cancelled until the CANCEL is stored, because the CANCEL
            // could still be lost (rule R7).
            const Entry* cancel = outcomes_.find_cancel(index);
            const bool is_decided = cancel ? cancel->index <= stored : index <= accepted;
            if (!is_decided) break;
        }
        new_confirm = index;
    }
    if (new_confirm <= old_confirm) return;

    const Index epoch_entry = master_state_.epoch_entry_index();
    if (old_confirm < epoch_entry && new_confirm >= epoch_entry)
        update_.log_debug("epoch {} confirmed at index {}", hard_state_.ballot(), new_confirm);
    outcomes_.advance({new_confirm, stored});
    heartbeats_.schedule_announcement();
}

const FollowerProgress* ProgressTracker::find_node(NodeId node) const {
    const auto found = followers_.find(node);
    return found == followers_.end() ? nullptr : &found->second;
}

const FollowerProgress* ProgressTracker::find(const Voter& voter) const {
    const FollowerProgress* follower = find_node(voter.node);
    if (!follower) return nullptr;
    // A node whose disk was replaced is not the recorded voter, because it has lost that voter's
    // entries and votes (rule R9).
    const LedgerId ledger =
        voter.node == options_.node ? hard_state_.ledger_id() : follower->progress.ledger;
    return ledger == voter.ledger ? follower : nullptr;
}

Index ProgressTracker::accepted_index_of(NodeId node, const FollowerProgress& follower) const {
    return node == options_.node ? storage_.matched_accepted_index() : follower.progress.accepted;
}

bool ProgressTracker::is_lagging(const FollowerProgress& follower) const {
    return context_.elapsed_us(follower.lag_round_start_us) > options_.master_timeout_us;
}

bool ProgressTracker::is_confirm_index_stalled() const {
    return context_.elapsed_us(last_confirm_advance_us_) > options_.master_timeout_us;
}

FollowerProgress* ProgressTracker::record_contact(const Header& header) {
    ASSENT_PRECONDITION(master_state_.is_master() && header.from != options_.node);
    constexpr size_t kMaxFollowers = 256;
    if (followers_.size() >= kMaxFollowers && !followers_.contains(header.from)) return nullptr;
    FollowerProgress& follower = followers_[header.from];
    if (follower.progress.node != header.from || follower.progress.ledger != header.ledger) {
        // The node is new or has a new ledger, so nothing that was recorded about it applies.
        follower = FollowerProgress();
        follower.progress.node = header.from;
        follower.progress.ledger = header.ledger;
        follower.lag_round_start_us = context_.now_us();
        follower.lag_target = outcomes_.confirm_index();
        in_sync_.forget_node(header.from);
    }
    follower.progress.incarnation = header.incarnation;
    follower.last_heard_us = context_.now_us();
    return &follower;
}

const FollowerProgress* ProgressTracker::record_heartbeat_response(
    const Header& header, const HeartbeatResponse& response) {
    ASSENT_PRECONDITION(response.epoch == hard_state_.ballot());
    FollowerProgress* follower = record_contact(header);
    if (!follower) return nullptr;
    if (response.id > heartbeats_.last_id() || response.id <= follower->last_heartbeat_id)
        return nullptr;
    follower->last_heartbeat_id = response.id;
    follower->ring = header.ring;
    follower->sync_us = response.sync_us;
    follower->recent_sync_us = response.recent_sync_us;
    follower->cpu_wait_us = response.cpu_wait_us;
    return follower;
}

void ProgressTracker::record_round_trip(NodeId node, int64_t duration_us) {
    FollowerProgress& follower = followers_.at(node);
    follower.min_round_trip_us = std::min(follower.min_round_trip_us, duration_us);
}

void ProgressTracker::record_own_heartbeat(uint64_t id) {
    followers_[options_.node].last_heartbeat_id = id;
}

// The node may have restarted from a backup, so only its new ACKs can be trusted (rule R15).
void ProgressTracker::reset_acknowledgements(NodeId node) {
    const auto restarted = followers_.find(node);
    if (restarted == followers_.end()) return;
    restarted->second.progress.durable = restarted->second.progress.accepted = Index();
    restarted->second.rejections.clear();
}

void ProgressTracker::reset_silence_timers() {
    for (auto& [node, follower] : followers_) follower.last_heard_us = context_.now_us();
}

void ProgressTracker::reset_stall_timer() { last_confirm_advance_us_ = context_.now_us(); }

void ProgressTracker::measure_lag() {
    const Index confirm = outcomes_.confirm_index();
    if (confirm != sampled_confirm_index_ || confirm >= log_.last_index()) reset_stall_timer();
    sampled_confirm_index_ = confirm;
    for (auto& [node, follower] : followers_) {
        if (accepted_index_of(node, follower) < follower.lag_target) continue;
        follower.lag_us = context_.elapsed_us(follower.lag_round_start_us);
        follower.lag_round_start_us = context_.now_us();
        follower.lag_target = confirm;
    }
}

void ProgressTracker::begin_mastership() {
    ASSENT_PRECONDITION(followers_.empty());
    last_progress_us_ = context_.now_us();
}

void ProgressTracker::end_mastership() {
    followers_.clear();
    sampled_confirm_index_ = Index();
    last_confirm_advance_us_ = 0;
}

}  // namespace assent::core
