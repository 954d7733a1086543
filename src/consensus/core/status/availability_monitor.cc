#include "consensus/core/status/availability_monitor.h"

#include <algorithm>
#include <optional>
#include <set>
#include <utility>

#include "consensus/core/arbiters/arbiter_client.h"
#include "consensus/core/arbiters/in_sync_tracker.h"
#include "consensus/core/assert.h"
#include "consensus/core/context.h"
#include "consensus/core/election/election.h"
#include "consensus/core/election/handover.h"
#include "consensus/core/election/master_state.h"
#include "consensus/core/membership/bootstrap.h"
#include "consensus/core/membership/cluster_view.h"
#include "consensus/core/membership/peer_table.h"
#include "consensus/core/membership/reconfiguration.h"
#include "consensus/core/membership/voter_sets.h"
#include "consensus/core/message.h"
#include "consensus/core/options.h"
#include "consensus/core/quorum.h"
#include "consensus/core/reads/read_queue.h"
#include "consensus/core/replication/canceller.h"
#include "consensus/core/replication/local_application.h"
#include "consensus/core/replication/outcome_tracker.h"
#include "consensus/core/replication/progress_tracker.h"
#include "consensus/core/replication/proposer.h"
#include "consensus/core/status/stale_flags.h"
#include "consensus/core/status/voter_health.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/storage/log.h"
#include "consensus/core/trust/ledger_trust.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

namespace {

// Returns an outage that persists until a node, disk or application recovers.
WriteAvailability lasting_outage(Reason reason) {
    WriteAvailability availability;
    availability.reason = std::move(reason);
    availability.blocked = true;
    return availability;
}

// Returns an outage that is expected to end by itself, for example through an election.
WriteAvailability transient_outage(Reason reason) {
    WriteAvailability availability;
    availability.reason = std::move(reason);
    return availability;
}

// Returns a predicate that tests whether a voter is in `voters`, which must outlive the predicate.
// The number of votes is not compared, because the voters of an in-sync set do not record it.
auto is_one_of(const std::vector<Voter>& voters) {
    return [&voters](const Voter& voter) {
        return std::any_of(voters.begin(), voters.end(), [&voter](const Voter& other) {
            return other.node == voter.node && other.ledger == voter.ledger;
        });
    };
}

// Returns a reason with the given code and list of problems.
Reason reason_with_problems(ReasonCode code, std::vector<NodeProblem> problems) {
    Reason reason{code};
    reason.problems = std::move(problems);
    return reason;
}

// Returns a reason that lists the voters missing from `nodelist`, or an empty reason. If too many
// nodes are removed from the nodelist at once, the rest lack the quorum to remove them as voters.
Reason explain_unlisted_voters(const Config& config, const std::vector<ListedNode>& nodelist) {
    std::set<NodeId> nodes;
    for (const auto* voters : {&config.voters, &config.outgoing}) {
        for (const Voter& voter : *voters) nodes.insert(voter.node);
    }
    Reason reason{ReasonCode::unlisted_voters, NodeId(), nodes.size()};
    for (const ListedNode& listed : nodelist) nodes.erase(listed.node);
    if (nodes.empty() || nodelist.empty()) return {};
    reason.nodes.assign(nodes.begin(), nodes.end());
    return reason;
}

// Returns how many of the available `nodes` can fail, in the worst case, without losing the
// majority. Returns nothing if they have no majority now. Appends each node whose failure alone
// would lose the majority to `critical`. `extra_votes` counts votes that do not belong to a node.
// It is positive if those votes are unavailable, and negative if they support the available nodes.
template <typename Node, typename Predicate>
std::optional<uint32_t> count_tolerated_failures(const std::vector<Node>& nodes,
                                                 const Predicate& is_available, int64_t extra_votes,
                                                 std::vector<NodeId>& critical) {
    int64_t total_votes = extra_votes;
    int64_t available_votes = 0;
    std::vector<Node> available;
    for (const Node& node : nodes) {
        total_votes += node.votes;
        if (!is_available(node)) continue;
        available_votes += node.votes;
        available.push_back(node);
    }
    if (2 * available_votes <= total_votes) return std::nullopt;
    const auto has_majority_without = [&](const Node& node) {
        return total_votes >= 0 && 2 * (available_votes - node.votes) > total_votes;
    };
    for (const Node& node : available) {
        if (!has_majority_without(node)) critical.push_back(node.node);
    }
    // In the worst case, the nodes with the most votes fail first.
    std::sort(available.begin(), available.end(),
              [](const Node& left, const Node& right) { return left.votes > right.votes; });
    uint32_t failures = 0;
    while (failures < available.size() && has_majority_without(available[failures])) {
        available_votes -= available[failures].votes;
        ++failures;
    }
    return failures;
}

}  // namespace

