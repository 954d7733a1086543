// Implements `assentctl machine`, which inspects and upgrades a state machine without its code.
#pragma once

#include "programs/assentctl/commands/commands.h"

namespace assent::ctl::inspection {

// Runs the selected subcommand. `emit` prints the lines of `machine log` immediately, and returns
// false with errno set if that fails. Throws Failure.
CommandOutput run_machine_command(const CommandLine& options, CommandContext& context,
                                  lib::Client& client, TimePoint deadline,
                                  const std::function<bool(const std::string&)>& emit);

// Returns the lines that describe the write `data` at `index`. They are empty for a write that only
// advances the time.
std::string format_machine_write(uint64_t index, std::string_view data, const CommandLine& options);

}  // namespace assent::ctl::inspection
