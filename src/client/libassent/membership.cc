#include "client/libassent/membership.h"

#include <random>

#include "client/libassent/member_views.h"
#include "common/codec/member_table.h"
#include "common/status/causes.h"

namespace assent::lib {

namespace {

constexpr std::chrono::milliseconds kJoinRetryDelay{200};
// The maximum interval between keepalives while the group cannot write.
constexpr std::chrono::milliseconds kOutageKeepaliveInterval{100};

assent_member_event_t make_member_event(assent_member_event_kind_t kind) {
    assent_member_event_t event{};
    event.size = sizeof event;
    event.kind = kind;
    event.process.name = event.reason = "";
    event.error = CS_OK;
    return event;
}

void deliver_ordered_event(const pb::MemberEvents::Event& source,
                           const Membership::Listener& listener) {
    assent_member_event_t event = make_member_event(source.has_write()    ? ASSENT_EVENT_MESSAGE
                                                    : source.has_change() ? ASSENT_EVENT_CHANGE
                                                                          : ASSENT_EVENT_GAP);
    event.index = source.index();
    event.fencing_number = source.fencing_number();
    event.may_be_repeated = source.may_be_repeated();
    event.process.id = source.member();
    event.process.node = source.node();
    event.process.pid = source.pid();
    event.data = source.write().empty() ? nullptr : source.write().data();
    event.length = source.write().size();
    event.gap_from = source.gap_from();
    const MembershipView change(source.has_subscribers() ? source.subscribers() : source.change(),
                                source.index());
    event.membership = change.get();
    listener(event);
}

}  // namespace

// ---- Calls from the program

cs_error_t Membership::join(pb::GroupMember member, Time deadline, Listener listener,
                            RingListener ring_listener) {
    if (stage_ != Stage::none) return CS_ERR_EXIST;
    if (ring_listener && follows_ring()) {
        constexpr uint64_t kCounterMask = (uint64_t(1) << wire::kMembershipCounterBits) - 1;
        const uint64_t previous = state_.join.member().id();
        member.set_id((previous & ~kCounterMask) | ((previous + 1) & kCounterMask));
    }
    for (std::random_device random; !member.id();)
        member.set_id(uint64_t(random()) << 32 | random());
    state_ = {};
    *state_.join.mutable_member() = std::move(member);
    state_.listener = std::make_shared<Listener>(std::move(listener));
    state_.join.set_follows_ring(bool(ring_listener));
    state_.ring_listener = std::move(ring_listener);
    if (!follows_ring()) state_.deadline = deadline;
    stage_ = Stage::joining;
    reactor_.wake_at(deadline);
    if (session_.up()) send_request();
    return CS_OK;
}

cs_error_t Membership::leave(Time deadline) {
    writer_id_ = 0;
    if (stage_ == Stage::none) return CS_ERR_NOT_EXIST;
    if (stage_ == Stage::ended || state_.leave_after) return CS_OK;
    if (stage_ == Stage::joining && !attempt_.request) {
        end({});
        return CS_OK;
    }
    state_.leave_after = requests_.next_request_id();
    if (!follows_ring()) state_.deadline = deadline;
    reactor_.wake_at(deadline);
    return CS_OK;
}

cs_error_t Membership::acknowledge(uint64_t index, std::string_view result) {
    if (!is_active()) return CS_ERR_NOT_EXIST;
    if (index > state_.delivered) return CS_ERR_INVALID_PARAM;
    if (index <= state_.join.acknowledged()) return CS_OK;
    state_.join.set_acknowledged(index);
    pb::MemberUpdate update;
    update.set_acknowledged(index);
    update.set_result(result.data(), result.size());
    send_update(std::move(update));
    return CS_OK;
}

// ---- Frames to the daemon

void Membership::send_request() {
    attempt_ = {.request = requests_.next_request_id()};
    pb::Request request;
    request.set_id(attempt_.request);
    request.set_group(session_.group());
    *request.mutable_join() = state_.join;
    if (follows_ring()) session_.expect_descriptors();
    session_.push(request);
    send_keepalive(Clock::now());
}

void Membership::send_update(pb::MemberUpdate update) {
    if (!attempt_.request) return;
    pb::ClientFrame frame;
    update.set_id(attempt_.request);
    *frame.mutable_member_update() = std::move(update);
    session_.push(frame);
}

// Even a member whose session keeps it alive sends keepalives, because their responses reveal an
// outage.
void Membership::send_keepalive(Time now) {
    pb::MemberUpdate update;
    update.set_is_keepalive(true);
    send_update(std::move(update));
    attempt_.keepalive_at = kNever;
    attempt_.keepalive_sent_at = now;
    state_.suspect_since = std::min(state_.suspect_since, now);
    if (session_.server_count() > 1)
        attempt_.failover_at = std::min(attempt_.failover_at, now + timeout() / 3);
}

void Membership::flush() {
    if (!is_active() || !state_.leave_after || !attempt_.request || attempt_.has_asked_to_leave ||
        requests_.has_ordered_write_before(state_.leave_after))
        return;
    attempt_.has_asked_to_leave = true;
    pb::MemberUpdate update;
    update.set_wants_to_leave(true);
    send_update(std::move(update));
}

// ---- Session events

void Membership::on_up(const pb::HelloReply& hello) {
    if (stage_ == Stage::member &&
        state_.cluster != std::pair(hello.cluster_high(), hello.cluster_low())) {
        pb::Reply reply;
        reply.set_code(pb::CANCELLED);
        reply.set_cause(ASSENT_CAUSE_MEMBERSHIP_ENDED);
        reply.set_reason(
            "the membership has ended, because the group was restored or recovered. Join again");
        end(reply);
    }
    if (is_active()) send_request();
}

void Membership::on_down(bool is_permanent) {
    attempt_ = {};
    if (!is_active()) return;
    record_outage(session_.code(), session_.cause(), session_.reason(), Clock::now());
    if (is_permanent) end(pb::Reply(state_.outage));
}

void Membership::on_events(pb::MemberEvents&& frame) {
    if (!attempt_.request || frame.id() != attempt_.request) return;
    for (Fd& descriptor : session_.take_descriptors()) lock_ = std::move(descriptor);
    if (frame.answers_keepalive()) {
        state_.cluster = {frame.cluster_high(), frame.cluster_low()};
        return handle_keepalive_response(frame.outage(), Clock::now());
    }
    if (frame.has_point()) *state_.join.mutable_after() = frame.point();
    const auto shared = std::make_shared<const pb::MemberEvents>(std::move(frame));
    if (shared->has_joined() && stage_ == Stage::joining) {
        stage_ = Stage::member;
        state_.join.mutable_member()->set_join_index(shared->joined().join_index());
        // A session that began before the node had a history knows no cluster. The response to a
        // keepalive has then supplied it.
        if (const assent_cluster_id_t cluster = requests_.cluster(); cluster.high || cluster.low)
            state_.cluster = {cluster.high, cluster.low};
        state_.contact_at = Clock::now();
        if (!state_.leave_after) {
            state_.deadline = kNever;
            if (!shared->joined().is_application()) writer_id_ = shared->joined().id();
        }
        events_.push([shared, listener = state_.listener] {
            assent_member_event_t event = make_member_event(ASSENT_EVENT_JOINED);
            event.index = shared->joined().join_index();
            event.process = view_process(shared->joined());
            event.max_write_bytes = shared->max_write_bytes();
            (*listener)(event);
        });
    }
    for (int position = 0; position < shared->events_size(); ++position)
        queue_event(shared, position);
    if (shared->has_ring() && follows_ring()) queue_ring(shared->ring());
}

bool Membership::on_reply(const pb::Reply& reply, Time now) {
    if (!attempt_.request || reply.id() != attempt_.request) return false;
    attempt_ = {};
    if (is_transient(reply.code())) {
        record_outage(reply.code(), reply.cause(), reply.reason(), now);
        attempt_.retry_at = now + kJoinRetryDelay;
    } else {
        end(reply);
    }
    return true;
}

// ---- Outages

void Membership::handle_keepalive_response(const std::string& outage, Time now) {
    if (attempt_.keepalive_sent_at == kNever) return;
    const Time sent_at = std::exchange(attempt_.keepalive_sent_at, kNever);
    if (!outage.empty()) {
        attempt_.keepalive_at = now + std::min(timeout() / 4, kOutageKeepaliveInterval);
        return record_outage(pb::NO_MAJORITY, 0, outage, now);
    }
    // A member that follows the ring has no timeout, and learns of an outage from the ring.
    if (!follows_ring() || stage_ != Stage::member) attempt_.keepalive_at = sent_at + timeout() / 4;
    attempt_.failover_at = state_.suspect_since = kNever;
    state_.contact_at = std::max(state_.contact_at, sent_at);
    state_.outage.Clear();
    if (state_.is_cut_off && now < sent_at + timeout()) {
        state_.is_cut_off = false;
        queue_notice(ASSENT_EVENT_RECONNECTED, {});
    }
}

void Membership::record_outage(pb::Code code, uint32_t cause, const std::string& reason, Time now) {
    state_.suspect_since = std::min(state_.suspect_since, now);
    state_.outage.set_code(code);
    state_.outage.set_cause(cause);
    state_.outage.set_reason(reason);
}

// A pause of the process does not endanger a membership that its session keeps alive.
Time Membership::find_cut_off_time() const {
    if (stage_ != Stage::member || state_.is_cut_off || follows_ring()) return kNever;
    const Time expiry = state_.contact_at + timeout();
    if (state_.join.member().needs_keepalives()) return expiry;
    return state_.suspect_since == kNever ? kNever
                                          : std::max(expiry, state_.suspect_since + timeout() / 2);
}

// ---- Timers

Time Membership::next_tick() const {
    if (!is_active()) return kNever;
    return std::min({state_.deadline, attempt_.retry_at, attempt_.keepalive_at,
                     attempt_.failover_at, find_cut_off_time()});
}

void Membership::tick(Time now) {
    if (now < next_tick()) return;
    if (state_.outage.code() == pb::DONE && now >= std::min(state_.deadline, find_cut_off_time()))
        record_outage(pb::TIMED_OUT, 0, "the daemon or the master did not respond in time", now);
    if (now >= state_.deadline) return expire();
    if (now >= find_cut_off_time()) {
        state_.is_cut_off = true;
        queue_notice(ASSENT_EVENT_CUT_OFF, state_.outage);
    }
    if (now >= attempt_.retry_at) send_request();
    if (now >= attempt_.keepalive_at) send_keepalive(now);
    if (now >= attempt_.failover_at) {
        attempt_.failover_at = kNever;
        session_.fail_over(pb::NO_MAJORITY, "the daemon cannot keep the membership alive");
    }
}

void Membership::expire() {
    pb::MemberUpdate update;
    update.set_wants_to_leave(true);
    send_update(std::move(update));
    // The daemon would otherwise keep the member's name until the departure is confirmed.
    if (stage_ == Stage::member && attempt_.request) {
        session_.flush();
        session_.fail(pb::TIMED_OUT, "the member's departure has timed out");
    }
    pb::Reply reply = state_.outage;
    reply.set_reason((state_.leave_after ? "the departure was not confirmed in time: "
                                         : "cannot join the group: ") +
                     reply.reason());
    end(reply);
}

// ---- Events for the program

void Membership::end(const pb::Reply& reply) {
    stage_ = Stage::ended;
    attempt_ = {};
    if (follows_ring() && reply.code() != pb::DONE) requests_.discard_pending();
    queue_notice(ASSENT_EVENT_ENDED, reply);
}

void Membership::queue_ring(const pb::MemberEvents::Ring& ring) {
    state_.join.set_is_cut_off(ring.is_cut_off());
    events_.push([ring, listener = state_.ring_listener] {
        listener({ring.representative(), ring.sequence(), ring.nodes().data(),
                  size_t(ring.nodes_size()), ring.is_cut_off()});
    });
}

void Membership::queue_notice(assent_member_event_kind_t kind, const pb::Reply& reply) {
    Event queued;
    queued.begin = [this, kind] {
        if (kind == ASSENT_EVENT_ENDED) stage_ = Stage::none;
        return true;
    };
    queued.run = [kind, reply, listener = state_.listener] {
        assent_member_event_t event = make_member_event(kind);
        event.error = to_cs_error(reply.code());
        event.exit_code = reply.code();
        event.cause = status::select_cause(reply.code(), reply.cause());
        event.reason = reply.reason().c_str();
        (*listener)(event);
    };
    events_.push(std::move(queued));
}

// The listener outlives these events, because the event that permits the next join follows them.
void Membership::queue_event(const std::shared_ptr<const pb::MemberEvents>& frame, int position) {
    const pb::MemberEvents::Event* source = &frame->events(position);
    if (source->has_gap_from() || !state_.join.received_from())
        state_.join.set_received_from(source->index() + source->has_gap_from());
    for (const pb::GroupMember& left : source->change().left()) {
        const pb::GroupMember& self = state_.join.member();
        if (left.id() == self.id() && left.join_index() == self.join_index())
            state_.join.set_has_departed(true);
    }
    const auto begin = [this, source] {
        state_.delivered = source->index();
        return true;
    };
    const auto run = [source, listener = state_.listener.get()] {
        deliver_ordered_event(*source, *listener);
    };
    events_.push({begin, run, source->write().size(), frame});
}

}  // namespace assent::lib
