#pragma once

#include <optional>
#include <vector>

#include "consensus/core/components.h"
#include "consensus/core/event.h"
#include "consensus/core/ledger_outline.h"
#include "consensus/core/message.h"

namespace assent::core {

// Collects evidence of confirmed entries that this ledger lacks, and decides what follows from it
// (rule R24).
//
// In Raft, a higher epoch implies that a ledger has all confirmed entries. After a rollback it does
// not, so every node and arbiter also publishes the last confirmed entry that it knows of. A node
// that lacks such an entry is *behind* and cannot be master. It gives the entry up only if its own
// history has confirmed other writes in the meantime, or if an operator accepts the loss. The
// master then records the loss in the ledger.
//
// Rule numbers refer to doc/internals/protocol.md.
class LossDetector {
  public:
    explicit LossDetector(const Components& components);

    // Returns the last entry of this ledger that is known to be confirmed. EPOCH entries are
    // skipped, because a history that has only added such entries can be abandoned without a loss.
    EntryId confirmed() const;
    // Returns a confirmed entry that this ledger lacks and has not given up, if there is one.
    EntryId missing() const;
    bool is_behind() const { return bool(missing()); }
    // Explains why this node is behind. Requires is_behind().
    Reason explain_missing() const;
    // Describes this ledger with the losses that a quorum has stored.
    LedgerOutline make_stored_outline() const;
    // Describes this ledger with all losses, including those that are not recorded yet.
    LedgerOutline make_outline() const;
    // Returns whether a candidate with this ledger has, or has given up, all confirmed entries that
    // this node knows of.
    bool can_vote_for(const LedgerOutline& candidate) const;
    // Returns whether this ledger and that of the sender of `status` each lack a confirmed entry of
    // the other.
    bool has_forked_from(const Status& status) const;
    // Returns whether the sender of `status` counts this node as a voter, but is unknown to this
    // node's configuration. After a fork, that shows which side was rolled back.
    bool is_outranked_by(NodeId node, const Status& status) const;
    // Returns whether there are losses that this node must record as master.
    bool has_unrecorded_losses() const;
    // Returns the losses in this ledger that no operator has acknowledged, oldest first.
    std::vector<Loss> list_unacknowledged_losses() const;
    // Returns the state with which the next process starts after ExitKind::rejoin.
    NodeState make_rejoin_state() const;

    // Compares the ledger with the confirmed entry that the previous process has saved.
    void start();
    void handle_status(const Header& header, const Status& status);
    // Records the confirmed entry that an arbiter remembers. `is_in_config` is false if this node's
    // configuration does not include that arbiter.
    void handle_arbiter_record(const ArbiterRecord& record, bool is_in_config);
    void handle_accept_loss(const event::AcceptLoss& request);
    // If the request identified by `token` is pending, responds that its outcome is unknown.
    void cancel_request(Token token);
    // Acts on the evidence and saves it. Call it in every step, before the persist request.
    void review();
    // Forgets all evidence, because a forced recovery has made this ledger authoritative.
    void reset_for_new_cluster();

  private:
    // A confirmed entry that this ledger lacks.
    struct Evidence {
        EntryId entry;
        // The node that has the entry, or 0 if it is unknown.
        NodeId holder{};
        // The holder lacks a confirmed entry of this ledger in turn.
        bool is_forked = false;
        // The source has a more recent configuration, so this node's quorum proves nothing.
        bool outranks_this_node = false;
        // This ledger has the entry, but has reached a different outcome for it.
        bool is_disputed = false;
        bool is_accepted_by_operator = false;
    };

    // Returns the last entry up to `index` that is not the first of its epoch.
    EntryId find_last_write(Index index) const;
    bool contains(const EntryId& entry) const;
    bool is_recorded_as_lost(const EntryId& entry) const;
    bool is_given_up(const Evidence& evidence) const;
    // Returns whether this ledger lacks the entry and has not given it up.
    bool is_missing(const Evidence& evidence) const;
    // Returns the newest evidence for which is_missing() holds, or null.
    const Evidence* find_missing() const;
    LedgerOutline make_outline_with_losses(Index last_loss) const;
    // Returns whether this ledger has nothing but EPOCH entries that the holder's lacks, and those
    // entries keep the holder from being elected.
    bool is_obstructing_holder(const Evidence& evidence) const;
    // Returns a node that is behind as well, but has a more recent ledger, or 0.
    NodeId find_more_recent_node() const;
    // Explains why no election would follow the acceptance of a loss, or returns an empty reason.
    Reason explain_lasting_obstacle() const;

    void add_evidence(Evidence evidence);
    void discard_settled_evidence();
    void act_on_missing_entry(const Evidence& evidence);
    void record_losses();
    void advance_accept_request();
    void save_confirmed_entry();

    // Components that this class reads but does not modify.
    const Options& options_;
    const Log& log_;
    const Durability& durability_;
    const OutcomeTracker& outcomes_;
    const ClusterView& view_;
    const PeerTable& peers_;
    const MasterState& master_state_;
    const AvailabilityMonitor& availability_;

    // Components that this class modifies.
    Context& context_;
    UpdateBuilder& update_;
    HardState& hard_state_;
    Election& election_;
    Mastership& mastership_;
    Proposer& proposer_;
    StaleFlags& stale_;

    // At most one element per epoch of each history.
    std::vector<Evidence> evidence_;
    // The last entry of this ledger whose confirmation another host or an earlier process has seen.
    EntryId witnessed_;
    // The missing entry that was last logged.
    EntryId logged_missing_;
    // The operator's pending request, and its LOSS entry once that has been appended.
    Token accept_request_;
    Index acknowledgement_;
    // The result of confirmed() when it was last sampled, and the time of the next sample.
    EntryId sampled_confirmed_;
    int64_t next_sample_us_ = 0;
};

}  // namespace assent::core
