// Tracks rolled-back disks: what each one has forgotten, and whether a node that knows this has
// notified it (rule R15).
#pragma once

#include <map>
#include <set>
#include <tuple>

#include "consensus/core/update.h"

namespace assent::sim {

class RollbackTracker {
  public:
    struct Promise {
        Epoch ballot;
        Index durable;
        Index accepted;
        bool covers(const Promise& other) const {
            return ballot > other.ballot || (ballot == other.ballot && durable >= other.durable &&
                                             accepted >= other.accepted);
        }
        void add(const Promise& other);
    };

    // These methods must be called for every node from the start of the run.
    void on_start(NodeId n, Incarnation incarnation, Epoch ballot);
    void on_receive(NodeId n, const Header& header, const Message& message);
    // Records a CPG message. Call it after the transport has assigned the sequence number.
    void on_multicast(NodeId n, const Header& header, const Message& message);
    // Records that a master counted its own ledger for a decision. No other node knows this until
    // its next heartbeat.
    void on_self_counted(NodeId n, const Promise& own) { promises_[n].add(own); }
    // Records that a Persist request was issued.
    void on_persist(NodeId n, const Persist& unit);
    void on_sync(NodeId n, const Persist& unit);

    // Records a rollback. The daemon must be stopped.
    void on_rollback(NodeId n);
    // Records that the node has a new ledger, which is not bound by the promises of the old one.
    void on_wipe(NodeId n);
    // Records that the node has all decided entries again.
    void on_caught_up(NodeId n) { rollbacks_.erase(n); }
    bool is_missing_data(NodeId n) const { return rollbacks_.count(n) != 0; }
    bool was_ever_rolled_back(NodeId n) const { return ever_rolled_back_.count(n) != 0; }
    // Returns whether a peer has received a delayed message from before the node's rollback after
    // one from its current process. That peer drops the current process until it exits (R15).
    bool is_superseded(NodeId n) const { return superseded_.contains(n); }
    // Returns the progress that other nodes had observed of a rolled-back node.
    const Promise& promised(NodeId n) const { return rollbacks_.at(n).promised; }
    // Returns whether the node acts in an epoch below a ballot of its own that it has been notified
    // of.
    bool acts_below_known_ballot(NodeId n, const OutgoingMessage& out) const;

    static Promise promise_in(const Message& message);

  private:
    bool knows_forgotten_state(NodeId n, NodeId other) const;
    struct Observation {
        // The peer's current incarnation as seen by the observer.
        Incarnation incarnation;
        std::map<Incarnation, Promise> promised;
    };
    struct Rollback {
        Promise promised;
        bool notified = false;
        // The Persist request that records the rollback.
        PersistSeq recorded_by;
        bool durable = false;
        // No report can reveal the rollback any more. Before the node was notified, either its disk
        // was rolled back again and its peers know a later ballot, or it has restarted with a
        // ballot above the one that they know.
        bool undetectable = false;
        // The ballot of which the node was notified.
        Epoch notified_ballot = {};
    };
    // Identifies a STATUS message that reveals a rollback: its sender, incarnation and sequence
    // number.
    using Notification = std::tuple<NodeId, Incarnation, uint64_t>;

    std::map<NodeId, Incarnation> incarnations_;
    // Each node's incarnations since its last rollback.
    std::map<NodeId, std::set<Incarnation>> recent_incarnations_;
    // Each node's incarnations before its last rollback.
    std::map<NodeId, std::set<Incarnation>> forgotten_;
    // Each node's highest progress that a peer has received or on which a decision depends.
    std::map<NodeId, Promise> promises_;
    std::map<NodeId, std::map<NodeId, Observation>> observations_;
    std::map<NodeId, Rollback> rollbacks_;
    std::map<NodeId, std::set<Notification>> notifications_;
    std::set<NodeId> ever_rolled_back_;
    std::set<NodeId> superseded_;
};

}  // namespace assent::sim
