#include "consensus/core/replication/directive_proposer.h"

#include "consensus/core/assert.h"
#include "consensus/core/context.h"
#include "consensus/core/election/election.h"
#include "consensus/core/election/master_state.h"
#include "consensus/core/fencing_number.h"
#include "consensus/core/membership/cluster_view.h"
#include "consensus/core/membership/peer_table.h"
#include "consensus/core/reads/heartbeats.h"
#include "consensus/core/replication/outcome_tracker.h"
#include "consensus/core/replication/proposer.h"
#include "consensus/core/status/availability_monitor.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/storage/log.h"
#include "consensus/core/trust/ledger_trust.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

namespace {

Reason describe_directive(const Entry& entry) {
    if (entry.kind == EntryKind::history)
        return {.code = ReasonCode::history_started, .number = entry.fencing_number};
    if (entry.kind == EntryKind::loss) return {};
    return {.code = ReasonCode::skip_stored, .names = {to_string(entry.skip)}};
}

}  // namespace

DirectiveProposer::DirectiveProposer(const Components& components)
    : log_(components.log), hard_state_(components.hard_state), view_(components.view),
      peers_(components.peers), availability_(components.availability),
      outcomes_(components.outcomes), master_state_(components.master_state),
      context_(components.context), update_(components.update), proposer_(components.proposer),
      heartbeats_(components.heartbeats), election_(components.election), trust_(components.trust) {
}

// The EPOCH entry must be stored, so that a SKIP entry announces the outcome of its target.
bool DirectiveProposer::can_propose() const {
    return master_state_.is_master() && master_state_.is_epoch_entry_stored() &&
           proposer_.can_propose();
}

std::shared_ptr<Entry> DirectiveProposer::make_history_entry(int64_t wall_ms,
                                                             uint64_t min_fencing_number) {
    ASSENT_PRECONDITION(can_propose());
    auto entry = proposer_.make_entry(EntryKind::history);
    entry->data = std::to_string(context_.draw_random());
    entry->fencing_number =
        choose_first_fencing_number(log_.last_fencing_number(), wall_ms, min_fencing_number);
    return entry;
}

void DirectiveProposer::handle_new_history(const event::NewHistory& request) {
    if (!can_propose()) return update_.reply(request.token, ResponseKind::not_master);
    const auto entry = make_history_entry(request.wall_ms, request.min_fencing_number);
    proposer_.propose({entry});
    pending_requests_[request.token] = entry;
}

void DirectiveProposer::handle_skip(const event::Skip& request) {
    if (!can_propose()) return update_.reply(request.token, ResponseKind::not_master);
    const Index index = request.target.index;
    if (!index || index > outcomes_.confirm_index()) {
        return update_.reply_with_reason(request.token, ResponseKind::refused,
                                         {.code = ReasonCode::skip_target_undecided,
                                          .number = index.value});
    }
    // A second SKIP entry would invalidate the replicas that have obeyed the first one.
    for (const EntryPtr& existing : log_.directives()) {
        if (existing->skip != request.target) continue;
        pending_requests_[request.token] = existing;
        return;
    }
    const auto entry = proposer_.make_entry(EntryKind::skip);
    entry->skip = request.target;
    proposer_.propose({entry});
    pending_requests_[request.token] = entry;
}

void DirectiveProposer::complete_requests() {
    std::erase_if(pending_requests_, [this](const auto& request) {
        const auto& [token, entry] = request;
        if (!master_state_.is_master()) {
            update_.reply(token, ResponseKind::unknown);
            return true;
        }
        if (entry->index > outcomes_.stored_index()) return false;
        // Followers wait for the stored index, although the confirm index may not have advanced.
        heartbeats_.schedule_within(0);
        update_.reply_with_reason(token, ResponseKind::done, describe_directive(*entry),
                                  entry->index);
        return true;
    });
}

void DirectiveProposer::cancel_request(Token token) {
    if (pending_requests_.erase(token)) update_.reply(token, ResponseKind::unknown);
    if (!accept_request_ || token != accept_request_) return;
    update_.reply(std::exchange(accept_request_, Token()), ResponseKind::unknown);
    trust_.set_loss_accepted(false);
}

// Losses

