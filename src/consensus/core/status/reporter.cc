#include "consensus/core/status/reporter.h"

#include <algorithm>
#include <set>

#include "consensus/core/arbiters/arbiter_client.h"
#include "consensus/core/arbiters/arbiter_record.h"
#include "consensus/core/arbiters/in_sync_tracker.h"
#include "consensus/core/election/election.h"
#include "consensus/core/election/master_state.h"
#include "consensus/core/election/suitability.h"
#include "consensus/core/membership/cluster_view.h"
#include "consensus/core/membership/peer_table.h"
#include "consensus/core/membership/voter_sets.h"
#include "consensus/core/message.h"
#include "consensus/core/options.h"
#include "consensus/core/quorum.h"
#include "consensus/core/replication/follower.h"
#include "consensus/core/replication/local_application.h"
#include "consensus/core/replication/outcome_tracker.h"
#include "consensus/core/replication/progress_tracker.h"
#include "consensus/core/status/availability_monitor.h"
#include "consensus/core/status/conversions.h"
#include "consensus/core/status/voter_health.h"
#include "consensus/core/storage/durability.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/storage/log.h"
#include "consensus/core/storage/storage.h"
#include "consensus/core/trust/ledger_trust.h"

namespace assent::core {

Reporter::Reporter(const Components& components)
    : options_(components.options), trust_(components.trust), log_(components.log),
      durability_(components.durability), hard_state_(components.hard_state),
      storage_(components.storage), follower_(components.follower), progress_(components.progress),
      outcomes_(components.outcomes), application_(components.application),
      election_(components.election), suitability_(components.suitability), view_(components.view),
      peers_(components.peers), arbiters_(components.arbiters), in_sync_(components.in_sync),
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
    view.online_nodes = view_.online_nodes();

    view.last = log_.last();
    view.durable = durability_.durable_index();
    view.matched = storage_.matched_index();
    view.accepted_index = durability_.accepted_index();
    view.stored = outcomes_.stored_index();
    view.confirmed = outcomes_.confirm_index();
    view.peer_compacted_index = peers_.highest_compacted_index();
    view.delivered = outcomes_.delivered_index();
    view.applied = application_.applied_index();

    view.application_incarnation = application_.attach_count();
    view.messages_dropped = peers_.dropped_messages();

    if (master_state_.is_master()) {
        view.epoch_entry = master_state_.epoch_entry_index();
        for (const auto& [node, follower] : progress_.followers())
            view.followers.push_back(follower.progress);
    } else {
        view.master_last_index = follower_.master_last_index();
    }
    return view;
}

void Reporter::fill_status(status::Status& out) const {
    out.node = options_.node.value;
    out.cluster_id = format_cluster_id(hard_state_.cluster());
    if (const Ancestor& old = log_.config().ancestor; old.cluster)
        out.ancestor = {format_cluster_id(old.cluster), old.last_index.value};
    out.state = get_node_state();
    out.epoch = hard_state_.ballot().value;
    out.master = master_state_.master().value;
    out.is_quorate = view_.is_quorate();
    // The ring's ID is formatted in the same way as by corosync.
    out.view = {fmt::format("{:x}.{:x}", view_.ring().representative.value, view_.ring().sequence),
                to_numbers(view_.online_nodes()), view_.recent_ring_changes()};
    out.dead_paths = find_dead_paths();
    out.foreign_node = peers_.find_foreign_node().value;
    out.index.last = log_.last_index().value;
    out.index.durable = durability_.durable_index().value;
    out.index.stored = outcomes_.stored_index().value;
    out.index.confirmed = outcomes_.confirm_index().value;
    out.index.applied = application_.applied_index().value;
    out.writes.confirmed = outcomes_.counters().confirmed;
    out.writes.cancelled = outcomes_.counters().cancelled;
    // A write that waits for space also seems to be stalled.
    out.is_disk_stalled =
        suitability_.is_local_disk_stalled() && storage_.disk_space() != DiskSpace::exhausted;
    out.lacks_confirmed_writes = availability_.lacks_confirmed_entries();
    for (const Loss& loss : log_.list_unacknowledged_losses())
        out.losses.push_back({loss.last.position.epoch.value, loss.last.position.index.value,
                              loss.holder.value, uint64_t(loss.time_ms)});
    for (const Progress& progress : list_nodes()) add_participant(progress, out);
    fill_arbiters(out);
}

