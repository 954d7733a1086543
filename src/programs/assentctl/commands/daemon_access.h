// Access to assentd for the subcommands that act on several groups or outlast a session.
#pragma once

#include <string>
#include <vector>

#include "programs/assentctl/commands/commands.h"

namespace assent::ctl {

// Returns the options of a client for `group`, or for the whole host if `group` is empty.
lib::ClientOptions make_client_options(const CommandLine& options, const std::string& group);

// Sends `request` for `group` once, in a new session, and waits for the reply until `deadline`.
pb::Reply send_once(const CommandLine& options, const std::string& group, pb::Request request,
                    TimePoint deadline);

// Throws Failure with the reply's code as the exit code, unless that code is DONE.
void require_done(const pb::Reply& reply, const std::string& failed_action);

// Returns the daemon's groups. Throws Failure if they are not open by `deadline`.
std::vector<std::string> list_groups(const CommandLine& options, TimePoint deadline);

// Returns the group of -g, or all groups without that option. Throws like list_groups().
std::vector<std::string> select_groups(const CommandLine& options, TimePoint deadline);

// Returns lines that state whether each of `groups` other than the selected one can write, or an
// empty string if there is no other group.
std::string describe_other_groups(const CommandLine& options,
                                  const std::vector<std::string>& groups, TimePoint deadline);

// Runs `bootstrap` for the selected groups.
CommandOutput run_bootstrap(const CommandLine& options, TimePoint deadline);

}  // namespace assent::ctl
