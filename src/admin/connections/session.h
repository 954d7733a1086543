// How an administrative command reaches assentd, and how long it may take. All functions block.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "admin/host/deadline.h"
#include "client/libassent/client.h"
#include "common/base/exit_code.h"
#include "common/base/failure.h"

namespace assent::admin {

inline constexpr char kDefaultAddress[] = "/run/assent/assentd.sock";
inline constexpr char kDefaultGroup[] = "kv";

// A default session reaches this host's assentd. Each request opens a new connection, so a session
// survives a restart of assentd. Timeouts and connection errors are reported in the reply's code.
struct Session {
    // A socket path, HOST:PORT, or a comma-separated list of these.
    std::string address = kDefaultAddress;
    // The file with the keys for TCP connections, or empty for the default.
    std::string key_file{};
    std::string group = kDefaultGroup;
    // True if the operator has named the group.
    bool has_group = false;
    double timeout_s = 5;
    // True if the operator has set the time limit.
    bool has_timeout = false;
    TimePoint start_time = Clock::now();
    // If set, it receives the requests instead of assentd, and has only `group`. For tests.
    std::function<pb::Reply(const pb::Request&)> fake_daemon{};

    // Returns the end of the time limit for the entire command.
    TimePoint deadline() const;
    // Returns deadline() only if the operator has set the time limit.
    TimePoint deadline_or_never() const { return has_timeout ? deadline() : TimePoint::max(); }
    // Returns the operator's time limit, or `usual` if the operator has not set one.
    Seconds timeout_or(Seconds usual) const { return has_timeout ? Seconds(timeout_s) : usual; }

    // Returns the options of a client for group `name`, or for the whole host if `name` is empty.
    lib::ClientOptions make_client_options(const std::string& name) const;
    // Sends `request` for group `name`, which is empty for a request that concerns the host, and
    // resends it like libassent. The request can be a write only if `name` is not empty.
    pb::Reply call(const std::string& name, pb::Request request, TimePoint until) const;
    // Like call(), but never resends the request.
    pb::Reply send_once(const std::string& name, pb::Request request, TimePoint until) const;

    // Returns the daemon's groups. Throws Failure if they are not open by `until`.
    std::vector<std::string> list_groups(TimePoint until) const;
    // Returns the group that the operator has named, or else all groups. Throws like list_groups().
    std::vector<std::string> select_groups(TimePoint until) const;
};

pb::Request make_status_request();
// Without a group, this request returns the reports of the hosts.
pb::Request make_participants_request();
pb::Request make_read_request(pb::ReadLevel level, std::string query = "");

// Pauses briefly and returns true, unless too little time remains for another request.
bool pause_before_retry(TimePoint deadline);

// Throws Failure with the reply's code and cause, unless that code is DONE. The message starts with
// `failed_action` unless that is empty.
void require_done(const pb::Reply& reply, const std::string& failed_action = "");

}  // namespace assent::admin