AvailabilityMonitor::AvailabilityMonitor(const Components& components)
    : options_(components.options), context_(components.context), log_(components.log),
      hard_state_(components.hard_state), canceller_(components.canceller),
      outcomes_(components.outcomes), election_(components.election),
      handover_(components.handover), reads_(components.reads), view_(components.view),
      peers_(components.peers), bootstrap_(components.bootstrap),
      reconfiguration_(components.reconfiguration), arbiters_(components.arbiters),
      in_sync_(components.in_sync), trust_(components.trust),
      voter_health_(components.voter_health), master_state_(components.master_state),
      update_(components.update), proposer_(components.proposer), progress_(components.progress),
      application_(components.application), stale_(components.stale) {}

int64_t AvailabilityMonitor::cache_deadline_us() const {
    return stale_.is_availability_stale() ? 0 : cache_expires_us_;
}

void AvailabilityMonitor::refresh() {
    const bool is_master = master_state_.is_master();
    const CacheKey key{election_.role(), master_state_.master(), hard_state_.ballot(),
                       handover_.is_in_progress(),
                       !is_master || master_state_.is_epoch_entry_confirmed()};
    const bool key_changed = key != cache_key_;
    if (!key_changed && context_.now_us() < cache_deadline_us()) return;
    cache_key_ = key;
    stale_.mark_availability_evaluated();
    cache_expires_us_ = context_.next_tick_us(options_.heartbeat_us);
    application_.expire_rejection_streak();
    if (!is_master) {
        update_cache();
        return;
    }
    // Restart the stall timer whenever the master's state changes, for example after an election,
    // so that it has a full timeout to make progress.
    if (key_changed) progress_.reset_stall_timer();
    progress_.measure_lag();
    if (update_cache()) stale_.invalidate_status();
    if (current_.refuses_requests) proposer_.refuse_queued_writes(ResponseKind::no_majority);
}

bool AvailabilityMonitor::update_cache() {
    WriteAvailability availability = evaluate();
    if (!availability.blocked) {
        blocked_since_us_ = kNever;
    } else if (blocked_since_us_ == kNever) {
        blocked_since_us_ = context_.now_us();
    }
    availability.refuses_requests = availability.blocked && context_.now_us() >= refusal_time_us();
    if (availability.refuses_requests &&
        (!current_.refuses_requests || availability.reason != current_.reason))
        update_.log_with_reason({"cannot write through this node"}, availability.reason);
    const bool has_changed = availability != current_;
    current_ = std::move(availability);
    return has_changed;
}

int64_t AvailabilityMonitor::refusal_time_us() const {
    // During shorter outages, such as a restart or the formation of a new ring, writes wait instead
    // of being refused.
    return blocked_since_us_ == kNever ? kNever
                                       : blocked_since_us_ + 2 * options_.master_timeout_us;
}

int64_t AvailabilityMonitor::next_deadline_us() const {
    if (!current_.blocked || current_.refuses_requests) return kNever;
    return std::max(refusal_time_us(), cache_deadline_us());
}

WriteAvailability AvailabilityMonitor::evaluate() const {
    WriteAvailability availability = evaluate_requests();
    if (!in_sync_.required_voters().empty())
        availability.in_sync = node_ids_of(in_sync_.proposed_sets().front().set.voter_ids);
    // A follower normally gets the change in progress from the master. Without a master it reports
    // the change itself, because that may be the cause of the outage.
    if (master_state_.is_master() || (availability.blocked && !master_state_.has_live_master())) {
        if (auto change = reconfiguration_.describe_change_in_progress())
            availability.voter_changes.push_back(std::move(*change));
    }
    return availability;
}

