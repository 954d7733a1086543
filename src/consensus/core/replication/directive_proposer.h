// Appends the operator's HISTORY and SKIP entries on the master (rules R19 and R20). A request is
// complete once its entry is stored, so it needs no application and does not wait for undecided
// writes.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <map>

#include "consensus/core/components.h"
#include "consensus/core/event.h"
#include "consensus/core/types.h"

namespace assent::core {

class DirectiveProposer {
  public:
    explicit DirectiveProposer(const Components& components);

    void handle_new_history(const event::NewHistory& request);
    void handle_skip(const event::Skip& request);
    // Responds to the requests whose entries are stored, or to all requests if this node is no
    // longer the master that received them.
    void complete_requests();
    // If the request identified by `token` is pending, responds that its outcome is unknown.
    void cancel_request(Token token);

  private:
    bool can_propose() const;

    // Components that this class reads but does not modify.
    const Log& log_;
    const OutcomeTracker& outcomes_;
    const MasterState& master_state_;
    // Components that this class modifies.
    Context& context_;
    UpdateBuilder& update_;
    Proposer& proposer_;
    Heartbeats& heartbeats_;

    // The entry for which each pending request is waiting.
    std::map<Token, EntryPtr> pending_requests_;
};

}  // namespace assent::core
