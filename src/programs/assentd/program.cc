#include "programs/assentd/program.h"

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
#include <vector>

#include "base/descriptors.h"
#include "base/log.h"
#include "base/version.h"
#include "corosync/cmap_adapter.h"
#include "corosync/conf_file.h"
#include "programs/assentd/conf_check.h"
#include "programs/assentd/daemon.h"
#include "programs/assentd/permission_lookup.h"

namespace assent {
namespace {

struct Arguments {
    DaemonOptions daemon;
    int log_level = LOG_INFO;
    bool foreground = false;
    bool test = false;
    bool remove_keys = false;
    int watchdog_seconds = 15;
    // True if -c was given, in which case the file might not be the one that corosync reads.
    bool has_conf_option = false;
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
    app.add_flag("-t,--test", arguments.test,
                 "validate the settings against corosync and the state directory, then exit");
    const CLI::Option* conf = add_option("-c,--conf", "FILE", arguments.daemon.conf,
                                         "the corosync.conf file to test with -t");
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
    arguments.has_conf_option = conf->count() > 0;
    arguments.watchdog_seconds = parse_watchdog_seconds(watchdog);
    arguments.log_level = parse_log_level(level);
    return arguments;
}

// Compares the file with the running corosync, which may still have keys that were removed from the
// file. Throws Failure if assentd could not start with corosync's keys.
void check_running_corosync(const std::string& path, const Section& file) {
    // corosync's library blocks indefinitely if corosync hangs. Exiting from the signal handler is
    // safe, because all other checks have already passed.
    signal(SIGALRM, [](int) {
        static const char text[] =
            "assentd: corosync is not responding, so only the file was tested\n";
        _exit(write(STDERR_FILENO, text, sizeof text - 1) < 0 ? 1 : 0);
    });
    alarm(kCorosyncTimeoutSeconds);
    Result<Section> running = read_running_section();
    alarm(0);
    // If corosync is not running, it will read the file when it starts.
    if (!running) return;
    for (const std::string& warning : check_stale_keys(file, *running))
        print_error("assentd: {}\n", warning);
    if (has_unloaded_changes(file, *running))
        print_error("assentd: corosync has not loaded the current {}. Run: corosync-cfgtool -R\n",
                    path);
    try {
        parse_config(*running);
    } catch (const Failure& failure) {
        throw Failure(
            fmt::format("assentd cannot start with the settings that corosync has loaded: {}",
                        failure.what()),
            failure.exit_code());
    }
}

int test_configuration(const Arguments& arguments) {
    const std::string& path = arguments.daemon.conf;
    const Section in_corosync_conf = read_corosync_conf(path);
    const Section in_assent_conf = read_assent_conf(arguments.daemon.assent_conf);
    const bool uses_assent_conf = !in_assent_conf.empty();
    const Section& file = uses_assent_conf ? in_assent_conf : in_corosync_conf;
    const std::string& source = uses_assent_conf ? arguments.daemon.assent_conf : path;
    const DaemonConfig config = parse_config(file, source);
    require_no_conflict(in_assent_conf, arguments.daemon.assent_conf, in_corosync_conf);
    if (const std::string lost =
            describe_lost_settings(file, read_stored_state(arguments.daemon.state_dir));
        !lost.empty())
        throw Failure(lost, kExitConfig);
    for (const std::string& warning : config.warnings)
        print_error("assentd: warning: {}\n", warning);
    std::vector<std::string> warnings = ResolvedPermissions(config.groups).unknown_names;
    const auto check_key_file = [](const std::string& keys) {
        const auto read = net::read_keys(keys);
        return read ? "" : read.error();
    };
    if (config.client_port && !config.client_keys.empty())
        warnings.push_back(check_key_file(config.client_keys));
    for (const std::string& warning : warnings)
        if (!warning.empty()) print_error("assentd: warning: {}\n", warning);
    const Section totem = read_corosync_conf(path, "totem");
    // A file without a totem section is only a fragment, so its encryption cannot be checked.
    std::string problem =
        totem.empty() ? "" : describe_encryption_problem(config, is_encryption_enabled(totem));
    if (problem.empty() && !config.tls_keys.empty()) problem = check_key_file(config.tls_keys);
    if (!problem.empty() &&
        !is_unconfigured(parse_nodelist(read_corosync_conf(path, "nodelist")).nodes))
        throw Failure(problem, kExitConfig);
    if (!arguments.has_conf_option && !uses_assent_conf) check_running_corosync(path, file);
    std::string groups;
    for (const GroupConfig& group : config.groups)
        groups += (groups.empty() ? " " : ",") + group.name;
    fmt::print("{}: the 'assent' section is valid; groups:{}\n", source, groups);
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
    if (arguments.test) return test_configuration(arguments);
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
    for (std::string* path :
         {&arguments.daemon.state_dir, &arguments.daemon.run_dir, &arguments.daemon.assent_conf})
        *path = std::filesystem::absolute(*path);
    if (!arguments.foreground && daemon(0, 0) != 0) {
        throw Failure(fmt::format("cannot run in the background: {}", std::strerror(errno)));
    }
    LogOptions log;
    log.foreground = arguments.foreground;
    log.level = arguments.log_level;
    Guard guard(arguments.watchdog_seconds, log);
    log_open(log);
    ASSENT_NOTICE("assentd {} starting", software_version());
    try {
        Daemon(arguments.daemon, guard).run();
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