WriteAvailability AvailabilityMonitor::evaluate_requests() const {
    if (view_.online_nodes().empty()) return lasting_outage({ReasonCode::no_view});
    if (!hard_state_.cluster()) return lasting_outage(bootstrap_.explain_wait());
    if (!view_.has_quorum()) {
        Reason reason{ReasonCode::not_quorate};
        if (Reason missing = explain_missing_voters()) reason.details.push_back(std::move(missing));
        return lasting_outage(std::move(reason));
    }
    const NodeId foreign = peers_.find_foreign_node();
    if (foreign && !master_state_.has_live_master())
        return lasting_outage({ReasonCode::foreign_cluster, foreign});
    return master_state_.is_master() ? evaluate_as_master() : evaluate_as_follower();
}

WriteAvailability AvailabilityMonitor::evaluate_as_follower() const {
    const NodeId master = master_state_.master();
    if (master && trust_.has_diverged_from_master())
        return lasting_outage({ReasonCode::master_diverged, master});
    if (!master_state_.has_live_master()) return evaluate_without_master();
    // Requests are forwarded to the master only over the peer connection, never over CPG.
    if (!peers_.are_connected(options_.node, master))
        return lasting_outage({ReasonCode::no_connection, master});
    // Use the master's assessment, because this node may not have the newest configuration yet.
    const Status* status = peers_.latest_status(master);
    if (!status || !status->availability || status->master_epoch != hard_state_.ballot())
        return transient_outage({ReasonCode::master_just_elected, master});
    return *status->availability;
}

Reason AvailabilityMonitor::explain_election_obstacle() const {
    if (const NodeId node = voter_health_.find_non_voter_ahead(); node && !election_.is_candidate())
        return {ReasonCode::non_voter_is_ahead, node};
    if (Reason missing = explain_missing_voters()) return missing;
    if (Reason booting = explain_startup_wait()) return booting;
    if (voter_health_.has_enough_electors()) {
        // The arbiters may have to replace a voter that is present but cannot vote.
        const auto can_vote = [this](const Voter& voter) { return voter_health_.can_vote(voter); };
        const bool needs_arbiters = !is_majority(log_.config(), can_vote);
        if (needs_arbiters && arbiters_.is_majority_waiting())
            return {ReasonCode::arbiters_booting};
        return {};
    }
    // Enough voters are present, so some of them must have diverged or been rolled back.
    const bool histories_have_diverged =
        std::ranges::any_of(log_.config().voters, [this](const Voter& voter) {
            return peers_.is_present(voter) && trust_.has_different_history(voter);
        });
    Reason reason =
        reason_with_problems(histories_have_diverged ? ReasonCode::histories_diverged
                                                     : ReasonCode::rollback_needs_all_nodes,
                             voter_health_.list_problems());
    if (!histories_have_diverged) reason.nodes = voter_health_.list_blocking_non_voters();
    return reason;
}

WriteAvailability AvailabilityMonitor::evaluate_without_master() const {
    ASSENT_PRECONDITION(!master_state_.has_live_master());
    if (log_.config().voters.empty()) {
        const Reason wait = trust_.explain_wait();
        return lasting_outage(wait ? wait : Reason{ReasonCode::ledger_empty});
    }
    if (lacks_confirmed_entries()) return lasting_outage(trust_.explain_missing());
    if (Reason obstacle = explain_election_obstacle()) return lasting_outage(std::move(obstacle));
    const auto is_responding = [this](const Voter& voter) {
        return peers_.is_present(voter) && peers_.is_responding(voter.node);
    };
    if (!voter_health_.can_form_quorum(is_responding))
        return lasting_outage(
            reason_with_problems(ReasonCode::majority_unresponsive, voter_health_.list_problems()));
    if (Reason full_disks = voter_health_.explain_full_disks()) {
        Reason reason{ReasonCode::no_master_disks_full};
        reason.details.push_back(std::move(full_disks));
        return lasting_outage(std::move(reason));
    }
    if (hard_state_.is_rolled_back()) return transient_outage({ReasonCode::rollback_awaits_master});
    return transient_outage(
        {election_.is_candidate() ? ReasonCode::election_in_progress : ReasonCode::no_master});
}

