// Scripted runs with two nodes and their arbiters, which check rule R21. Unlike the random runs,
// they require progress while the fault lasts, and they can have several groups.
//
//   --aim=one-way-cuts   The seed modulo 64 selects the directions that are cut between the hosts.
//   --aim=split-groups   The link between the nodes flaps or fails while three groups are running.
//   --aim=lossy-node     One node loses 30 % of its packets, and is then switched off.
//   --aim=orderly-stop   Both nodes stop one at a time, and the first one starts alone.
//   --aim=frozen-successor   A handover is requested while the follower is paused.
#pragma once

#include <string>

#include "run.h"

namespace assent::sim {

bool is_two_machine_aim(const std::string& name);
// Uses only the seed, the salt, the aim and `trace` of the options.
RunResult run_two_machines(const RunOptions& options);

}  // namespace assent::sim
