#include "consensus/core/rollback/rollback_detector.h"

#include <algorithm>

#include "consensus/core/arbiters/arbiter_client.h"
#include "consensus/core/context.h"
#include "consensus/core/digest.h"
#include "consensus/core/election/election.h"
#include "consensus/core/election/master_state.h"
#include "consensus/core/election/mastership.h"
#include "consensus/core/membership/cluster_view.h"
#include "consensus/core/membership/peer_table.h"
#include "consensus/core/membership/voter_sets.h"
#include "consensus/core/options.h"
#include "consensus/core/rollback/loss_detector.h"
#include "consensus/core/rollback/startup_wait.h"
#include "consensus/core/outbox.h"
#include "consensus/core/quorum.h"
#include "consensus/core/replication/follower.h"
#include "consensus/core/replication/outcome_tracker.h"
#include "consensus/core/status/stale_flags.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/storage/storage.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

namespace {

// Returns the start counter, which is the upper half of an incarnation number.
uint32_t start_count_of(Incarnation incarnation) { return uint32_t(incarnation.value >> 32); }

}  // namespace

RollbackDetector::RollbackDetector(const Components& components, const RecoveredLedger& recovered)
    : options_(components.options), context_(components.context), log_(components.log),
      follower_(components.follower), outcomes_(components.outcomes), view_(components.view),
      peers_(components.peers), arbiters_(components.arbiters),
      master_state_(components.master_state), update_(components.update),
      outbox_(components.outbox), hard_state_(components.hard_state), storage_(components.storage),
      election_(components.election), mastership_(components.mastership),
      startup_wait_(components.startup_wait), losses_(components.losses), stale_(components.stale),
      log_at_start_(recovered.last, recovered.runs), ballot_at_start_(recovered.state.ballot),
      accepted_index_at_start_(recovered.accepted_index), checked_by_{options_.node} {}

// Waiting for checks

void RollbackDetector::start() { arbiter_deadline_us_ = context_.now_us() + kResponseTimeoutUs; }

void RollbackDetector::expect_checks_from(const std::vector<NodeId>& new_members) {
    for (NodeId node : new_members) {
        if (!view_.contains(node) && !is_checked_by(node))
            peer_deadline_us_ = context_.now_us() + kResponseTimeoutUs;
    }
}

bool RollbackDetector::is_check_pending() const { return context_.now_us() < check_deadline_us(); }

int64_t RollbackDetector::check_deadline_us() const {
    if (startup_wait_.is_silent()) return startup_wait_.silent_until_us();
    // This runs in every step, so return early in the common case.
    if (context_.now_us() >= std::max(peer_deadline_us_, arbiter_deadline_us_)) return 0;
    const bool peers_have_checked =
        std::all_of(view_.members().begin(), view_.members().end(),
                    [this](NodeId node) { return is_checked_by(node); });
    const bool arbiters_have_responded = is_arbiter_majority(log_.config(), [this](ArbiterId id) {
        const ArbiterSession* session = arbiters_.find_connected(id);
        return session && session->record_received_us;
    });
    return std::max(peers_have_checked ? 0 : peer_deadline_us_,
                    arbiters_have_responded ? 0 : arbiter_deadline_us_);
}

// Detection

void RollbackDetector::check_peer_status(const Header& header, const Status& status) {
    const NodeId sender = header.from;
    const auto record = std::find_if(status.observations.begin(), status.observations.end(),
                                     [this](const PeerObservation& known) {
                                         return known.ledger == hard_state_.ledger_id();
                                     });
    const bool has_record = record != status.observations.end();
    if (!has_record || record->incarnation != options_.incarnation) {
        // The sender has not accepted any message from this process yet.
        check_dropped_messages(sender, status);
        if (has_record && record->incarnation > options_.incarnation)
            handle_later_incarnation(sender, record->incarnation);
        return;
    }
    if (const LogText evidence = find_live_rollback_evidence(status, record->current_progress)) {
        exit_after_live_rollback(sender, evidence);
        return;
    }

    checked_by_.insert(sender);
    const ReportedProgress& before_restart = record->earlier_progress;
    if (before_restart.ballot > caught_up_epoch_ && is_ahead_of_startup_state(before_restart)) {
        mark_rolled_back(
            {"node {} has seen this node at epoch {} with durable position {} and accepted index "
             "{}",
             sender, before_restart.ballot, before_restart.durable, before_restart.accepted});
    }
    // Restore the forgotten ballot, because this node may already have voted in that epoch and must
    // not vote in it again (rules R2 and R15).
    if (before_restart.ballot > hard_state_.ballot()) {
        election_.raise_ballot(
            before_restart.ballot, NodeId(),
            {"this node's stored epoch is lower than an epoch that it reported earlier"});
    }
    if (before_restart.ballot == hard_state_.ballot()) {
        durable_index_before_restart_ =
            std::max(durable_index_before_restart_, before_restart.durable.index);
    }
    election_.retry_vote_requests_if_unblocked();
}

