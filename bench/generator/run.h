// Runs a complete benchmark: connects, preloads the keys, warms up, measures and prints the report.
#pragma once

#include <string>
#include <vector>

#include "target.h"

namespace assent::bench {

// Runs the benchmark and returns the exit code. `arguments` must not include the program name.
int run(const std::vector<std::string>& arguments, const MakeTarget& make_target);

}  // namespace assent::bench
