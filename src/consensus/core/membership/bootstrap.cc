#include "consensus/core/membership/bootstrap.h"

#include <algorithm>
#include <memory>
#include <utility>
#include <vector>

#include "consensus/core/arbiters/arbiter_client.h"
#include "consensus/core/assert.h"
#include "consensus/core/compaction_point.h"
#include "consensus/core/context.h"
#include "consensus/core/election/election.h"
#include "consensus/core/election/master_state.h"
#include "consensus/core/election/mastership.h"
#include "consensus/core/fencing_number.h"
#include "consensus/core/membership/cluster_view.h"
#include "consensus/core/membership/peer_table.h"
#include "consensus/core/membership/voter_sets.h"
#include "consensus/core/options.h"
#include "consensus/core/replication/local_application.h"
#include "consensus/core/replication/outcome_tracker.h"
#include "consensus/core/status/availability_monitor.h"
#include "consensus/core/status/voter_health.h"
#include "consensus/core/storage/compaction.h"
#include "consensus/core/storage/durability.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/storage/log.h"
#include "consensus/core/storage/storage.h"
#include "consensus/core/trust/ledger_trust.h"
#include "consensus/core/update.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

namespace {

// Returns whether the sender of `report` already has entries or belongs to a cluster.
bool is_initialized(const Election::Report& report) {
    return !report.status.ledger_empty || report.header.cluster;
}

}  // namespace

Bootstrap::Bootstrap(const Components& components)
    : options_(components.options), context_(components.context), log_(components.log),
      durability_(components.durability), outcomes_(components.outcomes),
      application_(components.application), view_(components.view),
      voter_health_(components.voter_health), availability_(components.availability),
      master_state_(components.master_state), update_(components.update),
      hard_state_(components.hard_state), storage_(components.storage),
      compaction_(components.compaction), election_(components.election),
      mastership_(components.mastership), peers_(components.peers), arbiters_(components.arbiters),
      trust_(components.trust) {}

// The first start

void Bootstrap::maybe_bootstrap() {
    maybe_finish();
    if (!options_.auto_bootstrap || options_.quarantined) return;
    if (are_all_nodes_ready() && is_initiator()) bootstrap_with_all_nodes();
}

// Only the voting node with the lowest ID bootstraps, so that two nodes cannot create two clusters
// at the same time (rule R9).
bool Bootstrap::is_initiator() const {
    const std::vector<ListedNode>& nodelist = view_.nodelist();
    const auto initiator = std::find_if(nodelist.begin(), nodelist.end(),
                                        [](const ListedNode& listed) { return listed.votes > 0; });
    return initiator != nodelist.end() && initiator->node == options_.node;
}

// A majority is not enough, because its disks may have been wiped while a missing node still holds
// the data of an existing cluster (rule R9).
bool Bootstrap::are_all_nodes_ready() const {
    if (!can_bootstrap() || options_.awaits_restore) return false;
    const std::vector<ListedNode>& nodelist = view_.nodelist();
    const bool all_ready =
        std::all_of(nodelist.begin(), nodelist.end(), [this](const ListedNode& listed) {
            return find_problem(listed.node) == ProblemKind::none;
        });
    return all_ready && election_.has_reports_from_all_online_nodes() && !find_initialized_node();
}

bool Bootstrap::can_bootstrap() const {
    const bool is_empty =
        !hard_state_.cluster() && !log_.last_index() && !hard_state_.is_rolled_back();
    return context_.is_started() && is_empty && view_.is_quorate() && !view_.nodelist().empty();
}

ProblemKind Bootstrap::find_problem(NodeId node) const {
    if (!view_.contains(node)) return ProblemKind::absent;
    if (node == options_.node) return ProblemKind::none;
    const Election::Report* report = election_.find_report(node);
    if (!report) return ProblemKind::unresponsive;
    if (is_initialized(*report)) return ProblemKind::has_ledger;
    return report->status.nodelist == view_.nodelist() ? ProblemKind::none
                                                       : ProblemKind::nodelist_mismatch;
}

NodeId Bootstrap::find_initialized_node() const {
    for (NodeId node : view_.online_nodes()) {
        const Election::Report* report = election_.find_report(node);
        if (report && is_initialized(*report)) return node;
    }
    return {};
}

