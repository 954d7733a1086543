#include "consensus/core/replication/directive_proposer.h"

#include "consensus/core/context.h"
#include "consensus/core/election/master_state.h"
#include "consensus/core/fencing_number.h"
#include "consensus/core/reads/heartbeats.h"
#include "consensus/core/replication/outcome_tracker.h"
#include "consensus/core/replication/proposer.h"
#include "consensus/core/storage/log.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

namespace {

Reason describe_directive(const Entry& entry) {
    if (entry.kind == EntryKind::history)
        return {.code = ReasonCode::history_started, .number = entry.fencing_number};
    return {.code = ReasonCode::skip_stored, .names = {to_string(entry.skip)}};
}

}  // namespace

DirectiveProposer::DirectiveProposer(const Components& components)
    : log_(components.log), outcomes_(components.outcomes), master_state_(components.master_state),
      context_(components.context), update_(components.update), proposer_(components.proposer),
      heartbeats_(components.heartbeats) {}

// The EPOCH entry must be stored, so that a SKIP entry announces the outcome of its target.
bool DirectiveProposer::can_propose() const {
    return master_state_.is_master() && master_state_.is_epoch_entry_stored() &&
           proposer_.can_propose();
}

void DirectiveProposer::handle_new_history(const event::NewHistory& request) {
    if (!can_propose()) return update_.reply(request.token, ResponseKind::not_master);
    const auto entry = proposer_.make_entry(EntryKind::history);
    entry->data = std::to_string(context_.draw_random());
    entry->fencing_number = choose_first_fencing_number(log_.last_fencing_number(), request.wall_ms,
                                                        request.min_fencing_number);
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
}

}  // namespace assent::core
