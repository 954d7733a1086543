#include "consensus/core/membership/reconfiguration.h"

#include <algorithm>
#include <memory>
#include <string>
#include <utility>

#include <fmt/format.h>

#include "consensus/core/arbiters/arbiter_client.h"
#include "consensus/core/arbiters/in_sync_tracker.h"
#include "consensus/core/assert.h"
#include "consensus/core/context.h"
#include "consensus/core/election/master_state.h"
#include "consensus/core/event.h"
#include "consensus/core/membership/cluster_view.h"
#include "consensus/core/membership/peer_table.h"
#include "consensus/core/membership/voter_sets.h"
#include "consensus/core/message.h"
#include "consensus/core/options.h"
#include "consensus/core/reads/heartbeats.h"
#include "consensus/core/replication/outcome_tracker.h"
#include "consensus/core/replication/progress_tracker.h"
#include "consensus/core/replication/proposer.h"
#include "consensus/core/status/voter_health.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/storage/log.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

namespace {

VoterSet old_voter_set(const Config& config) {
    return {config.outgoing, config.outgoing_arbitration};
}
VoterSet new_voter_set(const Config& config) { return {config.voters, config.arbitration}; }

// Returns a human-readable list of the voters and arbiters in `voter_set`.
std::string format_voters(const VoterSet& voter_set) {
    std::string result;
    for (const Voter& voter : voter_set.voters) {
        result += fmt::format("{}{}", result.empty() ? "" : ", ", voter.node);
        if (voter.votes != 1) result += fmt::format(" ({} votes)", voter.votes);
    }
    const char* separator = " with the arbiters ";
    for (const ArbiterEndpoint& endpoint : voter_set.arbitration.arbiters) {
        result += fmt::format("{}{}{}", separator, endpoint.address,
                              endpoint.id ? "" : " (not reached yet)");
        separator = ", ";
    }
    return result;
}

// Returns a reason with the given code and list of names.
Reason reason_with_names(ReasonCode code, std::vector<std::string> names) {
    Reason reason{code};
    reason.names = std::move(names);
    return reason;
}

}  // namespace

Reconfiguration::Reconfiguration(const Components& components)
    : options_(components.options), context_(components.context), log_(components.log),
      hard_state_(components.hard_state), progress_(components.progress),
      outcomes_(components.outcomes), heartbeats_(components.heartbeats), view_(components.view),
      peers_(components.peers), arbiters_(components.arbiters),
      voter_health_(components.voter_health), master_state_(components.master_state),
      update_(components.update), proposer_(components.proposer), in_sync_(components.in_sync) {}

bool Reconfiguration::is_current_or_previous_voter() const {
    if (find_voter(log_.config(), options_.node, hard_state_.ledger_id())) return true;
    const Config* previous = log_.previous_config();
    return previous && find_voter(*previous, options_.node, hard_state_.ledger_id());
}

bool Reconfiguration::is_self_removed() const {
    const bool is_change_complete =
        log_.config().outgoing.empty() && outcomes_.stored_index() >= log_.config_index();
    return is_change_complete && !find_voter(log_.config(), options_.node, hard_state_.ledger_id());
}

void Reconfiguration::maybe_propose_config() {
    ASSENT_PRECONDITION(master_state_.is_master());
    if (context_.now_us() < next_check_us_) return;
    next_check_us_ = context_.next_tick_us(options_.heartbeat_us);
    blocked_changes_.clear();

    const bool is_joint = !log_.config().outgoing.empty();
    Config config = is_joint ? plan_joint_config_exit() : plan_next_change();
    if (config == log_.config() || !proposer_.can_propose()) return;
    if (config.outgoing.empty()) {
        update_.log("proposing voters {}", format_voters(new_voter_set(config)));
    } else {
        update_.log("proposing voters {}, starting with a joint configuration with {}",
                    format_voters(new_voter_set(config)), format_voters(old_voter_set(config)));
    }
    const auto entry = proposer_.make_entry(EntryKind::config);
    entry->config = std::make_shared<Config>(std::move(config));
    proposer_.propose({entry});
    in_sync_.handle_config_changed();
}

