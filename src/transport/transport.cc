#include "transport/transport.h"

#include <algorithm>
#include <utility>

#include "core/options.h"

namespace assent {

namespace {

uint64_t total_bytes(const std::vector<EntryPtr>& entries) {
    uint64_t bytes = 0;
    for (const EntryPtr& e : entries) bytes += accounted_bytes(*e);
    return bytes;
}

}  // namespace

// Incoming events.

bool Transport::observe(const Event& event, int64_t now_us) {
    const auto* received = std::get_if<event::MessageReceived>(&event);
    is_handling_heartbeat_ = received && std::holds_alternative<Heartbeat>(received->message);
    if (received) return receive(*received, now_us);
    if (const auto* view = std::get_if<event::View>(&event)) {
        set_members(view->members, now_us);
    } else if (const auto* connections = std::get_if<event::Connections>(&event)) {
        connections_ = connections->peers;
        std::sort(connections_.begin(), connections_.end());
    } else if (std::holds_alternative<event::CpgLost>(event)) {
        members_.clear();
        last_delivered_sequence_ = last_sent_sequence_;
        latency_probe_.reset();
        cpg_stalled_ = false;
    }
    return true;
}

bool Transport::receive(const event::MessageReceived& received, int64_t now_us) {
    const Header& header = received.header;
    if (header.from == options_.node) {
        if (header.incarnation == options_.incarnation && received.via_cpg &&
            header.sequence > last_delivered_sequence_) {
            last_delivered_sequence_ = header.sequence;
            last_progress_us_ = now_us;
            cpg_stalled_ = false;
            update_backlog_deadline(now_us);
            if (latency_probe_ && last_delivered_sequence_ >= latency_probe_->sequence)
                latency_probe_.reset();
        }
        return false;
    }
    if (std::holds_alternative<Propose>(received.message))
        last_proposal_used_tcp_ = !received.via_cpg;
    const auto member = members_.find(header.from);
    if (member == members_.end()) return true;
    if (const auto* response = std::get_if<HeartbeatResponse>(&received.message)) {
        if (response->epoch == epoch_)
            member->second = {now_us, proposed_bytes_, response->declines_proposals};
    } else if (const auto* status = std::get_if<Status>(&received.message)) {
        has_reverse_connection_[header.from] =
            std::count(status->connections.begin(), status->connections.end(), options_.node);
    }
    return true;
}

void Transport::set_members(const std::vector<NodeId>& members, int64_t now_us) {
    const auto has_left = [&members](const auto& message) {
        return !std::binary_search(members.begin(), members.end(), message.first);
    };
    std::erase_if(members_, has_left);
    std::erase_if(has_reverse_connection_, has_left);
    for (NodeId n : members) members_.try_emplace(n, MemberState{now_us, proposed_bytes_});
}

// Outgoing messages.

Route Transport::route(OutgoingMessage& out, const QuorumRule& rule, int64_t now_us) {
    auto* propose = std::get_if<Propose>(&out.message);
    const bool had_entries = propose && !propose->entries.empty();
    Route route = out.header.to ? route_unicast(out)
                  : propose     ? route_proposal(*propose, rule, now_us)
                                : route_multicast();
    if (members_.empty()) route.cpg = false;
    if (had_entries) count_proposal(route, propose->entries.empty());
    if (std::holds_alternative<Ack>(out.message) && !is_handling_heartbeat_)
        count_ack(route, out.header.to);
    if (!route.cpg) return route;
    if (last_sent_sequence_ == last_delivered_sequence_) last_progress_us_ = now_us;
    out.header.sequence = ++last_sent_sequence_;
    if (!latency_probe_) latency_probe_ = {last_sent_sequence_, now_us};
    return route;
}

// CPG delivers a unicast message to all members. Every member except the recipient ignores it.
Route Transport::route_unicast(const OutgoingMessage& out) const {
    const Message& message = out.message;
    const bool prefers_cpg =
        std::holds_alternative<Vote>(message) ||
        (std::holds_alternative<Ack>(message) && prefers_cpg_for_ack(out.header.to));
    if (is_connected(out.header.to) && (!prefers_cpg || cpg_stalled_))
        return {false, {out.header.to}};
    const auto* entries = std::get_if<Entries>(&message);
    return {!entries || entries->entries.empty() ||
            entries->entries.front()->data.size() <= options_.cpg_max_entry_bytes};
}

// A multicast is sent on CPG even while CPG is stalled, because its delivery shows that CPG has
// resumed.
Route Transport::route_multicast() const {
    Route route{true};
    if (!cpg_stalled_) return route;
    std::copy_if(connections_.begin(), connections_.end(), std::back_inserter(route.connections),
                 [this](NodeId n) { return members_.contains(n); });
    return route;
}

Route Transport::route_proposal(Propose& propose, const QuorumRule& rule, int64_t now_us) {
    // Reset the timers in a new epoch, because the new master has not sent any heartbeats yet.
    if (std::exchange(epoch_, propose.epoch) != propose.epoch) {
        for (auto& [node, member_state] : members_) member_state = {now_us, proposed_bytes_};
    }
    if (should_propose_directly(rule, now_us)) {
        const auto accepts_proposals = [&](NodeId n) {
            const auto member = members_.find(n);
            return member != members_.end() && !member->second.declines_proposals &&
                   !is_unresponsive(n, now_us);
        };
        Route route;
        std::copy_if(connections_.begin(), connections_.end(),
                     std::back_inserter(route.connections), accepts_proposals);
        return route;
    }
    // A large entry is only announced on CPG, and the followers fetch it over their connections.
    const bool is_large_entry =
        propose.entries.size() == 1 &&
        propose.entries.front()->data.size() > options_.cpg_inline_entry_bytes;
    if (is_large_entry && has_connected_quorum(rule)) propose.entries.clear();
    proposed_bytes_ += total_bytes(propose.entries);
    return route_multicast();
}

uint64_t Transport::max_entry_bytes(NodeId to, uint64_t requested_bytes) const {
    return is_connected(to) ? requested_bytes : options_.cpg_batch_bytes;
}

// Availability of the paths.

bool Transport::is_connected(NodeId node) const {
    return std::binary_search(connections_.begin(), connections_.end(), node);
}

bool Transport::is_unresponsive(NodeId node, int64_t now_us) const {
    const auto member = members_.find(node);
    return node != options_.node && member != members_.end() &&
           now_us - member->second.last_response_us > kResponseTimeoutUs;
}

// Peer connections are faster than CPG and put no load on corosync, so they carry proposals if they
// reach every responsive member. Reaching a quorum is sufficient if CPG is stalled or has queued
// too much data for an unresponsive member. With `replication: cpg`, peer connections are used only
// while CPG is unusable.
bool Transport::should_propose_directly(const QuorumRule& rule, int64_t now_us) const {
    const auto is_reachable = [&](NodeId n) {
        return n == options_.node || (is_connected(n) && !is_unresponsive(n, now_us));
    };
    bool reaches_all = true;
    bool cpg_queue_full = false;
    for (const auto& [node, member_state] : members_) {
        if (is_unresponsive(node, now_us)) {
            cpg_queue_full |= proposed_bytes_ - member_state.proposed_bytes_at_response >
                              options_.max_cpg_backlog_bytes;
        } else {
            reaches_all &= is_reachable(node);
        }
    }
    const bool cpg_is_unusable = cpg_queue_full || cpg_stalled_ || backlogged_;
    if (options_.replicate_by_cpg && !cpg_is_unusable) return false;
    return reaches_all || (cpg_is_unusable &&
                           is_quorum(rule, [&](const Voter& v) { return is_reachable(v.node); }));
}

// Fetching an announced entry needs a connection in each direction, for the request and the
// response.
bool Transport::has_connected_quorum(const QuorumRule& rule) const {
    return is_quorum(rule, [this](const Voter& v) {
        const auto reverse = has_reverse_connection_.find(v.node);
        return v.node == options_.node ||
               (is_connected(v.node) &&
                (reverse == has_reverse_connection_.end() || reverse->second));
    });
}

// Support for `replication: cpg`.

void Transport::update_backlog_deadline(int64_t now_us) {
    if (latency_probe_ && now_us - latency_probe_->sent_us >= kCpgStallTimeoutUs)
        backlogged_until_us_ = now_us + kBacklogHoldUs;
}

// An ack that accompanies a heartbeat response is sent over the peer connection, because it must
// arrive before the response. A master that was rolled back must detect the rollback before the
// response allows it to serve a read.
bool Transport::prefers_cpg_for_ack(NodeId master) const {
    return options_.replicate_by_cpg && !is_handling_heartbeat_ &&
           ack_fallback(master) == CpgFallback::none;
}

// If the master sends its proposals over TCP, the acks use TCP as well. CPG would deliver each ack
// to all members, and only the master knows whether one of them has stopped reading.
CpgFallback Transport::ack_fallback(NodeId master) const {
    if (cpg_stalled_ || !members_.contains(master)) return CpgFallback::silent;
    if (backlogged_) return CpgFallback::backlogged;
    return last_proposal_used_tcp_ ? CpgFallback::follows_master : CpgFallback::none;
}

void Transport::count_proposal(const Route& route, bool is_only_announced) {
    if (is_only_announced) {
        ++replication_.proposals.tcp;
        if (options_.replicate_by_cpg) ++replication_.fallbacks.too_large;
    } else if (!route.connections.empty()) {
        ++replication_.proposals.tcp;
        count_fallback(cpg_stalled_ ? CpgFallback::silent : CpgFallback::backlogged);
    } else if (route.cpg) {
        ++replication_.proposals.cpg;
    }
}

void Transport::count_ack(const Route& route, NodeId master) {
    if (!route.connections.empty()) {
        ++replication_.acks.tcp;
        count_fallback(ack_fallback(master));
    } else if (route.cpg) {
        ++replication_.acks.cpg;
    }
}

void Transport::count_fallback(CpgFallback reason) {
    if (!options_.replicate_by_cpg) return;
    switch (reason) {
        case CpgFallback::none: break;
        case CpgFallback::silent: ++replication_.fallbacks.silent; break;
        case CpgFallback::backlogged: ++replication_.fallbacks.backlogged; break;
        case CpgFallback::follows_master: ++replication_.fallbacks.follows_master; break;
    }
}

// Reports to the core.

std::optional<event::TransportReport> Transport::report(const QuorumRule& rule, int64_t now_us) {
    if (now_us >= deadline_us()) cpg_stalled_ = true;
    update_backlog_deadline(now_us);
    backlogged_ = options_.replicate_by_cpg && now_us < backlogged_until_us_;
    event::TransportReport current;
    current.cpg_stalled = cpg_stalled_;
    current.direct = should_propose_directly(rule, now_us);
    current.congested =
        !current.direct && !cpg_stalled_ &&
        last_sent_sequence_ - last_delivered_sequence_ >= options_.max_cpg_messages_in_flight;
    current.batch_bytes = current.direct ? options_.max_tcp_batch_bytes : options_.cpg_batch_bytes;
    if (!has_connected_quorum(rule)) current.entry_bytes = options_.cpg_max_entry_bytes;
    if (last_report_ == current) return {};
    return last_report_ = current;
}

int64_t Transport::deadline_us() const {
    return cpg_stalled_ || last_sent_sequence_ == last_delivered_sequence_
               ? kNever
               : last_progress_us_ + kCpgStallTimeoutUs;
}

}  // namespace assent
