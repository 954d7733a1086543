#include "consensus/core/status/voter_health.h"

#include <algorithm>

#include "consensus/core/arbiters/arbiter_client.h"
#include "consensus/core/arbiters/in_sync_tracker.h"
#include "consensus/core/assert.h"
#include "consensus/core/context.h"
#include "consensus/core/election/master_state.h"
#include "consensus/core/election/suitability.h"
#include "consensus/core/event.h"
#include "consensus/core/membership/cluster_view.h"
#include "consensus/core/membership/peer_table.h"
#include "consensus/core/membership/reconfiguration.h"
#include "consensus/core/membership/voter_sets.h"
#include "consensus/core/message.h"
#include "consensus/core/options.h"
#include "consensus/core/quorum.h"
#include "consensus/core/replication/canceller.h"
#include "consensus/core/replication/local_application.h"
#include "consensus/core/replication/outcome_tracker.h"
#include "consensus/core/replication/progress_tracker.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/storage/log.h"
#include "consensus/core/storage/storage.h"
#include "consensus/core/trust/ledger_trust.h"

namespace assent::core {

VoterHealth::VoterHealth(const Components& components)
    : options_(components.options), context_(components.context), log_(components.log),
      hard_state_(components.hard_state), storage_(components.storage),
      progress_(components.progress), canceller_(components.canceller),
      outcomes_(components.outcomes), application_(components.application),
      suitability_(components.suitability), view_(components.view), peers_(components.peers),
      reconfiguration_(components.reconfiguration), arbiters_(components.arbiters),
      in_sync_(components.in_sync), trust_(components.trust),
      master_state_(components.master_state) {}

ProblemKind VoterHealth::diagnose(const Voter& voter) const {
    if (!view_.contains(voter.node)) return ProblemKind::absent;
    if (!peers_.is_present(voter)) return ProblemKind::different_ledger;
    if (trust_.has_different_history(voter)) return ProblemKind::diverged;
    const bool has_master = master_state_.has_live_master();
    if (!has_master && !can_vote(voter)) return ProblemKind::rolled_back;
    const Status* status = peers_.latest_status(voter.node);
    const bool is_responsive = voter.node == options_.node
                                   ? application_.is_responsive()
                                   : !status || can_accept_writes(status->application);
    if (!is_responsive) return ProblemKind::application;
    if (master_state_.is_master()) return diagnose_progress(voter);
    return has_master || peers_.is_responding(voter.node) ? ProblemKind::none
                                                          : ProblemKind::unresponsive;
}

ProblemKind VoterHealth::diagnose_progress(const Voter& voter) const {
    ASSENT_PRECONDITION(master_state_.is_master());
    constexpr int kMaxMissedHeartbeats = 5;
    const bool is_self = voter.node == options_.node;
    const FollowerProgress* follower = progress_.find(voter);
    const int64_t max_silence_us = kMaxMissedHeartbeats * options_.heartbeat_us;
    if (!is_self && (!follower || context_.elapsed_us(follower->last_heard_us) > max_silence_us))
        return ProblemKind::unresponsive;
    const Index confirm = outcomes_.confirm_index();
    if (confirm < log_.last_index() && canceller_.is_rejected_by(voter, next(confirm)))
        return ProblemKind::rejecting;
    if (!is_self && progress_.is_lagging(*follower)) return ProblemKind::behind;
    const Index accepted =
        is_self ? storage_.matched_accepted_index() : follower->progress.accepted;
    if (progress_.is_confirm_index_stalled() && accepted <= confirm) return ProblemKind::slow;
    return ProblemKind::none;
}

NodeProblem VoterHealth::describe_problem(NodeId node, ProblemKind problem) const {
    if (problem != ProblemKind::application) return {node, problem, AppState::healthy};
    return {node, problem,
            node == options_.node ? application_.state() : peers_.latest_status(node)->application};
}

std::vector<NodeProblem> VoterHealth::list_problems() const {
    std::vector<NodeProblem> problems;
    const auto add_problem_of = [&](const Voter& voter) {
        const ProblemKind problem = diagnose(voter);
        if (problem != ProblemKind::none) problems.push_back(describe_problem(voter.node, problem));
    };
    const Config& config = log_.config();
    for (const Voter& voter : config.voters) add_problem_of(voter);
    for (const Voter& outgoing : config.outgoing) {
        const Voter* incoming = find_by_node(config.voters, outgoing.node);
        if (!incoming || incoming->ledger != outgoing.ledger) add_problem_of(outgoing);
    }
    return problems;
}

bool VoterHealth::can_form_quorum(const VoterFilter& filter) const {
    const bool is_master = master_state_.is_master();
    if (is_master && is_quorum(in_sync_.quorum(), filter)) return true;
    if (is_majority(log_.config(), filter)) return true;

    // The remaining possibility is an election with the arbiters' votes.
    const std::vector<VoterId> voter_ids = select_voters(log_.config(), filter);
    if (!is_master) {
        if (is_alone_without_snapshot(voter_ids)) return false;
        // A rolled-back node does not campaign until it has heard from all other voters.
        if (hard_state_.is_rolled_back() && voter_ids == std::vector{hard_state_.self()})
            return false;
    }
    return is_election_quorum(log_.config(), filter, [&](ArbiterId id) {
        // An arbiter that has not responded yet is given the benefit of the doubt.
        const ArbiterSession* session = arbiters_.find_connected(id);
        return session && (!session->record_received_us ||
                           arbiters_.is_vote_expected(session->record, voter_ids));
    });
}

Position VoterHealth::last_entry_of(NodeId node) const {
    if (node == options_.node) return log_.last();
    const Status* status = peers_.latest_status(node);
    return status ? status->last : Position();
}

// After a boot, the voters insist on the most recent ledger (rule R23), even if its node was rolled
// back and cannot campaign without all voters (rule R15).
bool VoterHealth::is_best_ledger_unelectable() const {
    if (!hard_state_.is_unverified() && !hard_state_.is_rolled_back()) return false;
    Position electable, unelectable;
    for (const Voter& voter : log_.config().voters) {
        const Status* status = peers_.latest_status(voter.node);
        if (!status && voter.node != options_.node && peers_.is_present(voter)) return false;
        if (!peers_.is_present(voter) || trust_.has_different_history(voter) ||
            (status && status->missing))
            continue;
        Position& best = can_vote(voter) ? electable : unelectable;
        best = std::max(best, last_entry_of(voter.node));
    }
    return unelectable > electable;
}

bool VoterHealth::has_enough_electors() const {
    if (is_best_ledger_unelectable()) return false;
    return can_form_quorum([this](const Voter& voter) { return can_vote(voter); });
}

bool VoterHealth::is_master_blocked_by_other_history() const {
    return master_state_.is_master() &&
           !can_reach_quorum(log_.config(), [this](const Voter& voter) {
               return !trust_.has_different_history(voter);
           });
}

bool VoterHealth::is_alone_without_snapshot(const std::vector<VoterId>& voter_ids) const {
    return application_.needs_snapshot() && voter_ids == std::vector{hard_state_.self()};
}

bool VoterHealth::can_vote(const Voter& voter) const {
    if (!peers_.is_present(voter) || trust_.is_missing_entries_of({voter.node, voter.ledger}))
        return false;
    // A voter with a different history refuses to vote for this node if its own ledger is more
    // recent.
    const Status* status = peers_.latest_status(voter.node);
    if (trust_.has_different_history(voter) && (!status || status->last > log_.last()))
        return false;
    const bool is_rolled_back =
        voter.node == options_.node ? hard_state_.is_rolled_back() : status && status->rolled_back;
    if (!is_rolled_back) return true;
    // This predicts the result of LedgerTrust::find_objection() on that voter.
    const bool all_present = holds_for_all_voters(log_.config(), [this](const Voter& other) {
        return peers_.is_present(other);
    });
    return all_present && list_blocking_non_voters().empty();
}

std::vector<NodeId> VoterHealth::list_blocking_non_voters() const {
    const Config& config = log_.config();
    // This node can be the candidate even if the newest configuration has removed it (rule R9).
    Position most_recent =
        reconfiguration_.is_current_or_previous_voter() ? log_.last() : Position();
    for (const Voter& voter : config.voters)
        most_recent = std::max(most_recent, last_entry_of(voter.node));
    for (const Voter& voter : config.outgoing)
        most_recent = std::max(most_recent, last_entry_of(voter.node));

    std::vector<NodeId> blocking;
    for (const ListedNode& listed : view_.nodelist()) {
        const NodeId node = listed.node;
        if (!listed.votes || find_by_node(config.voters, node) ||
            find_by_node(config.outgoing, node))
            continue;
        const bool is_missing =
            node != options_.node && (!view_.contains(node) || !peers_.latest_status(node));
        if (is_missing || last_entry_of(node) > most_recent) blocking.push_back(node);
    }
    return blocking;
}

NodeId VoterHealth::find_non_voter_ahead() const {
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

bool VoterHealth::has_space(NodeId node) const {
    if (node == options_.node) return storage_.disk_space() == DiskSpace::sufficient;
    const Status* status = peers_.latest_status(node);
    return !status || !status->disk_low;
}

bool VoterHealth::has_space_for_deletes() const {
    if (storage_.disk_space() == DiskSpace::exhausted) return false;
    return can_form_quorum([this](const Voter& voter) {
        const Status* status = peers_.latest_status(voter.node);
        return view_.contains(voter.node) && !(status && status->disk_full);
    });
}

Reason VoterHealth::explain_full_disks() const {
    const auto is_in_view = [this](const Voter& voter) { return view_.contains(voter.node); };
    const auto is_writable = [this](const Voter& voter) {
        return view_.contains(voter.node) && has_space(voter.node);
    };
    // If too few voters are present in the first place, disk space is not the cause.
    if (can_form_quorum(is_writable) || !can_form_quorum(is_in_view)) return {};
    Reason reason{ReasonCode::disks_full};
    for (const Voter& voter : log_.config().voters) {
        if (is_in_view(voter) && !has_space(voter.node)) reason.nodes.push_back(voter.node);
    }
    return reason;
}

Reason VoterHealth::explain_lack_of_space() const {
    if (Reason reason = explain_full_disks()) return reason;
    if (storage_.disk_space() == DiskSpace::sufficient) return {};
    // A master that is low on space keeps accepting writes if it is about to hand over.
    if (storage_.disk_space() == DiskSpace::low) {
        const NodeId successor = suitability_.best_successor();
        if (successor && has_space(successor)) return {};
    }
    return {ReasonCode::master_disk_full, options_.node};
}

}  // namespace assent::core
