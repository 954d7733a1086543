#include "consensus/core/outbox.h"

#include <algorithm>
#include <utility>
#include <variant>

#include "consensus/core/assert.h"
#include "consensus/core/membership/cluster_view.h"
#include "consensus/core/membership/peer_table.h"
#include "consensus/core/options.h"
#include "consensus/core/storage/durability.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

Outbox::Outbox(const Components& components)
    : options_(components.options), durability_(components.durability),
      hard_state_(components.hard_state), view_(components.view), peers_(components.peers),
      update_(components.update) {}

void Outbox::send(NodeId to, Message message, PersistSeq after) {
    ASSENT_PRECONDITION(after <= durability_.next_persist_seq());
    queue_.push_back({after, to, std::move(message)});
}

void Outbox::broadcast(Message message, PersistSeq after) {
    send(NodeId(), std::move(message), after);
}

void Outbox::flush() {
    const auto is_ready = [this](const QueuedMessage& queued) {
        return queued.after <= durability_.last_completed();
    };
    for (QueuedMessage& queued : queue_) {
        if (is_ready(queued)) emit(queued.to, std::move(queued.message));
    }
    std::erase_if(queue_, is_ready);
}

void Outbox::discard_promises() {
    std::erase_if(queue_, [](const QueuedMessage& queued) {
        return std::holds_alternative<Vote>(queued.message) ||
               std::holds_alternative<VoteRequest>(queued.message) ||
               std::holds_alternative<HeartbeatResponse>(queued.message);
    });
}

uint32_t Outbox::common_protocol_version() const {
    uint32_t version = options_.protocol_max;
    for (const ListedNode& listed : view_.nodelist()) {
        if (listed.node == options_.node) continue;
        // A node that has not sent a STATUS yet may support only the oldest version.
        const Status* status = peers_.latest_status(listed.node);
        version = std::min(version, status ? status->protocol_max : kProtocolMin);
    }
    return std::max(version, kProtocolMin);
}

void Outbox::emit(NodeId to, Message&& message) {
    // A vote or an entry could let a node outside the ring win an election, while this ring keeps
    // corosync's quorum (rule R31). The transport sends proposals only within the view anyway.
    const bool supports_recipient =
        std::holds_alternative<Vote>(message) || std::holds_alternative<Entries>(message);
    if (supports_recipient && !view_.contains(to)) return;
    OutgoingMessage outgoing;
    if (options_.protocol_max > kProtocolMin) outgoing.header.version = common_protocol_version();
    outgoing.header.cluster = hard_state_.cluster();
    outgoing.header.from = options_.node;
    outgoing.header.to = to;
    outgoing.header.ledger = hard_state_.ledger_id();
    outgoing.header.incarnation = options_.incarnation;
    outgoing.header.ring = view_.ring();
    outgoing.message = std::move(message);
    update_.add_message(std::move(outgoing));
}

}  // namespace assent::core
