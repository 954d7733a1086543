// The entry point of assent-exporter. The main thread polls assentd once per second, and the HTTP
// thread serves the most recent sample. Therefore no HTTP request waits for assentd, and the load
// on assentd does not depend on the number of requests.
#include <fmt/format.h>
#include <signal.h>
#include <sysexits.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <charconv>
#include <cstdio>

#include "admin/exporter/fleet_site.h"
#include "admin/exporter/metrics.h"
#include "admin/exporter/page.h"
#include "admin/exporter/poller.h"
#include "client/libassent/addresses.h"
#include "common/base/descriptors.h"
#include "common/base/failure.h"
#include "common/base/service_manager.h"
#include "common/base/version.h"
#include "common/http/server.h"

namespace assent::exporter {
namespace {

constexpr const char* kPlainText = "text/plain; charset=utf-8";
constexpr const char* kContentSecurityPolicy =
    "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; img-src data:; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

struct Arguments {
    std::string listen = "127.0.0.1";
    uint16_t port = 5410;
    std::string socket = "/run/assent/assentd.sock";
    std::string arbiter_socket = "/run/assent-arbiter/fleet.sock";
    std::string role = "auto";
};

uint16_t parse_port(const std::string& text) {
    uint16_t port = 0;
    const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), port);
    if (error != std::errc() || end != text.data() + text.size() || port == 0)
        throw Failure(fmt::format("invalid value '{}' for --port: expected 1 to 65535", text),
                      EX_USAGE);
    return port;
}

// Exits after --help or --version. Throws Failure if an option is invalid. If an option is
// repeated, the last value applies.
Arguments parse_arguments(int argc, char** argv) {
    Arguments arguments;
    std::string port = std::to_string(arguments.port);
    CLI::App app("Serves Prometheus metrics and a status page for a node or an arbiter.",
                 "assent-exporter");
    app.option_defaults()->take_last();
    app.set_help_flag("-h,--help", "print this help");
    app.set_version_flag("-V,--version", fmt::format("assent-exporter {}", software_version()),
                         "print the version");
    app.add_option("--listen", arguments.listen,
                   "numeric local address to listen on, or :: for all (127.0.0.1)")
        ->type_name("ADDRESS");
    app.add_option("--port", port, "TCP port for the status page and /metrics (5410)")
        ->type_name("PORT");
    app.add_option("-s,--socket", arguments.socket,
                   "the path of assentd's socket (/run/assent/assentd.sock)")
        ->type_name("PATH");
    app.add_option("--arbiter-socket", arguments.arbiter_socket,
                   "the path of the arbiter's public socket (/run/assent-arbiter/fleet.sock)")
        ->type_name("PATH");
    app.add_option("--role", arguments.role, "the daemons to monitor on this host (auto)")
        ->check(CLI::IsMember({"auto", "node", "arbiter", "both"}))
        ->type_name("ROLE");
    try {
        app.parse(argc, argv);
    } catch (const CLI::Success& request) {
        std::exit(app.exit(request));
    } catch (const CLI::ParseError& error) {
        throw Failure(fmt::format("{}; see 'assent-exporter --help'", error.what()), EX_USAGE);
    }
    arguments.port = parse_port(port);
    if (!is_path(arguments.socket) || !validate_address(arguments.socket))
        throw Failure(
            fmt::format(
                "invalid value '{}' for --socket: expected the path of the local assentd socket",
                arguments.socket),
            EX_USAGE);
    return arguments;
}

// Writes one line to standard error. Control characters are replaced, because the text may come
// from assentd.
void log_line(std::string line) {
    std::ranges::replace_if(
        line, [](unsigned char c) { return c < ' '; }, '?');
    // fmt::print() is not used, because it throws if standard error is a broken pipe.
    std::fputs(fmt::format("assent-exporter: {}\n", line).c_str(), stderr);
}

std::string summarize_sample(const Sample& sample) {
    if (sample.groups.empty()) return fmt::format("cannot get the status: {}", sample.error);
    for (const GroupSample& group : sample.groups) {
        if (!group.status)
            return fmt::format("cannot get the status of group {}: {}", group.name, group.error);
    }
    return "assentd is responding";
}

// The latest sample and the history, which the main thread updates and the HTTP thread reads.
// Thread-safe.
class StatusSite {
  public:
    explicit StatusSite(const FleetSite& fleet) : fleet_(fleet) {}

    void update(Sample sample) {
        const std::lock_guard lock(mutex_);
        if (!sample.overview.cluster.empty()) cluster_name_ = sample.overview.cluster;
        history_.add(sample);
        sample_ = std::move(sample);
    }

