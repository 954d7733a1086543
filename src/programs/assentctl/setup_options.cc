#include "programs/assentctl/setup_options.h"

#include <CLI/CLI.hpp>

#include "programs/assentctl/options.h"

namespace assent::ctl {
namespace {

CLI::App* add_setup_action(CLI::App& parent, CommandLine& options, SetupAction action,
                           const char* name, const char* help) {
    return parent.add_subcommand(name, help)->fallthrough()->callback([&options, action] {
        options.subcommand = Subcommand::setup;
        options.setup.action = action;
    });
}

void add_yes_flag(CLI::App* sub, CommandLine& options) {
    sub->add_flag("-y,--yes", options.yes, "do not ask for confirmation");
}

void add_required_word(CLI::App* sub, const char* name, std::string& value, const char* help) {
    sub->add_option(name, value, help)->required()->type_name("");
}

void add_node_options(CLI::App* sub, CommandLine& options) {
    sub->add_option("--name", options.setup.node_name, "this node's name (default: the host name)")
        ->type_name("NAME");
    sub->add_option("--address", options.setup.addresses,
                    "this node's address; repeat it for each further link of corosync")
        ->allow_extra_args(false)
        ->type_name("ADDRESS");
    sub->add_option("--keep", options.setup.kept_files,
                    "keep this host's version of a file, such as its certificate; repeatable")
        ->allow_extra_args(false)
        ->type_name("FILE");
    add_yes_flag(sub, options);
}

void add_node_actions(CLI::App& cluster, CommandLine& options) {
    SetupOptions& setup = options.setup;
    CLI::App* sub = add_setup_action(cluster, options, SetupAction::create, "create",
                                     "set up and start the first node of a cluster");
    sub->add_option("CLUSTER", setup.name, "the name of a new corosync cluster (default: assent)")
        ->type_name("");
    CLI::Option* etcd =
        sub->add_flag("--etcd", setup.with_etcd, "create the group etcd, and start assent-etcd");
    sub->add_option("--from", setup.backup,
                    "take the settings from a backup, which you then restore")
        ->excludes(etcd)
        ->type_name("FILE");
    add_node_options(sub, options);

    sub = add_setup_action(cluster, options, SetupAction::token, "token",
                           "print a secret token with which one host can join");
    sub->add_option("--ttl", setup.token_ttl_s, "the time until the token expires")
        ->check(CLI::Range(0.001, 86400.0).description(""))
        ->capture_default_str()
        ->type_name("SECONDS");

    sub = add_setup_action(cluster, options, SetupAction::join, "join",
                           "make this host a node of a cluster");
    add_required_word(sub, "TOKEN", setup.token,
                      "the output of 'assentctl cluster token', or \"-\" for standard input");
    sub->add_flag("--replace", setup.replaces_node, "take the place of a lost node");
    sub->add_flag("--force", options.force,
                  "join although a node is offline or a group cannot write");
    add_node_options(sub, options);

    sub = add_setup_action(cluster, options, SetupAction::remove_nodes, "remove",
                           "remove another node from the cluster");
    sub->add_option("NODE", setup.arguments, "the node's name or ID")->required()->type_name("");
    sub->add_flag("--force", options.force, "remove lost nodes although a group cannot write");
    add_yes_flag(sub, options);

    add_setup_action(cluster, options, SetupAction::agent, "agent",
                     "apply the changes of other nodes; assent-agent.service runs this");
}

void add_group_actions(CLI::App& group, CommandLine& options) {
    CLI::App* sub = add_setup_action(group, options, SetupAction::add_group, "add",
                                     "create a group on all nodes");
    add_required_word(sub, "NAME", options.setup.name, "the group's name");
    sub->add_option("SETTING", options.setup.arguments,
                    "a key of assent.conf(5), such as application=attached or user=NAME")
        ->type_name("");
    sub->add_flag("--force", options.force, "create the group although a node is offline");

    sub = add_setup_action(group, options, SetupAction::remove_group, "remove",
                           "stop a group on all nodes, and set its data aside");
    add_required_word(sub, "NAME", options.setup.name, "the group's name");
    sub->add_flag("--force", options.force, "continue although this node may be cut off");
    add_yes_flag(sub, options);
}

void add_arbiter_actions(CLI::App& arbiter, CommandLine& options) {
    CLI::App* sub =
        add_setup_action(arbiter, options, SetupAction::add_arbiter, "add",
                         "give the cluster's key to an arbiter, and use it on all nodes");
    add_required_word(sub, "HOST", options.setup.name,
                      "the arbiter's address, with an optional port");
    add_required_word(sub, "TOKEN", options.setup.token,
                      "the output of 'assent-arbiterctl token', or \"-\" for standard input");
    sub->add_option("--replace", options.setup.replaced_arbiter, "stop using this arbiter")
        ->type_name("HOST");
    sub->add_flag("--force", options.force, "continue although corosync has its own tie-breaker");

    sub = add_setup_action(arbiter, options, SetupAction::remove_arbiter, "remove",
                           "stop using an arbiter on all nodes");
    add_required_word(sub, "HOST", options.setup.name, "the address that 'assentctl status' shows");
    add_yes_flag(sub, options);
}

}  // namespace

void add_setup_commands(CLI::App& app, CLI::App& arbiter, CommandLine& options) {
    const auto add_parent = [&app](const char* name, const char* help) -> CLI::App& {
        return *app.add_subcommand(name, help)->fallthrough()->require_subcommand(1);
    };
    add_node_actions(add_parent("cluster", "create a cluster, and add, replace or remove nodes"),
                     options);
    add_group_actions(add_parent("group", "add or remove a group"), options);
    add_arbiter_actions(arbiter, options);
}

}  // namespace assent::ctl
