#include "admin/exporter/fleet_site.h"

#include <unistd.h>

#include "admin/exporter/poller.h"
#include "arbiter/connection/control_client.h"
#include "common/base/clock.h"
#include "common/base/failure.h"

namespace assent::exporter {

FleetSite::FleetSite(const std::string& role, std::string node_socket, std::string arbiter_socket)
    : detects_roles_(role == "auto"), node_socket_(std::move(node_socket)),
      arbiter_socket_(std::move(arbiter_socket)), has_node_(role == "node" || role == "both"),
      has_arbiter_(role == "arbiter" || role == "both") {}

void FleetSite::poll() {
    // The state directory reveals a daemon that has run on this host but is stopped now.
    const auto exists = [](const std::string& path) { return ::access(path.c_str(), F_OK) == 0; };
    if (detects_roles_) {
        if (exists(node_socket_) || exists("/var/lib/assent")) has_node_ = true;
        if (exists(arbiter_socket_) || exists("/var/lib/assent-arbiter")) has_arbiter_ = true;
    }
    if (!has_arbiter_) return;
    auto sample = std::make_shared<FleetSample>();
    try {
        pb::ArbiterControl request;
        request.set_status(true);
        sample->status.Swap(
            arbiter::send_control_request(arbiter_socket_, request, Poller::kTimeout)
                .mutable_status());
    } catch (const Failure& failure) {
        sample->error = failure.what();
    }
    sample->wall_ms = wall_now_ms();
    const std::lock_guard lock(mutex_);
    latest_ = std::move(sample);
}

std::shared_ptr<const FleetSample> FleetSite::latest() const {
    const std::lock_guard lock(mutex_);
    return latest_;
}

std::optional<http::Response> FleetSite::handle_request(const http::Request& request) const {
    const auto fleet = latest();
    if (!fleet) return std::nullopt;
    if (request.path == "/fleet" || (request.path == "/" && !is_node()))
        return http::Response{200, "text/html; charset=utf-8",
                              render_fleet_page(*fleet,
                                                request.find_parameter("state").value_or(""),
                                                is_node())};
    if (request.path != "/health" || is_node()) return std::nullopt;
    const std::string problem = fleet->error + fleet->status.disk_problem();
    return http::Response{problem.empty() ? 200u : 503u, "text/plain; charset=utf-8",
                          (problem.empty() ? "The arbiter works." : problem) + "\n"};
}

}  // namespace assent::exporter
