// Detects that this ledger was rolled back, and restricts the node until it has caught up (rule
// R15). The peers that could tell may have restarted too. After a boot, the node therefore assumes
// that it has forgotten something until all voters have reported (rule R23).
#include <algorithm>
#include <set>

#include "consensus/core/arbiters/arbiter_client.h"
#include "consensus/core/assert.h"
#include "consensus/core/context.h"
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
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/storage/storage.h"
#include "consensus/core/trust/ledger_trust.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

namespace {

// Returns the start counter, which is the upper half of an incarnation number.
uint32_t start_count_of(Incarnation incarnation) { return uint32_t(incarnation.value >> 32); }

}  // namespace

// Waiting for checks

void LedgerTrust::handle_view(const std::vector<NodeId>& online_nodes) {
    for (NodeId node : online_nodes) {
        if (node == options_.node && !joined_us_) joined_us_ = context_.now_us();
        if (!view_.contains(node) && !is_checked_by(node))
            peer_deadline_us_ = context_.now_us() + kResponseTimeoutUs;
    }
    announce_silence();
}

bool LedgerTrust::is_checked_by(NodeId node) const {
    const auto witness = witnesses_.find(node);
    return node == options_.node || (witness != witnesses_.end() && witness->second.first_last);
}

bool LedgerTrust::is_check_pending() const { return context_.now_us() < check_deadline_us(); }

int64_t LedgerTrust::check_deadline_us() const {
    if (is_exiting()) return kNever;
    if (is_silent()) return silent_until_us();
    // This runs in every step, so return early in the common case.
    if (context_.now_us() >= std::max(peer_deadline_us_, arbiter_deadline_us_)) return 0;
    const bool peers_have_checked =
        std::all_of(view_.online_nodes().begin(), view_.online_nodes().end(),
                    [this](NodeId node) { return is_checked_by(node); });
    const bool arbiters_have_responded = is_arbiter_majority(log_.config(), [this](ArbiterId id) {
        const ArbiterSession* session = arbiters_.find_connected(id);
        return session && session->record_received_us;
    });
    return std::max(peers_have_checked ? 0 : peer_deadline_us_,
                    arbiters_have_responded ? 0 : arbiter_deadline_us_);
}

// The wait after a boot

bool LedgerTrust::is_silent() const { return context_.now_us() < silent_until_us(); }

int64_t LedgerTrust::silent_until_us() const {
    // A node that knows of no other voter may have been reverted to a time before the others
    // joined. It gives them time to send it the current nodelist, which their agents do every few
    // seconds.
    constexpr int64_t kSoleVoterWaitUs = 10'000'000;
    if (!hard_state_.is_unverified() || is_vouched_for_) return 0;
    if (!joined_us_) return kNever;
    if (list_other_voters().empty())
        return *joined_us_ + std::min(options_.startup_wait_us, kSoleVoterWaitUs);
    return list_awaited_nodes().empty() ? 0 : *joined_us_ + options_.startup_wait_us;
}

// The nodelist is included because the configuration in the ledger may have been reverted as well.
std::vector<NodeId> LedgerTrust::list_other_voters() const {
    std::set<NodeId> nodes;
    for (const auto* voters : {&log_.config().voters, &log_.config().outgoing}) {
        for (const Voter& voter : *voters) nodes.insert(voter.node);
    }
    for (const ListedNode& listed : view_.nodelist()) {
        if (listed.votes) nodes.insert(listed.node);
    }
    nodes.erase(options_.node);
    return {nodes.begin(), nodes.end()};
}

std::vector<NodeId> LedgerTrust::list_awaited_nodes() const {
    std::vector<NodeId> nodes = list_other_voters();
    std::erase_if(nodes, [this](NodeId node) { return is_checked_by(node); });
    return nodes;
}