WriteAvailability AvailabilityMonitor::evaluate_as_master() const {
    if (Reason missing = explain_missing_voters()) return lasting_outage(std::move(missing));
    if (voter_health_.is_master_blocked_by_other_history())
        return lasting_outage(
            reason_with_problems(ReasonCode::histories_diverged, voter_health_.list_problems()));
    const auto can_acknowledge = [this](const Voter& voter) {
        const Status* status = peers_.latest_status(voter.node);
        return peers_.is_present(voter) && !(status && status->is_silent);
    };
    if (arbiters_.is_majority_waiting() && !is_quorum(in_sync_.quorum(), can_acknowledge))
        return lasting_outage({ReasonCode::arbiters_booting});
    std::vector<Voter> healthy;
    for (const auto* voters : {&log_.config().voters, &log_.config().outgoing}) {
        for (const Voter& voter : *voters) {
            if (voter_health_.diagnose(voter) == ProblemKind::none) healthy.push_back(voter);
        }
    }
    const auto is_accepting_writes = [this](const Voter& voter) {
        return !is_rejecting_everything(voter);
    };

    WriteAvailability availability;
    availability.can_read = reads_.is_confirm_index_current() && application_.is_responsive();
    // Disk space is checked first, because a full disk also causes several of the other symptoms.
    if (Reason no_space = voter_health_.explain_lack_of_space()) {
        availability.reason = std::move(no_space);
    } else if (!voter_health_.can_form_quorum(is_one_of(healthy))) {
        availability.blocked = true;
        availability.reason = reason_with_problems(ReasonCode::applications_unavailable,
                                                   voter_health_.list_problems());
        if (Reason in_doubt = explain_entry_in_doubt())
            availability.reason.details.push_back(std::move(in_doubt));
    } else if (!master_state_.is_epoch_entry_confirmed()) {
        availability.reason = {ReasonCode::epoch_not_confirmed};
    } else if (handover_.is_in_progress()) {
        availability.reason = {ReasonCode::handover_in_progress};
    } else if (!voter_health_.can_form_quorum(is_accepting_writes)) {
        // This does not block the group, because the applications may accept the next write.
        availability.reason = {ReasonCode::all_writes_rejected};
    } else if (!availability.can_read) {
        availability.reason =
            reason_with_problems(ReasonCode::master_application_unavailable,
                                 {{options_.node, ProblemKind::application, application_.state()}});
        availability.reason.node = options_.node;
    }
    availability.can_write = !availability.reason;
    availability.voter_changes = reconfiguration_.blocked_changes();
    if (availability.can_write) compute_fault_tolerance(healthy, availability);
    return availability;
}

// A node that is merely outdated waits for an election, or for the nodes that are in sync.
bool AvailabilityMonitor::lacks_confirmed_entries() const {
    if (master_state_.has_live_master() || !trust_.missing()) return false;
    const bool is_holder_present = std::ranges::any_of(view_.online_nodes(), [this](NodeId node) {
        const Status* status = peers_.latest_status(node);
        return status && status->outline.contains(trust_.missing());
    });
    if (is_holder_present) return log_.last() > trust_.missing().position;
    // A peer whose STATUS is absent or outdated may have the entry.
    const auto is_behind = [this](const Voter& voter) {
        const Status* status = peers_.latest_status(voter.node);
        return peers_.is_present(voter) &&
               (voter.node == options_.node || (status && status->missing));
    };
    return voter_health_.can_form_quorum(is_behind) || hard_state_.is_rolled_back();
}

