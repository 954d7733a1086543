#include "admin/connections/session.h"

#include <optional>
#include <thread>

#include "client/libassent/addresses.h"

namespace assent::admin {

TimePoint Session::deadline() const {
    return start_time + std::chrono::duration_cast<Clock::duration>(Seconds(timeout_s));
}

lib::ClientOptions Session::make_client_options(const std::string& name) const {
    return {address, name, "assentctl", {.fail_if_no_majority = true}, assent::key_file(key_file)};
}

// The connection names no group, so that assentd responds even if it has not joined its cluster.
// The exception is a write, which needs a client ID from its group.
pb::Reply Session::call(const std::string& name, pb::Request request, TimePoint until) const {
    request.set_group(name);
    if (fake_daemon) return fake_daemon(request);
    lib::Reactor reactor;
    lib::Client client(reactor, make_client_options(request.has_write() ? name : ""));
    return client.call(std::move(request), until);
}

pb::Reply Session::send_once(const std::string& name, pb::Request request, TimePoint until) const {
    request.set_group(name);
    if (fake_daemon) return fake_daemon(request);
    lib::Reactor reactor;
    lib::Client client(reactor, make_client_options(""));
    client.session.start(Clock::now(), until);
    std::optional<pb::Reply> reply;
    client.requests.submit(
        std::move(request), until, [&reply](pb::Reply&& received) { reply = std::move(received); },
        lib::ClientRequests::AllowRetry::no);
    client.run(lib::kNever, [&reply] { return reply.has_value(); });
    return std::move(*reply);
}

std::vector<std::string> Session::list_groups(TimePoint until) const {
    if (fake_daemon) return {group};
    for (;;) {
        lib::Reactor reactor;
        lib::Client client(reactor, make_client_options(""));
        const pb::Reply reply = client.call(make_participants_request(), until);
        if (!client.requests.groups().empty()) return client.requests.groups();
        const bool is_starting = reply.code() == pb::NO_MAJORITY || reply.code() == pb::DONE;
        if (!is_starting || !pause_before_retry(until))
            throw Failure(reply.reason(), reply.code() == pb::DONE ? pb::BUSY : reply.code(),
                          reply.cause());
    }
}

std::vector<std::string> Session::select_groups(TimePoint until) const {
    return has_group ? std::vector{group} : list_groups(until);
}

pb::Request make_status_request() {
    pb::Request request;
    request.mutable_status();
    return request;
}

pb::Request make_participants_request() {
    pb::Request request;
    request.mutable_participants();
    return request;
}

pb::Request make_read_request(pb::ReadLevel level, std::string query) {
    pb::Request request;
    request.mutable_read()->set_level(level);
    request.mutable_read()->set_query(std::move(query));
    return request;
}

bool pause_before_retry(TimePoint deadline) {
    constexpr std::chrono::milliseconds kRetryDelay(100);
    if (Clock::now() + 3 * kRetryDelay >= deadline) return false;
    std::this_thread::sleep_for(kRetryDelay);
    return true;
}

void require_done(const pb::Reply& reply, const std::string& failed_action) {
    if (reply.code() == pb::DONE) return;
    throw Failure(failed_action + (failed_action.empty() ? "" : ": ") + reply.reason(),
                  reply.code(), reply.cause());
}

}  // namespace assent::admin