// A write that this node has acknowledged and forgotten was in the ledger of some other voter when
// that voter first reported, unless no copy is left. Later entries are not required, so that the
// loss of a master does not delay the election. A voter that disappears is given up after the wait.
std::vector<NodeId> LedgerTrust::list_nodes_ahead_of(Position candidate_last) const {
    std::vector<NodeId> nodes;
    if (!hard_state_.is_unverified()) return nodes;
    for (const auto& [node, witness] : witnesses_) {
        const Status* status = peers_.latest_status(node);
        if (witness.first_last && status && is_possible_master(node, *status) &&
            std::min(*witness.first_last, status->last) > candidate_last &&
            context_.now_us() < witness.last_report_us + options_.startup_wait_us)
            nodes.push_back(node);
    }
    return nodes;
}

bool LedgerTrust::is_possible_master(NodeId node, const Status& status) const {
    return std::binary_search(status.voters.begin(), status.voters.end(), node) &&
           !status.missing && !has_forked_from(status);
}

bool LedgerTrust::has_wait_expired(const Voter& booted, NodeId absent) const {
    if (!joined_us_ || !peers_.is_present(booted) || peers_.is_responding(absent)) return false;
    int64_t since_us = *joined_us_;
    if (const Peer* peer = peers_.find(absent))
        since_us = std::max(since_us, peer->last_heard_us());
    if (booted.node == options_.node) {
        if (hard_state_.is_rolled_back()) return false;
    } else {
        const Status* status = peers_.latest_status(booted.node);
        if (!status || status->rolled_back) return false;
        since_us = std::max(since_us, peers_.find(booted.node)->first_heard_us());
    }
    return context_.now_us() >= since_us + options_.startup_wait_us;
}

Reason LedgerTrust::explain_wait() const {
    if (!is_silent()) return {};
    constexpr int64_t kSecondUs = 1'000'000;
    // The wait starts only when this node is in the view.
    const int64_t remaining_us =
        std::min(silent_until_us() - context_.now_us(), options_.startup_wait_us);
    // The time is rounded up to five seconds, because each new reason is logged.
    return {.code = ReasonCode::awaiting_voters_after_boot,
            .number = uint64_t(remaining_us / (5 * kSecondUs) * 5 + 5),
            .nodes = list_awaited_nodes()};
}

void LedgerTrust::announce_silence() {
    if (!hard_state_.is_unverified()) return;
    if (std::exchange(was_silent_, is_silent()) == was_silent_) return;
    stale_.invalidate_status();
    stale_.invalidate_availability();
    const std::vector<NodeId> awaited = list_awaited_nodes();
    if (!was_silent_ && !is_vouched_for_ && !awaited.empty())
        update_.log(
            "the wait after the boot has ended without a report from {}: this node now trusts its "
            "disk",
            describe(awaited));
}

// Detection

Verdict LedgerTrust::check_observations(NodeId sender, const Status& status) {
    const auto record =
        std::ranges::find(status.observations, hard_state_.ledger_id(), &PeerObservation::ledger);
    const bool has_record = record != status.observations.end();
    if (!has_record || record->incarnation != options_.incarnation) {
        // The sender has not accepted any message from this process yet.
        check_dropped_messages(sender, status);
        if (has_record && record->incarnation > options_.incarnation)
            return handle_later_incarnation(sender, record->incarnation);
        return {};
    }
    if (const LogText evidence = find_live_rollback_evidence(status, record->current_progress)) {
        exit_after_live_rollback(sender, evidence);
        return {};
    }

    // Only a STATUS that mentions this incarnation was certainly sent after the start.
    Witness& witness = witnesses_[sender];
    const bool is_first = !witness.first_last;
    if (is_first) witness.first_last = status.last;
    witness.last_report_us = context_.now_us();
    is_vouched_for_ = is_vouched_for_ || record->is_vouched_for;

    Verdict verdict;
    const ReportedProgress& before_restart = record->earlier_progress;
    if (before_restart.ballot > caught_up_epoch_ && is_ahead_of_startup_state(before_restart)) {
        verdict = mark_rolled_back(
            {"{:node} has seen this node at epoch {} with durable position {} and accepted index "
             "{}",
             sender, before_restart.ballot, before_restart.durable, before_restart.accepted});
    }
    witness.may_be_outdated = false;
    // This node may have voted in the forgotten epoch, and after a boot also in the sender's. It
    // must neither vote there again nor support the master of an earlier epoch (rules R1 and R2).
    verdict.min_ballot = before_restart.ballot;
    if (is_first && hard_state_.is_unverified())
        verdict.min_ballot = std::max(verdict.min_ballot, status.ballot);
    verdict.cause = {"this node may have forgotten a vote in epoch {}", verdict.min_ballot};
    durable_before_restart_ =
        std::max(durable_before_restart_, {before_restart.ballot, before_restart.durable.index});
    return verdict;
}

