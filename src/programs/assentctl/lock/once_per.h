// Implements `assentctl lock --once-per`, which selects one caller in the cluster for each
// wall-clock interval.
#pragma once

#include "programs/assentctl/commands/commands.h"

namespace assent::ctl {

// Competes for the interval that contains `now_s` (Unix time), using a compare-and-swap on a key
// that records the latest acquired interval. `token` must be unique to the caller, so that a retry
// after an unknown outcome recognizes its own write.
//
// Returns nullopt if the caller won. Otherwise returns the output: exit code 0 and no text if
// another caller won, or an error.
std::optional<CommandOutput> try_acquire_interval(const CommandLine& options,
                                                  CommandContext& context, int64_t now_s,
                                                  uint64_t token);

}  // namespace assent::ctl
