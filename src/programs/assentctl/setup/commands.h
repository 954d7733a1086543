// The subcommands of `cluster`, `group` and `arbiter` that change the configuration. They need
// root, and can be repeated after an interruption. See SETTING UP A CLUSTER in assentctl(8).
#pragma once

#include <string>

#include "programs/assentctl/output/output.h"
#include "programs/assentctl/setup/connection.h"

namespace assent::ctl::setup {

struct SetupOptions {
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

struct CommandLine {
    admin::Session session;
    bool force = false, yes = false;
    SetupOptions setup;
};

// Returns the time limit for each step of a command.
Seconds step_timeout(const CommandLine& options);

// Each of these functions returns the text for standard output, or throws Failure.
std::string create_cluster(const CommandLine& options);
std::string join_cluster(const CommandLine& options, const Token& token);
std::string remove_nodes(const CommandLine& options);
std::string add_arbiter(const CommandLine& options, const Token& token);
std::string remove_arbiter(const CommandLine& options);

}  // namespace assent::ctl::setup