// Only one change may be in flight, because the quorums of two configurations are guaranteed to
// overlap only if they are adjacent (rule R9). The EPOCH entry must be stored as well, because that
// rules out a competing CONFIG that an earlier master left on some other node.
bool Reconfiguration::is_config_stored() const {
    return master_state_.is_epoch_entry_stored() && outcomes_.stored_index() >= log_.config_index();
}

Config Reconfiguration::plan_next_change() {
    ASSENT_PRECONDITION(log_.config().outgoing.empty());
    Config config = log_.config();
    if (!is_config_stored() || view_.nodelist().empty()) return config;
    std::vector<Voter> voters = plan_voters();
    Arbitration arbitration = desired_arbitration(voters);
    if (voters.empty() || (voters == config.voters && arbitration == config.arbitration))
        return config;

    const VoterSet desired{voters, arbitration};
    Reason wait_reason = explain_nodelist_mismatch();
    if (!wait_reason) wait_reason = explain_missing_arbiters(arbitration);
    if (!wait_reason && !can_decide_writes(desired))
        wait_reason = {ReasonCode::new_voters_not_ready};
    if (wait_reason) {
        const Reason change =
            reason_with_names(ReasonCode::changing_voters,
                              {format_voters(new_voter_set(config)), format_voters(desired)});
        blocked_changes_.push_back({NodeId(), change, wait_reason});
        return config;
    }
    config.outgoing = std::exchange(config.voters, std::move(voters));
    config.outgoing_arbitration = std::exchange(config.arbitration, std::move(arbitration));
    return config;
}

Config Reconfiguration::plan_joint_config_exit() const {
    ASSENT_PRECONDITION(!log_.config().outgoing.empty());
    Config config = log_.config();
    const bool can_complete = is_config_stored() && are_new_arbiters_ready();
    if (!can_complete) {
        if (!should_revert_joint_config()) return config;
        config.voters = config.outgoing;
        config.arbitration = config.outgoing_arbitration;
    }
    config.outgoing.clear();
    config.outgoing_arbitration = Arbitration();
    return config;
}

// If the new voters are lost during a change, the joint configuration would block the cluster
// indefinitely. Reverting is safe, because every decision under the joint configuration was also
// made by a quorum of the old voters (rule R9).
bool Reconfiguration::should_revert_joint_config() const {
    // An inherited joint CONFIG cannot be reverted until the EPOCH entry is confirmed, because the
    // earlier master may have completed the change and confirmed entries with the new voters alone.
    const bool is_own_change = log_.epoch_at(log_.config_index()) == hard_state_.ballot();
    if (!is_own_change && !master_state_.is_epoch_entry_confirmed()) return false;

    const Config& config = log_.config();
    if (!can_decide_writes(old_voter_set(config))) return false;
    const auto is_connected = [this](ArbiterId id) {
        return arbiters_.find_connected(id) != nullptr;
    };
    const bool new_arbiters_are_missing =
        config.arbitration && !is_arbiter_majority(config.arbitration, is_connected);
    if (new_arbiters_are_missing &&
        heartbeats_.quorum_silence_us() >= options_.master_timeout_us / 2)
        return true;
    if (!is_config_stored()) return !can_decide_writes(new_voter_set(config));
    // The change is only waiting for the new arbiters. They will never be ready if they have been
    // reconfigured, or reformatted and given new IDs.
    return desired_arbitration(config.voters) != config.arbitration;
}