Reason AvailabilityMonitor::explain_startup_wait() const {
    if (Reason wait = trust_.explain_wait()) return wait;
    Reason booting{ReasonCode::voters_booting};
    const auto is_ready = [&](const Voter& voter) {
        return peers_.is_present(voter) && !std::ranges::contains(booting.nodes, voter.node);
    };
    for (const auto& [node, status] : peers_.latest_statuses()) {
        if (status.is_silent && view_.contains(node)) booting.nodes.push_back(node);
    }
    if (is_majority(log_.config(), is_ready)) return {};
    if (arbiters_.is_majority_waiting()) return {ReasonCode::arbiters_booting};
    return booting.nodes.empty() || voter_health_.can_form_quorum(is_ready) ? Reason() : booting;
}

Reason AvailabilityMonitor::explain_missing_voters() const {
    const Config& config = log_.config();
    const auto is_present = [this](const Voter& voter) { return peers_.is_present(voter); };
    if (config.voters.empty() || voter_health_.can_form_quorum(is_present)) return {};
    if (view_.is_removed_from_nodelist()) return {ReasonCode::removed_from_nodelist};
    // If the arbiters' votes would be sufficient, explain why the arbiters are not granting them.
    if (!hard_state_.is_rolled_back() && can_reach_quorum(config, is_present)) {
        if (!arbiters_.is_majority_connected()) return {ReasonCode::arbiters_unreachable};
        if (Reason in_sync_nodes = arbiters_.describe_newest_set()) return in_sync_nodes;
    }
    Reason reason = reason_with_problems(ReasonCode::no_majority, voter_health_.list_problems());
    if (Reason unlisted = explain_unlisted_voters(config, view_.nodelist()))
        reason.details.push_back(std::move(unlisted));
    return reason;
}

Reason AvailabilityMonitor::explain_entry_in_doubt() const {
    ASSENT_PRECONDITION(master_state_.is_master());
    const Index index = next(outcomes_.confirm_index());
    const bool is_rejected = !holds_for_all_voters(log_.config(), [&](const Voter& voter) {
        return !canceller_.is_rejected_by(voter, index);
    });
    if (!is_rejected || outcomes_.find_cancel(index) || canceller_.is_provably_unconfirmed(index))
        return {};
    Reason reason{ReasonCode::write_in_doubt, NodeId(), index.value};
    if (trust_.is_known_as_decided(index)) reason.positions = {log_.position_at(index)};
    return reason;
}

bool AvailabilityMonitor::is_rejecting_everything(const Voter& voter) const {
    if (voter.node == options_.node) return application_.state() == AppState::rejecting;
    const Status* status = peers_.latest_status(voter.node);
    return status && status->application == AppState::rejecting;
}

bool AvailabilityMonitor::has_working_arbiters(NodeId node) const {
    if (node == options_.node) return arbiters_.is_majority_working();
    const Status* status = peers_.latest_status(node);
    return status && status->reaches_arbiters;
}

bool AvailabilityMonitor::can_rely_on_arbiters() const {
    const auto is_reliable = [this](ArbiterId id) {
        const ArbiterSession* session = arbiters_.find_connected(id);
        const auto is_recorded = [id](const auto& set) { return set.recorded_by.contains(id); };
        return session && session->is_working() &&
               std::ranges::any_of(in_sync_.proposed_sets(), is_recorded);
    };
    return !in_sync_.required_voters().empty() && is_arbiter_majority(log_.config(), is_reliable);
}

bool AvailabilityMonitor::has_restricted_vote(const Voter& voter) const {
    if (voter.node == options_.node) return false;
    const Status* status = peers_.latest_status(voter.node);
    return !status || status->rolled_back || status->is_unverified;
}

Reason AvailabilityMonitor::explain_reduced_tolerance(const std::vector<Voter>& healthy) const {
    const std::vector<VoterId> restricted = select_voters(log_.config(), [&](const Voter& voter) {
        return is_one_of(healthy)(voter) && has_restricted_vote(voter);
    });
    if (!restricted.empty())
        return {.code = ReasonCode::votes_restricted, .nodes = node_ids_of(restricted)};
    if (!log_.has_arbiters()) return {};
    const std::vector<VoterId> without_arbiters =
        select_voters(log_.config(), [&](const Voter& voter) {
            return is_one_of(healthy)(voter) && !has_working_arbiters(voter.node);
        });
    if (!without_arbiters.empty())
        return {.code = ReasonCode::arbiters_not_usable, .nodes = node_ids_of(without_arbiters)};
    if (!can_rely_on_arbiters()) return {ReasonCode::in_sync_set_not_recorded};
    return {};
}

