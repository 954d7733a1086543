// The rule by which fencing numbers survive a restore. A number follows the master's wall clock,
// which has passed all numbers that the restore has forgotten, and it always exceeds the previous
// number, even if the clock is behind.
#pragma once

#include <algorithm>
#include <cstdint>

namespace assent {

// Returns the lowest fencing number that may be issued at `wall_ms` milliseconds since 1970. The
// time is capped at the year 2191, so that fencing numbers stay below 2^53 and can be represented
// exactly in JSON.
constexpr uint64_t fencing_number_from_time(uint64_t wall_ms) {
    constexpr uint64_t kMaxWallMs = 7'000'000'000'000;
    return std::min(wall_ms, kMaxWallMs) * 1000;
}

}  // namespace assent
