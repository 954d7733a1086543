// The entry point of assent-arbiterd. Parses the options and runs the arbiter's event loop.
#include <fmt/format.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sysexits.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <cerrno>
#include <charconv>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <string>

#include "arbiter/arbiterd/control_server.h"
#include "common/base/descriptors.h"
#include "common/base/log.h"
#include "common/base/service_manager.h"
#include "common/base/version.h"
#include "consensus/ledger/directory.h"

// Configures jemalloc, if it is linked, to return unused pages to the kernel quickly. After a
// restart, thousands of nodes connect at once, and their TLS handshakes need memory only briefly.
extern "C" {
extern const char* malloc_conf;
const char* malloc_conf = "narenas:1,dirty_decay_ms:500,muzzy_decay_ms:0";
}

namespace assent::arbiter {
namespace {

constexpr int64_t kWatchdogIntervalUs = 1'000'000;
// The number of file descriptors reserved for purposes other than node connections.
constexpr size_t kReservedDescriptors = 512;

struct Arguments {
    std::string state_dir = "/var/lib/assent-arbiter";
    std::string run_dir = "/run/assent-arbiter";
    std::string listen;
    uint16_t port = 5409;
    unsigned disk_test_interval_s = 60;
    int log_level = LOG_INFO;
    bool foreground = false;
};

uint16_t parse_port(const std::string& text) {
    uint16_t value = 0;
    const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
    if (error != std::errc() || end != text.data() + text.size() || value == 0)
        throw Failure(
            fmt::format("invalid value '{}' for --port: expected a number from 1 to 65535", text),
            EX_USAGE);
    return value;
}

// Exits after --help or --version. Throws Failure if the command line is invalid.
Arguments parse_arguments(int argc, char** argv) {
    Arguments arguments;
    std::string port = std::to_string(arguments.port);
    std::string log_level = "info";
    CLI::App app("Acts as a tie-breaker for assent clusters.", "assent-arbiterd");
    app.option_defaults()->take_last();
    app.set_help_flag("-h,--help", "print this help");
    app.set_version_flag("-V,--version", fmt::format("assent-arbiterd {}", software_version()),
                         "print the version");
    app.add_flag("-f,--foreground", arguments.foreground,
                 "stay in the foreground and also log to standard error");
    app.add_option("--state-dir", arguments.state_dir,
                   "directory for the records (/var/lib/assent-arbiter)")
        ->type_name("DIR");
    app.add_option("--run-dir", arguments.run_dir,
                   "directory for the Unix sockets (/run/assent-arbiter)")
        ->type_name("DIR");
    app.add_option("--listen", arguments.listen,
                   "numeric local address to listen on (default: all addresses)")
        ->type_name("ADDRESS");
    app.add_option("--port", port, "TCP port for connections from nodes (5409)")->type_name("PORT");
    app.add_option("--disk-test-interval", arguments.disk_test_interval_s,
                   "time between two tests of the disk (60)")
        ->check(CLI::Range(1, 3600))
        ->type_name("SECONDS");
    app.add_option("--log-level", log_level, "error, warning, notice, info (default) or debug")
        ->type_name("LEVEL");
    try {
        app.parse(argc, argv);
    } catch (const CLI::Success& request) {
        std::exit(app.exit(request));
    } catch (const CLI::ParseError& error) {
        throw Failure(fmt::format("{}; see 'assent-arbiterd --help'", error.what()), EX_USAGE);
    }
    arguments.port = parse_port(port);
    arguments.log_level = log_level_by_name(log_level);
    if (arguments.log_level < 0) {
        throw Failure(fmt::format("invalid log level '{}'; see 'assent-arbiterd --help'",
                                  log_level),
                      EX_USAGE);
    }
    return arguments;
}

// Exits immediately after a failed write or sync, so that no response that depends on the write is
// sent. Runs on the writer's thread.
[[noreturn]] void exit_after_disk_failure(const std::string& error) {
    ASSENT_ERROR(
        "{}. The arbiter is exiting because its records on disk may be incomplete. What to do: "
        "check the disk and look for errors in the system log. systemd will restart the arbiter "
        "automatically",
        error);
    log_close();
    ::_exit(1);
}

void notify_watchdog(Loop& loop) {
    notify_service_manager("WATCHDOG=1");
    loop.timer_once(kWatchdogIntervalUs, [&loop] { notify_watchdog(loop); });
}

void serve(const Arguments& arguments) {
    const auto address = net::Address::parse(arguments.listen, arguments.port);
    if (!address)
        throw Failure(fmt::format("invalid value for --listen: {}", address.error()), EX_USAGE);
    std::error_code error;
    for (const std::string& directory : {arguments.state_dir, arguments.run_dir}) {
        // The umask would keep other users from the public socket.
        if (std::filesystem::create_directories(directory, error) &&
            directory != arguments.state_dir)
            ::chmod(directory.c_str(), 0755);
        if (error)
            throw Failure(
                fmt::format("cannot create the directory {}: {}", directory, error.message()));
    }
    // Sync the new directory, because the arbiter could vote twice if a power failure erased its
    // records.
    if (const auto result =
            ledger::make_durable_directory(ledger::posix_env(), arguments.state_dir, 0750);
        !result)
        throw Failure(result.error());
    ServerLimits limits;
    const size_t descriptors = raise_descriptor_limit();
    limits.connections =
        std::min(limits.connections, descriptors - std::min(descriptors / 2, kReservedDescriptors));

    Loop loop;
    StoreLimits store_limits;
    store_limits.disk_test.interval = std::chrono::seconds(arguments.disk_test_interval_s);
    RecordStore store(ledger::posix_env(), arguments.state_dir, store_limits,
                      exit_after_disk_failure);
    Server server(loop, store, *address, limits);
    const ControlServer control(loop, store, server, arguments.run_dir + "/assent-arbiterd.sock");
    const ControlServer fleet(loop, store, server, arguments.run_dir + "/fleet.sock",
                              ControlServer::Access::everyone);
    for (const int signal_number : {SIGTERM, SIGINT})
        loop.on_signal(signal_number, [&loop] { loop.stop(); });
    ASSENT_NOTICE("serving {} clusters on port {}", store.clusters().size(),
                  unsigned(server.port()));
    notify_service_manager("READY=1");
    notify_watchdog(loop);
    loop.run();
    notify_service_manager("STOPPING=1");
}

int run(int argc, char** argv) {
    Arguments arguments = parse_arguments(argc, argv);
    umask(0027);
    // The process holds keys in memory, so forbid core dumps and ptrace by other processes of this
    // user.
    prctl(PR_SET_DUMPABLE, 0);
    signal(SIGPIPE, SIG_IGN);
    // SIGHUP comes from a closed terminal or a reload attempt, and neither should stop the arbiter.
    signal(SIGHUP, SIG_IGN);
    for (std::string* directory : {&arguments.state_dir, &arguments.run_dir})
        // Make the path absolute, because daemon() changes the working directory.
        *directory = std::filesystem::absolute(*directory);
    if (!arguments.foreground && daemon(0, 0) != 0)
        throw Failure(fmt::format("cannot run in the background: {}", std::strerror(errno)));
    log_open({.name = "assent-arbiterd",
              .foreground = arguments.foreground,
              .level = arguments.log_level});
    ASSENT_NOTICE("assent-arbiterd {} is starting", software_version());
    int code = 0;
    try {
        serve(arguments);
    } catch (const Failure& failure) {
        ASSENT_ERROR("{}", failure.what());
        code = failure.exit_code();
    }
    ASSENT_NOTICE("assent-arbiterd is exiting");
    log_close();
    return code;
}

}  // namespace
}  // namespace assent::arbiter

int main(int argc, char** argv) {
    if (!assent::reserve_standard_streams()) return 1;
    try {
        return assent::arbiter::run(argc, argv);
    } catch (const assent::Failure& failure) {
        fmt::print(stderr, "assent-arbiterd: {}\n", failure.what());
        return failure.exit_code();
    } catch (const std::exception& error) {
        fmt::print(stderr, "assent-arbiterd: internal error: {}\n", error.what());
        return 1;
    }
}
