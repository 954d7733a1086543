// Determines whether this host is a node, an arbiter or both, and serves the arbiter's pages.
#pragma once

#include <atomic>
#include <memory>
#include <mutex>
#include <optional>
#include <string>

#include "admin/exporter/fleet_page.h"
#include "common/http/server.h"

namespace assent::exporter {

// Only one thread may call poll(). The other functions are thread-safe.
class FleetSite {
  public:
    // `role` is "node", "arbiter", "both" or "auto". With "auto", a daemon is monitored from the
    // time at which its socket or its state directory is first found.
    FleetSite(const std::string& role, std::string node_socket, std::string arbiter_socket);

    // Updates the roles and requests the arbiter's status. Returns even if the arbiter hangs.
    void poll();
    // Returns whether assentd is to be monitored.
    bool is_node() const { return has_node_ || !has_arbiter_; }
    // Returns the result of the last poll, or null if this host is not an arbiter.
    std::shared_ptr<const FleetSample> latest() const;
    // Serves /fleet on an arbiter, and also / and /health if the host is not a node.
    std::optional<http::Response> handle_request(const http::Request& request) const;

  private:
    const bool detects_roles_;
    const std::string node_socket_, arbiter_socket_;
    std::atomic<bool> has_node_, has_arbiter_;
    mutable std::mutex mutex_;
    std::shared_ptr<const FleetSample> latest_;
};

}  // namespace assent::exporter
