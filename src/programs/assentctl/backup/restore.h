// Implements `assentctl restore`. assentd is responsible for its safety (rule R22 in
// doc/internals/protocol.md). This side checks the preconditions of all groups, asks the operator,
// saves the data that will be replaced, and sends the snapshots.
#pragma once

#include "programs/assentctl/commands/commands.h"

namespace assent::ctl::backup {

// Unless --timeout was given, `deadline` is ignored, and a step fails after a minute without
// progress. Prints progress to standard error. Throws Failure on errors.
CommandOutput run_restore(const CommandLine& options, TimePoint deadline);

}  // namespace assent::ctl::backup
