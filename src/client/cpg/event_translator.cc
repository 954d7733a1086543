#include "client/cpg/event_translator.h"

#include <fmt/format.h>

#include <algorithm>
#include <span>
#include <utility>

#include "client/cpg/cpg_error.h"

namespace assent::cpg {

namespace {

cpg_reason_t to_cpg_reason(assent_member_reason_t reason) {
    switch (reason) {
        case ASSENT_MEMBER_JOINED: return CPG_REASON_JOIN;
        case ASSENT_MEMBER_LEFT: return CPG_REASON_LEAVE;
        case ASSENT_MEMBER_NODE_LOST: return CPG_REASON_NODEDOWN;
        case ASSENT_MEMBER_UNCHANGED: return CPG_REASON_UNDEFINED;
        default: return CPG_REASON_PROCDOWN;
    }
}

// Lists the subscribers that have joined before `end_index`. Other members receive no messages, so
// a program must not wait for them.
std::vector<cpg_address> list_addresses(std::span<const assent_process_t> processes,
                                        uint64_t end_index = UINT64_MAX) {
    std::vector<cpg_address> addresses;
    for (const assent_process_t& process : processes) {
        if ((process.flags & ASSENT_JOIN_SUBSCRIBE) && process.join_index < end_index)
            addresses.push_back({process.node, process.pid, to_cpg_reason(process.reason)});
    }
    std::ranges::stable_sort(addresses, {}, [](const cpg_address& address) {
        return std::pair(address.nodeid, address.pid);
    });
    return addresses;
}

}  // namespace

void EventTranslator::start(const assent_process_t& self) {
    member_id_ = self.id;
    own_departure_ = {self.node, self.pid, CPG_REASON_LEAVE};
    join_index_ = self.join_index;
    has_departed_ = false;
}

void EventTranslator::add(assent_handle_t source, const assent_member_event_t& event) {
    DeliveryQueue::Item item{nullptr, source, event.index, receiver_->wants_redelivery};
    const uint64_t previous_gap_end = unacknowledged_gap_end_;
    if (event.kind == ASSENT_EVENT_GAP || event.index >= join_index_)
        unacknowledged_gap_end_ = hides_changes(event) ? event.index : 0;
    if (event.kind == ASSENT_EVENT_GAP && event.index != previous_gap_end) {
        item.run = [end = event.index + 1] {
            throw CpgError(
                CS_ERR_MESSAGE_ERROR,
                fmt::format("messages before index {} may be lost, because the ledger has "
                            "dropped them, or was restored or recovered",
                            end),
                CpgError::Audience::administrator);
        };
    } else if (event.kind == ASSENT_EVENT_CHANGE) {
        if (event.index >= join_index_) add_change(event);
    } else if (event.kind == ASSENT_EVENT_MESSAGE &&
               (event.fencing_number > last_number_ || event.index > join_index_)) {
        last_number_ = event.fencing_number;
        item.run = translate_message(event);
    }
    queue_.push(std::move(item));
}

std::function<void()> EventTranslator::translate_message(const assent_member_event_t& event) const {
    if (!receiver_->model.cpg_deliver_fn) return nullptr;
    // Programs cast the message to their structures, so it needs the alignment of operator new.
    const auto* bytes = static_cast<const char*>(event.data);
    std::vector<char> message;
    message.reserve(std::max<size_t>(event.length, 1));
    message.assign(bytes, bytes + event.length);
    return
        [receiver = receiver_, message = std::move(message), sender = event.process,
         delivery = assent_cpg_delivery_t{event.may_be_repeated, event.fencing_number}]() mutable {
            struct DeliveryScope {
                CurrentDelivery outer;
                ~DeliveryScope() { current_delivery = outer; }
            } const scope{std::exchange(current_delivery, {receiver->handle, delivery})};
            receiver->model.cpg_deliver_fn(receiver->handle, &receiver->group, sender.node,
                                           sender.pid, message.data(), message.size());
        };
}

// Departures and joins get separate callbacks, because they may concern the same process.
void EventTranslator::add_change(const assent_member_event_t& event) {
    const assent_membership_t& change = event.membership;
    const std::span members(change.members, change.member_count);
    if (event.index > join_index_) {
        members_ = list_addresses(members, event.index);
        queue_change(list_addresses({change.left, change.left_count}), {});
    }
    has_departed_ = std::ranges::none_of(members, [this](const assent_process_t& member) {
        return member.id == member_id_ && member.join_index == join_index_;
    });
    if (has_departed_) return members_.clear();
    members_ = list_addresses(members);
    queue_change({}, list_addresses({change.joined, change.joined_count}));
    queue_node_change(event.fencing_number);
}

void EventTranslator::report_departure(cpg_reason_t reason) {
    if (std::exchange(has_departed_, true)) return;
    Addresses left = std::exchange(members_, {});
    for (cpg_address& address : left) address.reason = reason;
    queue_change(std::move(left), {});
}

void EventTranslator::report_leave() {
    if (has_departed_ || members_.empty()) queue_change({own_departure_}, {});
    report_departure(CPG_REASON_LEAVE);
}

void EventTranslator::queue_change(Addresses left, Addresses joined) {
    if (!receiver_->model.cpg_confchg_fn || (left.empty() && joined.empty())) return;
    queue_.push({[receiver = receiver_, members = members_, left = std::move(left),
                  joined = std::move(joined)] {
        receiver->model.cpg_confchg_fn(receiver->handle, &receiver->group, members.data(),
                                       members.size(), left.data(), left.size(), joined.data(),
                                       joined.size());
    }});
}

void EventTranslator::queue_node_change(uint64_t number) {
    std::set<uint32_t> nodes;
    for (const cpg_address& member : members_) nodes.insert(member.nodeid);
    const std::set<uint32_t> previous = std::exchange(nodes_, nodes);
    const bool wants_first = receiver_->model.flags & CPG_MODEL_V1_DELIVER_INITIAL_TOTEM_CONF;
    if (!receiver_->model.cpg_totem_confchg_fn || nodes == previous ||
        (previous.empty() && !wants_first))
        return;
    queue_.push({[receiver = receiver_, number, list = std::vector(nodes.begin(), nodes.end())] {
        receiver->model.cpg_totem_confchg_fn(receiver->handle, {list.front(), number},
                                             uint32_t(list.size()), list.data());
    }});
}

}  // namespace assent::cpg