Reason Bootstrap::explain_wait() const {
    if (options_.awaits_restore) return {ReasonCode::awaiting_restore};
    if (const NodeId node = find_initialized_node()) {
        const bool is_listed = find_by_node(view_.nodelist(), node) != nullptr;
        return {ReasonCode::other_has_ledger, node, is_listed};
    }
    if (options_.quarantined) return {ReasonCode::data_quarantined};
    Reason reason{ReasonCode::awaiting_bootstrap, NodeId(), view_.nodelist().size()};
    for (const ListedNode& listed : view_.nodelist()) {
        const ProblemKind problem = find_problem(listed.node);
        if (problem != ProblemKind::none) reason.problems.push_back({listed.node, problem});
    }
    if (options_.auto_bootstrap) return reason;
    Reason missing_request{ReasonCode::not_bootstrapped, NodeId(), options_.awaits_joins};
    if (!reason.problems.empty()) missing_request.details.push_back(std::move(reason));
    return missing_request;
}

void Bootstrap::bootstrap_with_all_nodes() {
    ASSENT_PRECONDITION(are_all_nodes_ready() && is_initiator());
    bootstrap_from_nodelist({"all {} nodes of the nodelist are present and have empty ledgers",
                             view_.nodelist().size()});
}

void Bootstrap::bootstrap_from_nodelist(const LogText& cause) {
    ASSENT_PRECONDITION(can_bootstrap());
    Config config;
    config.cluster = options_.new_cluster_id;
    config.arbiter_key = options_.new_arbiter_key;
    for (const ListedNode& listed : view_.nodelist()) {
        if (!listed.votes || find_problem(listed.node) != ProblemKind::none) continue;
        const LedgerId ledger = listed.node == options_.node
                                    ? hard_state_.ledger_id()
                                    : election_.find_report(listed.node)->header.ledger;
        config.voters.push_back({listed.node, ledger, listed.votes});
    }
    if (config.voters.empty()) return;
    update_.log("bootstrapping the group: {}", cause);
    storage_.append_config(Epoch(0), std::move(config));
}

void Bootstrap::bootstrap_from_snapshot(const event::Bootstrap& request) {
    ASSENT_PRECONDITION(!hard_state_.cluster() && !log_.last_index());
    const Ancestor& snapshot = request.ancestor;
    Config config;
    config.cluster = request.cluster;
    config.arbiter_key =
        request.arbiter_key.empty() ? options_.new_arbiter_key : request.arbiter_key;
    config.voters = {{options_.node, hard_state_.ledger_id(), 1}};
    config.ancestor = snapshot;

    // Represent the snapshot as a compaction point. A compaction point must contain a
    // configuration, so a CONFIG entry is synthesized at the snapshot's last index.
    auto config_entry = std::make_shared<Entry>();
    config_entry->index = snapshot.last_index;
    config_entry->kind = EntryKind::config;
    config_entry->config = std::make_shared<Config>(config);
    auto point = std::make_shared<CompactionPoint>();
    point->position = point->last_cancel = config_entry->position();
    // Record the snapshot's digest in the CONFIG entry, which every later compaction point keeps,
    // so that a snapshot with the same index but a different history can be rejected. The digest is
    // set after the call to position() because it belongs to the ancestor's ledger. The compaction
    // point's own digest remains 0 (unknown).
    config_entry->digest = request.ancestor_digest;
    // The epochs of the entries in the snapshot are unknown, so all of these entries are
    // represented as a single run of epoch 0 that starts at index 1.
    point->runs = {{Epoch(0), Index(1)}};
    point->configs = {std::move(config_entry)};
    // The snapshot has no client table, so the outcomes of all earlier writes are unknown.
    point->clients.horizon = snapshot.last_index;
    point->max_stamped_version = request.application_version;
    point->fencing_number =
        choose_first_fencing_number(request.ancestor_fencing_number, context_.wall_ms(),
                                    request.min_fencing_number);
    if (!request.member_table.empty()) {
        auto members = std::make_shared<Entry>();
        members->index = snapshot.last_index;
        members->kind = EntryKind::members;
        members->data = request.member_table;
        members->member_ids = std::make_shared<std::vector<uint64_t>>();
        members->stamp = Stamp{1, options_.node};
        point->members = std::move(members);
    }

    update_.log(
        "bootstrapping the group from a snapshot at index {}, with this node as the only voter",
        snapshot.last_index);
    compaction_.install_point(point);
    // A real CONFIG entry follows, from which the application learns the new cluster ID.
    storage_.append_config(Epoch(0), std::move(config));
}

