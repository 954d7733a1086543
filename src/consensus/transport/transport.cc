#include "consensus/transport/transport.h"

#include <algorithm>
#include <utility>

#include "consensus/core/options.h"

namespace assent {

using status::ReplicationMode;
using status::ReplicationPath;
using status::TcpReason;

// Incoming events.

bool Transport::observe(const Event& event, int64_t now_us) {
    const auto* received = std::get_if<event::MessageReceived>(&event);
    is_handling_heartbeat_ = received && (std::holds_alternative<Heartbeat>(received->message) ||
                                          std::holds_alternative<ReadRound>(received->message));
    if (received) return receive(*received, now_us);
    if (const auto* view = std::get_if<event::View>(&event)) {
        set_online_nodes(view->online_nodes, now_us);
    } else if (const auto* connections = std::get_if<event::Connections>(&event)) {
        connections_ = connections->peers;
        std::sort(connections_.begin(), connections_.end());
    } else if (std::holds_alternative<event::CpgLost>(event)) {
        online_nodes_.clear();
        last_delivered_sequence_ = last_sent_sequence_;
        timed_message_.reset();
        cpg_stalled_ = false;
    }
    return true;
}

bool Transport::receive(const event::MessageReceived& received, int64_t now_us) {
    const Header& header = received.header;
    if (header.from == options_.node) {
        if (header.incarnation == options_.incarnation && received.via_cpg &&
            header.sequence > last_delivered_sequence_)
            record_own_delivery(header.sequence, now_us);
        return false;
    }
    if (const auto* propose = std::get_if<Propose>(&received.message)) {
        was_proposal_on_cpg_ = received.via_cpg;
        was_proposal_too_large_ =
            propose->entries.empty() && propose->last > propose->previous.index;
    }
    const auto found = online_nodes_.find(header.from);
    if (found == online_nodes_.end()) return true;
    if (const auto* response = std::get_if<HeartbeatResponse>(&received.message)) {
        if (response->epoch == epoch_)
            found->second = {now_us, proposed_bytes_, response->declines_proposals};
    } else if (const auto* status = std::get_if<Status>(&received.message)) {
        has_reverse_connection_[header.from] =
            std::count(status->connections.begin(), status->connections.end(), options_.node);
    }
    return true;
}

void Transport::set_online_nodes(const std::vector<NodeId>& nodes, int64_t now_us) {
    const auto has_left = [&nodes](const auto& message) {
        return !std::binary_search(nodes.begin(), nodes.end(), message.first);
    };
    std::erase_if(online_nodes_, has_left);
    std::erase_if(has_reverse_connection_, has_left);
    for (NodeId n : nodes) online_nodes_.try_emplace(n, PeerState{now_us, proposed_bytes_});
}

// Outgoing messages.

Route Transport::route(OutgoingMessage& out, const QuorumRule& rule, int64_t now_us) {
    auto* propose = std::get_if<Propose>(&out.message);
    const bool had_entries = propose && !propose->entries.empty();
    if (had_entries) {
        // A large entry is not charged in full, because CPG would only announce it.
        const uint64_t bytes = has_large_entry(*propose) ? options_.cpg_inline_entry_bytes
                                                         : total_accounted_bytes(propose->entries);
        ring_->budget.record_proposal(online_nodes_.size(), bytes, now_us);
    }
    Route route = out.header.to ? route_unicast(out, now_us)
                  : propose     ? route_proposal(*propose, rule, now_us)
                                : route_multicast();
    if (!can_use_cpg(out.message)) route.cpg = false;
    if (had_entries) was_proposal_too_large_ = propose->entries.empty();
    if (had_entries && propose->entries.empty()) {
        ++counters_.proposals.tcp;
        ++counters_.fallbacks.too_large;
    } else if (had_entries) {
        count_message(counters_.proposals, route, explain_direct_proposal());
    } else if (std::holds_alternative<Ack>(out.message) && !is_handling_heartbeat_) {
        count_message(counters_.acks, route, explain_direct_ack(out.header.to));
    }
    if (!route.cpg) return route;
    if (last_sent_sequence_ == last_delivered_sequence_) last_progress_us_ = now_us;
    out.header.sequence = ++last_sent_sequence_;
    last_header_ = out.header;
    if (is_master() && !timed_message_) timed_message_ = {last_sent_sequence_, now_us};
    return route;
}

// CPG delivers a unicast message to all nodes. Every node except the recipient ignores it.
Route Transport::route_unicast(const OutgoingMessage& out, int64_t now_us) {
    const Message& message = out.message;
    // An ack that accompanies a heartbeat response must arrive before the response, because a
    // master that was rolled back must detect that before the response allows it to serve a read.
    const bool prefers_cpg = std::holds_alternative<Vote>(message) ||
                             (std::holds_alternative<Ack>(message) && !is_handling_heartbeat_ &&
                              explain_direct_ack(out.header.to) == TcpReason::none);
    if (is_connected(out.header.to) && (!prefers_cpg || cpg_stalled_))
        return {false, {out.header.to}};
    const auto* entries = std::get_if<Entries>(&message);
    return {!entries || admit_to_cpg(*entries, now_us)};
}

// A node without a connection can catch up only while the writes use CPG.
bool Transport::admit_to_cpg(const Entries& entries, int64_t now_us) {
    if (last_report_ && last_report_->direct) return false;
    if (entries.entries.empty()) return true;
    return entries.entries.front()->data.size() <= options_.cpg_max_entry_bytes &&
           (options_.mode == ReplicationMode::cpg ||
            ring_->budget.admit_fetched_entries(total_accounted_bytes(entries.entries), now_us));
}

// A multicast is sent on CPG even while CPG is stalled, because its delivery shows that CPG has
// resumed.
Route Transport::route_multicast() const {
    Route route{true};
    if (!cpg_stalled_) return route;
    std::copy_if(connections_.begin(), connections_.end(), std::back_inserter(route.connections),
                 [this](NodeId n) { return online_nodes_.contains(n); });
    return route;
}

Route Transport::route_proposal(Propose& propose, const QuorumRule& rule, int64_t now_us) {
    // Reset the timers in a new epoch, because the new master has not sent any heartbeats yet.
    if (std::exchange(epoch_, propose.epoch) != propose.epoch) {
        for (auto& [node, peer_state] : online_nodes_) peer_state = {now_us, proposed_bytes_};
    }
    if (should_propose_directly(rule, now_us)) {
        const auto accepts_proposals = [&](NodeId n) {
            const auto found = online_nodes_.find(n);
            return found != online_nodes_.end() && !found->second.declines_proposals &&
                   !is_unresponsive(n, now_us);
        };
        Route route;
        std::copy_if(connections_.begin(), connections_.end(),
                     std::back_inserter(route.connections), accepts_proposals);
        return route;
    }
    // A large entry is only announced on CPG, and the followers fetch it over their connections.
    if (has_large_entry(propose) && has_connected_quorum(rule)) propose.entries.clear();
    proposed_bytes_ += total_accounted_bytes(propose.entries);
    return route_multicast();
}

bool Transport::has_large_entry(const Propose& propose) const {
    return propose.entries.size() == 1 &&
           propose.entries.front()->data.size() > options_.cpg_inline_entry_bytes;
}

uint64_t Transport::max_entry_bytes(NodeId to, uint64_t requested_bytes) const {
    return is_connected(to) ? requested_bytes : options_.cpg_batch_bytes;
}

// Availability of the paths.

bool Transport::is_connected(NodeId node) const {
    return std::binary_search(connections_.begin(), connections_.end(), node);
}

bool Transport::is_unresponsive(NodeId node, int64_t now_us) const {
    const auto found = online_nodes_.find(node);
    return node != options_.node && found != online_nodes_.end() &&
           now_us - found->second.last_response_us >
               std::max(kResponseTimeoutUs, 2 * options_.heartbeat_us);
}

// A stalled corosync queues the messages of all programs together, and refuses or loses further
// messages when that queue is full. The messages of elections are exempt, because they are small
// and rare, and because a delivery must end the stall even if the earlier messages were lost.
bool Transport::can_use_cpg(const Message& message) const {
    if (online_nodes_.empty()) return false;
    if (ring_->would_expose_writes &&
        (std::holds_alternative<Propose>(message) || std::holds_alternative<Entries>(message)))
        return false;
    if (!cpg_stalled_ || last_sent_sequence_ - last_delivered_sequence_ < kMaxStalledMessages)
        return true;
    return std::holds_alternative<Status>(message) ||
           std::holds_alternative<VoteRequest>(message) || std::holds_alternative<Vote>(message) ||
           std::holds_alternative<StepDown>(message) || std::holds_alternative<Transfer>(message);
}

// The settings and the budget protect the ring, so they apply even if some nodes then receive no
// proposals. The other reasons only seek the faster path, which must reach a quorum.
bool Transport::should_propose_directly(const QuorumRule& rule, int64_t now_us) const {
    if (tcp_reason_ == TcpReason::configured || tcp_reason_ == TcpReason::unencrypted ||
        is_over_budget_)
        return true;
    const auto has_full_queue = [&](const auto& peer) {
        return is_unresponsive(peer.first, now_us) &&
               proposed_bytes_ - peer.second.proposed_bytes_at_response >
                   options_.max_cpg_backlog_bytes;
    };
    if (tcp_reason_ == TcpReason::none && std::ranges::none_of(online_nodes_, has_full_queue))
        return false;
    return is_quorum(rule, [&](const Voter& voter) {
        return voter.node == options_.node ||
               (is_connected(voter.node) && !is_unresponsive(voter.node, now_us));
    });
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

// Measuring the ring.

void Transport::record_own_delivery(uint64_t sequence, int64_t now_us) {
    last_delivered_sequence_ = sequence;
    last_progress_us_ = now_us;
    cpg_stalled_ = false;
    check_timed_message(now_us);
    if (!timed_message_ || sequence < timed_message_->sequence) return;
    ring_->monitor.record_delivery(timed_message_->sent_us, now_us);
    timed_message_.reset();
}

void Transport::check_timed_message(int64_t now_us) {
    if (timed_message_ && now_us - timed_message_->sent_us >= kCpgStallTimeoutUs)
        ring_->monitor.record_stall(timed_message_->sent_us, now_us);
}

int64_t Transport::stall_deadline_us() const {
    return cpg_stalled_ || last_sent_sequence_ == last_delivered_sequence_
               ? kNever
               : last_progress_us_ + kCpgStallTimeoutUs;
}

// A probe is useful only if nothing but the ring's speed would keep this group from using CPG.
int64_t Transport::probe_deadline_us() const {
    const bool can_probe = is_master() && options_.mode == ReplicationMode::automatic &&
                           !ring_->would_expose_writes && !online_nodes_.empty() &&
                           last_header_.from && last_sent_sequence_ == last_delivered_sequence_;
    if (!can_probe) return kNever;
    return std::max(ring_->monitor.next_probe_us(), ring_->budget.exceeded_until_us());
}

// A probe is addressed to its sender, so the other nodes ignore it whatever their version.
std::optional<OutgoingMessage> Transport::take_probe(int64_t now_us) {
    if (now_us < probe_deadline_us()) return {};
    ring_->monitor.record_probe(now_us);
    OutgoingMessage probe{last_header_, HeartbeatResponse{}};
    probe.header.to = options_.node;
    return probe;
}

// The reasons to avoid CPG.

TcpReason Transport::choose_tcp_reason(int64_t now_us) const {
    if (options_.mode == ReplicationMode::tcp) return TcpReason::configured;
    if (ring_->would_expose_writes) return TcpReason::unencrypted;
    if (cpg_stalled_ || online_nodes_.empty()) return TcpReason::silent;
    if (!is_master()) return TcpReason::none;
    if (ring_->monitor.has_stalled_recently(now_us)) return TcpReason::backlogged;
    if (options_.mode == ReplicationMode::cpg) return TcpReason::none;
    if (is_over_budget_) return TcpReason::over_budget;
    return ring_->monitor.is_slow() ? TcpReason::slow : TcpReason::none;
}

// Assumes that proposals use the peer connections. Without another reason, a node that has
// stopped reading is the cause.
TcpReason Transport::explain_direct_proposal() const {
    return tcp_reason_ == TcpReason::none ? TcpReason::backlogged : tcp_reason_;
}

// Returns `none` if acks should use CPG.
TcpReason Transport::explain_direct_ack(NodeId master) const {
    if (!was_proposal_on_cpg_ && options_.mode == ReplicationMode::tcp)
        return TcpReason::configured;
    if (cpg_stalled_ || online_nodes_.empty() || (master && !online_nodes_.contains(master)))
        return TcpReason::silent;
    return was_proposal_on_cpg_ ? TcpReason::none : TcpReason::follows_master;
}

void Transport::count_message(status::Replication::Paths& counts, const Route& route,
                              TcpReason reason) {
    if (!route.cpg && route.connections.empty()) return;
    const auto path = route.connections.empty() ? ReplicationPath::cpg : ReplicationPath::tcp;
    const ReplicationPath previous = std::exchange(counters_.path, path);
    if (previous != ReplicationPath::unknown && previous != path) ++counters_.path_changes;
    ++(path == ReplicationPath::cpg ? counts.cpg : counts.tcp);
    if (path == ReplicationPath::cpg) return;
    switch (reason) {
        case TcpReason::silent: ++counters_.fallbacks.silent; break;
        case TcpReason::backlogged: ++counters_.fallbacks.backlogged; break;
        case TcpReason::slow: ++counters_.fallbacks.slow; break;
        case TcpReason::over_budget: ++counters_.fallbacks.over_budget; break;
        case TcpReason::follows_master: ++counters_.fallbacks.follows_master; break;
        default: break;
    }
}

// Reports.

status::Replication Transport::report_replication() const {
    status::Replication result = counters_;
    result.mode = options_.mode;
    if (!is_master() && master_ && !is_connected(master_)) {
        // This node cannot tell whether the master is idle or uses TCP.
        result.path = ReplicationPath::unknown;
        return result;
    }
    result.reason = !is_master()           ? explain_direct_ack(master_)
                    : last_report_->direct ? explain_direct_proposal()
                                           : TcpReason::none;
    if (result.reason == TcpReason::none && was_proposal_too_large_)
        result.reason = TcpReason::too_large;
    if (result.reason == TcpReason::slow)
        result.ring_delay_us = uint64_t(ring_->monitor.delay_us());
    result.path = result.reason == TcpReason::none ? ReplicationPath::cpg : ReplicationPath::tcp;
    return result;
}

std::optional<event::TransportReport> Transport::report(const QuorumRule& rule, NodeId master,
                                                        int64_t now_us) {
    master_ = master;
    is_over_budget_ = is_master() && options_.mode == ReplicationMode::automatic &&
                      now_us < ring_->budget.exceeded_until_us();
    if (now_us >= stall_deadline_us()) cpg_stalled_ = true;
    check_timed_message(now_us);
    tcp_reason_ = choose_tcp_reason(now_us);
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
    return std::min(stall_deadline_us(), probe_deadline_us());
}

}  // namespace assent
