#include "sessions.h"

#include "consensus/core/text.h"

namespace assent::sim {

uint64_t Sessions::open(NodeId node, Callbacks callbacks) {
    if (!world_.node(node).is_running()) return 0;
    const uint64_t id = world_.new_session();
    sessions_[id] = Session{node, std::move(callbacks), {}, 0, 0, 0};
    return id;
}

// Delivers a call to the daemon after all earlier ones. It may be lost with the session, or arrive
// after the client has closed the session.
void Sessions::send_to_daemon(uint64_t id, Node::Call call) {
    Session& session_entry = sessions_.at(id);
    const int64_t now = world_.schedule().now();
    int64_t delay_us = world_.random().pick(times_.travel);
    if (world_.random().permille(times_.slow_permille))
        delay_us = world_.random().between(100'000, 10'000'000);
    session_entry.up_due = std::max(session_entry.up_due, now + delay_us);
    const uint64_t incarnation = world_.node(session_entry.node).incarnation();
    world_.schedule().after(session_entry.up_due - now, [this, id, node = session_entry.node,
                                                         incarnation, call = std::move(call)] {
        if (world_.node(node).incarnation() != incarnation || cut_.count(id)) return;
        world_.node(node).enqueue(kFromClients + uint32_t(id % 64), call);
    });
}

void Sessions::send_request(uint64_t id, const pb::Request& request) {
    send_to_daemon(id, [this, id, bytes = request.SerializeAsString()](Group& group) {
        pb::Request request;
        request.ParseFromString(bytes);
        const auto session_entry = sessions_.find(id);
        if (session_entry != sessions_.end())
            session_entry->second.outstanding.insert(request.id());
        group.on_request(id, std::move(request));
    });
}

void Sessions::send_frame(uint64_t id, const pb::ClientFrame& frame) {
    send_to_daemon(id, [bytes = frame.SerializeAsString(), id](Group& group) {
        pb::ClientFrame frame;
        frame.ParseFromString(bytes);
        group.on_request_frame(id, frame);
    });
}

void Sessions::drop(uint64_t id) {
    if (!is_open(id)) return;
    if (world_.random().one_in(2)) cut_.insert(id);
    const NodeId node = sessions_.at(id).node;
    send_to_daemon(id, [id](Group& group) { group.on_session_closed(id); });
    if (cut_.count(id))
        world_.node(node).enqueue(kFromClients + uint32_t(id % 64),
                                  [id](Group& g) { g.on_session_closed(id); });
    sessions_.erase(id);
}

// Data from the daemon.

void Sessions::send_to_client(uint64_t id, size_t bytes, std::function<void(Session&)> deliver) {
    const auto found = sessions_.find(id);
    if (found == sessions_.end()) return;
    Session& session_entry = found->second;
    const int64_t now = world_.schedule().now();
    session_entry.down_due =
        std::max(session_entry.down_due, now + world_.random().pick(times_.travel));
    session_entry.waiting += bytes;
    world_.schedule().after(session_entry.down_due - now,
                            [this, id, bytes, what = std::move(deliver)] {
                                const auto live_session = sessions_.find(id);
                                if (live_session == sessions_.end()) return;
                                live_session->second.waiting -= bytes;
                                what(live_session->second);
                            });
}

void Sessions::reply(uint64_t id, const std::string& bytes) {
    pb::Reply reply;
    reply.ParseFromString(bytes);
    const auto session_entry = sessions_.find(id);
    if (session_entry == sessions_.end()) return;
    if (session_entry->second.outstanding.erase(reply.id()) == 0)
        fail(fmt::format("node {} sent a duplicate or unsolicited reply",
                         session_entry->second.node.value));
    if (reply.code() == pb::DONE && reply.sequence()) world_.check_success(Index(reply.index()));
    send_to_client(id, bytes.size(), [reply](Session& session) {
        // Copy the callback, because it may drop the session.
        const auto callback = session.callbacks.reply;
        callback(reply);
    });
}

void Sessions::watched(uint64_t id, uint64_t request, const std::string& bytes) {
    const auto session_entry = sessions_.find(id);
    if (session_entry == sessions_.end()) return;
    if (!session_entry->second.outstanding.count(request))
        return fail("received data for a watch that has ended or never existed");
    send_to_client(id, bytes.size(), [request, bytes](Session& session) {
        pb::Watched watched;
        watched.ParseFromString(bytes);
        watched.set_id(request);
        const auto callback = session.callbacks.watched;
        callback(watched);
    });
}

void Sessions::member_events(uint64_t id, const pb::MemberEvents& events) {
    const auto session_entry = sessions_.find(id);
    if (session_entry == sessions_.end()) return;
    if (!session_entry->second.outstanding.count(events.id()))
        return fail("received events for a membership that has ended or never existed");
    send_to_client(id, events.ByteSizeLong(), [events](Session& session) {
        const auto callback = session.callbacks.member_events;
        callback(events);
    });
}

size_t Sessions::waiting_bytes(uint64_t id) const {
    const auto session_entry = sessions_.find(id);
    return session_entry == sessions_.end() ? 0 : session_entry->second.waiting;
}

void Sessions::closed(uint64_t id) { lose_later(id); }

void Sessions::ended(NodeId node) {
    for (const auto& [id, session] : sessions_) {
        if (session.node == node) lose_later(id);
    }
}

// Notifies the client that the session has ended. Data that was sent earlier may or may not arrive
// first.
void Sessions::lose_later(uint64_t id) {
    const auto lost = [this, id] {
        const auto session_entry = sessions_.find(id);
        if (session_entry == sessions_.end()) return;
        const auto callback = session_entry->second.callbacks.lost;
        sessions_.erase(session_entry);
        callback();
    };
    if (world_.random().one_in(2)) {
        send_to_client(id, 0, [this, lost](Session&) { world_.schedule().after(0, lost); });
    } else {
        world_.schedule().after(world_.random().pick(times_.travel), lost);
    }
}

}  // namespace assent::sim