void Bootstrap::maybe_finish() {
    const Config& config = log_.config();
    if (!context_.is_started() || !config.cluster || config.cluster == hard_state_.cluster())
        return;
    const bool had_cluster = bool(hard_state_.cluster());
    // A node that is catching up with a recovered cluster first receives the CONFIG entries of the
    // ancestor cluster. It must not adopt the ancestor's ID.
    if (had_cluster && config.ancestor.cluster != hard_state_.cluster()) return;
    // The CONFIG must be durable first. A crash could otherwise leave this node with a cluster ID
    // but no voters, so that it could neither bootstrap nor campaign (rule R9).
    if (durability_.durable_index() < log_.config_index()) return;

    if (had_cluster) {
        // Everything that was learned from other nodes and arbiters describes the old cluster.
        election_.clear_reports();
        peers_.clear_statuses();
        arbiters_.forget_records();
        trust_.reset_for_new_cluster();
    }
    hard_state_.set_cluster(config.cluster);
    if (pending_request_) {
        const ReasonCode result =
            config.ancestor.cluster ? ReasonCode::cluster_recovered : ReasonCode::bootstrapped;
        update_.reply_with_reason(std::exchange(pending_request_, Token()), ResponseKind::done,
                                  {result, NodeId(), config.voters.size()}, log_.config_index());
    }
}

bool Bootstrap::join_cluster_of(const Header& header) {
    if (hard_state_.cluster()) return true;
    if (!header.cluster || log_.last_index()) return false;
    update_.log("adopting the history of {:node}", header.from);
    hard_state_.set_cluster(header.cluster);
    return true;
}

void Bootstrap::handle_bootstrap_request(const event::Bootstrap& request) {
    const Token token = request.token;
    const bool has_snapshot = bool(request.ancestor.last_index);
    const bool is_in_progress =
        log_.config().cluster && log_.config().cluster != hard_state_.cluster();
    if (is_in_progress) {
        update_.reply_with_reason(token, ResponseKind::refused,
                                  {ReasonCode::bootstrap_in_progress});
    } else if (hard_state_.cluster() || log_.last_index()) {
        update_.reply_with_reason(token, ResponseKind::done, {ReasonCode::cluster_exists});
    } else if (has_snapshot) {
        bootstrap_from_snapshot(request);
        pending_request_ = token;
    } else if (!request.force && are_all_nodes_ready()) {
        if (!is_initiator()) {
            return update_.reply_with_reason(token, ResponseKind::refused,
                                             {ReasonCode::bootstrap_in_progress});
        }
        bootstrap_with_all_nodes();
        pending_request_ = token;
    } else if (!request.force) {
        Reason reason{ReasonCode::bootstrap_needs_force};
        const Reason wait = availability_.evaluate().reason;
        const bool names_nodes = wait.code == ReasonCode::not_bootstrapped && !wait.details.empty();
        reason.details.push_back(names_nodes ? wait.details.front() : wait);
        update_.reply_with_reason(token, ResponseKind::needs_force, std::move(reason));
    } else if (!can_force_bootstrap()) {
        update_.reply_with_reason(token, ResponseKind::refused,
                                  view_.is_quorate() ? availability_.evaluate().reason
                                                     : Reason{ReasonCode::not_quorate});
    } else {
        bootstrap_from_nodelist({"requested by an administrator, with the nodes that are present"});
        pending_request_ = token;
    }
}

