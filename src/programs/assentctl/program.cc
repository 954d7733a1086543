// Dispatches the subcommands of assentctl and writes their output.
#include "programs/assentctl/program.h"

#include <fmt/format.h>
#include <poll.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <filesystem>

#include "base/descriptors.h"
#include "base/failure.h"
#include "libassent/addresses.h"
#include "base/argv.h"
#include "programs/assentctl/backup/backup.h"
#include "programs/assentctl/backup/quarantine.h"
#include "programs/assentctl/backup/restore.h"
#include "programs/assentctl/check/check.h"
#include "programs/assentctl/commands/call.h"
#include "programs/assentctl/commands/commands.h"
#include "programs/assentctl/commands/daemon_access.h"
#include "programs/assentctl/commands/drain.h"
#include "programs/assentctl/commands/ledger.h"
#include "programs/assentctl/commands/report.h"
#include "programs/assentctl/commands/snapshot.h"
#include "programs/assentctl/commands/watch.h"
#include "programs/assentctl/lock/claims.h"
#include "programs/assentctl/machine/commands.h"
#include "programs/assentctl/setup/commands.h"

namespace assent::ctl {

namespace {

// The limit for standard input, because assentd accepts no larger frames.
constexpr size_t kMaxInputBytes = 2u << 20;

bool write_all(int fd, const std::string& text) {
    size_t written = 0;
    while (written < text.size()) {
        ssize_t length = ::write(fd, text.data() + written, text.size() - written);
        if (length > 0) {
            written += static_cast<size_t>(length);
        } else if (length < 0 && errno == EAGAIN) {
            pollfd descriptor{fd, POLLOUT, 0};
            ::poll(&descriptor, 1, -1);
        } else if (length < 0 && errno != EINTR) {
            return false;
        }
    }
    return true;
}

// Prints `out` and `err`, and returns the exit code. If printing fails, exit code 0 becomes 1. This
// does not apply if `is_write` is set, because the exit code must still show that the write took
// effect.
int print_output(int code, const std::string& out, const std::string& err, bool is_write = false) {
    bool print_succeeded = write_all(STDOUT_FILENO, out);
    if (!print_succeeded) {
        write_all(STDERR_FILENO, fmt::format("assentctl: cannot write to standard output: {}\n",
                                             std::strerror(errno)));
    }
    write_all(STDERR_FILENO, err);
    return !print_succeeded && code == 0 && !is_write ? 1 : code;
}

bool should_use_color(const CommandLine& options) {
    if (options.color != ColorMode::automatic) return options.color == ColorMode::always;
    const char* no_color = std::getenv("NO_COLOR");
    const char* terminal = std::getenv("TERM");
    bool is_dumb_terminal = !terminal || std::strcmp(terminal, "dumb") == 0;
    return ::isatty(STDOUT_FILENO) && !is_dumb_terminal && !(no_color && *no_color);
}

// Returns the path of assent-try in this program's directory, which need not be in PATH. If it is
// not there, returns the bare name so that PATH is searched.
std::string find_try_program() {
    std::error_code error;
    const auto sibling =
        std::filesystem::read_symlink("/proc/self/exe", error).replace_filename("assent-try");
    return !error && ::access(sibling.c_str(), X_OK) == 0 ? sibling.string() : "assent-try";
}

// Replaces this process with assent-try. Returns only if that fails.
CommandOutput run_try(const CommandLine& options) {
    std::vector<std::string> arguments{find_try_program(), "--group", options.group, "--isolation",
                                       options.isolation};
    arguments.insert(arguments.end(), {"--nodes", std::to_string(options.nodes)});
    if (options.gateway_port)
        arguments.insert(arguments.end(), {"--gateway", std::to_string(options.gateway_port)});
    if (!options.command.empty()) arguments.push_back("--");
    arguments.insert(arguments.end(), options.command.begin(), options.command.end());
    const std::vector<char*> argv = make_argv(arguments);
    ::execvp(argv[0], argv.data());
    return format_failure(ExitCode::error,
                          fmt::format("cannot run assent-try, which should be installed in the "
                                      "same directory as assentctl: {}",
                                      std::strerror(errno)),
                          options);
}

// The state that all attempts to run the subcommand share.
struct Invocation {
    TimePoint start_time;
    TimePoint deadline;
    const char* libexec_directory;
    // Standard input, once it has been read.
    std::optional<std::variant<std::string, InputError>> input{};

