#include "consensus/core/arbiters/in_sync_tracker.h"

#include <algorithm>
#include <utility>
#include <variant>

#include "consensus/core/arbiters/arbiter_client.h"
#include "consensus/core/assert.h"
#include "consensus/core/context.h"
#include "consensus/core/election/election.h"
#include "consensus/core/election/master_state.h"
#include "consensus/core/election/mastership.h"
#include "consensus/core/log_line.h"
#include "consensus/core/membership/cluster_view.h"
#include "consensus/core/membership/peer_table.h"
#include "consensus/core/membership/voter_sets.h"
#include "consensus/core/options.h"
#include "consensus/core/reads/heartbeats.h"
#include "consensus/core/replication/canceller.h"
#include "consensus/core/replication/local_application.h"
#include "consensus/core/replication/outcome_tracker.h"
#include "consensus/core/replication/progress_tracker.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/storage/log.h"
#include "consensus/core/storage/storage.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

InSyncTracker::InSyncTracker(const Components& components)
    : options_(components.options), context_(components.context), log_(components.log),
      hard_state_(components.hard_state), storage_(components.storage),
      canceller_(components.canceller), outcomes_(components.outcomes),
      application_(components.application), election_(components.election),
      heartbeats_(components.heartbeats), view_(components.view), peers_(components.peers),
      master_state_(components.master_state), update_(components.update),
      progress_(components.progress), mastership_(components.mastership),
      arbiters_(components.arbiters) {}

QuorumRule InSyncTracker::quorum() const { return {log_.config(), required_voters_}; }

int64_t InSyncTracker::next_deadline_us() const {
    return next_silence_us_ > context_.now_us() ? next_silence_us_ : kNever;
}

void InSyncTracker::review() {
    ASSENT_PRECONDITION(master_state_.is_master());
    if (!log_.has_arbiters()) {
        required_voters_.clear();
        joining_voters_.clear();
        return;
    }
    // While this node is disconnected from corosync, it cannot propose anything and all other nodes
    // appear to be absent. Removing them from the set would prevent them from electing a new
    // master.
    if (!view_.contains(options_.node)) return;
    if (context_.now_us() < next_review_us_ && master_state_.is_epoch_entry_stored()) return;
    update_targets();
    next_silence_us_ = find_next_silence_us();
    next_review_us_ = std::min(context_.now_us() + options_.heartbeat_us / 4, next_silence_us_);

    if (!can_propose_sets()) {
        // This master was elected without the arbiters. If it cannot confirm its inherited entries
        // soon, it requests the arbiters' votes anyway, because their responses reveal the set that
        // they have recorded.
        if (master_state_.tenure_us() >= options_.master_timeout_us / 4) {
            const Epoch last_inherited_epoch =
                *log_.epoch_at(prior(master_state_.epoch_entry_index()));
            arbiters_.request_votes(master_state_.electors(), last_inherited_epoch,
                                    master_state_.arbiter_votes());
        }
        return;
    }
    const bool is_bidding = maybe_propose_set();
    if (!is_bidding) arbiters_.end_bid();
    update_required_voters();
    send_newest_set();
    // If the quorum has been silent, check whether the arbiters have elected another master. The
    // responses to a bid show that too.
    if (is_bidding) return;
    const bool is_quorum_silent = heartbeats_.quorum_silence_us() >= options_.master_timeout_us;
    // A minority that decides alone learns of a forced restore only from the arbiters (rule R22).
    constexpr int64_t kRetirementCheckUs = 1'000'000;
    const bool is_minority =
        !required_voters_.empty() && 2 * required_voters_.size() <= log_.config().voters.size();
    if (!is_quorum_silent && !is_minority) return;
    arbiters_.send_request(ArbiterQuery{}, [&](ArbiterId id) {
        return !needs_newest_set(id) &&
               (is_quorum_silent || !arbiters_.has_recent_record(id, kRetirementCheckUs));
    });
}