bool Bootstrap::can_force_bootstrap() const {
    const std::vector<ListedNode>& nodelist = view_.nodelist();
    const ListedNode* self = find_by_node(nodelist, options_.node);
    if (!can_bootstrap() || !view_.contains(options_.node) || !self || !self->votes) return false;
    return std::all_of(nodelist.begin(), nodelist.end(), [this](const ListedNode& listed) {
        return !view_.contains(listed.node) || find_problem(listed.node) == ProblemKind::none;
    });
}

void Bootstrap::cancel_request(Token token) {
    if (!pending_request_ || pending_request_ != token) return;
    update_.reply(std::exchange(pending_request_, Token()), ResponseKind::unknown);
}

// Forced recovery

void Bootstrap::handle_recover_request(const event::Recover& request) {
    const Token token = request.token;
    if (pending_request_) {
        update_.reply_with_reason(token, ResponseKind::refused,
                                  {ReasonCode::bootstrap_in_progress});
    } else if (Reason refusal = explain_recovery_refusal()) {
        update_.reply_with_reason(token, ResponseKind::refused, std::move(refusal));
    } else if (!request.force) {
        update_.reply_with_reason(token, ResponseKind::needs_force, make_recovery_plan());
    } else if (!view_.is_quorate()) {
        update_.reply_with_reason(token, ResponseKind::refused, {ReasonCode::fix_nodelist});
    } else {
        force_new_cluster(request.min_fencing_number);
        pending_request_ = token;
    }
}

void Bootstrap::force_new_cluster(uint64_t min_fencing_number) {
    ASSENT_PRECONDITION(hard_state_.cluster() && view_.is_quorate());
    const LogText cause{"the group is being recovered with a new history"};
    // The followers will ignore the new cluster, so they must learn now that their master is gone.
    if (master_state_.is_master()) mastership_.step_down_for_reelection(cause);
    // The new entries need an epoch of their own, because the master of the current epoch may have
    // created different entries at the same indexes (rule R9).
    election_.raise_ballot(next(hard_state_.ballot()), options_.node, cause);
    Config config;
    // Including the ballot keeps the ID unique if this process performs several recoveries.
    config.cluster = {options_.new_cluster_id.high,
                      options_.new_cluster_id.low ^ hard_state_.ballot().value};
    config.voters = {{options_.node, hard_state_.ledger_id(), 1}};
    config.ancestor = {hard_state_.cluster(), outcomes_.confirm_index()};
    config.arbiter_key = log_.config().arbiter_key;
    update_.log(
        "ALARM: recovering with a new history from this ledger, which ends at {}, with this node "
        "as "
        "the only voter",
        log_.last());

    // Record which entries are known to be confirmed, so that a restart preserves their outcomes.
    // The new cluster decides the remaining entries from scratch.
    DecidedIndexes decided_indexes;
    if (outcomes_.confirm_index())
        decided_indexes = {outcomes_.confirm_index(), outcomes_.stored_index()};
    // The newest CONFIG in the ledger can belong to a different cluster than the one that this node
    // has joined. This happens if the node joined a recovered cluster but has so far fetched only
    // entries from before that recovery. The application's state then carries the ID of the older
    // cluster. A CONFIG can name only one ancestor, so append an extra CONFIG that links the new
    // cluster to the older one. Without it, is_state_in_lineage() would reject the application's
    // state.
    const ClusterId ledger_cluster = log_.config().cluster;
    if (ledger_cluster != hard_state_.cluster()) {
        Config linking_config = config;
        linking_config.ancestor.cluster = ledger_cluster;
        storage_.append_config(hard_state_.ballot(), std::move(linking_config), decided_indexes);
    }
    storage_.append_config(hard_state_.ballot(), std::move(config), decided_indexes,
                           choose_first_fencing_number(log_.last_fencing_number(),
                                                       context_.wall_ms(), min_fencing_number));
}

