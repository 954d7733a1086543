// The entry point of assent-gateway, which serves state machines over HTTP from one event loop.
#include <fmt/format.h>
#include <signal.h>
#include <sys/epoll.h>
#include <sys/signalfd.h>
#include <sysexits.h>

#include <CLI/CLI.hpp>
#include <cstdio>

#include "client/libassent/addresses.h"
#include "common/base/descriptors.h"
#include "common/base/failure.h"
#include "common/base/service_manager.h"
#include "common/base/version.h"
#include "common/settings/keys.h"
#include "machine/gateway/gateway.h"

namespace assent::gateway {
namespace {

// fmt::print() is not used, because it throws if standard error is a broken pipe.
void log_line(const std::string& line) {
    std::fputs(fmt::format("assent-gateway: {}\n", line).c_str(), stderr);
}

// Takes the values that the command line lacks from assent.conf and, unless the command line names
// the groups, from the cluster. The file describes only the assentd at the default socket.
void complete_settings(Settings& given) {
    Section all = given.socket == Settings().socket ? read_assent_conf(kAssentConfPath) : Section();
    settings::validate_settings(all, kAssentConfPath);
    all = settings::select_host_settings(all);
    if (given.groups.empty()) {
        all = lib::wait_for_program_settings(all, given.socket, [](const std::string& text) {
            log_line(text);
            notify_service_manager("READY=1");
        });
    }
    const settings::Values values(all, "assent-gateway.");
    if (given.groups.empty()) given.groups = values.list("groups");
    if (given.groups.empty())
        throw Failure(
            "there is no group to serve. Run 'assentctl config set "
            "assent-gateway.groups=GROUP'",
            kExitConfig);
    if (given.listen.empty()) given.listen = values.text("listen");
    if (!given.port) given.port = uint16_t(values.number("port"));
    if (!given.timeout.count())
        given.timeout = std::chrono::milliseconds(values.number("timeout_ms"));
    if (!given.certificate_file.empty()) return;
    given.certificate_file = values.text("certificate");
    given.private_key_file = values.text("private_key");
}

// Exits after --help or --version. Throws Failure if an option is invalid.
Settings parse_settings(int argc, char** argv) {
    Settings settings;
    double timeout_s = 0;
    CLI::App app("Serves the methods of state machines over HTTP.", "assent-gateway");
    app.set_help_flag("-h,--help", "print this help");
    app.set_version_flag("-V,--version", fmt::format("assent-gateway {}", software_version()),
                         "print the version");
    app.add_option("GROUP", settings.groups, "the groups to serve (default: assent-gateway.groups)")
        ->type_name("");
    app.option_defaults()->take_last();
    app.add_option("--listen", settings.listen,
                   "numeric local address to listen on, or :: for all (127.0.0.1)")
        ->type_name("ADDRESS");
    app.add_option("--port", settings.port, "TCP port (5411)")
        ->check(CLI::Range(1, 65535).description(""))
        ->type_name("PORT");
    CLI::Option* certificate = app.add_option("--certificate", settings.certificate_file,
                                              "the certificate chain for TLS, in PEM format")
                                   ->type_name("FILE");
    certificate->needs(app.add_option("--private-key", settings.private_key_file,
                                      "the certificate's key, in PEM format")
                           ->type_name("FILE")
                           ->needs(certificate));
    app.add_option("-t,--timeout", timeout_s, "the time limit of a call (5)")
        ->check(CLI::Range(0.01, 60.0).description(""))
        ->type_name("SECONDS");
    app.add_option("-s,--socket", settings.socket,
                   "the path of assentd's socket (/run/assent/assentd.sock)")
        ->type_name("PATH");
    try {
        app.parse(argc, argv);
    } catch (const CLI::Success& request) {
        std::exit(app.exit(request));
    } catch (const CLI::ParseError& error) {
        throw Failure(fmt::format("{}; see 'assent-gateway --help'", error.what()), EX_USAGE);
    }
    if (!is_path(settings.socket) || !validate_address(settings.socket))
        throw Failure(
            fmt::format(
                "invalid value '{}' for --socket: expected the path of the local assentd socket",
                settings.socket),
            EX_USAGE);
    settings.timeout = std::chrono::milliseconds(int64_t(timeout_s * 1000));
    complete_settings(settings);
    return settings;
}

// Receives SIGTERM and SIGINT through a reactor.
class StopSignals final : public lib::Reactor::Source {
  public:
    explicit StopSignals(lib::Reactor& reactor) : reactor_(reactor) {
        sigset_t signals;
        ::sigemptyset(&signals);
        for (const int number : {SIGTERM, SIGINT}) ::sigaddset(&signals, number);
        ::sigprocmask(SIG_BLOCK, &signals, nullptr);
        fd_ = Fd(::signalfd(-1, &signals, SFD_CLOEXEC));
        if (!fd_ || !reactor.add(fd_.get(), EPOLLIN, *this))
            throw Failure("cannot receive signals: check the process limit for open files");
    }
    void ready(uint32_t) override {
        has_arrived = true;
        reactor_.remove(fd_.get());
    }

    bool has_arrived = false;

  private:
    lib::Reactor& reactor_;
    Fd fd_;
};

// After a signal, the calls in progress finish, so that their clients learn the outcomes.
void serve(const Settings& settings) {
    ::signal(SIGPIPE, SIG_IGN);
    raise_descriptor_limit();
    lib::Reactor reactor;
    StopSignals signals(reactor);
    Gateway gateway(settings, reactor);
    log_line(fmt::format("version {} is listening on {} port {}", software_version(),
                         settings.listen, settings.port));
    notify_service_manager("READY=1");
    std::string logged_error;
    for (lib::Time next_maintenance;;) {
        if (signals.has_arrived) gateway.begin_stop();
        const lib::Time next = gateway.run();
        const lib::Time now = lib::Clock::now();
        if (signals.has_arrived && !gateway.is_busy()) break;
        if (now >= next_maintenance) {
            const Result<void> keys = gateway.maintain();
            const std::string error = keys ? "" : keys.error();
            if (std::exchange(logged_error, error) != error)
                log_line(keys ? "keys are accepted again" : error);
            notify_service_manager("WATCHDOG=1");
            next_maintenance = now + std::chrono::seconds(1);
        }
        reactor.run_ready(std::min(next, next_maintenance));
    }
    gateway.run();
    notify_service_manager("STOPPING=1");
}

}  // namespace
}  // namespace assent::gateway

int main(int argc, char** argv) {
    using namespace assent::gateway;
    if (!assent::reserve_standard_streams()) return 1;
    try {
        serve(parse_settings(argc, argv));
        return 0;
    } catch (const assent::Failure& failure) {
        log_line(failure.what());
        return failure.exit_code();
    } catch (const std::exception& error) {
        log_line(fmt::format("internal error: {}", error.what()));
        return 1;
    }
}
