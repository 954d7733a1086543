// Requests the reports of all hosts and groups from assentd over one persistent session.
#pragma once

#include <map>
#include <optional>

#include "admin/exporter/sample.h"
#include "client/libassent/daemon_session.h"

namespace assent::exporter {

class Poller {
  public:
    static constexpr std::chrono::seconds kTimeout{2};

    explicit Poller(std::string socket) : socket_(std::move(socket)) {}
    // Returns the current status of all groups, connecting first if necessary. Returns within
    // kTimeout even if assentd hangs. Failures are reported in the sample.
    Sample poll();

  private:
    void connect(lib::Time deadline);
    void request_reports(lib::Time deadline);
    void fail(pb::Code code, const std::string& reason);
    // Runs the reactor until `is_done` returns true or error_ is set. Sets error_ if `deadline`
    // passes.
    void wait_until(lib::Time deadline, const std::function<bool()>& is_done);

    const std::string socket_;
    lib::Reactor reactor_;
    // The poller does not use lib::Client, because that class does not expose the list of groups,
    // and because it waits for a stopped daemon to restart.
    std::optional<lib::DaemonSession> session_;
    std::vector<std::string> groups_;
    // The replies of the current poll by request ID. The hosts have the ID 1, and groups_ follow.
    std::map<uint64_t, pb::Reply> replies_;
    // The reason why the current poll failed. If it is set, poll() closes the session.
    std::optional<pb::Reply> error_;
};

}  // namespace assent::exporter
