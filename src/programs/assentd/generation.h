// Sets aside the data of a removed group, also on a node that learns of the removal only after the
// name has been used again. The file GROUP.generation in the state directory records the value of
// the setting `generation` to which the group's directory belongs.
#pragma once

#include <cstdint>
#include <string>

#include "ledger/env.h"

namespace assent {

// If the recorded generation is lower than `generation`, renames the group's directory and then
// records `generation`. The group must be closed. Blocks, and throws Failure on error, after which
// the call can be repeated.
void advance_generation(ledger::Env& env, const std::string& group_directory, uint32_t generation);

}  // namespace assent
