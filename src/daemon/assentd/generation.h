// Sets aside the data of a removed group, also on a node that learns of the removal only after the
// name has been used again. The file GROUP.generation in the state directory records the
// pb::GroupGeneration to which the group's directory belongs.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "consensus/ledger/env.h"

namespace assent {

// If the recorded generation is lower than `generation`, renames the group's directory and then
// records `generation`. The group must be closed. Blocks, and throws Failure on error, after which
// the call can be repeated. A directory that is created while the generation is unknown belongs to
// the generation of the next call that has one. The lack of a record never sets data aside.
void advance_generation(ledger::Env& env, const std::string& group_directory,
                        std::optional<uint32_t> generation);

}  // namespace assent
