#include "daemon/assentd/program.h"

#include <fmt/format.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <charconv>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <string>
#include <utility>

#include "common/base/descriptors.h"
#include "common/base/log.h"
#include "common/base/users.h"
#include "common/base/version.h"
#include "common/settings/keys.h"
#include "corosync/cmap_adapter.h"
#include "daemon/assentd/daemon.h"
#include "daemon/assentd/long_error.h"
#include "daemon/assentd/permissions.h"

namespace assent {
namespace {

struct Arguments {
    DaemonOptions daemon;
    int log_level = LOG_INFO;
    bool foreground = false;
    bool test = false;
    bool remove_keys = false;
    int watchdog_seconds = 15;
};

constexpr unsigned kCorosyncTimeoutSeconds = 5;
constexpr int kMaxWatchdogSeconds = 3600;
constexpr int kExitUsage = 64;

// Ignores write errors, unlike fmt::print(), which throws if standard error is closed.
template <typename... Args>
void print_error(fmt::format_string<Args...> format, Args&&... arguments) {
    std::fputs(fmt::format(format, std::forward<Args>(arguments)...).c_str(), stderr);
}

int parse_watchdog_seconds(const std::string& text) {
    int value = 0;
    const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
    if (error != std::errc() || end != text.data() + text.size() || value < 0 ||
        value > kMaxWatchdogSeconds)
        throw Failure(
            fmt::format("--watchdog: invalid value '{}': expected a number of seconds from 0 to {}",
                        text, kMaxWatchdogSeconds),
            kExitUsage);
    return value;
}

int parse_log_level(const std::string& name) {
    const int level = log_level_by_name(name);
    if (level < 0)
        throw Failure(
            fmt::format(
                "--log-level: invalid value '{}': expected error, warning, notice, info or debug",
                name),
            kExitUsage);
    return level;
}

// Exits after --help and --version. Throws Failure with exit code 64 on a usage error.
Arguments parse_arguments(int argc, char** argv) {
    Arguments arguments;
    std::string watchdog = std::to_string(arguments.watchdog_seconds);
    std::string level = log_level_name(arguments.log_level);

    CLI::App app("Replicates durable writes across the nodes of a corosync cluster.", "assentd");
    app.option_defaults()->take_last();
    app.get_formatter()->column_width(24);
    app.set_help_flag("-h,--help", "print this help and exit");
    app.set_version_flag("-V,--version", fmt::format("assentd {}", software_version()),
                         "print the version and exit");
    const auto add_option = [&app](const char* name, const char* type, std::string& value,
                                   const char* help) {
        return app.add_option(name, value, fmt::format("{} ({})", help, value))->type_name(type);
    };
    app.add_flag("-f,--foreground", arguments.foreground,
                 "stay in the foreground and also log to standard error");
    app.add_flag("-t,--test", arguments.test, "validate the settings, then exit");
    add_option("-c,--conf", "FILE", arguments.daemon.conf,
               "the path of corosync's configuration file");
    add_option("--assent-conf", "FILE", arguments.daemon.assent_conf,
               "the path of assent's own configuration file");
    add_option("--state-dir", "DIR", arguments.daemon.state_dir,
               "the directory for ledgers and data");
    add_option("--run-dir", "DIR", arguments.daemon.run_dir,
               "the directory for the assentd.sock socket");
    add_option("--log-level", "LEVEL", level, "error, warning, notice, info or debug");
    add_option("--watchdog", "SECONDS", watchdog,
               "kill the daemon if it hangs for this long; 0 disables the watchdog");
    app.add_flag("--remove-cmap-keys", arguments.remove_keys,
                 "remove stale assentd status keys from cmap, then exit");
    try {
        app.parse(argc, argv);
    } catch (const CLI::Success& request) {
        std::exit(app.exit(request));
    } catch (const CLI::ParseError& error) {
        throw Failure(fmt::format("{}; see assentd --help", error.what()), kExitUsage);
    }
    arguments.watchdog_seconds = parse_watchdog_seconds(watchdog);
    arguments.log_level = parse_log_level(level);
    return arguments;
}

int test_configuration(const DaemonOptions& options) {
    const NodeSettings settings = read_node_settings(options);
    const DaemonConfig& config = settings.config;
    for (const std::string& name : list_unix_names(list_grants(config)))
        if (!look_up_id(name)) print_error("assentd: warning: {}\n", describe_unknown_name(name));
    const Section keys = parse_corosync_conf(read_conf_text(options.conf), options.conf);
    // A file without a totem section is only a fragment, so its encryption cannot be checked.
    const Section totem = section_of(keys, "totem");
    Result<void> checked;
    if (!totem.empty()) checked = check_peer_encryption(config, is_encryption_enabled(totem));
    if (!checked && !is_unconfigured(parse_nodelist(section_of(keys, "nodelist")).nodes))
        throw Failure(checked.error(), kExitConfig);
    fmt::print("{} is valid; groups: {}\n", options.assent_conf,
               settings::Values(settings.values).text("groups"));
    return 0;
}

// Checks the address space limit at startup, because the libraries abort the process without a
// message if they run out of address space.
void check_address_space() {
    constexpr rlim_t kMinAddressSpaceBytes = 512 << 20;
    rlimit limit{};
    if (::getrlimit(RLIMIT_AS, &limit) != 0 || limit.rlim_cur >= kMinAddressSpaceBytes) return;
    throw Failure(
        fmt::format("the address space is limited to {} MiB, but assentd needs {} MiB. Raise the "
                    "limit with 'ulimit -v' or with LimitAS= in the systemd unit",
                    limit.rlim_cur >> 20, kMinAddressSpaceBytes >> 20));
}

int run(int argc, char** argv) {
    Arguments arguments = parse_arguments(argc, argv);
    if (arguments.test) return test_configuration(arguments.daemon);
    if (arguments.remove_keys) {
        alarm(kCorosyncTimeoutSeconds);
        remove_stale_status_keys(0);
        return 0;
    }
    check_address_space();
    umask(0027);
    // The process holds secret keys, so disable core dumps and ptrace by processes of the same
    // user.
    prctl(PR_SET_DUMPABLE, 0);
    signal(SIGPIPE, SIG_IGN);
    // Ignore SIGHUP until Daemon::run() installs the reload handler.
    signal(SIGHUP, SIG_IGN);
    // Use absolute paths, because daemon() changes the working directory.
    for (std::string* path : {&arguments.daemon.state_dir, &arguments.daemon.run_dir,
                              &arguments.daemon.assent_conf, &arguments.daemon.conf})
        *path = std::filesystem::absolute(*path);
    if (!arguments.foreground && daemon(0, 0) != 0) {
        throw Failure(fmt::format("cannot run in the background: {}", std::strerror(errno)));
    }
    LogOptions log;
    log.foreground = arguments.foreground;
    log.level = arguments.log_level;
    Watchdog watchdog(arguments.watchdog_seconds, log);
    log_open(log);
    ASSENT_NOTICE("assentd {} starting", software_version());
    try {
        Daemon(arguments.daemon, watchdog).run();
    } catch (const Failure& failure) {
        log_long_error(failure.what());
        log_close();
        return failure.exit_code();
    }
    ASSENT_NOTICE("assentd stopped");
    log_close();
    return 0;
}

}  // namespace

int assentd_main(int argc, char** argv) {
    if (!reserve_standard_streams()) return 1;
    try {
        return run(argc, argv);
    } catch (const Failure& failure) {
        print_error("assentd: {}\n", failure.what());
        return failure.exit_code();
    } catch (const std::exception& error) {
        print_error("assentd: internal error: {}\n", error.what());
        return 1;
    }
}

}  // namespace assent
