#include "consensus/core/status/reporter.h"

#include <algorithm>
#include <set>

#include "consensus/core/arbiters/arbiter_client.h"
#include "consensus/core/arbiters/arbiter_record.h"
#include "consensus/core/arbiters/in_sync_tracker.h"
#include "consensus/core/context.h"
#include "consensus/core/election/election.h"
#include "consensus/core/election/master_state.h"
#include "consensus/core/election/suitability.h"
#include "consensus/core/membership/cluster_view.h"
#include "consensus/core/membership/peer_table.h"
#include "consensus/core/membership/voter_sets.h"
#include "consensus/core/message.h"
#include "consensus/core/options.h"
#include "consensus/core/rollback/loss_detector.h"
#include "consensus/core/rollback/startup_wait.h"
#include "consensus/core/quorum.h"
#include "consensus/core/reads/read_lease.h"
#include "consensus/core/replication/follower.h"
#include "consensus/core/replication/local_application.h"
#include "consensus/core/replication/outcome_tracker.h"
#include "consensus/core/replication/progress_tracker.h"
#include "consensus/core/status/availability_monitor.h"
#include "consensus/core/status/voter_health.h"
#include "consensus/core/storage/durability.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/storage/log.h"
#include "consensus/core/storage/storage.h"

namespace assent::core {

Reporter::Reporter(const Components& components)
    : options_(components.options), losses_(components.losses),
      startup_wait_(components.startup_wait), context_(components.context), log_(components.log),
      durability_(components.durability), hard_state_(components.hard_state),
      storage_(components.storage), follower_(components.follower), progress_(components.progress),
      outcomes_(components.outcomes), application_(components.application),
      election_(components.election), suitability_(components.suitability),
      read_lease_(components.read_lease), view_(components.view), peers_(components.peers),
      arbiters_(components.arbiters), in_sync_(components.in_sync),
      voter_health_(components.voter_health), availability_(components.availability),
      master_state_(components.master_state) {}

ReplicaView Reporter::make_view() const {
    ReplicaView view;
    view.role = election_.role();
    view.master = master_state_.master();
    view.master_epoch = master_state_.master() ? hard_state_.ballot() : Epoch();
    view.state = hard_state_.state();
    view.config = log_.config();
    view.observer = !find_voter(log_.config(), options_.node, hard_state_.ledger_id());
    view.quorate = view_.is_quorate();
    view.ring = view_.ring();
    view.members = view_.members();

    view.last = log_.last();
    view.first_in_memory = log_.first_in_memory();
    view.durable = durability_.durable_index();
    view.matched = storage_.matched_index();
    view.accepted_index = durability_.accepted_index();
    view.stored = outcomes_.stored_index();
    view.confirmed = outcomes_.confirm_index();
    view.peer_compacted_index = peers_.highest_compacted_index();
    view.delivered = outcomes_.delivered_index();
    view.applied = application_.applied_index();

    view.application_incarnation = application_.attach_count();
    view.writes_confirmed = outcomes_.counters().confirmed;
    view.writes_cancelled = outcomes_.counters().cancelled;
    view.writes_unknown = outcomes_.counters().unknown;
    view.messages_dropped = peers_.dropped_messages();

    if (master_state_.is_master()) {
        view.epoch_entry = master_state_.epoch_entry_index();
        view.has_read_lease = read_lease_.is_valid(context_.clock());
        for (const auto& [node, follower] : progress_.followers())
            view.followers.push_back(follower.progress);
    } else {
        view.master_last_index = follower_.master_last_index();
    }
    return view;
}

ReplicaStatus Reporter::make_status() const {
    ReplicaStatus status{make_view(),
                         availability_.evaluate(),
                         list_nodes(),
                         find_broken_links(),
                         view_.recent_ring_changes(),
                         peers_.find_foreign_node(),
                         {},
                         {}};
    status.availability.refuses_requests = availability_.current().refuses_requests;
    describe_arbiters(status);
    status.lacks_confirmed_entries = availability_.lacks_confirmed_entries();
    status.losses = losses_.list_unacknowledged_losses();
    return status;
}

GroupReadiness Reporter::make_readiness() const {
    const bool can_campaign = find_voter(log_.config(), options_.node, hard_state_.ledger_id()) &&
                              view_.contains(options_.node) && !hard_state_.is_rolled_back() &&
                              !startup_wait_.is_silent() && log_.has_arbiters() &&
                              arbiters_.is_majority_connected();
    const bool has_working_disk =
        storage_.disk_space() == DiskSpace::sufficient && !suitability_.is_local_disk_stalled();
    const bool has_application = application_.is_responsive() && !application_.needs_snapshot();
    return {.cluster = hard_state_.cluster(),
            .ledger = hard_state_.ledger_id(),
            .is_ready = can_campaign && has_working_disk && has_application,
            .is_preferred = master_state_.is_master() && suitability_.preference() > 0,
            .confirmed = losses_.confirmed(),
            .epoch_digest = log_.runs().empty() ? 0 : log_.runs().back().digest};
}

std::vector<NodeId> Reporter::list_serving_nodes() const {
    if (!log_.has_arbiters()) return {};
    const std::vector<NodeId> in_sync = master_state_.has_live_master()
                                            ? availability_.current().in_sync
                                            : arbiters_.describe_newest_set().nodes;
    std::vector<NodeId> serving = in_sync;
    std::erase_if(serving, [this](NodeId node) {
        if (node == options_.node) return !application_.is_responsive();
        const Status* status = peers_.latest_status(node);
        return status && !can_accept_writes(status->application);
    });
    return serving.empty() ? in_sync : serving;
}

std::vector<Progress> Reporter::list_nodes() const {
    const Config& config = log_.config();
    std::vector<Progress> rows;
    const auto find_or_add_row = [&rows](NodeId node, LedgerId ledger) -> Progress& {
        for (Progress& row : rows) {
            if (row.node == node && row.ledger == ledger) return row;
        }
        Progress& row = rows.emplace_back();
        row.node = node;
        row.ledger = ledger;
        return row;
    };

    for (const auto& [node, follower] : progress_.followers()) {
        const bool is_relevant =
            find_voter(config, node, follower.progress.ledger) || view_.contains(node);
        if (node != options_.node && is_relevant) rows.push_back(follower.progress);
    }
    Progress& own_row = find_or_add_row(options_.node, hard_state_.ledger_id());
    own_row.durable = storage_.matched_durable_index();
    own_row.accepted = storage_.matched_accepted_index();
    // The new voter set is processed last, so that a node in both sets is shown with its new votes.
    for (const auto* voters : {&config.outgoing, &config.voters}) {
        for (const Voter& voter : *voters) {
            Progress& row = find_or_add_row(voter.node, voter.ledger);
            row.voter = true;
            row.votes = voter.votes;
        }
    }
    // Only the master has progress records, so other nodes list the peers that they have heard
    // from.
    if (!master_state_.is_master()) {
        for (const auto& [node, peer] : peers_.all()) {
            if (peer.ledger_id() && !peer.is_foreign() && view_.contains(node))
                find_or_add_row(node, peer.ledger_id());
        }
    }
    for (Progress& row : rows) describe_health(row);
    std::sort(rows.begin(), rows.end(),
              [](const Progress& left, const Progress& right) { return left.node < right.node; });
    return rows;
}

void Reporter::describe_health(Progress& row) const {
    const Voter voter{row.node, row.ledger, row.votes};
    const bool is_self = row.node == options_.node;
    const Status* status = peers_.latest_status(row.node);
    row.present = peers_.is_present(voter);
    row.application_version = peers_.application_version(row.node);
    row.has_space = voter_health_.has_space(row.node);
    row.sync_us = suitability_.sync_us(row.node);
    row.slow_disk = suitability_.has_slow_disk(row.node);
    if (suitability_.is_losing_packets(row.node))
        row.loss_percent = suitability_.loss_percent(row.node);
    if (row.present && is_self) row.loading = application_.snapshot_progress();
    if (row.present && status) row.loading = status->loading;

    const ProblemKind problem = voter_health_.diagnose(voter);
    const NodeId master_or_self = master_state_.master() ? master_state_.master() : options_.node;
    if (problem != ProblemKind::none) {
        row.application = to_string(voter_health_.describe_problem(row.node, problem));
    } else if (is_self) {
        row.application = to_string(application_.state());
    } else if (!peers_.are_connected(row.node, master_or_self)) {
        row.application = "no link";
    } else {
        row.application = to_string(status ? status->application : AppState::healthy);
    }
}

void Reporter::describe_arbiters(ReplicaStatus& status) const {
    const auto& sessions = arbiters_.sessions().all();
    const auto& proposed_sets = in_sync_.proposed_sets();
    InSyncSet newest;
    for (const auto& [address, session] : sessions) {
        if (session.record.in_sync.version() > newest.version()) newest = session.record.in_sync;
    }
    if (!proposed_sets.empty()) newest = proposed_sets.back().set;
    // A follower does not poll the arbiters while it has a master, so its records may be outdated.
    const bool is_set_current = master_state_.is_master() || !master_state_.has_live_master();
    if (log_.has_arbiters() && is_set_current) status.in_sync = node_ids_of(newest.members);

    const Config& config = log_.config();
    for (const auto& [address, session] : sessions) {
        if (arbiters_.is_being_retired(address)) continue;
        const ArbiterEndpoint endpoint{address, session.id};
        const auto contains_endpoint = [&endpoint](const Arbitration& arbitration) {
            return std::find(arbitration.arbiters.begin(), arbitration.arbiters.end(), endpoint) !=
                   arbitration.arbiters.end();
        };
        const bool is_in_config = session.id && (contains_endpoint(config.arbitration) ||
                                                 contains_endpoint(config.outgoing_arbitration));
        const bool has_newest_set = proposed_sets.empty()
                                        ? session.record.in_sync == newest
                                        : proposed_sets.back().recorded_by.contains(session.id);
        status.arbiters.push_back({address, session.id, session.is_connected,
                                   is_in_config && has_newest_set, session.problem});
    }
}

std::vector<std::pair<NodeId, NodeId>> Reporter::find_broken_links() const {
    std::set<NodeId> nodes = {options_.node};
    for (const auto& [node, status] : peers_.latest_statuses()) nodes.insert(node);
    std::vector<std::pair<NodeId, NodeId>> broken;
    for (NodeId first : nodes) {
        for (NodeId second : nodes) {
            if (first >= second || peers_.are_connected(first, second)) continue;
            const auto is_connected_to_both = [&](NodeId third) {
                return peers_.are_connected(third, first) && peers_.are_connected(third, second);
            };
            if (std::any_of(nodes.begin(), nodes.end(), is_connected_to_both))
                broken.emplace_back(first, second);
        }
    }
    return broken;
}

}  // namespace assent::core
