// Implements `assentctl machine`, which inspects and upgrades a state machine without its code.
#pragma once

#include <string>

#include "proto/client.pb.h"
#include "proto/machine.pb.h"

namespace assent::ctl::inspection {

// Returns the lines that describe a write. They are empty for a write that only advances the time.
std::string format_machine_write(const pb::WatchedWrite& entry, const pb::MachineOutcomes& outcomes,
                                 bool is_json);

}  // namespace assent::ctl::inspection
