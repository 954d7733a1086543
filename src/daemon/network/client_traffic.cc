// Scheduling and flow control for the requests and replies of client sessions.
#include <fmt/format.h>

#include <algorithm>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/codec/scan.h"
#include "daemon/network/client_session.h"

namespace assent::net {

namespace {

// Returns the prefix that turns a serialized pb::Watched of `size` bytes into a pb::ServerFrame.
// The prefix supplies the request ID `id`, which the pb::Watched does not contain.
std::string encode_watched_prefix(uint64_t id, size_t size) {
    std::string id_field;
    wire::put_varint(pb::Watched::kIdFieldNumber << 3, id_field);
    wire::put_varint(id, id_field);
    std::string out;
    wire::put_varint(pb::ServerFrame::kWatchedFieldNumber << 3 | 2, out);
    wire::put_varint(id_field.size() + size, out);
    return out + id_field;
}

// Returns the ID of the request that the frame continues, or nothing if it is not a continuation.
std::optional<uint64_t> continued_request_id(const pb::ClientFrame& frame) {
    switch (frame.what_case()) {
        case pb::ClientFrame::kWatchAck: return frame.watch_ack().id();
        case pb::ClientFrame::kWatchStop: return frame.watch_stop().id();
        case pb::ClientFrame::kMemberUpdate: return frame.member_update().id();
        case pb::ClientFrame::kSnapshotChunk: return frame.snapshot_chunk().id();
        case pb::ClientFrame::kSnapshotAck: return frame.snapshot_ack().id();
        default: return std::nullopt;
    }
}

}  // namespace

// Schedules a session that has input. An application session is served immediately, because its
// group is waiting for those messages.
void ClientServer::schedule_session(Session& session) {
    if (session.is_application) {
        session.stream->deliver_frames(SIZE_MAX);
        return;
    }
    if (std::exchange(session.is_scheduled, true)) return;
    scheduler_.add(session.info.user, session.info.id);
    if (!std::exchange(is_serving_scheduled_, true)) defer([this] { serve_sessions(); });
}

// Serves the scheduled sessions in turn. When it reaches the frame limit or the time limit, it
// continues in the next batch, so that clients cannot starve peer connections and timers.
void ClientServer::serve_sessions() {
    const int64_t end_us = raw_now_us() + options_.max_batch_duration_us;
    for (size_t frames = 0; !scheduler_.empty(); frames += options_.frames_per_turn) {
        if (frames >= options_.frames_per_batch || raw_now_us() >= end_us)
            return defer([this] { serve_sessions(); });
        const SessionId id = scheduler_.next();
        auto it = sessions_.find(id);
        if (it == sessions_.end()) continue;
        it->second->is_scheduled = false;
        const std::shared_ptr<Stream> stream = it->second->stream;
        dispatch_deferred_requests(id);
        const bool has_more_frames = stream->deliver_frames(options_.frames_per_turn);
        it = sessions_.find(id);
        if (it == sessions_.end()) continue;
        update_flow_control(*it->second);
        if (has_more_frames) schedule_session(*it->second);
    }
    is_serving_scheduled_ = false;
}

void ClientServer::handle_frame(SessionId id, std::string_view bytes) {
    const auto it = sessions_.find(id);
    if (it == sessions_.end()) return;
    Session& session = *it->second;
    const auto parse = [&](std::string_view encoded, google::protobuf::MessageLite& message) {
        if (message.ParseFromArray(encoded.data(), int(encoded.size()))) return true;
        refuse(session, pb::BAD_REQUEST, "received a malformed frame");
        return false;
    };
    // A request is parsed without its envelope, which would cost an allocation.
    if (const auto body = wire::find_sole_field(bytes, pb::ClientFrame::kRequestFieldNumber);
        body && session.is_established && !session.is_application) {
        pb::Request request;
        if (parse(*body, request)) handle_request(session, std::move(request), bytes.size());
        return;
    }
    pb::ClientFrame frame;
    if (!parse(bytes, frame)) return;
    if (!session.is_established) {
        if (frame.has_hello()) return handle_hello(session, frame.hello());
        return refuse(session, pb::BAD_REQUEST,
                      "the first frame of a session must be a Hello message");
    }
    // The envelope of this request has further fields, which a later version may have added.
    if (!session.is_application && frame.has_request())
        return handle_request(session, std::move(*frame.mutable_request()), bytes.size());
    if (!session.is_application) return handle_client_frame(session, frame);
    if (!frame.has_application())
        return refuse(session, pb::BAD_REQUEST,
                      "an application session may send only application messages");
    handlers_.on_application(id, frame.application());
}

void ClientServer::handle_client_frame(Session& session, const pb::ClientFrame& frame) {
    if (frame.has_attach()) return handle_attach(session, frame.attach());
    if (const std::optional<uint64_t> request = continued_request_id(frame);
        request && handlers_.on_continuation) {
        if (session.requests.contains(*request)) handlers_.on_continuation(session.info.id, frame);
        return;
    }
    refuse(session, pb::BAD_REQUEST,
           "received a frame of a type that this daemon does not support");
}

void ClientServer::handle_request(Session& session, pb::Request&& request, size_t bytes) {
    if (request.has_ping() || request.what_case() == pb::Request::WHAT_NOT_SET) {
        pb::Reply reply;
        reply.set_id(request.id());
        if (!request.has_ping()) {
            reply.set_code(pb::BAD_REQUEST);
            reply.set_reason("this daemon does not support the request type");
        }
        session.stream->push_message(pb::ServerFrame::kReplyFieldNumber, reply);
        mark_dirty(session);
        return update_flow_control(session);
    }
    const Session::PendingRequest pending = session.classify_request(request, bytes);
    if (!session.requests.emplace(request.id(), Session::PendingRequest{bytes}).second)
        return refuse(session, pb::BAD_REQUEST,
                      fmt::format("request ID {} is already in use", request.id()));
    session.request_bytes += bytes;
    if (!pending.request_class) return dispatch_request(session, std::move(request));
    RequestClass& request_class = session.*pending.request_class;
    if (request_class.deferred.empty() && has_room_for_reply(session, request_class))
        return dispatch_request(session, std::move(request));
    if (handlers_.is_urgent && handlers_.is_urgent(request))
        return dispatch_request(session, std::move(request));
    request_class.deferred.push_back({std::move(request), raw_now_us()});
    update_flow_control(session);
}

// Reserves space for the reply and passes the request to the handler, which may close the session.
void ClientServer::dispatch_request(Session& session, pb::Request&& request) {
    Session::PendingRequest& pending = session.requests.at(request.id());
    pending = session.classify_request(request, pending.bytes);
    if (pending.request_class)
        (session.*pending.request_class).reserved_bytes += pending.reserved_bytes;
    update_flow_control(session);
    handlers_.on_request(session.info, std::move(request));
}

void ClientServer::dispatch_deferred_requests(SessionId id) {
    size_t remaining_turns = options_.frames_per_turn;
    for (RequestClass Session::*const request_class : {&Session::writes, &Session::reads}) {
        for (; remaining_turns > 0; --remaining_turns) {
            const auto it = sessions_.find(id);
            if (it == sessions_.end()) return;
            std::deque<RequestClass::DeferredRequest>& deferred =
                (*it->second.*request_class).deferred;
            if (deferred.empty() || !has_room_for_reply(*it->second, *it->second.*request_class))
                break;
            RequestClass::DeferredRequest next = std::move(deferred.front());
            deferred.pop_front();
            // Subtract the time spent waiting from the deadline. Leave at least one millisecond, so
            // that the handler can reply with the reason for the timeout.
            const auto waited_ms = uint64_t(raw_now_us() - next.received_at_us) / 1000;
            const uint64_t limit_ms = next.request.deadline_ms();
            if (limit_ms)
                next.request.set_deadline_ms(limit_ms > waited_ms ? limit_ms - waited_ms : 1);
            dispatch_request(*it->second, std::move(next.request));
        }
    }
}

// Returns whether another request of this class may be dispatched. At least one request is always
// allowed, as long as the client keeps reading its replies.
bool ClientServer::has_room_for_reply(const Session& session,
                                      const RequestClass& request_class) const {
    const size_t out = session.stream->out().bytes();
    if (out >= options_.reply_pause_bytes) return false;
    return request_class.reserved_bytes == 0 ||
           (out + request_class.reserved_bytes < options_.reply_pause_bytes &&
            !quotas_.must_wait(*session.user, session.usage, request_class.usage_counter));
}

bool ClientServer::reply(SessionId id, const pb::Reply& reply) {
    const auto it = sessions_.find(id);
    if (it == sessions_.end()) return false;
    Session& session = *it->second;
    const auto request = session.requests.find(reply.id());
    if (request == session.requests.end()) return false;
    const Session::PendingRequest pending = request->second;
    session.requests.erase(request);
    session.request_bytes -= pending.bytes;
    const bool is_queued = session.stream->push_message(pb::ServerFrame::kReplyFieldNumber, reply);
    if (pending.request_class) {
        RequestClass& request_class = session.*pending.request_class;
        request_class.reserved_bytes -= pending.reserved_bytes;
        if (pending.updates_estimate)
            request_class.estimated_reply_bytes =
                std::max(size_t(reply.GetCachedSize()),
                         request_class.estimated_reply_bytes / 8 * 7);
    }
    if (!is_queued) {
        abort_session(id, "the client is not reading its replies");
        return false;
    }
    mark_dirty(session);
    return true;
}

bool ClientServer::send(SessionId id, pb::ToApplication&& message) {
    const auto it = sessions_.find(id);
    if (it == sessions_.end() || !it->second->is_application) return false;
    Session& session = *it->second;
    return finish_send(session,
                       session.stream->push_message(pb::ServerFrame::kApplicationFieldNumber,
                                                    message));
}

bool ClientServer::send(SessionId id, uint64_t request, const pb::ServerFrame& frame) {
    const auto it = sessions_.find(id);
    if (it == sessions_.end() || !it->second->requests.contains(request)) return false;
    return finish_send(*it->second, it->second->stream->push("", frame.SerializeAsString()));
}

bool ClientServer::send(SessionId id, uint64_t request,
                        const std::shared_ptr<const std::string>& watched) {
    const auto it = sessions_.find(id);
    if (it == sessions_.end() || !it->second->requests.contains(request)) return false;
    const std::string prefix = encode_watched_prefix(request, watched->size());
    return finish_send(*it->second, it->second->stream->push(prefix, watched), false);
}

// Schedules the flush of a message that has been queued, or closes the session if the queue is
// full.
bool ClientServer::finish_send(Session& session, bool is_queued, bool is_urgent) {
    if (!is_queued) {
        // Defer the close, because the caller does not expect on_closed to run during a send.
        defer([this, id = session.info.id] {
            close(id, pb::BUSY, "the client is not reading the messages sent to it");
        });
        return false;
    }
    if (is_urgent)
        mark_dirty(session);
    else if (!std::exchange(session.has_watch_events, true))
        watch_sessions_.push_back(session.info.id);
    return true;
}

void ClientServer::send_descriptor(SessionId id, Fd descriptor) {
    const auto it = sessions_.find(id);
    if (it != sessions_.end()) it->second->stream->send_descriptor(std::move(descriptor));
}

size_t ClientServer::queued_bytes(SessionId id) const {
    const auto it = sessions_.find(id);
    return it == sessions_.end() ? 0 : it->second->stream->out().bytes();
}

void ClientServer::mark_dirty(Session& session) {
    if (session.is_dirty) return;
    session.is_dirty = true;
    dirty_sessions_.push_back(session.info.id);
}

// Updates the session's usage, and pauses or resumes reading from it according to its own limits
// and the shared quotas. An application session is never paused, because its group depends on its
// responses.
void ClientServer::update_flow_control(Session& session) {
    const size_t out = session.stream->out().bytes();
    const Usage usage{session.requests.size() - session.reads.deferred.size() -
                          session.writes.deferred.size(),
                      session.reads.reserved_bytes, session.writes.reserved_bytes,
                      session.request_bytes + out + session.stream->undelivered_bytes()};
    quotas_.update_usage(*session.user, std::exchange(session.usage, usage), usage);
    if (session.is_application) return;
    // Deferred requests refill the output queue to its limit as soon as the client reads a reply.
    // If input were paused at the same limit, a lease renewal would not be read until all deferred
    // requests had finished.
    const size_t max_out =
        options_.reply_pause_bytes *
        (session.reads.deferred.empty() && session.writes.deferred.empty() ? 1 : 2);
    const bool is_at_limit = session.requests.size() >= options_.max_requests ||
                             session.request_bytes >= options_.max_request_bytes || out >= max_out;
    if (quotas_.must_wait(*session.user, usage, &Usage::read_reply_bytes) ||
        quotas_.must_wait(*session.user, usage, &Usage::write_reply_bytes)) {
        throttled_sessions_.insert(session.info.id);
    } else if (!throttled_sessions_.empty()) {
        throttled_sessions_.erase(session.info.id);
    }
    // Expected replies alone do not pause the session, because a waiting client must still be able
    // to send Pings.
    const bool should_pause = is_at_limit || quotas_.exceeds_memory_share(usage);
    if (should_pause && !session.is_paused) session.last_keepalive_us = raw_now_us();
    session.is_paused = should_pause;
    session.stream->pause(should_pause);
    for (const RequestClass* request_class : {&session.writes, &session.reads}) {
        if (!request_class->deferred.empty() && has_room_for_reply(session, *request_class))
            schedule_session(session);
    }
}

void ClientServer::recheck_throttled_sessions() {
    for (SessionId id :
         std::vector<SessionId>(throttled_sessions_.begin(), throttled_sessions_.end()))
        update_flow_control(*sessions_.at(id));
}

// Closes the client session that uses the most memory. Returns false if there is no such session.
// The client is not sent a reason, because it would be queued behind the unread output.
bool ClientServer::close_largest_session() {
    const Session* largest = nullptr;
    for (const auto& [id, session] : sessions_) {
        if (!session->is_application && (!largest || session->usage.memory > largest->usage.memory))
            largest = session.get();
    }
    if (!largest) return false;
    ASSENT_WARNING(
        "closing the session with {} ({}): the memory limit for all clients was exceeded, and this "
        "session is the largest consumer ({} bytes of pending requests and unread replies)",
        largest->info.program, largest->info.peer_description, largest->usage.memory);
    abort_session(largest->info.id, "the session is using too much memory");
    return true;
}

void ClientServer::flush(SessionId id) {
    auto it = sessions_.find(id);
    if (it == sessions_.end()) return;
    it->second->is_dirty = it->second->has_watch_events = false;
    const std::shared_ptr<Stream> stream = it->second->stream;
    stream->flush();
    it = sessions_.find(id);
    if (it != sessions_.end()) update_flow_control(*it->second);
}

// Flushes watch events for a limited time and then pauses for an equally long time. Each watcher
// costs a system call, so without the pause, thousands of watchers would starve the clients that
// are waiting for replies.
void ClientServer::flush_watch_events() {
    const int64_t begin_us = watch_sessions_.empty() || watch_flush_timer_ ? 0 : raw_now_us();
    if (!begin_us) return;
    int64_t now_us = begin_us;
    for (; !watch_sessions_.empty() && now_us < begin_us + options_.max_batch_duration_us;
         now_us = raw_now_us()) {
        const SessionId id = watch_sessions_.front();
        watch_sessions_.pop_front();
        flush(id);
    }
    if (!watch_sessions_.empty())
        watch_flush_timer_ =
            loop_.timer_once(now_us - begin_us, [this] { watch_flush_timer_ = 0; });
}

void ClientServer::flush() {
    for (SessionId id : std::exchange(dirty_sessions_, {})) flush(id);
    flush_watch_events();
    while (quotas_.is_over_hard_limit() && close_largest_session()) {
    }
    if (quotas_.test_and_clear_usage_dropped()) recheck_throttled_sessions();
}

}  // namespace assent::net
