// A client of assentd: a session that reconnects automatically, with its requests, watches, claims
// and membership. libassent, assentctl and assent-bench all use it. It is not thread-safe. Only
// run(), connect() and call() block.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "client/libassent/claims.h"
#include "client/libassent/client_requests.h"
#include "client/libassent/events.h"
#include "client/libassent/membership.h"
#include "client/libassent/subscriptions.h"

namespace assent::lib {

struct ClientOptions {
    // One or more addresses, separated by commas or spaces. Each is a socket path, HOST:PORT or
    // [IPv6]:PORT.
    std::string address;
    // The default group for requests. A client without a default group cannot write.
    std::string group;
    // The program name that appears in the daemon's log.
    std::string program;
    ClientRequests::Policy rules{};
    // The path of the TLS key file for TCP addresses. If it is empty, TLS is not used.
    std::string key{};
};

class Client {
  public:
    Client(Reactor& reactor, const ClientOptions& options);

    // Handles expired timers.
    void tick(Time now);
    // Writes as much pending output as possible without blocking.
    void flush(Time now);
    Time next_tick() const;

    // Runs the event loop until `done` returns true. Returns false if `until` is reached first.
    bool run(Time until, const std::function<bool()>& done);
    // Waits until a session is established. The reply's code is DONE on success. Otherwise, the
    // reply describes why the connection failed.
    pb::Reply connect(Time deadline);
    // Submits a request and waits for its reply.
    pb::Reply call(pb::Request request, Time deadline);

    // Optional. Called when the session is established or lost; session.reason() explains a loss.
    std::function<void(bool up)> on_changed;
    // Optional. Called when queue space becomes available after ClientRequests::admit() has
    // rejected a request.
    std::function<void()> on_writable;
    // Optional. Receives frames that are neither replies nor watch events. If it is not set, such a
    // frame ends the session.
    std::function<void(const pb::ServerFrame&)> on_frame;

    // Returns whether the session is down for a reason that a retry does not remove.
    bool is_refused() const { return is_refused_ && !session.up(); }

    // The pending callbacks, which run() calls.
    Events events;
    DaemonSession session;
    ClientRequests requests;
    Subscriptions watches;
    Claims claims;
    Membership membership;

  private:
    void handle_frame(pb::ServerFrame&& frame);
    void handle_session_down();

    Reactor& reactor_;
    std::optional<Time> denied_since_;
    bool is_refused_ = false;
};

}  // namespace assent::lib