    http::Response handle_request(const http::Request& request) {
        if (request.path == "/page.css") return {200, "text/css; charset=utf-8", kPageCss};
        if (request.path == "/page.js") return {200, "text/javascript; charset=utf-8", kPageJs};
        if (auto response = fleet_.handle_request(request)) return std::move(*response);
        const std::lock_guard lock(mutex_);
        if (request.path == "/")
            return {200, "text/html; charset=utf-8",
                    render_page(sample_, history_, request.find_parameter("group").value_or(""),
                                fleet_.latest() != nullptr)};
        if (request.path == "/health")
            return {sample_.overview.state == diagnosis::State::healthy ? 200u : 503u,
                    "application/json", to_json(sample_.overview) + "\n"};
        if (request.path != "/metrics")
            return {404, kPlainText, "Not found: try /, /health or /metrics.\n"};
        const auto fleet = fleet_.latest();
        const MetricsInput input{software_version(), cluster_name_,
                                 fleet_.is_node() ? &sample_ : nullptr, fleet.get()};
        if (request.find_header("accept").value_or("").find("application/openmetrics-text") ==
            std::string::npos)
            return {200, "text/plain; version=0.0.4; charset=utf-8",
                    render_metrics(input, Format::prometheus)};
        return {200, "application/openmetrics-text; version=1.0.0; charset=utf-8",
                render_metrics(input, Format::open_metrics)};
    }

  private:
    const FleetSite& fleet_;
    std::mutex mutex_;
    // The last known name, which also labels the metrics while assentd is down.
    std::string cluster_name_;
    Sample sample_;
    History history_;
};

// The server accepts only GET and HEAD, and serves one request per connection.
http::Server::Options make_server_options(const Arguments& arguments, StatusSite& site) {
    return {.address = arguments.listen,
            .port = arguments.port,
            .max_connections = 512,
            // One address can be a proxy for nearly all clients.
            .max_connections_per_address = 448,
            .timeout_s = 10,
            .has_own_thread = true,
            .headers = {{"Content-Security-Policy", kContentSecurityPolicy},
                        {"Allow", "GET, HEAD"},
                        {"Connection", "close"}},
            .screen = [](const http::Request& request) -> std::optional<http::Response> {
                if (request.method == "GET" || request.method == "HEAD") return std::nullopt;
                return http::Response{405, kPlainText, "Method not allowed: use GET or HEAD.\n"};
            },
            .handle =
                [&site](const auto& exchange) {
                    exchange->respond(site.handle_request(exchange->request()));
                },
            .describe_error =
                [](unsigned status, const std::string& message) {
                    return http::Response{status, kPlainText, message + "\n"};
                }};
}

void serve(const Arguments& arguments) {
    sigset_t stop_signals;
    ::sigemptyset(&stop_signals);
    for (const int signal_number : {SIGTERM, SIGINT}) ::sigaddset(&stop_signals, signal_number);
    // Block the signals before the HTTP thread starts, so that it inherits the signal mask.
    ::pthread_sigmask(SIG_BLOCK, &stop_signals, nullptr);
    ::signal(SIGPIPE, SIG_IGN);

    Poller poller(arguments.socket);
    FleetSite fleet(arguments.role, arguments.socket, arguments.arbiter_socket);
    StatusSite site(fleet);
    // Poll before listening, because otherwise the first scrape after a restart would report that
    // assentd is down.
    fleet.poll();
    site.update(poller.poll());
    http::Server server(make_server_options(arguments, site));
    log_line(fmt::format("version {} is listening on {} port {}", software_version(),
                         arguments.listen, arguments.port));
    notify_service_manager("READY=1");
    std::string logged_summary;
    for (const timespec poll_interval{1, 0};
         ::sigtimedwait(&stop_signals, nullptr, &poll_interval) < 0;) {
        fleet.poll();
        Sample sample = poller.poll();
        if (const std::string summary = summarize_sample(sample);
            fleet.is_node() && summary != logged_summary)
            log_line(logged_summary = summary);
        site.update(std::move(sample));
        server.close_expired_connections();
        notify_service_manager("WATCHDOG=1");
    }
    notify_service_manager("STOPPING=1");
}

}  // namespace
}  // namespace assent::exporter

int main(int argc, char** argv) {
    using namespace assent::exporter;
    if (!assent::reserve_standard_streams()) return 1;
    try {
        serve(parse_arguments(argc, argv));
        return 0;
    } catch (const assent::Failure& failure) {
        log_line(failure.what());
        return failure.exit_code();
    } catch (const std::exception& error) {
        log_line(fmt::format("internal error: {}", error.what()));
        return 1;
    }
}