bool RollbackDetector::is_ahead_of_startup_state(const ReportedProgress& reported) const {
    // Indexes from a lower ballot prove nothing, because a later master may have truncated them.
    if (reported.ballot != ballot_at_start_) return reported.ballot > ballot_at_start_;
    return !log_at_start_.contains(reported.durable) ||
           accepted_index_at_start_ < reported.accepted;
}

LogText RollbackDetector::find_live_rollback_evidence(const Status& status,
                                                      const ReportedProgress& reported) const {
    const Epoch ballot = hard_state_.ballot();
    // A ballot never decreases.
    if (reported.ballot > ballot) return {"this node at epoch {}", reported.ballot};
    // If this process has reported an entry as durable and has not truncated it since, the entry
    // must still exist.
    const bool may_be_truncated = reported.durable.epoch <= storage_.highest_truncated_epoch();
    if (reported.ballot == ballot && !may_be_truncated && !log_.contains(reported.durable)) {
        return {"this node at entry {}", reported.durable};
    }
    // A master has every entry of its epoch, because it created them. The digest rules out that the
    // sender followed another master with the same epoch number (rule R16).
    const bool has_unknown_own_entry =
        master_state_.is_master() && status.last.epoch == ballot && !log_.contains(status.last);
    if (has_unknown_own_entry && digests_agree(status.epoch_digest, log_.runs().back().digest)) {
        return {"this node at entry {}", status.last};
    }
    return {};
}

// If a process was started from a backup, peers drop its messages only until it declares which
// incarnation it replaces. If it was resumed from a virtual machine snapshot after a later
// incarnation ran, they drop its messages permanently. It must then exit in order to get a new
// incarnation.
void RollbackDetector::check_dropped_messages(NodeId sender, const Status& status) {
    constexpr int64_t kMaxDropPeriodUs = 5 * kResponseTimeoutUs;
    if (std::find(status.dropped_incarnations.begin(), status.dropped_incarnations.end(),
                  options_.incarnation) == status.dropped_incarnations.end())
        return;
    const int64_t now_us = context_.now_us();
    DropPeriod& period =
        drop_periods_.try_emplace(sender, DropPeriod{now_us, now_us}).first->second;
    if (now_us - period.last_us > kMaxDropPeriodUs) period.first_us = now_us;
    period.last_us = now_us;
    if (now_us - period.first_us > kMaxDropPeriodUs)
        exit_after_live_rollback(sender, {"a later incarnation of this node"});
}

void RollbackDetector::handle_later_incarnation(NodeId peer, Incarnation later) {
    replaced_incarnation_ = std::max(replaced_incarnation_, later);
    stale_.invalidate_status();
    if (caught_up_epoch_) return;
    // An implausibly high counter is not stored, so that a faulty peer cannot exhaust the range.
    constexpr uint32_t kMaxStartCountGap = 1 << 30;
    const uint32_t start_count = start_count_of(later);
    const bool is_plausible =
        start_count - start_count_of(options_.incarnation) < kMaxStartCountGap;
    if (is_plausible && start_count > hard_state_.state().forgotten_start_count)
        hard_state_.set_forgotten_start_count(start_count);
    mark_rolled_back({"node {} has seen a later incarnation of this node", peer});
}

// A member of an in-sync set had the EPOCH entry of that set's epoch (rule R14). This check works
// even if all peers have restarted and forgotten what this node reported.
void RollbackDetector::check_arbiter_record(const std::string& address, const InSyncSet& set) {
    if (caught_up_epoch_) return;
    const bool is_member =
        std::binary_search(set.members.begin(), set.members.end(), hard_state_.self());
    const Epoch highest_seen =
        std::max({ballot_at_start_, storage_.highest_truncated_epoch(), log_.last().epoch});
    const bool has_seen_epoch =
        set.epoch <= highest_seen && arbiters_.is_consistent_with_ledger(set);
    if (is_member && !has_seen_epoch)
        mark_rolled_back(
            {"arbiter {} recorded this node as in sync in epoch {}", address, set.epoch});
}

