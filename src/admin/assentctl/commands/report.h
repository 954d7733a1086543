// Implements `assentctl report`, which collects status, logs and configuration into one archive for
// troubleshooting.
#pragma once

#include <string>

namespace assent::ctl {

// Returns `text` without comments and without the values of keys that may be secrets. `text` is a
// configuration file or the output of corosync-cmapctl.
std::string redact_secrets(const std::string& text);

}  // namespace assent::ctl
