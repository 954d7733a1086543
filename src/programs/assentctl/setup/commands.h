// The subcommands of `cluster`, `group` and `arbiter` that change the configuration. They need
// root, and can be repeated after an interruption. See SETTING UP A CLUSTER in assentctl(8).
#pragma once

#include <string>

#include "programs/assentctl/options.h"
#include "programs/assentctl/output/output.h"
#include "programs/assentctl/setup/connection.h"

namespace assent::ctl::setup {

// Runs the subcommand that `options.setup.action` selects. Prints progress to standard error.
CommandOutput run_setup(const CommandLine& options);

// Returns the time limit for each step of a command.
Seconds step_timeout(const CommandLine& options);

// Each of these functions returns the text for standard output, or throws Failure.
std::string create_cluster(const CommandLine& options);
std::string join_cluster(const CommandLine& options, const Token& token);
std::string remove_nodes(const CommandLine& options);
std::string add_arbiter(const CommandLine& options, const Token& token);
std::string remove_arbiter(const CommandLine& options);

}  // namespace assent::ctl::setup