    std::variant<std::string, InputError> read_input() {
        if (!input) input = read_all(STDIN_FILENO, deadline, kMaxInputBytes);
        return *input;
    }
};

CommandOutput dispatch_subcommand(const CommandLine& options, Invocation& invocation) {
    const TimePoint start_time = invocation.start_time, deadline = invocation.deadline;
    const bool is_host_wide =
        options.subcommand == Subcommand::node_drain || options.subcommand == Subcommand::check ||
        options.subcommand == Subcommand::report || options.subcommand == Subcommand::sessions;
    assent::lib::Reactor reactor;
    // Host-wide subcommands connect without naming a group, so that assentd responds even if it has
    // not joined its cluster.
    assent::lib::Client client(reactor,
                               make_client_options(options, is_host_wide ? "" : options.group));
    CommandContext context{[&](pb::Request request) {
                               return client.call(std::move(request), deadline);
                           },
                           should_use_color(options),
                           [&invocation] { return invocation.read_input(); }};
    const TimePoint watch_deadline = options.has_timeout ? deadline : TimePoint::max();
    const auto emit = [](const std::string& text) { return write_all(STDOUT_FILENO, text); };
    switch (options.subcommand) {
        case Subcommand::watch: return run_watch(options, client, watch_deadline, emit);
        case Subcommand::call:
            return options.follows ? run_call_watch(options, context, client, watch_deadline, emit)
                                   : run_subcommand(options, context);
        case Subcommand::machine_log:
        case Subcommand::machine_dump:
        case Subcommand::machine_diff:
        case Subcommand::machine_checkpoint:
        case Subcommand::machine_hold:
        case Subcommand::machine_upgrade:
            return inspection::run_machine_command(options, context, client, deadline, emit);
        case Subcommand::ledger_verify:
        case Subcommand::ledger_dump: {
            TimePoint last_progress_time = start_time;
            return run_ledger(options, emit, [&last_progress_time](uint64_t bytes) {
                if (!::isatty(STDERR_FILENO) ||
                    Clock::now() - last_progress_time < std::chrono::seconds(2))
                    return;
                last_progress_time = Clock::now();
                write_all(STDERR_FILENO, fmt::format("assentctl: {} MiB read\n", bytes >> 20));
            });
        }
        case Subcommand::snapshot_save:
        case Subcommand::snapshot_restore:
        case Subcommand::snapshot_inspect: return run_snapshot(options, client, deadline);
        case Subcommand::bootstrap: return run_bootstrap(options, deadline);
        case Subcommand::backup: return backup::run_backup(options, deadline);
        case Subcommand::restore: return backup::run_restore(options, deadline);
        case Subcommand::quarantine_save:
            return backup::run_quarantine_save(options, deadline, invocation.libexec_directory);
        case Subcommand::claim:
        case Subcommand::lease_grant: return run_claim(options, reactor, client, deadline, emit);
        case Subcommand::lock:
            return run_lock(options, reactor, client, deadline, invocation.libexec_directory);
        case Subcommand::claims: return run_claims(options, context);
        case Subcommand::release: return run_release(options, context);
        case Subcommand::lease_list: return run_lease_list(options, context);
        case Subcommand::lease_renew:
        case Subcommand::lease_end: return run_lease_renew_or_end(options, context);
        case Subcommand::node_drain: return run_drain(options, context, deadline);
        case Subcommand::try_cluster: return run_try(options);
        case Subcommand::report: return run_report(options, context);
        case Subcommand::check:
            // Allow corosync only half of the time limit, so that assentd can still be queried.
            return run_check(options, context,
                             assent::is_path(options.socket)
                                 ? collect_host_facts(options.corosync_conf, options.assent_conf,
                                                      start_time + (deadline - start_time) / 2)
                                 : make_remote_host_facts(options.socket));
        case Subcommand::status:
        case Subcommand::recover_apply: {
            CommandOutput output = run_subcommand(options, context);
            if (options.format == OutputFormat::text && !output.out.empty())
                output.out += describe_other_groups(options, client.requests.groups(), deadline);
            return output;
        }
        default: return run_subcommand(options, context);
    }
}

CommandOutput run_attempt(const CommandLine& options, Invocation& invocation) {
    try {
        return dispatch_subcommand(options, invocation);
    } catch (const Failure& failure) {
        return format_failure(to_exit_code(failure.exit_code()), failure.what(), options);
    }
}

// Returns whether any group can be the subcommand's default. Such a subcommand changes nothing, and
// either points to the other groups or concerns the whole cluster.
bool accepts_any_group(Subcommand subcommand) {
    return subcommand == Subcommand::status || subcommand == Subcommand::check ||
           subcommand == Subcommand::arbiter_key;
}

// The group kv is tried first, so that the usual case needs only one session. If assentd does not
// have that group, it has refused the request, and the attempt has had no effect.
CommandOutput run_in_default_group(CommandLine options, Invocation& invocation) {
    CommandOutput output = run_attempt(options, invocation);
    const std::string& text = options.subcommand == Subcommand::check ? output.out : output.err;
    if (options.has_group || text.find("unknown group 'kv'") == std::string::npos) return output;
    const std::vector<std::string> groups = list_groups(options, invocation.deadline);
    if (groups.front() == options.group ||
        (groups.size() > 1 && !accepts_any_group(options.subcommand)))
        return output;
    options.group = groups.front();
    return run_attempt(options, invocation);
}

}  // namespace

int run_assentctl(int argc, char** argv, const char* libexec_directory) {
    // The time limit of the command starts now.
    TimePoint start_time = Clock::now();
    if (!assent::reserve_standard_streams()) return 1;
    ParseResult parsed = parse_options({argv + 1, argv + argc});
    if (!parsed.should_run) {
        bool is_success = parsed.exit_code == 0;
        return print_output(parsed.exit_code, is_success ? parsed.text : "",
                            is_success ? "" : parsed.text);
    }
    CommandOutput output;
    try {
        const auto timeout = std::chrono::duration_cast<Clock::duration>(
            std::chrono::duration<double>(parsed.options.timeout_s));
        Invocation invocation{start_time, start_time + timeout, libexec_directory};
        output = parsed.options.subcommand == Subcommand::setup
                     ? setup::run_setup(parsed.options)
                     : run_in_default_group(parsed.options, invocation);
    } catch (const Failure& failure) {
        output = format_failure(to_exit_code(failure.exit_code()), failure.what(), parsed.options);
    }
    const Subcommand subcommand = parsed.options.subcommand;
    const bool is_write = subcommand == Subcommand::put || subcommand == Subcommand::del ||
                          subcommand == Subcommand::cas || subcommand == Subcommand::write ||
                          subcommand == Subcommand::txn || output.is_write;
    return print_output(static_cast<int>(output.code), output.out, output.err, is_write);
}

}  // namespace assent::ctl
