// Authenticates HTTP requests and passes them to their groups. Not thread-safe.
#pragma once

#include <map>

#include "net/key_file.h"
#include "programs/gateway/group_service.h"

namespace assent::gateway {

struct Settings {
    std::vector<std::string> groups;
    std::string listen = "127.0.0.1";
    uint16_t port = 5411;
    std::string socket = "/run/assent/assentd.sock";
    std::string key_file = "/etc/assent/gateway.keys";
    std::string certificate_file;
    std::string private_key_file;
    std::chrono::milliseconds timeout{5000};
};

class Gateway {
  public:
    // Starts listening. Throws Failure if the settings are invalid or insecure.
    Gateway(const Settings& settings, lib::Reactor& reactor);

    // Performs the pending work. Returns when it must be called again, unless the reactor has
    // events earlier.
    lib::Time run();
    // Reloads the keys and closes expired connections. Call this function once per second. Returns
    // why the key file cannot be used, or an empty string.
    const std::string& maintain();
    // Refuses all further requests.
    void begin_stop() { is_stopping_ = true; }
    bool is_busy() const;

  private:
    http::Server::Options make_server_options(const Settings& settings);
    // Returns the name of the user, or nothing.
    std::optional<std::string> authenticate(const http::Request& request) const;
    std::optional<http::Response> screen(const http::Request& request) const;
    void handle(const std::shared_ptr<http::Exchange>& exchange);

    const std::chrono::milliseconds timeout_;
    net::KeyFile keys_;
    std::map<std::string, GroupService, std::less<>> groups_;
    bool is_stopping_ = false;
    http::Server server_;
};

}  // namespace assent::gateway
