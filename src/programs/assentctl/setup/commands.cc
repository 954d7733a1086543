#include "programs/assentctl/setup/commands.h"

#include <fmt/format.h>
#include <poll.h>
#include <unistd.h>

#include <nlohmann/json.hpp>

#include "programs/assentctl/setup/agent.h"
#include "programs/assentctl/setup/group_commands.h"
#include "programs/assentctl/setup/local_daemon.h"
#include "programs/assentctl/table.h"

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

struct SetupCommand : Command {
    using Declare = void (*)(Arguments&, CommandLine&);
    using Action = std::string (*)(const CommandLine&);
    SetupCommand(Declare declare, Action action) : declare_options(declare), run_action(action) {}
    const Declare declare_options;
    const Action run_action;
    CommandLine options;

    void declare(Arguments& arguments) override { declare_options(arguments, options); }
    Output run(Context& context) override try {
        options.session = context.session;
        if (context.session.address != admin::kDefaultAddress)
            fail(
                "this command can use only the default socket, because it configures this host's "
                "services. Omit --socket",
                ExitCode::unreachable);
        if (::geteuid() != 0)
            fail("this command changes files in /etc. Run it as root", ExitCode::not_permitted);
        const std::string text = run_action(options);
        if (run_action == create_token) return {text + "\n", {{"token", text}}};
        wait_until_settled();
        return {text + "\n", {{"message", text}}};
    } catch (const Failure& failure) {
        // The usual advice concerns requests to one group.
        return make_plain_error(to_exit_code(failure.exit_code()), failure.what());
    }
};

void add_yes_flag(Arguments& arguments, CommandLine& options) {
    arguments.add_flag("-y,--yes", options.yes, "do not ask for confirmation");
}

void add_node_options(Arguments& arguments, CommandLine& options) {
    arguments.add_text("--name NAME", options.setup.node_name,
                       "this node's name (default: the host name)");
    arguments.add_list("--address ADDRESS", options.setup.addresses,
                       "this node's address; repeat it for each further link of corosync");
    arguments.add_list("--keep FILE", options.setup.kept_files,
                       "keep this host's version of a file, such as its certificate; repeatable");
    add_yes_flag(arguments, options);
}

}  // namespace

Seconds step_timeout(const CommandLine& options) {
    return options.session.timeout_or(Seconds(120));
}

}  // namespace assent::ctl::setup

namespace assent::ctl {

using setup::CommandLine, setup::SetupCommand;

std::unique_ptr<Command> make_cluster_create() {
    const auto declare = [](Arguments& arguments, CommandLine& options) {
        arguments.add_text("[CLUSTER]", options.setup.name,
                           "the name of a new corosync cluster (default: assent)");
        arguments.add_flag("--etcd", options.setup.with_etcd,
                           "create the group etcd, and start assent-etcd");
        arguments
            .add_text("--from FILE", options.setup.backup,
                      "take the settings from a backup, which you then restore")
            .excludes("--etcd");
        setup::add_node_options(arguments, options);
    };
    return std::make_unique<SetupCommand>(declare, setup::create_cluster);
}

std::unique_ptr<Command> make_cluster_token() {
    const auto declare = [](Arguments& arguments, CommandLine& options) {
        arguments.add_seconds("--ttl SECONDS", options.setup.token_ttl_s,
                              "the time until the token expires", 0.001, 86400);
    };
    return std::make_unique<SetupCommand>(declare, setup::create_token);
}

std::unique_ptr<Command> make_cluster_join() {
    const auto declare = [](Arguments& arguments, CommandLine& options) {
        arguments.add_text("TOKEN", options.setup.token,
                           "the output of 'assentctl cluster token', or \"-\" for standard input");
        arguments.add_flag("--replace", options.setup.replaces_node,
                           "take the place of a lost node");
        arguments.add_flag("--force", options.force,
                           "join although a node is offline or a group cannot write");
        setup::add_node_options(arguments, options);
    };
    return std::make_unique<SetupCommand>(declare, [](const CommandLine& options) {
        return setup::join_cluster(options, setup::read_token(options));
    });
}

std::unique_ptr<Command> make_cluster_remove() {
    const auto declare = [](Arguments& arguments, CommandLine& options) {
        arguments.add_list("NODE", options.setup.arguments, "the node's name or ID");
        arguments.add_flag("--force", options.force,
                           "remove lost nodes although a group cannot write");
        setup::add_yes_flag(arguments, options);
    };
    return std::make_unique<SetupCommand>(declare, setup::remove_nodes);
}

std::unique_ptr<Command> make_cluster_agent() {
    const auto declare = [](Arguments&, CommandLine&) {};
    return std::make_unique<SetupCommand>(declare, [](const CommandLine&) -> std::string {
        setup::run_agent();
    });
}

std::unique_ptr<Command> make_group_add() {
    const auto declare = [](Arguments& arguments, CommandLine& options) {
        arguments.add_text("NAME", options.setup.name, "the group's name");
        arguments.add_list("[SETTING]", options.setup.arguments,
                           "a key of assent.conf(5), such as application=attached or user=NAME");
        arguments.add_flag("--force", options.force, "create the group although a node is offline");
    };
    return std::make_unique<SetupCommand>(declare, setup::add_group);
}

std::unique_ptr<Command> make_group_remove() {
    const auto declare = [](Arguments& arguments, CommandLine& options) {
        arguments.add_text("NAME", options.setup.name, "the group's name");
        arguments.add_flag("--force", options.force, "continue although this node may be cut off");
        setup::add_yes_flag(arguments, options);
    };
    return std::make_unique<SetupCommand>(declare, setup::remove_group);
}

std::unique_ptr<Command> make_arbiter_add() {
    const auto declare = [](Arguments& arguments, CommandLine& options) {
        arguments.add_text("HOST", options.setup.name,
                           "the arbiter's address, with an optional port");
        arguments.add_text("TOKEN", options.setup.token,
                           "the output of 'assent-arbiterctl token', or \"-\" for standard input");
        arguments.add_text("--replace HOST", options.setup.replaced_arbiter,
                           "stop using this arbiter");
        arguments.add_flag("--force", options.force,
                           "continue although corosync has its own tie-breaker");
    };
    return std::make_unique<SetupCommand>(declare, [](const CommandLine& options) {
        return setup::add_arbiter(options, setup::read_token(options));
    });
}

std::unique_ptr<Command> make_arbiter_remove() {
    const auto declare = [](Arguments& arguments, CommandLine& options) {
        arguments.add_text("HOST", options.setup.name, "the address that 'assentctl status' shows");
        setup::add_yes_flag(arguments, options);
    };
    return std::make_unique<SetupCommand>(declare, setup::remove_arbiter);
}

}  // namespace assent::ctl
