// The clock against which leases expire. It runs only while the group can accept a renewal.
#pragma once

#include <algorithm>
#include <cstdint>

namespace assent {

// The owner repeatedly allows the clock to run for a short time. The clock therefore also stops if
// the owner hangs or its host is paused. It never runs faster than the monotonic clock from which
// the `raw_us` arguments come, so no lease ends earlier than it would on that clock. The class is
// not thread-safe.
class LeaseClock {
  public:
    // Returns the number of microseconds for which the clock has run.
    int64_t read_us(int64_t raw_us) const {
        return counted_us_ + std::clamp<int64_t>(raw_us - since_us_, 0, run_us_);
    }
    // Lets the clock run for `run_us` from now on, in place of the previous allowance. A value of 0
    // stops the clock. `run_us` must not be negative.
    void run_for(int64_t run_us, int64_t raw_us) {
        counted_us_ = read_us(raw_us);
        since_us_ = raw_us;
        run_us_ = run_us;
    }

  private:
    // The reading at the monotonic time `since_us_`.
    int64_t counted_us_ = 0;
    int64_t since_us_ = 0;
    int64_t run_us_ = 0;
};

}  // namespace assent
