// Holds outgoing messages until the state on which they depend is durable (rules R1 and R4).
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <vector>

#include "consensus/core/components.h"
#include "consensus/core/message.h"
#include "consensus/core/types.h"

namespace assent::core {

class Outbox {
  public:
    explicit Outbox(const Components& components);

    // Queues `message` for node `to`. The message is sent at the end of the step in which persist
    // request `after` completes, or at the end of the current step if `after` is 0.
    void send(NodeId to, Message message, PersistSeq after = PersistSeq());
    // Like send(), but addresses all nodes.
    void broadcast(Message message, PersistSeq after = PersistSeq());
    // Adds each queued message to the update once its persist request has completed. The order of
    // the messages is preserved.
    void flush();

    // Discards the queued votes, vote requests and heartbeat responses. Each of them is a promise
    // that this node must not make once it has left the epoch in which it queued the message.
    void discard_promises();

  private:
    struct QueuedMessage {
        // The persist request that must complete before the message is sent.
        PersistSeq after;
        // The recipient, or 0 for all nodes.
        NodeId to;
        Message message;
    };

    // Returns the highest protocol version that every node in the nodelist supports.
    uint32_t common_protocol_version() const;
    // Adds a header to `message` and moves it into the update. Discards a vote or entries for a node
    // outside the view.
    void emit(NodeId to, Message&& message);

    // Components that this class reads but does not modify.
    const Options& options_;
    const Durability& durability_;
    const HardState& hard_state_;
    const ClusterView& view_;
    const PeerTable& peers_;
    // Components that this class modifies.
    UpdateBuilder& update_;

    // The messages that have not been sent yet, oldest first.
    std::vector<QueuedMessage> queue_;
};

}  // namespace assent::core
