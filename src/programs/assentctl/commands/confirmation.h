// Asks the operator before a command destroys or replaces data.
#pragma once

#include <string>

namespace assent::ctl {

// Prints `consequences`, which are complete sentences, to standard error. Returns if
// `is_confirmed` (the option --yes) is set or the operator enters "yes" on the controlling
// terminal, so standard input remains free for data. Otherwise throws Failure with the exit code
// `usage` if there is no terminal, or `cancelled`.
void require_confirmation(const std::string& consequences, bool is_confirmed);

}  // namespace assent::ctl
