// Lets a test kit start from the state of a production cluster.
#pragma once

#include <string>

#include "machine/runtime/state_machine.h"

namespace assent::machine {

// Implements assent_machine_load_backup(). `group` may be empty. Throws FatalError.
void load_backup(const std::string& path, const std::string& group, StateMachine& machine);

}  // namespace assent::machine
