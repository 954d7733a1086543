// Damages the real file of a simulated arbiter.
#pragma once

#include <cstddef>
#include <optional>

#include "random.h"

namespace assent::sim {

// Writes `batches` batches to an arbiter's file, destroys one of its 4 KiB blocks at a power cut,
// and opens the file again. Returns how many batches the arbiter recovers, or nothing if it refuses
// to start.
std::optional<size_t> recover_from_damaged_block(size_t batches, Random& random);

}  // namespace assent::sim