// The previous set is the only evidence of which inherited entries an earlier master may have
// confirmed (see Canceller). It may be overwritten once this master has learned it from the
// arbiters' votes, or once no inherited entry is undecided (rule R14).
bool InSyncTracker::can_propose_sets() const {
    if (master_state_.is_epoch_entry_confirmed()) return true;
    return is_arbiter_majority(master_state_.election_config(), [this](ArbiterId id) {
        return master_state_.arbiter_votes().contains(id);
    });
}

bool InSyncTracker::maybe_propose_set() {
    ASSENT_PRECONDITION(log_.has_arbiters() && can_propose_sets());
    // Propose one set at a time, and only while it can be recorded, because all voters of an
    // unrecorded set are required in addition to those of the current one.
    if (!proposed_sets_.empty() &&
        !(is_recorded(proposed_sets_.back()) && arbiters_.is_majority_connected())) {
        joining_voters_.clear();  // these nodes may have failed in the meantime
        maybe_withdraw_exclusion();
        return false;
    }
    std::vector<VoterId> voter_ids = choose_voters();
    if (voter_ids.empty()) return false;
    if (is_exclusion(voter_ids)) {
        // An excluded node cannot take over, so this master must first ensure that the fault is not
        // its own, and that the other groups do not need that node (rule R21).
        const auto is_up_to_date = [this](ArbiterId id) { return !needs_newest_set(id); };
        if (!arbiters_.poll_bid(voter_ids, is_up_to_date)) return true;
        if (!joining_voters_.empty()) return true;
    } else {
        arbiters_.stop_bidding();
    }
    const bool is_unchanged =
        !proposed_sets_.empty() && voter_ids == proposed_sets_.back().set.voter_ids;
    if (!is_unchanged && joining_voters_.empty()) propose_set(std::move(voter_ids));
    return false;
}

// A set can remain unrecorded for long, and must not exclude a node for a fault that has ended.
// Replacing it requires no additional node, because the previous voters are still required.
void InSyncTracker::maybe_withdraw_exclusion() {
    ASSENT_PRECONDITION(!proposed_sets_.empty());
    if (proposed_sets_.size() > 2 || is_recorded(proposed_sets_.back()) ||
        !arbiters_.is_majority_connected())
        return;
    const std::vector<VoterId>& pending = proposed_sets_.back().set.voter_ids;
    std::vector<VoterId> recovered = select_voters(log_.config(), [this](const Voter& voter) {
        const bool was_included =
            proposed_sets_.size() == 1 || is_one_of(proposed_sets_.front().set.voter_ids)(voter);
        return was_included && !is_delaying_writes(voter) && is_caught_up(voter);
    });
    if (recovered != pending && std::ranges::includes(recovered, pending))
        propose_set(std::move(recovered));
}

bool InSyncTracker::is_exclusion(const std::vector<VoterId>& voter_ids) const {
    return !holds_for_all_voters(log_.config(), [&](const Voter& voter) {
        return is_one_of(voter_ids)(voter) ||
               (!proposed_sets_.empty() && !is_one_of(proposed_sets_.back().set.voter_ids)(voter));
    });
}

bool InSyncTracker::needs_newest_set(ArbiterId id) const {
    return !proposed_sets_.empty() &&
           (!proposed_sets_.back().recorded_by.contains(id) || arbiters_.can_verify(id));
}

void InSyncTracker::send_newest_set() {
    if (proposed_sets_.empty()) return;
    const ProposedSet& newest = proposed_sets_.back();
    // An arbiter with outdated records may favor the wrong node, and must eventually follow the
    // majority.
    const BidTracker& bids = arbiters_.bids();
    const bool is_overdue = is_recorded(newest)
                                ? context_.elapsed_us(newest.proposed_at_us) >= bids.max_delay_us()
                                : bids.is_overdue();
    const auto needs_set = [this](ArbiterId id) { return needs_newest_set(id); };
    arbiters_.send_request(newest.set, needs_set, is_overdue);
}

