#include "client/cpg/event_translator.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <span>
#include <utility>

#include "client/cpg/cpg_error.h"

namespace assent::cpg {

namespace {

bool is_before(const cpg_address& a, const cpg_address& b) {
    return std::pair(a.nodeid, a.pid) < std::pair(b.nodeid, b.pid);
}

std::vector<cpg_address> subtract(const std::vector<cpg_address>& all,
                                  const std::vector<cpg_address>& removed) {
    std::vector<cpg_address> rest;
    std::ranges::set_difference(all, removed, std::back_inserter(rest), is_before);
    return rest;
}

std::vector<cpg_address> intersect(const std::vector<cpg_address>& a,
                                   const std::vector<cpg_address>& b) {
    return subtract(a, subtract(a, b));
}

cpg_reason_t to_cpg_reason(const assent_process_t& process) {
    switch (process.reason) {
        case ASSENT_MEMBER_JOINED:
            return process.flags & ASSENT_JOIN_RETURNING ? CPG_REASON_NODEUP : CPG_REASON_JOIN;
        case ASSENT_MEMBER_LEFT: return CPG_REASON_LEAVE;
        case ASSENT_MEMBER_NODE_LOST: return CPG_REASON_NODEDOWN;
        case ASSENT_MEMBER_UNCHANGED: return CPG_REASON_UNDEFINED;
        default: return CPG_REASON_PROCDOWN;
    }
}

// Lists the subscribers. Other members receive no messages, so a program must not wait for them.
std::vector<cpg_address> list_addresses(std::span<const assent_process_t> processes) {
    std::vector<cpg_address> addresses;
    for (const assent_process_t& process : processes) {
        if (process.flags & ASSENT_JOIN_SUBSCRIBE)
            addresses.push_back({process.node, process.pid, to_cpg_reason(process)});
    }
    std::ranges::stable_sort(addresses, is_before);
    return addresses;
}

}  // namespace

EventTranslator::EventTranslator(const Receiver& receiver, DeliveryQueue& queue,
                                 ReceivedNumbers received)
    : receiver_(std::make_shared<const Receiver>(receiver)),
      queue_(queue), self_{receiver.node, uint32_t(::getpid()), CPG_REASON_UNDEFINED},
      received_(received) {}

void EventTranslator::start(const assent_process_t& self) {
    member_id_ = self.id;
    join_index_ = self.join_index;
}

void EventTranslator::add(const assent_member_event_t& event) {
    DeliveryQueue::Item item{nullptr,
                             {member_id_, event.index, event.fencing_number},
                             receiver_->wants_redelivery};
    if (event.kind == ASSENT_EVENT_GAP) {
        item.run = translate_gap(event);
    } else if (event.kind == ASSENT_EVENT_CHANGE) {
        if (event.index >= join_index_) add_change(event);
    } else if (!received_.contains(event.fencing_number) || event.index > join_index_) {
        received_.add(event.fencing_number);
        item.run = translate_message(event);
    }
    queue_.push(std::move(item));
    if (event.kind == ASSENT_EVENT_GAP && event.membership.member_count) add_change(event);
}

std::function<void()> EventTranslator::translate_gap(const assent_member_event_t& event) const {
    return [receiver = receiver_, end = event.index + 1] {
        if (receiver->on_gap) return receiver->on_gap(receiver->handle);
        throw CpgError(CS_ERR_MESSAGE_ERROR,
                       fmt::format("messages before index {} may be lost, because the ledger has "
                                   "dropped them, or was restored or recovered",
                                   end),
                       CpgError::Audience::administrator);
    };
}

std::function<void()> EventTranslator::translate_message(const assent_member_event_t& event) const {
    if (!receiver_->model.cpg_deliver_fn) return nullptr;
    // Programs cast the message to their structures, so it needs the alignment of operator new.
    const auto* bytes = static_cast<const char*>(event.data);
    std::vector<char> message;
    message.reserve(std::max<size_t>(event.length, 1));
    message.assign(bytes, bytes + event.length);
    return [receiver = receiver_, message = std::move(message), sender = event.process,
            delivery = assent_cpg_delivery_t{sizeof(assent_cpg_delivery_t), event.may_be_repeated,
                                             event.fencing_number}]() mutable {
        struct DeliveryScope {
            CurrentDelivery outer;
            ~DeliveryScope() { current_delivery = outer; }
        } const scope{std::exchange(current_delivery, {receiver->handle, delivery})};
        receiver->model.cpg_deliver_fn(receiver->handle, &receiver->group, sender.node, sender.pid,
                                       message.data(), message.size());
    };
}

// ---- Views

// Departures and joins get separate callbacks, because they may concern the same process.
void EventTranslator::add_change(const assent_member_event_t& event) {
    const assent_membership_t& change = event.membership;
    const std::span members(change.members, change.member_count),
        left(change.left, change.left_count);
    if (!std::ranges::count(members, member_id_, &assent_process_t::id)) {
        const auto own = std::ranges::find(left, member_id_, &assent_process_t::id);
        const cpg_reason_t reason = own == left.end() ? CPG_REASON_PROCDOWN : to_cpg_reason(*own);
        if (reason != CPG_REASON_LEAVE) return report_removal(reason);
        has_left_ = true;
    }
    const Addresses joined = list_addresses({change.joined, change.joined_count});
    if (std::exchange(recorded_members_, list_addresses(members)).empty())
        return add_own_join(joined);
    change_view(intersect(view_, subtract(recorded_members_, joined)), CPG_REASON_PROCDOWN,
                list_addresses(left));
    if (has_left_) return;
    for (const cpg_address& member : joined) {
        if (!is_cut_off_) lost_nodes_.erase(member.nodeid);
    }
    change_view(recorded_members_, CPG_REASON_JOIN, joined);
}

// A companion from the minority stays in the view only if it returns in the same entry, because the
// two would otherwise receive different messages.
void EventTranslator::add_own_join(Addresses joined) {
    const bool is_hidden_by_gap = !std::ranges::binary_search(joined, self_, is_before);
    if (is_hidden_by_gap) joined = {self_};
    lost_nodes_.clear();
    if (view_.empty()) {
        view_ = subtract(recorded_members_, joined);
    } else {
        change_view(intersect(view_, joined), CPG_REASON_PROCDOWN);
    }
    change_view(recorded_members_,
                std::exchange(is_cut_off_, false) ? CPG_REASON_NODEUP : CPG_REASON_JOIN);
}

void EventTranslator::add_ring(const assent_ring_t& ring) {
    const std::vector nodes(ring.nodes, ring.nodes + ring.node_count);
    is_cut_off_ = ring.is_cut_off;
    for (const cpg_address& member : recorded_members_) {
        const bool is_present =
            member.nodeid == self_.nodeid || std::ranges::binary_search(nodes, member.nodeid);
        if (is_cut_off_ && !is_present) lost_nodes_.insert(member.nodeid);
        if (!is_cut_off_ && is_present) lost_nodes_.erase(member.nodeid);
    }
    if (!recorded_members_.empty() && !has_left_)
        change_view(recorded_members_, is_cut_off_ ? CPG_REASON_NODEDOWN : CPG_REASON_NODEUP);

    if (nodes.empty() || !receiver_->model.cpg_totem_confchg_fn) return;
    const auto previous = std::exchange(ring_id_, {ring.representative, ring.sequence});
    const bool wants_first = receiver_->model.flags & CPG_MODEL_V1_DELIVER_INITIAL_TOTEM_CONF;
    if (ring_id_ == previous || (!previous.first && !wants_first)) return;
    queue_.push({[receiver = receiver_, id = ring_id_, nodes] {
        receiver->model.cpg_totem_confchg_fn(receiver->handle, {id.first, id.second},
                                             uint32_t(nodes.size()), nodes.data());
    }});
}

void EventTranslator::report_removal(cpg_reason_t reason) {
    if (std::exchange(recorded_members_, {}).empty() || is_cut_off_) return;
    is_cut_off_ = reason == CPG_REASON_NODEDOWN;
    for (const cpg_address& member : view_) {
        if (member.nodeid != self_.nodeid) lost_nodes_.insert(member.nodeid);
    }
    change_view(view_, reason);
}

void EventTranslator::report_leave() {
    if (std::exchange(has_left_, true)) return;
    view_ = subtract(view_, {self_});
    queue_change({{self_.nodeid, self_.pid, CPG_REASON_LEAVE}}, {});
}

void EventTranslator::change_view(Addresses members, cpg_reason_t default_reason,
                                  const Addresses& reasons) {
    std::erase_if(members,
                  [this](const auto& member) { return lost_nodes_.contains(member.nodeid); });
    const auto add_reasons = [&](Addresses changed) {
        for (cpg_address& member : changed) {
            const Addresses known = intersect(reasons, {member});
            member.reason = known.empty() ? uint32_t(default_reason) : known.front().reason;
        }
        return changed;
    };
    const Addresses previous = std::exchange(view_, std::move(members));
    queue_change(add_reasons(subtract(previous, view_)), add_reasons(subtract(view_, previous)));
}

// As with libcpg, the pointer to an empty list is valid.
void EventTranslator::queue_change(Addresses left, Addresses joined) {
    if (!receiver_->model.cpg_confchg_fn || (left.empty() && joined.empty())) return;
    queue_.push({[receiver = receiver_, members = view_, left = std::move(left),
                  joined = std::move(joined)] {
        const cpg_address none{};
        const auto address_of = [&none](const Addresses& list) {
            return list.empty() ? &none : list.data();
        };
        receiver->model.cpg_confchg_fn(receiver->handle, &receiver->group, address_of(members),
                                       members.size(), address_of(left), left.size(),
                                       address_of(joined), joined.size());
    }});
}

}  // namespace assent::cpg
