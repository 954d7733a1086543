// The points at which fencing numbers jump ahead (rule R19 in doc/internals/protocol.md).
#pragma once

#include <algorithm>
#include <cstdint>

namespace assent {

// The highest number to which an operator can raise the fencing numbers. They
// then still stay below 2^53, so that JSON represents them exactly.
constexpr uint64_t kMaxRequestedFencingNumber = 8'000'000'000'000'000;

// Exceeds the number of entries that a recovery or a restore is expected to lose.
constexpr uint64_t kGapForLostEntries = 100'000'000;

// Returns the time in microseconds for `wall_ms` milliseconds since 1970, up to the year 2191. This
// value grows faster than any ledger, so it exceeds the numbers that a restore has forgotten.
constexpr uint64_t fencing_number_from_time(int64_t wall_ms) {
    return uint64_t(std::clamp<int64_t>(wall_ms, 0, 7'000'000'000'000)) * 1000;
}

// Returns the first fencing number of a new history. `last` is the highest number that has
// survived, and `minimum` comes from the operator or is 0.
//
// If the clock is behind, the result leaves a gap for the entries that may have been lost. A gap in
// every case would move the numbers ahead of the clock, and a second restore would repeat them.
constexpr uint64_t choose_first_fencing_number(uint64_t last, int64_t wall_ms, uint64_t minimum) {
    const uint64_t from_time = fencing_number_from_time(wall_ms);
    return std::max(minimum, from_time > last ? from_time : last + kGapForLostEntries);
}

}  // namespace assent