Reason Bootstrap::explain_recovery_refusal() const {
    if (!hard_state_.cluster() || !log_.config_index()) return {ReasonCode::no_ledger};
    if (view_.online_nodes().empty()) return {ReasonCode::no_view};
    if (voter_health_.is_master_blocked_by_other_history()) return find_surviving_voter();
    // A master that has lost its quorum is only waiting for its timeout.
    const auto is_present = [this](const Voter& voter) { return peers_.is_present(voter); };
    const bool has_master = master_state_.is_master() ? voter_health_.can_form_quorum(is_present)
                                                      : master_state_.has_live_master();
    if (!has_master) {
        if (Reason reason = find_better_recovery_node()) return reason;
        // The newest CONFIG cannot be used to predict an election if it belongs to an interrupted
        // recovery, or if all of its voters have older ledgers than this node.
        const bool is_config_usable = log_.config().cluster == hard_state_.cluster() &&
                                      voter_health_.find_non_voter_ahead() != options_.node;
        // A node that lacks confirmed entries cannot win, but still refuses older ledgers.
        const bool is_obstructed = std::ranges::any_of(view_.online_nodes(), [this](NodeId node) {
            const Status* status = peers_.latest_status(node);
            return status && status->last > log_.last() && lacks_local_writes(*status);
        });
        if (!is_config_usable || is_obstructed || !voter_health_.has_enough_electors())
            return find_surviving_voter();
    }
    // The cluster has a master or can elect one, so it needs no recovery.
    if (availability_.lacks_confirmed_entries()) return availability_.evaluate().reason;
    if (!view_.is_quorate()) return {ReasonCode::majority_not_quorate};
    if (trust_.has_diverged_from_master())
        return {ReasonCode::diverged_master_exists, master_state_.master()};
    return has_master ? Reason{ReasonCode::master_exists, master_state_.master()}
                      : Reason{ReasonCode::majority_present};
}

bool Bootstrap::lacks_local_writes(const Status& status) const {
    return status.missing && log_.contains(status.missing.position);
}

Reason Bootstrap::find_better_recovery_node() const {
    if (const NodeId foreign = peers_.find_foreign_node())
        return {ReasonCode::foreign_or_recovered_cluster, foreign};
    for (const auto& [node, status] : peers_.latest_statuses()) {
        if (!view_.contains(node) || status.last <= log_.last()) continue;
        // A node that is waiting for a snapshot has no complete state to recover from.
        if (status.application == AppState::loading || lacks_local_writes(status)) continue;
        if (trust_.has_different_history({node, peers_.find(node)->ledger_id()})) continue;
        Reason reason{ReasonCode::other_node_is_ahead, node};
        reason.positions = {status.last, log_.last()};
        return reason;
    }
    return {};
}

// A voter whose host is still running may have confirmed entries that are missing from this ledger.
// When its daemon is started again, it could also keep the old cluster running alongside the new
// one.
Reason Bootstrap::find_surviving_voter() const {
    for (const auto* voters : {&log_.config().voters, &log_.config().outgoing}) {
        for (const Voter& voter : *voters) {
            if (view_.is_in_ring(voter.node) && !view_.contains(voter.node))
                return {ReasonCode::node_still_in_ring, voter.node};
        }
    }
    return {};
}

Reason Bootstrap::make_recovery_plan() const {
    Reason plan{ReasonCode::recovery_plan, NodeId(), log_.last_index().value};
    plan.problems = voter_health_.list_problems();
    std::vector<Reason>& notes = plan.details;
    if (log_.has_arbiters() && !hard_state_.is_rolled_back()) {
        if (Reason in_sync_nodes = arbiters_.describe_newest_set())
            notes.push_back(std::move(in_sync_nodes));
    }
    if (outcomes_.confirm_index() < log_.last_index())
        notes.push_back(
            {ReasonCode::plan_undecided_entries, NodeId(), outcomes_.confirm_index().value});
    if (log_.config().cluster != hard_state_.cluster())
        notes.push_back({ReasonCode::plan_incomplete_ledger});
    if (hard_state_.is_rolled_back()) notes.push_back({ReasonCode::plan_rolled_back});
    for (Reason& history : trust_.describe_other_histories()) notes.push_back(std::move(history));
    if (application_.needs_snapshot() && application_.state() == AppState::loading) {
        notes.push_back(
            {ReasonCode::plan_snapshot_missing, NodeId(), application_.compacted_index().value});
    }
    if (log_.has_arbiters()) notes.push_back({ReasonCode::plan_arbiters});
    if (!view_.is_quorate()) notes.push_back({ReasonCode::fix_nodelist});
    return plan;
}

}  // namespace assent::core