bool Reconfiguration::are_new_arbiters_ready() const {
    const Config& config = log_.config();
    if (!config.arbitration) return true;
    // Every set that may be recorded must include a new voter, because the arbiters might otherwise
    // refuse all candidates (rule R13).
    const auto& sets = in_sync_.proposed_sets();
    const auto includes_new_voter = [&config](const InSyncTracker::ProposedSet& proposed) {
        return std::any_of(config.voters.begin(), config.voters.end(),
                           is_one_of(proposed.set.voter_ids));
    };
    if (!std::all_of(sets.begin(), sets.end(), includes_new_voter)) return false;
    if (config.arbitration.arbiters == config.outgoing_arbitration.arbiters) return true;
    // New arbiters must have recorded the newest set, because an arbiter without a set votes for
    // any candidate, including one that lacks confirmed entries (rule R14).
    const auto has_recorded = [&sets](ArbiterId id) {
        return sets.back().recorded_by.contains(id);
    };
    return !sets.empty() && is_arbiter_majority(config.arbitration, has_recorded);
}

bool Reconfiguration::can_decide_writes(const VoterSet& voter_set) const {
    // A voter that rejects the next write still counts, because its rejection helps to cancel that
    // write.
    return can_reach_quorum(voter_set, [this](const Voter& voter) {
        const ProblemKind problem = voter_health_.diagnose(voter);
        return problem == ProblemKind::none || problem == ProblemKind::rejecting;
    });
}

std::vector<Voter> Reconfiguration::plan_voters() {
    ASSENT_PRECONDITION(is_config_stored() && !view_.nodelist().empty());
    const std::vector<Voter>& current_voters = log_.config().voters;
    std::vector<Voter> voters;
    bool any_node_catching_up = false;
    for (const ListedNode& listed : view_.nodelist()) {
        if (listed.votes == 0) continue;
        const Voter* current = find_by_node(current_voters, listed.node);
        const Voter candidate{listed.node, peers_.current_ledger_id(listed.node), listed.votes};
        if (current && (!candidate.ledger || candidate.ledger == current->ledger)) {
            voters.push_back({listed.node, current->ledger, listed.votes});
            continue;
        }
        // The node is new, or has a new ledger.
        const Reason wait_reason =
            explain_not_ready(candidate, /*is_replacement=*/current != nullptr);
        if (!wait_reason) {
            voters.push_back(candidate);
            continue;
        }
        if (current) voters.push_back(*current);
        if (candidate.ledger) any_node_catching_up = true;
        blocked_changes_.push_back(
            {listed.node,
             {current ? ReasonCode::replacing_ledger : ReasonCode::adding_voter},
             wait_reason});
    }
    // Keep the voters that are to be removed until the new nodes that are present have caught up,
    // so that replacing a node does not temporarily reduce fault tolerance.
    for (const Voter& voter : current_voters) {
        const ListedNode* listed = find_by_node(view_.nodelist(), voter.node);
        const bool should_remove = !listed || listed->votes == 0;
        if (!should_remove || !any_node_catching_up) continue;
        voters.push_back(voter);
        blocked_changes_.push_back(
            {voter.node, {ReasonCode::removing_voter}, {ReasonCode::new_voters_catching_up}});
    }
    std::sort(voters.begin(), voters.end(),
              [](const Voter& left, const Voter& right) { return left.node < right.node; });
    return voters;
}

// A node catches up before it becomes a voter, so that adding it does not stall writes (Ongaro's
// thesis, section 4.2.1).
Reason Reconfiguration::explain_not_ready(const Voter& candidate, bool is_replacement) const {
    if (!candidate.ledger) return {ReasonCode::node_offline};
    const Peer* peer = peers_.find(candidate.node);
    if (peer && peer->is_foreign()) return {ReasonCode::foreign_ledger};
    const FollowerProgress* follower = progress_.find(candidate);
    const ProblemKind problem = voter_health_.diagnose(candidate);
    const bool has_caught_up =
        follower && !follower->needs_snapshot && follower->lag_us <= options_.master_timeout_us &&
        progress_.accepted_index_of(candidate.node, *follower) >= master_state_.epoch_entry_index();
    if (!has_caught_up || problem == ProblemKind::behind) return {ReasonCode::node_catching_up};
    // A replacement voter is admitted even if it rejects the next write, because its rejection may
    // be needed to cancel that write.
    if (problem == ProblemKind::none || (is_replacement && problem == ProblemKind::rejecting))
        return {};
    Reason reason{ReasonCode::node_unhealthy};
    reason.problems.push_back(voter_health_.describe_problem(candidate.node, problem));
    return reason;
}

