// Sends the frames of the members' and the listeners' streams (rule R28).
#pragma once

#include "daemon/group/history.h"
#include "daemon/group/members/subscription.h"
#include "daemon/group/streams/stream_table.h"

namespace assent {

class EventSender {
  public:
    // `core` and the objects to which `ports` refers must outlive this object.
    EventSender(const Core& core, const Ports& ports) : core_(core), ports_(ports) {}

    // Returns the stream's next frame, which the caller must send, or nothing if no event is due or
    // the session's queue is full.
    std::optional<pb::MemberEvents> collect_events(const StreamKey& key,
                                                   Subscription& subscription) const {
        if (!subscription.can_send() ||
            ports_.clients.queued_bytes(key.first) >= kMaxStreamQueueBytes)
            return std::nullopt;
        pb::MemberEvents events;
        if (subscription.add_events(events)) ports_.clock.wake_now();
        if (events.events().empty() && !events.has_ring()) return std::nullopt;
        *events.mutable_point() = history_point(core_, subscription.sent_index());
        return events;
    }
    // `outage` explains why no event can arrive now, or is empty.
    void answer_keepalive(const StreamKey& key, const std::string& outage) const {
        pb::MemberEvents events;
        events.set_answers_keepalive(true);
        events.set_outage(outage);
        events.set_cluster_high(core_.cluster().high);
        events.set_cluster_low(core_.cluster().low);
        send(key, std::move(events));
    }
    void send(const StreamKey& key, pb::MemberEvents events) const {
        pb::ServerFrame frame;
        events.set_id(key.second);
        *frame.mutable_member_events() = std::move(events);
        ports_.clients.send(key.first, key.second, frame);
    }

  private:
    const Core& core_;
    const Ports ports_;
};

}  // namespace assent
