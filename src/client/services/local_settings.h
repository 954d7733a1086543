// Lets a program obtain its settings from the local assentd and from assent.conf. The functions
// block, and are thread-safe.
#pragma once

#include <functional>
#include <string>

#include "common/base/failure.h"
#include "common/settings/syntax.h"
#include "proto/settings.pb.h"

namespace assent::lib {

// Returns the settings that assentd reveals to this process. Waits for up to a second.
Result<pb::LocalSettings> fetch_local_settings(const std::string& socket);

// Returns the cluster's settings for the programs, together with this host's own in `file`. Retries
// until assentd responds, and passes each new reason for the delay to `report_delay`.
Section wait_for_program_settings(const Section& file, const std::string& socket,
                                  const std::function<void(const std::string&)>& report_delay);

}  // namespace assent::lib