// While the nodes disagree about the nodelist, the next master might undo the change.
Reason Reconfiguration::explain_nodelist_mismatch() const {
    for (const ListedNode& listed : view_.nodelist()) {
        const Status* status = peers_.latest_status(listed.node);
        if (!status || !view_.contains(listed.node)) continue;
        // The STATUS of a node that has moved to another cluster is no longer updated.
        if (peers_.find(listed.node)->is_foreign()) continue;
        if (status->nodelist != view_.nodelist())
            return {ReasonCode::nodelist_mismatch, listed.node};
    }
    return {};
}

Arbitration Reconfiguration::desired_arbitration(const std::vector<Voter>& voters) const {
    const Arbitration& current = log_.config().arbitration;
    if (!arbiters_.configured_at_us()) return current;
    const event::ArbitersConfigured& configured = arbiters_.configured();
    Arbitration desired;
    if (configured.addresses.empty()) return desired;

    // The arbiters get either enough votes for any single node to continue, or one vote to break a
    // tie. If the nodes have an odd number of votes, there can be no tie, so the arbiters get no
    // vote (rule R12).
    uint32_t node_votes = 0;
    for (const Voter& voter : voters) node_votes += voter.votes;
    desired.votes = configured.last_man_standing ? node_votes - 1 : 1 - node_votes % 2;
    for (const std::string& address : configured.addresses) {
        // An arbiter that this process has not reached keeps its recorded ID.
        const ArbiterSession* session = arbiters_.sessions().find(address);
        ArbiterId id = session ? session->id : ArbiterId();
        for (const ArbiterEndpoint& endpoint : current.arbiters) {
            if (!id && endpoint.address == address) id = endpoint.id;
        }
        desired.arbiters.push_back({address, id});
    }
    return desired;
}

Reason Reconfiguration::explain_missing_arbiters(const Arbitration& arbitration) const {
    const auto is_connected = [this](ArbiterId id) { return id && arbiters_.find_connected(id); };
    std::vector<std::string> missing;
    for (const ArbiterEndpoint& endpoint : arbitration.arbiters) {
        if (!is_connected(endpoint.id)) missing.push_back(endpoint.address);
    }
    if (missing.empty()) return {};
    // A majority is sufficient, but wait briefly for the rest, because each arbiter that connects
    // later requires another change.
    const int64_t waited_us =
        std::min(context_.elapsed_us(arbiters_.configured_at_us()), master_state_.tenure_us());
    if (waited_us >= 2 * options_.master_timeout_us &&
        is_arbiter_majority(arbitration, is_connected))
        return {};
    return reason_with_names(ReasonCode::arbiters_missing, std::move(missing));
}

std::optional<VoterChange> Reconfiguration::describe_change_in_progress() const {
    const Config& config = log_.config();
    const bool is_stored = outcomes_.stored_index() >= log_.config_index();
    if (!config.outgoing.empty()) {
        const bool awaits_arbiters =
            is_stored && master_state_.is_master() && !are_new_arbiters_ready();
        return VoterChange{NodeId(),
                           reason_with_names(ReasonCode::joint_config_active,
                                             {format_voters(old_voter_set(config)),
                                              format_voters(new_voter_set(config))}),
                           {awaits_arbiters ? ReasonCode::awaiting_in_sync_record
                                            : ReasonCode::awaiting_joint_majority}};
    }
    if (is_stored || !master_state_.is_master()) return std::nullopt;
    return VoterChange{NodeId(),
                       reason_with_names(ReasonCode::finalizing_voters,
                                         {format_voters(new_voter_set(config))}),
                       {ReasonCode::awaiting_majority}};
}

void Reconfiguration::end_mastership() {
    next_check_us_ = 0;
    blocked_changes_.clear();
}

}  // namespace assent::core
