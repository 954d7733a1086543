#include "client/libassent/client.h"

#include <algorithm>
#include <optional>

namespace assent::lib {

Client::Client(Reactor& reactor, const ClientOptions& options)
    : session(reactor, options.address, options.group, options.program,
              {[this](const pb::HelloReply& hello) {
                   denied_since_.reset();
                   if (!requests.on_up(hello, Clock::now())) return;
                   watches.on_up(hello);
                   claims.on_up(hello);
                   membership.on_up(hello);
                   if (on_changed) on_changed(true);
               },
               [this](pb::ServerFrame&& frame, size_t) { handle_frame(std::move(frame)); },
               [this](bool, pb::Code, const std::string&) { handle_session_down(); },
               [this] {
                   return requests.has_pending() || !watches.empty() || membership.is_active();
               }}),
      requests(reactor, session, options.rules,
               [this] {
                   if (on_writable) on_writable();
               }),
      watches(reactor, session, requests, events), claims(session, requests, options.program),
      membership(reactor, session, requests, events), reactor_(reactor) {
    session.set_key_file(options.key);
}

void Client::handle_frame(pb::ServerFrame&& frame) {
    if (frame.has_reply()) {
        const Time now = Clock::now();
        if (!watches.on_reply(frame.reply(), now) && !membership.on_reply(frame.reply(), now))
            requests.on_reply(std::move(*frame.mutable_reply()), now);
    } else if (frame.has_wait_notice()) {
        requests.on_wait_notice(std::move(*frame.mutable_wait_notice()));
    } else if (frame.has_watched()) {
        watches.on_watched(frame.watched());
    } else if (frame.has_member_events()) {
        membership.on_events(std::move(*frame.mutable_member_events()));
    } else if (on_frame) {
        on_frame(frame);
    } else {
        session.fail(pb::OTHER_ERROR,
                     "protocol error: the daemon sent an unexpected frame in a client session");
    }
}

void Client::handle_session_down() {
    // If the caller does not want to wait, a failure of the first connection attempt is permanent.
    // A timeout is an exception, because the daemon may still be starting.
    const bool first_connect_failed =
        requests.connect_count() == 0 && session.code() != pb::TIMED_OUT;
    // A permission error is considered permanent only after this time, because a daemon that is
    // starting might not have opened its socket to all configured users yet.
    constexpr std::chrono::seconds kStartupGrace{3};
    const Time now = Clock::now();
    if (session.code() != pb::NOT_PERMITTED)
        denied_since_.reset();
    else if (!denied_since_)
        denied_since_ = now;
    const bool refused = session.code() == pb::BAD_REQUEST ||
                         (denied_since_ && now - *denied_since_ >= kStartupGrace);
    const bool is_permanent =
        session.has_tried_all_addresses() &&
        (refused || (requests.rules().fail_if_no_majority && first_connect_failed));
    is_refused_ = is_permanent;
    requests.on_down(is_permanent ||
                     (session.has_tried_all_addresses() && requests.rules().fail_fast));
    watches.on_down(is_permanent);
    membership.on_down(is_permanent);
    if (on_changed) on_changed(false);
}

void Client::tick(Time now) {
    session.tick(now);
    requests.tick(now);
    watches.tick(now);
    claims.tick(now);
    membership.tick(now);
}

void Client::flush(Time now) {
    membership.flush();
    uint64_t before;
    do {
        before = session.out().pushed();
        requests.send_queued(now);
        session.flush();
    } while (session.out().empty() && session.out().pushed() != before);
}

Time Client::next_tick() const {
    return std::min({session.next_tick(), requests.next_tick(), watches.next_tick(),
                     claims.next_tick(), membership.next_tick()});
}

bool Client::run(Time until, const std::function<bool()>& done) {
    for (;;) {
        tick(Clock::now());
        while (!events.empty()) {
            const Event event = events.pop();
            if (!event.begin || event.begin()) event.run();
        }
        flush(Clock::now());
        if (done()) return true;
        if (Clock::now() >= until) return false;
        reactor_.run_ready(std::min(until, next_tick()));
    }
}

pb::Reply Client::connect(Time deadline) {
    // The daemon answers an identity request immediately, even if the group has no master.
    pb::Request request;
    request.mutable_identity();
    return call(std::move(request), deadline);
}

pb::Reply Client::call(pb::Request request, Time deadline) {
    session.start(Clock::now(), deadline);
    std::optional<pb::Reply> reply;
    requests.submit(std::move(request), deadline,
                    [&reply](pb::Reply&& r) { reply = std::move(r); });
    run(kNever, [&reply] { return reply.has_value(); });
    return std::move(*reply);
}

}  // namespace assent::lib