status::NodeState Reporter::get_node_state() const {
    using enum status::NodeState;
    if (!hard_state_.cluster() || view_.online_nodes().empty()) return waiting;
    if (election_.role() == Role::master) return master;
    if (!find_voter(log_.config(), options_.node, hard_state_.ledger_id())) return observer;
    return election_.role() == Role::candidate ? candidate : follower;
}

GroupReadiness Reporter::make_readiness() const {
    const bool can_campaign = find_voter(log_.config(), options_.node, hard_state_.ledger_id()) &&
                              view_.contains(options_.node) && !hard_state_.is_rolled_back() &&
                              !trust_.is_silent() && log_.has_arbiters() &&
                              arbiters_.is_majority_connected();
    const bool has_working_disk =
        storage_.disk_space() == DiskSpace::sufficient && !suitability_.is_local_disk_stalled();
    const bool has_application = application_.is_responsive() && !application_.needs_snapshot();
    return {.cluster = hard_state_.cluster(),
            .ledger = hard_state_.ledger_id(),
            .is_ready = can_campaign && has_working_disk && has_application,
            .confirmed = trust_.confirmed(),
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
    for (const auto* voters : {&config.outgoing, &config.voters}) {
        for (const Voter& voter : *voters) find_or_add_row(voter.node, voter.ledger);
    }
    // Only the master has progress records, so other nodes list the peers that they have heard
    // from.
    if (!master_state_.is_master()) {
        for (const auto& [node, peer] : peers_.all()) {
            if (peer.ledger_id() && !peer.is_foreign() && view_.contains(node))
                find_or_add_row(node, peer.ledger_id());
        }
    }
    std::sort(rows.begin(), rows.end(),
              [](const Progress& left, const Progress& right) { return left.node < right.node; });
    return rows;
}

void Reporter::add_participant(const Progress& progress, status::Status& out) const {
    const NodeId node = progress.node;
    const bool is_self = node == options_.node;
    const Voter* recorded = find_voter(log_.config(), node, progress.ledger);
    if (!recorded && !hard_state_.cluster()) return;
    const Voter voter = recorded ? *recorded : Voter{node, progress.ledger, 0};
    status::Participant& participant = (recorded ? out.voters : out.observers).emplace_back();
    participant.node = node.value;
    participant.ledger_id = fmt::format("{:016x}", progress.ledger.value);
    participant.votes = voter.votes;
    participant.is_present = peers_.is_present(voter);
    // A follower knows only its own progress, and only while there is a master.
    if (master_state_.is_master() || (is_self && master_state_.master())) {
        Index end = std::max(log_.last_index(), progress.accepted);
        if (!master_state_.is_master()) end = std::max(end, follower_.master_last_index());
        participant.durable = progress.durable.value;
        participant.accepted = progress.accepted.value;
        participant.lag = end.value - progress.accepted.value;
    }
    LoadProgress loading = is_self ? application_.snapshot_progress() : LoadProgress();
    if (const Status* latest = peers_.latest_status(node)) loading = latest->loading;
    if (participant.is_present && loading != LoadProgress())
        participant.loading = {loading.bytes, loading.estimated_total_bytes};
    participant.health = assess_health(voter);
    participant.application_version = peers_.application_version(node);
    participant.disk = !voter_health_.has_space(node)     ? status::DiskState::nearly_full
                       : suitability_.has_slow_disk(node) ? status::DiskState::slow
                                                          : status::DiskState::healthy;
    participant.sync_us = uint64_t(suitability_.sync_us(node));
    if (suitability_.is_losing_packets(node))
        participant.packet_loss_percent = suitability_.loss_percent(node);
}

status::Health Reporter::assess_health(const Voter& voter) const {
    const ProblemKind problem = voter_health_.diagnose(voter);
    // While the proposals use the connections, a missing one is the cause of these two problems.
    if ((problem == ProblemKind::behind || problem == ProblemKind::slow) &&
        master_state_.is_master() && voter.node != options_.node &&
        !view_.is_connected_to(voter.node))
        return status::Health::no_link;
    if (problem != ProblemKind::none)
        return to_health(voter_health_.describe_problem(voter.node, problem));
    if (voter.node == options_.node) return to_health(application_.state());
    const NodeId master_or_self = master_state_.master() ? master_state_.master() : options_.node;
    if (!peers_.are_connected(voter.node, master_or_self)) return status::Health::no_link;
    const Status* latest = peers_.latest_status(voter.node);
    return latest ? to_health(latest->application) : status::Health::healthy;
}

void Reporter::fill_arbiters(status::Status& out) const {
    const auto& sessions = arbiters_.sessions().all();
    const auto& proposed_sets = in_sync_.proposed_sets();
    InSyncSet newest;
    for (const auto& [address, session] : sessions) {
        if (session.record.in_sync.version() > newest.version()) newest = session.record.in_sync;
    }
    if (!proposed_sets.empty()) newest = proposed_sets.back().set;
    // A follower does not poll the arbiters while it has a master, so its records may be outdated.
    const bool is_set_current = master_state_.is_master() || !master_state_.has_live_master();
    if (log_.has_arbiters() && is_set_current)
        out.in_sync = to_numbers(node_ids_of(newest.voter_ids));

    const Config& config = log_.config();
    for (const auto& [address, session] : sessions) {
        if (arbiters_.is_being_retired(address)) continue;
        const ArbiterEndpoint endpoint{address, session.id};
        const auto contains_endpoint = [&endpoint](const Arbitration& arbitration) {
            return std::ranges::contains(arbitration.arbiters, endpoint);
        };
        const bool is_in_config = session.id && (contains_endpoint(config.arbitration) ||
                                                 contains_endpoint(config.outgoing_arbitration));
        const bool has_newest_set = proposed_sets.empty()
                                        ? session.record.in_sync == newest
                                        : proposed_sets.back().recorded_by.contains(session.id);
        status::Arbiter& arbiter = out.arbiters.emplace_back();
        arbiter.address = address;
        if (session.id) arbiter.id = fmt::format("{:016x}", session.id.value);
        arbiter.is_reachable = session.is_connected;
        arbiter.can_store = session.is_connected && session.problem.empty();
        arbiter.problem = session.problem;
        arbiter.is_up_to_date = is_in_config && has_newest_set && !session.is_waiting;
        status::Arbiter& first = *std::ranges::find(out.arbiters, arbiter.id, &status::Arbiter::id);
        if (!session.id || &first == &arbiter) continue;
        arbiter.duplicate_of = first.address;
        if (first.duplicate_of.empty()) first.duplicate_of = address;
    }
}

std::vector<std::pair<uint32_t, uint32_t>> Reporter::find_dead_paths() const {
    std::set<NodeId> nodes = {options_.node};
    for (const auto& [node, status] : peers_.latest_statuses()) nodes.insert(node);
    std::vector<std::pair<uint32_t, uint32_t>> broken;
    for (NodeId first : nodes) {
        for (NodeId second : nodes) {
            if (first >= second || peers_.are_connected(first, second)) continue;
            const auto is_connected_to_both = [&](NodeId third) {
                return peers_.are_connected(third, first) && peers_.are_connected(third, second);
            };
            if (std::any_of(nodes.begin(), nodes.end(), is_connected_to_both))
                broken.emplace_back(first.value, second.value);
        }
    }
    return broken;
}

}  // namespace assent::core
