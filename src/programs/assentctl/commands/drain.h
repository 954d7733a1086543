// Implements `assentctl node drain`, which prepares this node for being stopped.
#pragma once

#include "programs/assentctl/commands/commands.h"

namespace assent::ctl {

// Moves the masters of all groups to other nodes, but only while no group needs this node. Succeeds
// once every group has another master and can still do without this node. The session of `context`
// must not be bound to a group. Prints progress to standard error, and throws like list_groups().
CommandOutput run_drain(const CommandLine& options, CommandContext& context, TimePoint deadline);

}  // namespace assent::ctl
