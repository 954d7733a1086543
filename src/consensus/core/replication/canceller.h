// Decides, on the master, when a rejected write may be cancelled (rule R7).
//
// A write that a quorum cannot accept blocks all later writes, so the master appends a CANCEL entry
// for it. That is safe only if no earlier master can have confirmed the write. Raft has no
// equivalent, because its state machines cannot reject an entry.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <set>
#include <string>

#include "consensus/core/components.h"
#include "consensus/core/types.h"

namespace assent::core {

class Canceller {
  public:
    explicit Canceller(const Components& components);

    // Returns whether the application of `voter` is known to reject the entry at `index`.
    bool is_rejected_by(const Voter& voter, Index index) const;
    // How to treat an acceptance that every voter may have forgotten (rule R23).
    enum class LostAcceptances : uint8_t { given_up, possible };
    // Returns whether the master can prove that no earlier master confirmed the entry at `index`.
    bool is_provably_unconfirmed(Index index,
                                 LostAcceptances lost = LostAcceptances::given_up) const;

    // Proposes a CANCEL for each rejected write that cannot reach a quorum and is safe to cancel.
    void cancel_rejected_writes();

  private:
    // Returns true unless `voter` is known never to have accepted the entry at `index`.
    bool is_possible_acceptor(const Voter& voter, Index index, LostAcceptances lost) const;
    // Returns whether `node` reports the entry at `index` as durable but not accepted.
    bool denies_acceptance(NodeId node, Index index) const;
    // Returns whether the disk of `voter` was replaced, or may have lost data.
    bool may_have_forgotten_acceptances(const Voter& voter) const;
    // Returns whether the arbiters' records prove that no in-sync set confirmed the entry at
    // `index`.
    bool can_rule_out_in_sync_confirmation(Index index, LostAcceptances lost) const;
    // Returns whether so many voters reject the entry at `index` that the rest cannot form a
    // quorum.
    bool is_blocked_by_rejections(Index index) const;
    // Returns the indexes that the local application or any follower has reported as rejected.
    std::set<Index> collect_rejected_indexes() const;
    // Returns the rejection message for the entry at `index` from one of the applications that
    // rejected it, prefixed with its node ID.
    std::string rejection_message(Index index) const;

    // Components that this class reads but does not modify.
    const Options& options_;
    const LedgerTrust& trust_;
    const Log& log_;
    const HardState& hard_state_;
    const Storage& storage_;
    const ProgressTracker& progress_;
    const OutcomeTracker& outcomes_;
    const LocalApplication& application_;
    const InSyncTracker& in_sync_;
    const MasterState& master_state_;
    // Components that this class modifies.
    UpdateBuilder& update_;
    Proposer& proposer_;
};

}  // namespace assent::core