void InSyncTracker::propose_set(std::vector<VoterId> voter_ids) {
    ASSENT_PRECONDITION(!voter_ids.empty());
    update_.log_debug("proposing the in-sync set: {}", describe(node_ids_of(voter_ids)));
    const uint64_t generation =
        proposed_sets_.empty() ? 1 : proposed_sets_.back().set.generation + 1;
    const uint64_t epoch_digest = log_.position_at(master_state_.epoch_entry_index()).digest;
    proposed_sets_.push_back(
        {{hard_state_.ballot(), generation, std::move(voter_ids), epoch_digest},
         {},
         context_.now_us()});
}

std::vector<VoterId> InSyncTracker::choose_voters() {
    const Config& config = log_.config();
    const std::vector<VoterId> current =
        proposed_sets_.empty() ? std::vector<VoterId>() : proposed_sets_.back().set.voter_ids;
    std::set<VoterId> chosen;
    std::set<VoterId> catching_up;
    for (const auto* voters : {&config.voters, &config.outgoing}) {
        for (const Voter& voter : *voters) {
            // Before the first set of an epoch, every voter is treated as in sync.
            const bool is_included = current.empty() || is_one_of(current)(voter);
            if (is_delaying_writes(voter)) {
                if (is_included || is_one_of(joining_voters_)(voter)) record_exclusion(voter.node);
            } else if (is_included || should_admit(voter)) {
                chosen.insert({voter.node, voter.ledger});
                if (!is_caught_up(voter)) catching_up.insert({voter.node, voter.ledger});
            }
        }
    }
    std::vector<VoterId> voter_ids(chosen.begin(), chosen.end());

    // Under a steady stream of writes, a node that is slightly behind would never be fully caught
    // up. If the set is to change, decisions therefore wait for such nodes until the next review.
    joining_voters_.clear();
    if (!catching_up.empty()) {
        if (voter_ids != current) joining_voters_.assign(catching_up.begin(), catching_up.end());
        return is_large_enough(voter_ids) ? voter_ids : std::vector<VoterId>();
    }
    if (!voter_ids.empty() && is_large_enough(voter_ids)) return voter_ids;

    // Too few voters respond quickly, so also include the slow ones that have caught up.
    voter_ids = select_voters(config, [&](const Voter& voter) {
        return chosen.contains({voter.node, voter.ledger}) ||
               (is_alive(voter) && is_caught_up(voter));
    });
    return is_large_enough(voter_ids) ? voter_ids : std::vector<VoterId>();
}

// The arbiters elect any candidate for which an in-sync voter has voted, so such a voter's
// ledger must contain everything that has been stored, and its application must have accepted
// everything that has been confirmed (rule R14).
bool InSyncTracker::is_caught_up(const Voter& voter) const {
    const FollowerProgress* follower = progress_.find(voter);
    if (!follower) return false;
    // A new voter of the set must not be able to elect a node outside this ring (rule R31).
    const bool is_in_set =
        !proposed_sets_.empty() && is_one_of(proposed_sets_.back().set.voter_ids)(voter);
    if (!is_in_set && !heartbeats_.has_responded_in_ring(voter)) return false;
    const Index epoch_entry = master_state_.epoch_entry_index();
    const Index durable =
        voter.node == options_.node ? storage_.matched_durable_index() : follower->progress.durable;
    const Index accepted = progress_.accepted_index_of(voter.node, *follower);
    if (durable < std::max(epoch_entry, outcomes_.stored_index()) ||
        accepted < outcomes_.confirm_index())
        return false;
    // The voter must also have accepted every inherited entry that an earlier master may have
    // confirmed. A cancelled write is exempt even if that master has decided it, because its CANCEL
    // cannot take effect again until this master has a set.
    Index first_unaccepted = next(accepted);
    while (first_unaccepted < epoch_entry &&
           (log_.entry(first_unaccepted)->kind == EntryKind::cancel ||
            outcomes_.find_cancel(first_unaccepted)))
        first_unaccepted = next(first_unaccepted);
    return first_unaccepted >= epoch_entry || canceller_.is_provably_unconfirmed(first_unaccepted);
}

bool InSyncTracker::is_alive(const Voter& voter) const {
    if (voter.node == options_.node) return !application_.needs_snapshot();
    const FollowerProgress* follower = progress_.find(voter);
    return peers_.is_present(voter) && follower && !follower->needs_snapshot &&
           context_.elapsed_us(follower->last_heard_us) < options_.master_timeout_us / 2;
}

