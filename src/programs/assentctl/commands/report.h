// Implements `assentctl report`, which collects status, logs and configuration into one archive for
// troubleshooting.
#pragma once

#include <string>

#include "programs/assentctl/commands/commands.h"

namespace assent::ctl {

// Creates the report. This works even if assentd or corosync is not running, in which case the
// affected files contain the error messages.
CommandOutput run_report(const CommandLine& options, CommandContext& context);

// Returns `text` without comments and without the values of keys that may be secrets. `text` is a
// configuration file or the output of corosync-cmapctl.
std::string redact_secrets(const std::string& text);

}  // namespace assent::ctl
