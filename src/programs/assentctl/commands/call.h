// Implements `assentctl call`, which lists, calls or watches the methods of a state machine.
#pragma once

#include "calls/requests.h"
#include "programs/assentctl/commands/commands.h"

namespace assent::ctl {

// Returns the description of the group's state machine, or the reason why there is none. These
// functions throw Failure if no random client ID can be generated.
std::variant<calls::Description, calls::Outcome> fetch_description(const CommandLine& options,
                                                                   CommandContext& context);

// Calls `options.method`, or lists the methods if it is not set.
CommandOutput run_call(const CommandLine& options, CommandContext& context);

// Prints each result of the query `options.method` through `emit`, until `deadline` passes,
// CommandLine::limit is reached, or `emit` returns false.
CommandOutput run_call_watch(const CommandLine& options, CommandContext& context,
                             lib::Client& client, TimePoint deadline,
                             const std::function<bool(const std::string&)>& emit);

}  // namespace assent::ctl
