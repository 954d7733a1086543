#include "machine/gateway/gateway.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <gnutls/gnutls.h>
#include <strings.h>

#include "common/base/files.h"
#include "common/base/hex.h"
#include "common/net/token_key.h"
#include "common/settings/document.h"
#include "common/settings/keys.h"
#include "machine/gateway/responses.h"

namespace assent::gateway {
namespace {

constexpr unsigned kMaxConnections = 2048;
// One address can be a proxy for nearly all clients, so only a small part is reserved for others.
constexpr unsigned kMaxConnectionsPerAddress = kMaxConnections - 128;
// Leaves room for the rest of a write, whose limit is 1 MiB.
constexpr size_t kMaxBodyBytes = 1'000'000;
constexpr char kOutdatedKeys[] =
    "this node cannot apply the cluster's newer permissions. Use another node";

std::string read_pem_file(const std::string& path) {
    if (path.empty()) return {};
    std::string text = require_file(path, 4u << 20);
    if (text.empty()) throw Failure(path + " is empty", kExitConfig);
    return text;
}

bool is_health_check(const http::Request& request) {
    return request.path == "/health" || request.path.starts_with("/health/");
}

// A health check needs no key, so its body must not occupy the server's memory.
std::optional<http::Response> screen_health_check(const http::Request& request) {
    if (request.find_header("content-length").value_or("0") == "0" &&
        !request.find_header("transfer-encoding"))
        return std::nullopt;
    return make_refusal(400, "a health check must not have a body. Use GET or HEAD");
}

http::Response make_health_response(bool is_healthy) {
    return {is_healthy ? 200u : 503u, kJsonType, fmt::format("{{\"healthy\":{}}}\n", is_healthy)};
}

}  // namespace

Gateway::Gateway(const Settings& settings, lib::Reactor& reactor)
    : timeout_(settings.timeout), socket_(settings.socket), server_(make_server_options(settings)) {
    for (const std::string& group : settings.groups)
        groups_.try_emplace(group, reactor, settings.socket, group);
    reactor.add_without_source(server_.fd());
    adopt_settings(lib::fetch_local_settings(socket_));
}

void Gateway::adopt_settings(const Result<pb::LocalSettings>& local) {
    key_problem_ = !local                              ? local.error()
                   : local->has_outdated_permissions() ? kOutdatedKeys
                   : local->accepts_keys()
                       ? ""
                       : "no quorum has confirmed this node's keys since assentd started";
    if (!local) return;
    has_outdated_permissions_ = local->has_outdated_permissions();
    if (has_outdated_permissions_) return;
    std::vector<net::TlsKey> keys;
    const Section values = settings::get_values(local->settings());
    const auto names = settings::Values(values).list("assent-gateway.keys");
    for (const pb::ClientKey& key : local->settings().keys()) {
        if (std::ranges::contains(names, key.name()))
            keys.push_back({settings::format_identity(key), local->has_secrets()
                                                                ? net::digest_secret(key.secret())
                                                                : key.secret()});
    }
    keys_.replace(keys);
    origins_ = settings::Values(values).list("assent-gateway.cors_origins");
}

http::Server::Options Gateway::make_server_options(const Settings& settings) {
    const bool is_loopback = http::Server::is_loopback(settings.listen);
    if (!is_loopback && settings.certificate_file.empty()) {
        throw Failure(
            fmt::format(
                "cannot listen on {} without TLS, because the keys would cross the network "
                "in clear text. Add --certificate and --private-key, or listen on 127.0.0.1",
                settings.listen),
            kExitConfig);
    }
    return {.address = settings.listen,
            .port = settings.port,
            .certificate = read_pem_file(settings.certificate_file),
            .private_key = read_pem_file(settings.private_key_file),
            .max_connections = kMaxConnections,
            .max_connections_per_address =
                is_loopback ? kMaxConnections : kMaxConnectionsPerAddress,
            .max_body_bytes = kMaxBodyBytes,
            .timeout_s = 30,
            .make_headers = [this](const auto& request) { return make_cors_headers(request); },
            .screen = [this](const http::Request& request) { return screen(request); },
            .handle = [this](const auto& exchange) { handle(exchange); },
            .describe_error = make_refusal};
}

lib::Time Gateway::run() {
    const lib::Time now = lib::Clock::now();
    lib::Time next = now + std::chrono::milliseconds(server_.run());
    for (auto& [name, group] : groups_) next = std::min(next, group.tick(now));
    // A request that has timed out has produced a response.
    return server_.has_unsent_responses() ? now : next;
}

Result<void> Gateway::maintain() {
    server_.close_expired_connections();
    if (key_fetch_.valid() &&
        key_fetch_.wait_for(std::chrono::seconds(0)) == std::future_status::ready)
        adopt_settings(key_fetch_.get());
    if (!key_fetch_.valid())
        key_fetch_ = std::async(std::launch::async, lib::fetch_local_settings, socket_);
    if (!key_problem_.empty()) return Error{key_problem_};
    return {};
}

bool Gateway::is_busy() const {
    return std::ranges::any_of(groups_, [](const auto& group) { return group.second.is_busy(); });
}

std::optional<std::string> Gateway::authenticate(const http::Request& request) const {
    constexpr std::string_view kScheme = "Bearer ";
    const std::string header = request.find_header("authorization").value_or("");
    const size_t colon = header.rfind(':');
    if (::strncasecmp(header.c_str(), kScheme.data(), kScheme.size()) != 0 ||
        colon == std::string::npos)
        return std::nullopt;
    const std::string user = header.substr(kScheme.size(), colon - kScheme.size());
    const std::string offered =
        net::digest_secret(decode_hex(header.substr(colon + 1)).value_or(""));
    const std::string* secret = keys_.secret_of(user);
    const bool is_valid = secret && secret->size() == offered.size() &&
                          gnutls_memcmp(secret->data(), offered.data(), secret->size()) == 0;
    return is_valid ? std::optional(user) : std::nullopt;
}

bool Gateway::has_permitted_origin(const http::Request& request) const {
    const auto origin = request.find_header("origin");
    return origin && (std::ranges::contains(origins_, *origin) ||
                      std::ranges::contains(origins_, *origin + "/"));
}

http::NamedValues Gateway::make_cors_headers(const http::Request& request) const {
    if (!has_permitted_origin(request)) return {};
    return {{"Access-Control-Allow-Origin", *request.find_header("origin")},
            {"Access-Control-Expose-Headers", "Assent-Index, Retry-After"},
            {"Vary", "Origin"}};
}

// The wildcard for headers does not cover Authorization.
http::Response Gateway::answer_preflight(const http::Request& request) const {
    if (!has_permitted_origin(request))
        return make_refusal(403,
                            "the origin of the page is not permitted. Add it to the setting "
                            "assent-gateway.cors_origins");
    return {204,
            kJsonType,
            "",
            {{"Access-Control-Allow-Methods", "GET, POST"},
             {"Access-Control-Allow-Headers", "Authorization, *"},
             {"Access-Control-Max-Age", "600"}}};
}

void Gateway::report_health(const std::shared_ptr<http::Exchange>& exchange) {
    constexpr std::chrono::seconds kHealthTimeout(1);
    const std::string& path = exchange->request().path;
    std::vector<GroupService*> selected;
    for (auto& [name, group] : groups_)
        if (path == "/health" || path == "/health/" + name) selected.push_back(&group);
    if (selected.empty())
        return exchange->respond(
            make_refusal(404,
                         "the gateway does not serve this group. Use /health to check all groups"));
    if (is_stopping_ || !key_problem_.empty())
        return exchange->respond(make_health_response(false));
    struct Progress {
        size_t pending_count;
        bool is_healthy = true;
    };
    const auto progress = std::make_shared<Progress>(Progress{selected.size()});
    const auto record = [exchange, progress](const calls::Outcome* failure) {
        if (failure) progress->is_healthy = false;
        if (--progress->pending_count == 0)
            exchange->respond(make_health_response(progress->is_healthy));
    };
    for (GroupService* group : selected)
        group->await_description({lib::Clock::now() + kHealthTimeout, record});
}

std::optional<http::Response> Gateway::screen(const http::Request& request) const {
    if (request.method == "OPTIONS" && request.find_header("origin"))
        return answer_preflight(request);
    if (is_health_check(request)) return screen_health_check(request);
    if (!key_problem_.empty()) return make_refusal(503, "no key is accepted now: " + key_problem_);
    if (!authenticate(request))
        return make_refusal(
            401, "the request has no valid key. Add the header 'Authorization: Bearer NAME:KEY'");
    if (request.method == "GET" || request.method == "POST") return std::nullopt;
    http::Response response = make_refusal(405, "the method of the request must be GET or POST");
    response.headers.emplace_back("Allow", "GET, POST");
    return response;
}

void Gateway::handle(const std::shared_ptr<http::Exchange>& exchange) {
    if (is_health_check(exchange->request())) return report_health(exchange);
    // The key may have been revoked while the body arrived.
    if (auto refusal = screen(exchange->request())) return exchange->respond(std::move(*refusal));
    if (is_stopping_) return exchange->respond(make_refusal(503, "the gateway is stopping. Retry"));
    const std::string user = *authenticate(exchange->request());
    const std::string& path = exchange->request().path;
    std::vector<std::string> prefixes;
    for (auto& [name, group] : groups_) {
        const std::string& prefix = prefixes.emplace_back(fmt::format("/v1/{}/", name));
        if (!path.starts_with(prefix)) continue;
        const auto find_refusal =
            [this, user,
             generation = keys_.generation_of(user)]() -> std::optional<calls::Outcome> {
            if (keys_.generation_of(user) != generation)
                return {{ASSENT_CALL_NOT_DONE, pb::NOT_PERMITTED, "the key has been revoked"}};
            if (has_outdated_permissions_) return {{ASSENT_CALL_NOT_DONE, pb::BUSY, kOutdatedKeys}};
            return std::nullopt;
        };
        return group.serve({exchange, path.substr(prefix.size()), net::get_principal(user),
                            find_refusal, lib::Clock::now() + timeout_});
    }
    exchange->respond(make_refusal(
        404, fmt::format(
                 "the path must start with {}, followed by the name of a method or by openapi.json",
                 fmt::join(prefixes, " or "))));
}

}  // namespace assent::gateway
