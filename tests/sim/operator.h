// An operator who reads the status of each node every ten seconds, and follows its advice. A group
// therefore stays down, and fails the run, if its status gives no advice that works. All of the
// commands can discard data, so only runs outside the contract have an operator.
#pragma once

#include <map>

#include "world.h"

namespace assent::sim {

class Operator {
  public:
    explicit Operator(World& world) : world_(world) {}

    // From now on, accepts the losses that an exception of DurabilityOracle explains.
    void start();
    // From now on, also follows the advice that discards data. All hosts must be running.
    void permit_all_remedies();
    // Returns whether an exception has left two histories, of which neither has a quorum.
    bool must_choose_history() const;
    // Returns the reason in the node's last response to the operator.
    const Reason& last_response(NodeId n) { return responses_[n]; }

  private:
    void read_statuses();
    void handle_response(Node& node, const Response& response);
    void accept_loss(Node& node);
    // The steps of `assentctl repair recover`.
    void request_recovery_plans();
    void force_recovery(NodeId leader);
    // Returns whether the node has diverged from its master, and must keep its ledger because no
    // quorum of its own configuration supports that master (rule R16).
    bool has_diverged_from_minority(const Node& node) const;
    void remove_data(NodeId n);

    World& world_;
    bool is_started_ = false;
    bool may_discard_data_ = false;
    // The node on which a recovery has been forced and is not complete.
    NodeId leader_;
    std::map<NodeId, Reason> responses_;
    // The previous status of each node. The operator discards data only if it has not changed.
    std::map<NodeId, ReasonCode> statuses_;
};

}  // namespace assent::sim
