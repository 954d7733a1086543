// Formats the documents of src/common/status as human-readable text. An unknown value is shown as
// "-".
#pragma once

#include <string>

#include "common/base/exit_code.h"
#include "common/status/status.h"

namespace assent::ctl {

// Formats the output of `status -g`. The summary ("can write: yes") comes first, and the details
// follow.
std::string format_status(const status::Status& status, bool use_color);
// Returns `done` if this node can write, and otherwise `no_majority`, `no_master` or `error`.
ExitCode status_to_exit_code(const status::Status& status);

// Returns what is wrong with an arbiter, or an empty string. The text is not escaped.
std::string describe_arbiter_problem(const status::Arbiter& arbiter);
// Formats the reply to a SessionsRequest.
std::string format_sessions(const status::Sessions& sessions);
// Formats the part of a status that describes the ledger.
std::string format_ledger_status(const status::Status& status);

}  // namespace assent::ctl
