// The client's side of one membership in a group (rule R28). It resumes the membership in each new
// session, sends keepalives, and notices when the member is cut off.
#pragma once

#include <functional>
#include <memory>

#include "client/libassent/client_requests.h"
#include "client/libassent/events.h"

namespace assent::lib {

// Implements the member functions of assent.h, which documents their contracts.
class Membership {
  public:
    using Listener = std::function<void(const assent_member_event_t&)>;
    using RingListener = std::function<void(const assent_ring_t&)>;

    Membership(Reactor& reactor, DaemonSession& session, ClientRequests& requests, Events& events)
        : reactor_(reactor), session_(session), requests_(requests), events_(events) {}

    // `member` must be valid. An ID of 0 is replaced with a random one. With `ring_listener`, the
    // function implements assent_ring_join().
    cs_error_t join(pb::GroupMember member, Time deadline, Listener listener,
                    RingListener ring_listener = nullptr);
    cs_error_t leave(Time deadline);
    cs_error_t acknowledge(uint64_t index, std::string_view result);
    bool is_active() const { return stage_ == Stage::joining || stage_ == Stage::member; }
    bool is_member() const { return stage_ == Stage::member; }
    bool follows_ring() const { return state_.join.follows_ring(); }
    // Returns the descriptor that shows the daemon that this handle is open, if there is one.
    Fd take_lock() { return std::move(lock_); }
    // Returns the value for Request.member in the client's ordered writes.
    uint64_t writer_id() const { return writer_id_; }

    void on_up(const pb::HelloReply& hello);
    // Called when the session is lost. If `is_permanent` is true, ends the membership.
    void on_down(bool is_permanent);
    void on_events(pb::MemberEvents&& frame);
    // Returns false if the reply does not belong to the membership.
    bool on_reply(const pb::Reply& reply, Time now);
    // Sends the request to leave once the earlier writes have finished.
    void flush();
    void tick(Time now);
    Time next_tick() const;

  private:
    // In the stage `ended`, the last event is queued but has not been dispatched.
    enum class Stage : uint8_t { none, joining, member, ended };
    // The values that each membership starts afresh.
    struct State {
        pb::JoinRequest join;
        std::shared_ptr<Listener> listener;
        RingListener ring_listener;
        std::pair<uint64_t, uint64_t> cluster;
        // The deadline for joining or for leaving.
        Time deadline = kNever;
        // If not 0, the member leaves once no write with a lower request ID is pending.
        uint64_t leave_after = 0;
        // The index of the last event whose callback has started.
        uint64_t delivered = 0;
        // When the member sent the last keepalive that found the group working.
        Time contact_at;
        // When the first sign of an outage appeared after that, and the latest explanation.
        Time suspect_since = kNever;
        pb::Reply outage;
        bool is_cut_off = false;
    };
    // The values that each JoinRequest starts afresh.
    struct Attempt {
        // The ID of the request, or 0 if none is open.
        uint64_t request = 0;
        Time retry_at = kNever;
        Time keepalive_at = kNever;
        // When the unanswered keepalive was sent.
        Time keepalive_sent_at = kNever;
        // When the client tries another daemon, unless this one finds the group working.
        Time failover_at = kNever;
        bool has_asked_to_leave = false;
    };

    std::chrono::milliseconds timeout() const {
        return std::chrono::milliseconds(state_.join.member().timeout_ms());
    }
    void send_request();
    void send_update(pb::MemberUpdate update);
    void send_keepalive(Time now);
    void handle_keepalive_response(const std::string& outage, Time now);
    void record_outage(pb::Code code, uint32_t cause, const std::string& reason, Time now);
    Time find_cut_off_time() const;
    void expire();
    void end(const pb::Reply& reply);
    void queue_notice(assent_member_event_kind_t kind, const pb::Reply& reply);
    void queue_ring(const pb::MemberEvents::Ring& ring);
    void queue_event(const std::shared_ptr<const pb::MemberEvents>& frame, int position);

    Reactor& reactor_;
    DaemonSession& session_;
    ClientRequests& requests_;
    Events& events_;
    Stage stage_ = Stage::none;
    State state_;
    Attempt attempt_;
    uint64_t writer_id_ = 0;
    Fd lock_;
};

}  // namespace assent::lib
