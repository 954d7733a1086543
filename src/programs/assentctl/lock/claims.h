// Implements the subcommands claim, lock, claims, release and lease.
#pragma once

#include "programs/assentctl/commands/commands.h"

namespace assent::ctl {

// Runs `claim` and `lease grant`. `emit` prints text immediately, and returns false on failure.
// This function may fork, so call it before the client opens a session or starts a thread.
CommandOutput run_claim(const CommandLine& options, lib::Reactor& reactor, lib::Client& client,
                        TimePoint deadline, const std::function<bool(const std::string&)>& emit);
// Runs `lock`. `guard_directory` is the configured installation directory of claim-guard. This
// function forks, so call it before the client opens a session or starts a thread.
CommandOutput run_lock(const CommandLine& options, lib::Reactor& reactor, lib::Client& client,
                       TimePoint deadline, const std::string& guard_directory);

// Runs `claims`, which lists the held claims and their waiters.
CommandOutput run_claims(const CommandLine& options, CommandContext& context);
// Runs `release`. Without --force, it releases a claim only if this node holds it with a host or
// boot lease.
CommandOutput run_release(const CommandLine& options, CommandContext& context);
CommandOutput run_lease_list(const CommandLine& options, CommandContext& context);
// Runs `lease renew` and `lease end`.
CommandOutput run_lease_renew_or_end(const CommandLine& options, CommandContext& context);

}  // namespace assent::ctl