int64_t InSyncTracker::find_next_silence_us() const {
    int64_t next_us = kNever;
    for (const auto& [node, follower] : progress_.followers()) {
        const int64_t silent_at_us = follower.last_heard_us + options_.master_timeout_us / 2;
        if (node != options_.node && silent_at_us > context_.now_us())
            next_us = std::min(next_us, silent_at_us);
    }
    return next_us;
}

bool InSyncTracker::is_delaying_writes(const Voter& voter) const {
    const int64_t max_delay_us = options_.master_timeout_us / 2;
    const FollowerProgress* follower = progress_.find(voter);
    if (!follower && voter.node != options_.node) {
        // The voter has not responded in this epoch. Wait for it briefly, but only if it took part
        // in the election.
        const bool was_active =
            election_.find_report(voter.node) || is_one_of(master_state_.electors())(voter);
        return !peers_.is_present(voter) || !was_active ||
               master_state_.tenure_us() >= max_delay_us;
    }
    if (!is_alive(voter)) return true;
    const auto timing = timings_.find(voter.node);
    if (!follower || timing == timings_.end()) return false;
    const bool has_reached_target =
        progress_.accepted_index_of(voter.node, *follower) >= timing->second.target_index;
    return !has_reached_target &&
           context_.elapsed_us(timing->second.target_set_at_us) >= max_delay_us;
}

bool InSyncTracker::should_admit(const Voter& voter) const {
    const FollowerProgress* follower = progress_.find(voter);
    if (!follower || follower->lag_us > options_.master_timeout_us / 2) return false;
    const auto timing = timings_.find(voter.node);
    if (timing == timings_.end() || !timing->second.excluded_at_us) return true;
    return context_.elapsed_us(timing->second.excluded_at_us) >= timing->second.backoff_us;
}

bool InSyncTracker::is_large_enough(const std::vector<VoterId>& voter_ids) const {
    const QuorumRule candidate{log_.config(), voter_ids};
    return holds_for_all_voter_sets(log_.config(), [&candidate](const VoterSet& voter_set) {
        return !voter_set.arbitration || candidate.can_use_in_sync_set(voter_set);
    });
}

void InSyncTracker::update_targets() {
    // If this process has been paused, the delay is not the followers' fault, so all timers
    // restart.
    const int64_t max_gap_us = std::max(options_.master_timeout_us / 4, 3 * options_.heartbeat_us);
    const bool was_paused = context_.elapsed_us(last_review_us_) > max_gap_us;
    last_review_us_ = context_.now_us();
    if (was_paused) progress_.reset_silence_timers();
    for (const auto& [node, follower] : progress_.followers()) {
        NodeTiming& timing = timings_[node];
        if (!was_paused && progress_.accepted_index_of(node, follower) < timing.target_index)
            continue;
        timing.target_index = log_.last_index();
        timing.target_set_at_us = context_.now_us();
    }
}

// Each exclusion stalls all writes for up to half the master timeout, so a node that is excluded
// repeatedly must wait exponentially longer before it is readmitted.
void InSyncTracker::record_exclusion(NodeId node) {
    NodeTiming& timing = timings_[node];
    const int64_t elapsed_us = context_.elapsed_us(timing.excluded_at_us);
    if (elapsed_us >= timing.backoff_us) {
        const bool is_repeated = timing.backoff_us && elapsed_us < 8 * timing.backoff_us;
        timing.backoff_us = is_repeated
                                ? std::min(2 * timing.backoff_us, 32 * options_.master_timeout_us)
                                : options_.master_timeout_us;
    }
    timing.excluded_at_us = context_.now_us();
}

bool InSyncTracker::is_recorded(const ProposedSet& proposed) const {
    return is_arbiter_majority(log_.config(), [&proposed](ArbiterId id) {
        return proposed.recorded_by.contains(id);
    });
}

