// The command line of the subcommands that set up a cluster.
#pragma once

#include <string>
#include <vector>

namespace CLI {
class App;
}

namespace assent::ctl {

struct CommandLine;

enum class SetupAction {
    create,
    token,
    join,
    remove_nodes,
    agent,
    add_group,
    remove_group,
    add_arbiter,
    remove_arbiter
};

struct SetupOptions {
    SetupAction action = SetupAction::token;
    // The name of the cluster or the group, or the address of the arbiter.
    std::string name;
    // The nodes to remove, or the settings of a new group as KEY=VALUE.
    std::vector<std::string> arguments;
    // This node's name and its address on each link. They are empty unless they were given.
    std::string node_name;
    std::vector<std::string> addresses;
    // A token, or "-" for standard input.
    std::string token;
    double token_ttl_s = 3600;
    bool with_etcd = false;
    bool replaces_node = false;
    std::string replaced_arbiter;
    // The file of `cluster create --from`.
    std::string backup;
    // The local files that the cluster's files do not replace.
    std::vector<std::string> kept_files;
};

// Adds `cluster` and `group` to `app`, and further subcommands to `arbiter`. The parser stores its
// results in `options`, which must outlive it.
void add_setup_commands(CLI::App& app, CLI::App& arbiter, CommandLine& options);

}  // namespace assent::ctl
