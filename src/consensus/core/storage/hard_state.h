// The state that a node stores on disk in addition to the entries: its identity, its ballot and its
// vote (currentTerm and votedFor in Raft), and the promises that must survive a restart.
//
// A setter takes effect in memory immediately, and the change is written with the persist request
// at the end of the step. A message that depends on the change must wait for required_persist(),
// because a node that crashed after sending it would otherwise forget its promise (rule R1;
// Ongaro's thesis, section 3.8).
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include "consensus/core/storage/durability.h"
#include "consensus/core/types.h"

namespace assent::core {

class HardState {
  public:
    // Starts from the `state` that was found on disk. `durability` must outlive this object.
    HardState(const NodeState& state, const Durability& durability)
        : durability_(durability), state_(state) {}

    // Returns all fields, including changes that are not durable yet.
    const NodeState& state() const { return state_; }
    // Returns the highest epoch that this node has entered. The node never acts in a lower epoch.
    Epoch ballot() const { return state_.ballot; }
    // Returns the node that received this node's vote in the ballot's epoch, or 0 if none did.
    NodeId voted_for() const { return state_.voted_for; }
    // Returns the ID of this node's cluster, which is zero until it has bootstrapped or joined one.
    const ClusterId& cluster() const { return state_.cluster; }
    // Returns the random ID that the ledger received when it was formatted.
    LedgerId ledger_id() const { return state_.ledger; }
    // Returns the node ID and ledger ID that identify this node as a voter.
    VoterId self() const { return {state_.node, state_.ledger}; }
    // Returns whether the ledger has been rolled back and has not caught up yet (rule R15).
    bool is_rolled_back() const { return state_.rolled_back; }
    // Returns whether the disk may have changed since this node last caught up (rule R23).
    bool is_unverified() const { return state_.unverified; }

    // Returns whether the state has changed in the current step.
    bool is_dirty() const { return is_dirty_ || has_hint_; }
    // Returns whether all changes on which a message may depend have been synced to disk.
    bool is_durable() const { return !is_dirty_ && durability_.last_completed() >= last_persist_; }
    // Returns the persist request that must complete before the current state is durable.
    PersistSeq required_persist() const {
        return is_dirty_ ? durability_.next_persist_seq() : last_persist_;
    }

    // Enters `epoch` with a vote for `voted_for`, which is 0 if this node has not voted in it.
    void set_ballot(Epoch epoch, NodeId voted_for) {
        state_.ballot = epoch;
        state_.voted_for = voted_for;
        is_dirty_ = true;
    }
    // Makes this node a part of `cluster`.
    void set_cluster(const ClusterId& cluster) {
        state_.cluster = cluster;
        is_dirty_ = true;
    }
    // Sets or clears the flag that is_rolled_back() returns.
    void set_rolled_back(bool is_rolled_back) {
        state_.rolled_back = is_rolled_back;
        is_dirty_ = true;
    }
    // Records a start counter that this node used before a rollback. The next process starts with
    // a higher one, so that peers accept its messages.
    void set_forgotten_start_count(uint32_t start_count) {
        state_.forgotten_start_count = start_count;
        is_dirty_ = true;
    }
    // See NodeState::contested_index.
    void set_contested_index(Index index) {
        state_.contested_index = index;
        is_dirty_ = true;
    }
    // Clears the flag that is_unverified() returns. No message waits for this change.
    void mark_verified() {
        state_.unverified = false;
        has_hint_ = true;
    }
    // Sets the confirmed entry that the next process must know of (rule R24). No message waits for
    // this change.
    void set_known_confirmed(const EntryId& entry) {
        state_.known_confirmed = entry;
        has_hint_ = true;
    }

    // Records that persist request `seq` is writing the current state.
    void mark_saved(PersistSeq seq) {
        if (is_dirty_) last_persist_ = seq;
        is_dirty_ = has_hint_ = false;
    }

  private:
    const Durability& durability_;

    // The current state, which may be ahead of the disk.
    NodeState state_;
    // Whether `state_` has changes that are not part of any persist request yet.
    bool is_dirty_ = false;
    // The same for the changes for which no message waits.
    bool has_hint_ = false;
    // The last persist request that included a change for which messages wait.
    PersistSeq last_persist_;
};

}  // namespace assent::core
