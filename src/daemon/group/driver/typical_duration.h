// Estimates how long a recurring job takes, as the shorter of its last two durations. A single
// duration may include a fault or a pause of the process, and a schedule that waits for a multiple
// of it would suspend the job for much longer.
#pragma once

#include <algorithm>
#include <cstdint>
#include <utility>

namespace assent {

class TypicalDuration {
  public:
    void record(int64_t duration_us) { previous_us_ = std::exchange(last_us_, duration_us); }
    // Returns 0 until two durations have been recorded.
    int64_t estimate_us() const { return std::min(previous_us_, last_us_); }

  private:
    int64_t previous_us_ = 0;
    int64_t last_us_ = 0;
};

}  // namespace assent