EntryPtr DirectiveProposer::propose_losses(const std::vector<Loss>& losses, int64_t wall_ms) {
    // Clients may have seen the lost writes and their fencing numbers (rule R19).
    std::vector batch{make_history_entry(wall_ms, 0)};
    for (const Loss& loss : losses) {
        update_.log(
            "ALARM: the confirmed entries up to {} are lost, because of a reverted or damaged disk "
            "or a forced recovery. The group starts a new history. Run 'assentctl check'",
            loss.last.position);
        batch.push_back(proposer_.make_entry(EntryKind::loss, batch.size()));
        batch.back()->loss = std::make_shared<Loss>(loss);
    }
    proposer_.propose(batch);
    return batch.back();
}

void DirectiveProposer::handle_abandoned_write(const event::AbandonedWrite& report) {
    if (!can_propose()) return update_.reply(report.token, ResponseKind::not_master);
    if (!trust_.has_recovery_lost(report.cluster, report.loss.last))
        return update_.reply(report.token, ResponseKind::done);
    pending_requests_[report.token] = propose_losses({report.loss}, report.loss.time_ms);
}

void DirectiveProposer::record_losses() {
    const std::vector<Loss> losses = trust_.list_unrecorded_losses();
    // The wall clock is provided from the step after the one that found the loss.
    if (!losses.empty() && !trust_.missing() && can_propose() && context_.wall_ms())
        propose_losses(losses, context_.wall_ms());
    if (accept_request_) advance_accept_request();
}

NodeId DirectiveProposer::find_more_recent_node() const {
    for (const auto& [node, status] : peers_.latest_statuses()) {
        if (view_.contains(node) && status.missing && status.last > log_.last()) return node;
    }
    return {};
}

// Only these states can keep a node from campaigning indefinitely (rules R9 and R15).
Reason DirectiveProposer::explain_lasting_obstacle() const {
    if (!log_.last_index()) return {ReasonCode::ledger_empty};
    Reason obstacle = availability_.explain_election_obstacle();
    const bool is_lasting =
        obstacle.code == ReasonCode::non_voter_is_ahead || hard_state_.is_rolled_back();
    return is_lasting ? obstacle : Reason();
}

void DirectiveProposer::handle_accept_loss(const event::AcceptLoss& request) {
    const auto refuse = [&](ResponseKind kind, Reason reason) {
        update_.reply_with_reason(request.token, kind, std::move(reason));
    };
    if (master_state_.is_master() && !trust_.missing()) {
        const std::vector<Position> forgotten = availability_.explain_entry_in_doubt().positions;
        Reason losses{.code = ReasonCode::losses_recorded, .positions = forgotten};
        for (const Loss& loss : log_.list_unacknowledged_losses())
            losses.positions.push_back(loss.last.position);
        for (const Loss& loss : trust_.list_unrecorded_losses())
            losses.positions.push_back(loss.last.position);
        if (losses.positions.empty())
            return update_.reply_with_reason(request.token, ResponseKind::done,
                                             {ReasonCode::no_loss});
        if (!request.is_confirmed) return refuse(ResponseKind::needs_force, std::move(losses));
        for (const Position& write : forgotten) trust_.give_up_outcome(write.index);
    } else if (master_state_.has_live_master() || !trust_.missing()) {
        return update_.reply(request.token, ResponseKind::not_master);
    } else if (const NodeId node = find_more_recent_node()) {
        return refuse(ResponseKind::refused, {ReasonCode::accept_loss_elsewhere, node});
    } else if (Reason obstacle = explain_lasting_obstacle()) {
        return refuse(ResponseKind::refused, std::move(obstacle));
    } else if (!request.is_confirmed) {
        return refuse(ResponseKind::needs_force, trust_.explain_missing());
    }
    if (accept_request_) update_.reply(accept_request_, ResponseKind::unknown);
    accept_request_ = request.token;
    acknowledgement_ = Index();
    trust_.set_loss_accepted(true);
    election_.schedule_election();
}

void DirectiveProposer::advance_accept_request() {
    ASSENT_PRECONDITION(accept_request_);
    if (!master_state_.is_master()) {
        if (acknowledgement_ || master_state_.has_live_master() || trust_.missing())
            cancel_request(accept_request_);
    } else if (acknowledgement_) {
        if (outcomes_.stored_index() < acknowledgement_) return;
        update_.reply_with_reason(std::exchange(accept_request_, Token()), ResponseKind::done,
                                  {ReasonCode::loss_accepted}, acknowledgement_);
    } else if (trust_.list_unrecorded_losses().empty() && can_propose()) {
        const auto entry = proposer_.make_entry(EntryKind::loss);
        proposer_.propose({entry});
        acknowledgement_ = entry->index;
    }
}

}  // namespace assent::core