void InSyncTracker::update_required_voters() {
    while (proposed_sets_.size() > 1 && is_recorded(proposed_sets_.back()))
        proposed_sets_.pop_front();
    // Until a new set is acknowledged, an arbiter may hold either the old or the new set, and the
    // vote of any in-sync voter is enough for it to elect a candidate. The voters of both sets are
    // therefore required. Until the first set of the epoch is acknowledged, the arbiters may hold
    // an unknown set, so only majorities count (rule R14).
    std::set<VoterId> required;
    if (!proposed_sets_.empty() && is_recorded(proposed_sets_.front())) {
        for (const ProposedSet& proposed : proposed_sets_) {
            required.insert(proposed.set.voter_ids.begin(), proposed.set.voter_ids.end());
        }
    }
    required_voters_.assign(required.begin(), required.end());
}

void InSyncTracker::handle_config_changed() {
    update_required_voters();
    schedule_review();
}

void InSyncTracker::handle_arbiter_response(ArbiterId id, const ArbiterRequest& request,
                                            const event::ArbiterResponse& response) {
    ASSENT_PRECONDITION(master_state_.is_master());
    schedule_review();
    // An arbiter that has been restored from a backup no longer has the sets that it acknowledged.
    for (ProposedSet& proposed : proposed_sets_) {
        if (response.record.in_sync.version() < proposed.set.version() &&
            proposed.recorded_by.erase(id)) {
            update_.log(
                "ALARM: arbiter {} has lost state that it had recorded, because its directory was "
                "rolled back. The state is being recorded again. Always wipe an arbiter that was "
                "restored from a backup (see assent-arbiterd(8))",
                response.address);
        }
    }
    update_required_voters();

    if (!response.granted || response.record.is_retired()) {
        // The arbiters may have voted in a higher epoch, or hold a newer set that this node
        // created before it was rolled back. They will accept sets from this node again only in a
        // higher epoch (rule R13). A refusal under rule R21 is no reason to step down.
        const auto accepts_sets = [this](ArbiterId arbiter_id) {
            return does_arbiter_accept_sets(arbiter_id);
        };
        if (arbiters_.is_majority_connected() &&
            !is_arbiter_majority(log_.config(), accepts_sets)) {
            mastership_.step_down_for_reelection(
                {"the arbiters have reached epoch {}, which is higher than epoch {}",
                 response.record.ballot, hard_state_.ballot()});
        }
        return;
    }
    const auto* acknowledged = std::get_if<InSyncSet>(&request);
    if (!acknowledged || acknowledged->epoch != hard_state_.ballot()) return;
    for (ProposedSet& proposed : proposed_sets_) {
        if (proposed.set != *acknowledged) continue;
        const bool was_recorded = is_recorded(proposed);
        proposed.recorded_by.insert(id);
        if (!was_recorded && is_recorded(proposed))
            update_.log("arbiters recorded the in-sync set: {}",
                        describe(node_ids_of(acknowledged->voter_ids)));
    }
    update_required_voters();
}

bool InSyncTracker::does_arbiter_accept_sets(ArbiterId id) const {
    const ArbiterSession* session = arbiters_.find_connected(id);
    if (!session || session->record.ballot > hard_state_.ballot()) return false;
    const InSyncSet& recorded = session->record.in_sync;
    if (proposed_sets_.empty()) return recorded.epoch <= hard_state_.ballot();
    const InSyncSet& newest = proposed_sets_.back().set;
    return recorded == newest || recorded.version() < newest.version();
}

bool InSyncTracker::has_other_voter_in_view() const {
    const auto is_other_in_view = [this](const VoterId& voter_id) {
        return voter_id != hard_state_.self() && view_.contains(voter_id.node);
    };
    return std::all_of(proposed_sets_.begin(), proposed_sets_.end(),
                       [&](const ProposedSet& proposed) {
                           return std::any_of(proposed.set.voter_ids.begin(),
                                              proposed.set.voter_ids.end(), is_other_in_view);
                       });
}

void InSyncTracker::end_mastership() {
    arbiters_.end_bid();
    proposed_sets_.clear();
    required_voters_.clear();
    joining_voters_.clear();
    timings_.clear();
    last_review_us_ = next_review_us_ = next_silence_us_ = 0;
}

}  // namespace assent::core
