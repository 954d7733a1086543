// Appends the HISTORY, SKIP and LOSS entries on the master (rules R19, R20 and R24). A request is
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
    void handle_abandoned_write(const event::AbandonedWrite& report);
    void handle_skip(const event::Skip& request);
    void handle_accept_loss(const event::AcceptLoss& request);
    // Appends the losses that LedgerTrust has found, and their acknowledgement if an operator has
    // requested it. Call it in every step, before the persist request.
    void record_losses();
    // Responds to the requests whose entries are stored, or to all requests if this node is no
    // longer the master that received them.
    void complete_requests();
    // If the request identified by `token` is pending, responds that its outcome is unknown.
    void cancel_request(Token token);

  private:
    bool can_propose() const;
    // Returns a node that lacks confirmed entries as well, but has a more recent ledger, or 0.
    NodeId find_more_recent_node() const;
    // Explains why no election would follow the acceptance of a loss, or returns an empty reason.
    Reason explain_lasting_obstacle() const;
    std::shared_ptr<Entry> make_history_entry(int64_t wall_ms, uint64_t min_fencing_number);
    // Appends a HISTORY entry and a LOSS entry for each loss. Returns the last of these entries.
    EntryPtr propose_losses(const std::vector<Loss>& losses, int64_t wall_ms);
    void advance_accept_request();

    // Components that this class reads but does not modify.
    const Log& log_;
    const HardState& hard_state_;
    const ClusterView& view_;
    const PeerTable& peers_;
    const AvailabilityMonitor& availability_;
    const OutcomeTracker& outcomes_;
    const MasterState& master_state_;
    // Components that this class modifies.
    Context& context_;
    UpdateBuilder& update_;
    Proposer& proposer_;
    Heartbeats& heartbeats_;
    Election& election_;
    LedgerTrust& trust_;

    // The entry for which each pending request is waiting.
    std::map<Token, EntryPtr> pending_requests_;
    // The pending request to accept a loss, and its LOSS entry once that has been appended.
    Token accept_request_;
    Index acknowledgement_;
};

}  // namespace assent::core
