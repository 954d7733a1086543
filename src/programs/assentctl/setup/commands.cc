#include "programs/assentctl/setup/commands.h"

#include <fmt/format.h>
#include <poll.h>
#include <unistd.h>

#include <nlohmann/json.hpp>

#include "programs/assentctl/setup/agent.h"
#include "programs/assentctl/setup/group_commands.h"
#include "programs/assentctl/setup/local_daemon.h"

namespace assent::ctl::setup {
namespace {

constexpr size_t kMaxTokenBytes = 1024;

// Reads only one line, so that a token can be pasted into a terminal.
Token read_token(const CommandLine& options) {
    if (options.setup.token != "-") return parse_token(options.setup.token);
    if (::isatty(STDIN_FILENO)) std::fputs("Token: ", stderr);
    const Deadline deadline = deadline_after(step_timeout(options));
    std::string line;
    for (char c = 0; c != '\n' && line.size() < kMaxTokenBytes; line += c) {
        if (!wait_for_descriptor(STDIN_FILENO, POLLIN, deadline))
            fail("no token has arrived on standard input", ExitCode::timed_out);
        if (::read(STDIN_FILENO, &c, 1) != 1) break;
    }
    return parse_token(line);
}

std::string create_token(const CommandLine& options) {
    std::string token = issue_token(Seconds(options.setup.token_ttl_s));
    if (::isatty(STDOUT_FILENO))
        print_progress(
            fmt::format("Within {:g} seconds, run 'assentctl cluster join TOKEN' on one "
                        "new node with this secret token:",
                        options.setup.token_ttl_s));
    return token;
}

std::string run_action(const CommandLine& options) {
    if (options.socket != CommandLine().socket)
        fail(
            "this command can use only the default socket, because it configures this host's "
            "services. Omit --socket",
            ExitCode::unreachable);
    if (::geteuid() != 0)
        fail("this command changes files in /etc. Run it as root", ExitCode::not_permitted);
    switch (options.setup.action) {
        case SetupAction::create: return create_cluster(options);
        case SetupAction::token: return create_token(options);
        case SetupAction::join: return join_cluster(options, read_token(options));
        case SetupAction::remove_nodes: return remove_nodes(options);
        case SetupAction::add_group: return add_group(options);
        case SetupAction::remove_group: return remove_group(options);
        case SetupAction::add_arbiter: return add_arbiter(options, read_token(options));
        case SetupAction::remove_arbiter: return remove_arbiter(options);
        case SetupAction::agent: break;
    }
    run_agent();
}

}  // namespace

Seconds step_timeout(const CommandLine& options) {
    return Seconds(options.has_timeout ? options.timeout_s : 120);
}

CommandOutput run_setup(const CommandLine& options) try {
    std::string text = run_action(options);
    if (options.setup.action != SetupAction::token) wait_until_settled();
    if (options.format == OutputFormat::json)
        text =
            dump_json({{"schema", 1},
                       {options.setup.action == SetupAction::token ? "token" : "message", text}});
    return {ExitCode::done, text + "\n", ""};
} catch (const Failure& failure) {
    // The advice that format_failure() adds concerns requests to one group.
    return {to_exit_code(failure.exit_code()), "",
            fmt::format("assentctl: {}\n", escape_text(failure.what()))};
}

}  // namespace assent::ctl::setup