// Writes depend on several majorities, and the result is the smallest margin among them.
void AvailabilityMonitor::compute_fault_tolerance(const std::vector<Voter>& healthy,
                                                  WriteAvailability& availability) const {
    std::vector<NodeId>& critical = availability.critical_nodes;
    std::vector<uint32_t> margins;
    const auto add_margin = [&](const auto& nodes, const auto& is_available, int64_t extra_votes) {
        const auto margin = count_tolerated_failures(nodes, is_available, extra_votes, critical);
        if (margin) margins.push_back(*margin);
        return margin.has_value();
    };

    // Each voter set needs a majority of healthy voters and a majority of voters with disk space.
    const auto is_healthy = [&](const Voter& voter) {
        return is_one_of(healthy)(voter) && !has_restricted_vote(voter);
    };
    const auto is_writable = [this](const Voter& voter) {
        return view_.contains(voter.node) && voter_health_.has_space(voter.node);
    };
    availability.tolerance_reason = explain_reduced_tolerance(healthy);
    const bool arbiters_count = can_rely_on_arbiters();
    const auto add_voter_set = [&](const std::vector<Voter>& voters, int64_t arbiter_votes) {
        const int64_t extra_votes = arbiters_count ? -arbiter_votes : arbiter_votes;
        if (add_margin(voters, is_healthy, extra_votes) &&
            add_margin(voters, is_writable, extra_votes))
            return;
        // Writes rely on an in-sync set or on restricted voters, so any failure may stop them.
        margins.push_back(0);
        for (const Voter& voter : healthy) critical.push_back(voter.node);
    };
    const Config& config = log_.config();
    add_voter_set(config.voters, config.arbitration.votes);
    if (!config.outgoing.empty()) add_voter_set(config.outgoing, config.outgoing_arbitration.votes);

    if (!log_.has_arbiters()) {
        // Proposals also need corosync's quorum. If that majority is missing, it is ignored,
        // because a tie breaker has evidently made corosync quorate.
        const auto is_in_view = [this](const ListedNode& listed) {
            return view_.contains(listed.node);
        };
        add_margin(view_.nodelist(), is_in_view, view_.withheld_device_votes());
    } else if (arbiters_count) {
        // The arbiters vote for a candidate only if a voter of the recorded in-sync set does. One
        // of them must therefore survive, unless the other voters are a majority by themselves
        // (rule R13). That in-sync voter must also reach the arbiters.
        const auto is_included = [&](const Voter& voter) {
            // An arbiter may already have a set that it has not acknowledged.
            const auto has_voter = [&voter](const auto& proposed) {
                return is_one_of(proposed.set.voter_ids)(voter);
            };
            return std::ranges::all_of(in_sync_.proposed_sets(), has_voter) &&
                   has_working_arbiters(voter.node);
        };
        const auto is_healthy_outsider = [&](const Voter& voter) {
            return is_healthy(voter) && !is_included(voter);
        };
        // Collect the healthy in-sync voters, stopping after the first voter set that has no
        // majority without them.
        std::set<NodeId> healthy_in_sync;
        const bool has_majority_without_in_sync =
            holds_for_all_voter_sets(config, [&](const VoterSet& voter_set) {
                for (const Voter& voter : voter_set.voters) {
                    if (is_healthy(voter) && is_included(voter)) healthy_in_sync.insert(voter.node);
                }
                return is_majority(voter_set, is_healthy_outsider);
            });
        if (!has_majority_without_in_sync)
            margins.push_back(uint32_t(std::max<size_t>(healthy_in_sync.size(), 1) - 1));
        if (margins.back() == 0 && healthy_in_sync.size() == 1)
            critical.push_back(*healthy_in_sync.begin());
    }

    availability.tolerated_failures =
        margins.empty() ? 0 : *std::min_element(margins.begin(), margins.end());
    std::sort(critical.begin(), critical.end());
    critical.erase(std::unique(critical.begin(), critical.end()), critical.end());
}

}  // namespace assent::core
