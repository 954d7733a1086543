// Serves the HTTP requests for one group through the local assentd. Not thread-safe.
#pragma once

#include <set>

#include "client/libassent/client.h"
#include "common/http/server.h"
#include "machine/calls/requests.h"

namespace assent::gateway {

// An authenticated request.
struct Visit {
    std::shared_ptr<http::Exchange> exchange;
    // The part of the path that follows the group.
    std::string name;
    std::string user;
    // Returns the error for the user if the key is no longer accepted.
    std::function<std::optional<calls::Outcome>()> find_refusal;
    lib::Time deadline;
    // The description is older than the request, so the group may have switched its version since.
    bool uses_cached_description = false;
};

class GroupService {
  public:
    struct Waiter {
        lib::Time deadline;
        // Receives the reason why the group has not answered, or null.
        std::function<void(const calls::Outcome* failure)> done;
    };

    GroupService(lib::Reactor& reactor, const std::string& socket, std::string group);

    // Responds to the request by its deadline, or starts a watch.
    void serve(Visit visit);
    // Calls the waiter as soon as the master's replica has described its methods, or at once if it
    // has done so within the last second.
    void await_description(Waiter waiter);
    // Handles timeouts and sends pending requests. Returns when it must be called again.
    lib::Time tick(lib::Time now);
    // Returns whether a request that is not a watch is waiting for its reply.
    bool is_busy() const { return calls_.requests.has_pending(); }

  private:
    struct Watch;

    void refresh_description(lib::Time deadline);
    void dispatch(const Visit& visit);
    // Refuses a request that has not run, or serves it again if the description may be outdated.
    void refuse(const Visit& visit, http::Response response);
    void respond(const Visit& visit, const pb::Reply& reply, const calls::Outcome& outcome);
    void call(const Visit& visit, pb::MachineCall call, const calls::Method& method);
    // Sends a call, and sends it again if a switch of the version has paused it.
    void send_call(const Visit& visit, const pb::MachineCall& call, const calls::Method& method);
    void read_change(const std::shared_ptr<Watch>& watch);
    void cancel_read(const Watch& watch);
    void send_change(const std::shared_ptr<Watch>& watch, const pb::Reply& reply);
    void start_wait(const std::shared_ptr<Watch>& watch);
    void read_until_wanted(const std::shared_ptr<Watch>& watch);
    // Returns false if the wait has already ended.
    bool end_wait(const std::shared_ptr<Watch>& watch);

    const std::string group_;
    // Watches have a session of their own, so that they cannot use up the limits of calls.
    lib::Client calls_;
    lib::Client watches_;
    std::optional<calls::Description> description_;
    lib::Time description_expiry_;
    // The requests that wait for a new description.
    std::vector<Waiter> waiting_;
    // The unanswered requests with kWaitSuffix, in the order of their deadlines.
    std::set<std::pair<lib::Time, std::shared_ptr<Watch>>> waits_;
};

}  // namespace assent::gateway