// A follower acknowledges only entries that match this master's ledger (rule R16).
bool LedgerTrust::verify_ack(NodeId follower, const Position& acknowledged) {
    ASSENT_PRECONDITION(master_state_.is_master());
    if (!log_.contains(acknowledged)) {
        exit_after_live_rollback(follower, {"this node at entry {}", acknowledged});
        return false;
    }
    last_shared_ = std::max(last_shared_, acknowledged);
    return true;
}

bool LedgerTrust::is_ahead_of_startup_state(const ReportedProgress& reported) const {
    // Indexes from a lower ballot prove nothing, because a later master may have truncated them.
    if (reported.ballot != ballot_at_start_) return reported.ballot > ballot_at_start_;
    return !log_at_start_.contains(reported.durable) ||
           accepted_index_at_start_ < reported.accepted;
}

// `reported` is the progress that the sender of `status` has received from this process.
LogText LedgerTrust::find_live_rollback_evidence(const Status& status,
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
void LedgerTrust::check_dropped_messages(NodeId sender, const Status& status) {
    constexpr int64_t kMaxDropPeriodUs = 5 * kResponseTimeoutUs;
    if (!std::ranges::contains(status.dropped_incarnations, options_.incarnation)) return;
    const int64_t now_us = context_.now_us();
    Witness& witness = witnesses_[sender];
    if (!witness.first_drop_us || now_us - witness.last_drop_us > kMaxDropPeriodUs)
        witness.first_drop_us = now_us;
    witness.last_drop_us = now_us;
    if (now_us - *witness.first_drop_us > kMaxDropPeriodUs)
        exit_after_live_rollback(sender, {"a later incarnation of this node"});
}

Verdict LedgerTrust::handle_later_incarnation(NodeId peer, Incarnation later) {
    replaced_incarnation_ = std::max(replaced_incarnation_, later);
    stale_.invalidate_status();
    if (caught_up_epoch_) return {};
    // An implausibly high counter is not stored, so that a faulty peer cannot exhaust the range.
    constexpr uint32_t kMaxStartCountGap = 1 << 30;
    const uint32_t start_count = start_count_of(later);
    const bool is_plausible =
        start_count - start_count_of(options_.incarnation) < kMaxStartCountGap;
    if (is_plausible && start_count > hard_state_.state().forgotten_start_count)
        hard_state_.set_forgotten_start_count(start_count);
    return mark_rolled_back({"{:node} has seen a later incarnation of this node", peer});
}

Verdict LedgerTrust::handle_arbiter_record(const std::string& address, const ArbiterRecord& record,
                                           bool is_in_config) {
    add_evidence({.entry = record.confirmed, .outranks_this_node = !is_in_config});
    if (caught_up_epoch_) return {};
    // A voter of an in-sync set had the EPOCH entry of that set's epoch (rule R14). This check
    // works even if all peers have restarted and forgotten what this node reported.
    const InSyncSet& set = record.in_sync;
    const bool is_included =
        std::binary_search(set.voter_ids.begin(), set.voter_ids.end(), hard_state_.self());
    const Epoch highest_seen =
        std::max({ballot_at_start_, storage_.highest_truncated_epoch(), log_.last().epoch});
    const bool has_seen_epoch =
        set.epoch <= highest_seen && arbiters_.is_consistent_with_ledger(set);
    if (!is_included || has_seen_epoch) return {};
    return mark_rolled_back(
        {"arbiter {} recorded this node as in sync in epoch {}", address, set.epoch});
}

// The state in memory cannot be trusted, but the next process goes through the normal checks.
void LedgerTrust::exit_after_live_rollback(NodeId peer, const LogText& evidence) {
    exit_message_ = {
        "{:node} has seen {}, but this process is at entry {} and epoch {}: this machine was "
        "rolled back while it was running. assentd is exiting and must be restarted",
        peer, evidence, log_.last(), hard_state_.ballot()};
}

Verdict LedgerTrust::mark_rolled_back(const LogText& cause) {
    if (hard_state_.is_rolled_back()) return {};
    update_.log(
        "this ledger was rolled back (by a restored backup or a VM snapshot): it ends at {} and "
        "its stored epoch is {}, but {}. This node will not vote until it has caught up with a "
        "master",
        log_.last(), hard_state_.ballot(), cause);
    hard_state_.set_rolled_back(true);
    for (auto& [node, witness] : witnesses_) witness.may_be_outdated = true;
    stale_.invalidate_status();
    return {.voids_votes = true};
}

// Restrictions and recovery

bool LedgerTrust::may_have_forgotten_acceptances() const {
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
bool LedgerTrust::is_most_recent_of_all(Position candidate_last) const {
    if (!hard_state_.is_rolled_back()) return true;
    const auto is_not_ahead = [&](NodeId node) {
        const Status* status = peers_.latest_status(node);
        return is_checked_by(node) && !witnesses_.at(node).may_be_outdated && status &&
               status->last <= candidate_last;
    };
    for (const ListedNode& listed : view_.nodelist()) {
        if (listed.votes && listed.node != options_.node && !is_not_ahead(listed.node))
            return false;
    }
    // An empty ledger names no voters, so only the nodelist and the candidate's own check remain.
    if (log_.config().voters.empty()) return !view_.nodelist().empty();
    return holds_for_all_voters(log_.config(), [&](const Voter& voter) {
        if (voter.node == options_.node) return true;
        if (!is_not_ahead(voter.node)) return false;
        // A configuration that this node has forgotten may have replaced the voter's ledger.
        const Status& status = *peers_.latest_status(voter.node);
        return peers_.find(voter.node)->ledger_id() == voter.ledger ||
               (status.last > log_.last() && std::ranges::binary_search(status.voters, voter.node));
    });
}

// The first stored index of an epoch covers everything that this node may have acknowledged to
// earlier masters, and `durable_before_restart_` covers what it acknowledged to the current one.
std::optional<Index> LedgerTrust::recovery_target() const {
    if (master_state_.is_master()) {
        if (!master_state_.is_epoch_entry_stored()) return std::nullopt;
        return master_state_.epoch_entry_index();
    }
    const NodeId master = master_state_.master();
    const Index first_stored = follower_.first_announced_stored_index();
    if (!master || !first_stored || !is_checked_by(master)) return std::nullopt;
    const auto& [ballot, durable] = durable_before_restart_;
    return ballot == hard_state_.ballot() ? std::max(first_stored, durable) : first_stored;
}

void LedgerTrust::maybe_finish_recovery() {
    if (caught_up_epoch_ == hard_state_.ballot() || is_silent()) return;
    // The target must be confirmed as well as durable. Otherwise an entry could still be undecided
    // although this node may have forgotten that it accepted it (rules R7 and R15).
    const std::optional<Index> target = recovery_target();
    if (!target || storage_.matched_durable_index() < *target ||
        outcomes_.confirm_index() < *target)
        return;
    if (hard_state_.is_rolled_back()) {
        update_.log("this ledger has caught up to index {}: this node is a voter again", *target);
        stale_.invalidate_status();
    }
    mark_caught_up();
}

void LedgerTrust::mark_caught_up() {
    caught_up_epoch_ = hard_state_.ballot();
    if (hard_state_.is_rolled_back()) hard_state_.set_rolled_back(false);
    if (!hard_state_.is_unverified()) return;
    hard_state_.mark_verified();
    stale_.invalidate_status();
}

}  // namespace assent::core