void RollbackDetector::exit_after_live_rollback(NodeId peer, const LogText& evidence) {
    update_.request_exit(
        ExitKind::restart,
        {"node {} has seen {}, but this process is at entry {} and epoch {}: this machine was "
         "rolled back while it was running. assentd is exiting and must be restarted",
         peer, evidence, log_.last(), hard_state_.ballot()});
}

void RollbackDetector::mark_rolled_back(const LogText& cause) {
    if (hard_state_.is_rolled_back()) return;
    update_.log(
        "this ledger was rolled back (by a restored backup or a VM snapshot): it ends at {} and "
        "its stored epoch is {}, but {}. This node will not vote until it has caught up with a "
        "master",
        log_.last(), hard_state_.ballot(), cause);
    hard_state_.set_rolled_back(true);
    stale_.invalidate_status();
    // This node's votes, including the one for itself, were based on an incomplete ledger.
    election_.cancel_campaign();
    outbox_.discard_promises();
    if (master_state_.is_master() && !master_state_.is_epoch_entry_stored()) {
        const Index epoch_entry = master_state_.epoch_entry_index();
        const LogText loss{"previously stored entries are missing from the ledger"};
        mastership_.step_down(loss);
        // Remove the new epoch's entries, because they would make this ledger look the most recent.
        storage_.truncate_from(epoch_entry, loss);
    }
}

// Restrictions and recovery

bool RollbackDetector::may_have_forgotten_acceptances() const {
    if (hard_state_.is_rolled_back() || hard_state_.is_unverified()) return true;
    // A follower also waits for the check of its master, which may not be in its view yet.
    return !master_state_.is_master() &&
           (is_check_pending() || !is_checked_by(master_state_.master()));
}

// A rolled-back node may have forgotten entries that it acknowledged, so its own ledger cannot be
// used to judge a candidate (rule R15). It votes only if
//   - every voter and every voting node in corosync's nodelist has reported its last entry, and
//   - the candidate's ledger is at least as up to date as all of theirs.
// The nodelist is included because this node's configuration may have been rolled back as well.
bool RollbackDetector::can_vote_for(Position candidate_last) const {
    if (!hard_state_.is_rolled_back()) return true;
    const auto is_not_ahead = [&](NodeId node) {
        const Status* status = peers_.latest_status(node);
        return is_checked_by(node) && status && status->last <= candidate_last;
    };
    for (const ListedNode& listed : view_.nodelist()) {
        if (listed.votes && listed.node != options_.node && !is_not_ahead(listed.node))
            return false;
    }
    // An empty ledger names no voters, so only the nodelist and the candidate's own check remain.
    if (log_.config().voters.empty()) return !view_.nodelist().empty();
    return holds_for_all_voters(log_.config(), [&](const Voter& voter) {
        if (voter.node == options_.node) return true;
        return is_not_ahead(voter.node) && peers_.find(voter.node)->ledger_id() == voter.ledger;
    });
}

// The first stored index of an epoch covers everything that this node may have acknowledged to
// earlier masters, and `durable_index_before_restart_` covers what it acknowledged to the current
// one.
std::optional<Index> RollbackDetector::recovery_target() const {
    if (master_state_.is_master()) {
        if (!master_state_.is_epoch_entry_stored()) return std::nullopt;
        return master_state_.epoch_entry_index();
    }
    const NodeId master = master_state_.master();
    const Index first_stored = follower_.first_announced_stored_index();
    if (!master || !first_stored || !is_checked_by(master)) return std::nullopt;
    return std::max(first_stored, durable_index_before_restart_);
}

void RollbackDetector::maybe_finish_recovery() {
    if (caught_up_epoch_ == hard_state_.ballot() || startup_wait_.is_silent()) return;
    // The target must be confirmed as well as durable. Otherwise an entry could still be undecided
    // although this node may have forgotten that it accepted it (rules R7 and R15).
    const std::optional<Index> target = recovery_target();
    if (!target || storage_.matched_durable_index() < *target ||
        outcomes_.confirm_index() < *target)
        return;
    caught_up_epoch_ = hard_state_.ballot();
    startup_wait_.finish();
    if (!hard_state_.is_rolled_back()) return;
    hard_state_.set_rolled_back(false);
    stale_.invalidate_status();
    update_.log("this ledger has caught up to index {}: this node is a voter again", *target);
}

void RollbackDetector::reset_for_new_cluster() {
    startup_wait_.finish();
    losses_.reset_for_new_cluster();
    hard_state_.set_rolled_back(false);
    caught_up_epoch_ = hard_state_.ballot();
}

}  // namespace assent::core
