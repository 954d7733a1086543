// The part of Requests that sends a request to another node, and that replies to such a request.
#include <algorithm>

#include "consensus/core/text.h"
#include "daemon/group/messages.h"
#include "daemon/group/requests/messages.h"
#include "daemon/group/requests/requests.h"

namespace assent {

namespace {

// The deadline of a forwarded request is shortened by this margin, so that the reply arrives in
// time.
constexpr int64_t kReplyMarginUs = 20'000;
constexpr int64_t kRelayTimeoutUs = 1'000'000;
// The pause before all voters are tried again as relays.
constexpr int64_t kRelayRetryUs = 250'000;
// The interval at which a node notifies the forwarding node that a query is still running, and the
// time after the last such notice at which the forwarding node may try another master.
constexpr int64_t kRunningNoticeIntervalUs = 100'000;
constexpr int64_t kRunningNoticeTimeoutUs = 2'000'000;
// The time within which a live node sends the first notice or reports a crash. The crash also
// causes a handover, of which the forwarding node may learn first.
constexpr int64_t kFirstNoticeTimeoutUs = 500'000;
// The former master replies to a handover request only once its successor has been elected.
constexpr int64_t kHandoverReplyTimeoutUs = 3'000'000;

// Builds a request for the result of a write that was confirmed at `index`.
pb::Request make_result_request(const pb::Request& request, Index index) {
    pb::Request result_request;
    pb::OutcomeRequest& outcome = *result_request.mutable_outcome();
    if (request.has_outcome()) {
        outcome = request.outcome();
    } else {
        *outcome.mutable_client() = request.client();
        outcome.set_sequence(request.sequence());
    }
    outcome.set_index(index.value);
    return result_request;
}

// Returns whether the reply refers to the same write as the request. Requests other than writes and
// outcome requests always match.
bool reply_matches(const pb::Reply& reply, const pb::Request& request) {
    const auto refers_to = [&reply](const pb::ClientIdentity& client, uint64_t sequence) {
        return client_of(reply.client()) == client_of(client) && reply.sequence() == sequence;
    };
    if (request.has_write()) return refers_to(request.client(), request.sequence());
    return !request.has_outcome() ||
           refers_to(request.outcome().client(), request.outcome().sequence());
}

}  // namespace

bool Requests::send_to_peer(NodeId node, const pb::Forwarded& forwarded, bool urgent) {
    if (urgent) return ports_.peers.forward_urgent(node, forwarded.SerializeAsString());
    return ports_.peers.forward(node, forwarded.SerializeAsString());
}

void Requests::on_forwarded(NodeId from, const pb::Forwarded& forwarded) {
    if (forwarded.request().empty()) {
        // Ignore replies to an earlier incarnation of this node.
        if (forwarded.incarnation() != options_.incarnation.value) return;
        if (forwarded.key() & kReadIndexFlag) return on_read_index_reply(forwarded);
        on_peer_reply(from, forwarded);
        // A retry to the same node is deferred to the next tick, because that node may take a while
        // to learn that it is the master.
        if (forwarded.not_master() && core_.master() != from) retry_unrouted();
        return;
    }
    pb::Request request;
    if (!request.ParseFromString(forwarded.request())) return;
    const bool urgent = !request.ordered() && driver_.is_renewal(request.write().data());
    submit({Origin::Kind::peer, from.value, forwarded.key(), Incarnation(forwarded.incarnation()),
            forwarded.user_key(), forwarded.relay(), urgent},
           std::move(request));
}

// ---- The node that forwards

bool Requests::forward_to_peer(PendingRequest& pending, NodeId node, bool relay) {
    if (!ports_.peers.can_receive_from(node)) return false;
    int64_t remaining_us = pending.deadline_us - ports_.clock.raw_us() - kReplyMarginUs;
    if (remaining_us <= 0) return false;
    if (pending.result_node) remaining_us = allocate_result_timeout(pending, remaining_us);
    pb::Request result_request;
    if (pending.result_node) result_request = make_result_request(pending.request, pending.index);
    pb::Request& request = pending.result_node ? result_request : pending.request;
    uint64_t deadline_ms = request.deadline_ms();
    request.set_deadline_ms(static_cast<uint64_t>(std::max<int64_t>(remaining_us / 1000, 1)));
    pb::Forwarded forwarded = make_forwarded(options_.group, pending.key, options_.incarnation);
    forwarded.set_relay(relay);
    if (pending.request.has_read()) forwarded.set_user_key(user_key_of(pending.origin));
    request.SerializeToString(forwarded.mutable_request());
    request.set_deadline_ms(deadline_ms);
    if (!send_to_peer(node, forwarded, pending.is_urgent())) return false;
    if (pending.request.has_read()) ++counters_.reads.forwarded;
    pending.stage = Stage::peer;
    pending.peer = node;
    pending.relayed = relay;
    pending.peer_explanation.reset();
    const bool may_stop_application =
        driver_.traits().can_crash && request.has_read() && !is_barrier(request);
    pending.retry_after_us =
        may_stop_application ? ports_.clock.raw_us() + kFirstNoticeTimeoutUs : 0;
    if (request.has_move_master() && !request.move_master().node())
        pending.retry_after_us = ports_.clock.raw_us() + kHandoverReplyTimeoutUs;
    return true;
}

// Sends a lease renewal to the next voter, which executes it or forwards it to the master. Returns
// false if all voters have been tried in this round.
//
// This node can lose contact with the master while its peer connections still work, for example
// during a restart of corosync. A restart takes longer than a lease holder can wait, and local
// holders have no other node to connect to. Relaying is safe because the master treats the renewal
// like any other write.
bool Requests::relay_renewal(PendingRequest& pending) {
    const std::vector<Voter>& voters = core_.config().voters;
    const int64_t now_us = ports_.clock.raw_us();
    if (pending.relay_attempts >= voters.size() && now_us - pending.relay_time_us >= kRelayRetryUs)
        pending.relay_attempts = 0;
    // Start after the relay that timed out, so that it is the last one to be tried.
    const auto unresponsive_voter = std::ranges::find(voters, unresponsive_relay_, &Voter::node);
    const size_t first =
        unresponsive_voter == voters.end() ? 0 : size_t(unresponsive_voter - voters.begin()) + 1;
    while (pending.relay_attempts < voters.size()) {
        const NodeId node = voters[(first + pending.relay_attempts++) % voters.size()].node;
        pending.relay_time_us = now_us;
        pending.master_at_relay_time = core_.master();
        if (node != options_.self && forward_to_peer(pending, node, true)) return true;
    }
    return false;
}

// A former master that the ring has excluded does not learn the outcome of its last writes. The
// holder must retry through a relay before its claim ends.
bool Requests::is_stranded_renewal(const PendingRequest& pending) const {
    return pending.stage == Stage::core && pending.is_urgent() && !core_.is_master();
}

void Requests::on_peer_reply(NodeId from, const pb::Forwarded& forwarded) {
    const auto it = pending_requests_.find(forwarded.key());
    if (it == pending_requests_.end() || it->second.stage != Stage::peer || it->second.peer != from)
        return;
    PendingRequest& pending = it->second;
    if (forwarded.is_responsive())
        pending.retry_after_us = ports_.clock.raw_us() + kRunningNoticeTimeoutUs;
    if (!forwarded.wait_notice().empty()) return relay_wait_notice(pending, forwarded);
    // An empty reply is ignored, because it would be parsed as DONE.
    if (forwarded.reply().empty() && !forwarded.not_master()) return;
    pb::Reply reply;
    bool is_parsed = reply.ParseFromString(forwarded.reply());
    // The peer is not the master and has not acted on the request.
    if (forwarded.reply().empty() && !pending.result_node) return park(pending);
    if (forwarded.not_master() || !is_parsed) return handle_lost_reply(pending);
    if (!reply_matches(reply, pending.request)) return;
    if (is_barrier(pending.request) && reply.code() == pb::DONE)
        return start_barrier(pending, std::make_shared<pb::HistoryPoint>(reply.point()));
    if (reply.no_result()) {
        pending.is_agreed = true;
        pending.index = Index(reply.index());
        if (reply.epoch()) pending.epoch = Epoch(reply.epoch());
        return request_result_from_next_node(pending);
    }
    // The write remains confirmed even if this peer could not provide its result.
    if (pending.result_node && reply.code() != pb::DONE)
        return request_result_from_next_node(pending);
    if (pending.result_node) reply.set_epoch(pending.epoch.value);
    reply.set_id(pending.request.id());
    finish_after_own_application(pending, std::move(reply));
}

// An application keeps only its most recent results, and may have lost them in a restart. The node
// that received the request from the client therefore asks each online node once for the result.
void Requests::request_result_from_next_node(PendingRequest& pending) {
    if (!pending.is_agreed) return void(review_agreement(pending));
    std::vector<NodeId> nodes;
    if (pending.origin.kind == Origin::Kind::client) nodes = core_.online_nodes();
    std::sort(nodes.begin(), nodes.end());
    for (NodeId node : nodes) {
        if (node <= pending.result_node) continue;
        pending.result_node = node;
        if (node == options_.self) {
            (void)allocate_result_timeout(pending, pending.deadline_us - ports_.clock.raw_us());
            return handle_confirmed(pending, pending.index, pending.epoch);
        }
        if (forward_to_peer(pending, node)) return;
    }
    pending.is_result_unknown = true;
    if (pending.request.has_outcome())
        return finish(pending, pb::DONE, "confirmed; the result is no longer available");
    fail(pending, pb::UNKNOWN, ASSENT_CAUSE_RESULT_UNAVAILABLE,
         fmt::format(
             "the write was already confirmed at index {}, but its result is no longer available",
             pending.index));
}

// Returns the current node's share of the remaining time, so that a slow node cannot use up the
// time of the nodes that are asked after it.
int64_t Requests::allocate_result_timeout(PendingRequest& pending, int64_t remaining_us) const {
    const std::vector<NodeId>& nodes = core_.online_nodes();
    const auto remaining_nodes =
        std::ranges::count_if(nodes, [&pending](NodeId n) { return n >= pending.result_node; });
    remaining_us /= std::max<int64_t>(1, remaining_nodes);
    pending.result_deadline_us = ports_.clock.raw_us() + remaining_us + kReplyMarginUs;
    return remaining_us;
}

// Returns whether to stop waiting for the node that is currently handling the request.
bool Requests::is_overdue(const PendingRequest& pending, NodeId master, int64_t now_us) const {
    if (pending.result_node) return now_us >= pending.result_deadline_us;
    if (pending.is_follower_read()) return now_us >= pending.retry_after_us;
    if (!pending.is_waiting_for_peer() || pending.peer == master ||
        is_read_for_other_node(pending.request))
        return false;
    if (!pending.relayed) return now_us >= pending.retry_after_us;
    const bool has_new_master = master && master != pending.master_at_relay_time;
    return has_new_master || now_us - pending.relay_time_us >= kRelayTimeoutUs;
}

// ---- The node that serves

// Returns a message for the forwarding node with the fields that identify the request on that node.
pb::Forwarded Requests::make_reply_envelope(const Origin& peer) const {
    return make_forwarded(options_.group, peer.request, peer.incarnation);
}

void Requests::reply_to_peer(const Origin& to, const pb::Reply& reply) {
    pb::Forwarded forwarded = make_reply_envelope(to);
    reply.SerializeToString(forwarded.mutable_reply());
    const NodeId forwarder(static_cast<uint32_t>(to.id));
    if (send_to_peer(forwarder, forwarded, to.urgent) || reply.result().empty()) return;
    // The send queue has no room for a reply of this size, so send the reply without its result.
    pb::Reply short_reply = reply;
    short_reply.clear_result();
    short_reply.clear_is_refusal();
    short_reply.clear_receipts();
    if (reply.index() != 0 && reply.sequence() != 0) {
        short_reply.set_no_result(reply.code() != pb::NOT_ACKNOWLEDGED);
    } else {
        short_reply.set_code(pb::BUSY);
        short_reply.set_cause(ASSENT_CAUSE_OVERLOADED);
        short_reply.set_reason("the send queue to the forwarding node is full; try again");
    }
    short_reply.SerializeToString(forwarded.mutable_reply());
    ports_.peers.forward(forwarder, forwarded.SerializeAsString());
}

// Sends a not-master reply to the node that forwarded the request. If this node may have proposed
// the write, the reply has the code UNKNOWN, so that the peer does not assume that the write had no
// effect.
void Requests::reply_not_master(PendingRequest& pending, bool may_have_been_proposed) {
    pb::Forwarded forwarded = make_reply_envelope(pending.origin);
    forwarded.set_not_master(true);
    if (may_have_been_proposed)
        make_reply(pending.request, pb::UNKNOWN, "").SerializeToString(forwarded.mutable_reply());
    send_to_peer(NodeId(static_cast<uint32_t>(pending.origin.id)), forwarded,
                 pending.origin.urgent);
    drop(pending);
}

// Keeps the forwarding node from sending a slow query to the next master. The result remains
// linearizable after a change of master, because the read index was fixed before the change.
void Requests::maybe_send_running_notice(PendingRequest& pending, int64_t now_us) {
    if (pending.origin.kind != Origin::Kind::peer || pending.stage != Stage::application) return;
    const int64_t last_us = std::max(pending.arrival_us, pending.running_notice_us);
    if (now_us - last_us < kRunningNoticeIntervalUs || !driver_.is_running_query(pending.token()))
        return;
    pending.running_notice_us = now_us;
    pb::Forwarded notice = make_reply_envelope(pending.origin);
    notice.set_is_responsive(true);
    send_to_peer(NodeId(uint32_t(pending.origin.id)), notice, true);
}

}  // namespace assent
