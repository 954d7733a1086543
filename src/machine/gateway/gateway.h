// Authenticates HTTP requests and passes them to their groups. Not thread-safe.
#pragma once

#include <future>
#include <map>

#include "client/services/local_settings.h"
#include "common/net/key_file.h"
#include "machine/gateway/group_service.h"

namespace assent::gateway {

struct Settings {
    std::vector<std::string> groups;
    std::string listen;
    uint16_t port = 0;
    std::string socket = "/run/assent/assentd.sock";
    std::string certificate_file;
    std::string private_key_file;
    std::chrono::milliseconds timeout{};
};

class Gateway {
  public:
    // Starts listening. Throws Failure if the settings are invalid or insecure.
    Gateway(const Settings& settings, lib::Reactor& reactor);

    // Performs the pending work. Returns when it must be called again, unless the reactor has
    // events earlier.
    lib::Time run();
    // Reloads the keys and closes expired connections. Call this function once per second. Fails
    // while no key is accepted.
    Result<void> maintain();
    // Refuses all further requests.
    void begin_stop() { is_stopping_ = true; }
    bool is_busy() const;

  private:
    http::Server::Options make_server_options(const Settings& settings);
    void adopt_settings(const Result<pb::LocalSettings>& local);
    // Returns the identity of the key, or nothing.
    std::optional<std::string> authenticate(const http::Request& request) const;
    std::optional<http::Response> screen(const http::Request& request) const;
    void handle(const std::shared_ptr<http::Exchange>& exchange);
    void report_health(const std::shared_ptr<http::Exchange>& exchange);
    bool has_permitted_origin(const http::Request& request) const;
    http::NamedValues make_cors_headers(const http::Request& request) const;
    http::Response answer_preflight(const http::Request& request) const;

    const std::chrono::milliseconds timeout_;
    const std::string socket_;
    // The digests of the keys in the setting assent-gateway.keys.
    net::KeyTable keys_;
    // The setting assent-gateway.cors_origins.
    std::vector<std::string> origins_;
    // Why the keys may be outdated, or empty.
    std::string key_problem_;
    // Unlike the other problems, this also ends the watches.
    bool has_outdated_permissions_ = false;
    std::future<Result<pb::LocalSettings>> key_fetch_;
    std::map<std::string, GroupService, std::less<>> groups_;
    bool is_stopping_ = false;
    http::Server server_;
};

}  // namespace assent::gateway
