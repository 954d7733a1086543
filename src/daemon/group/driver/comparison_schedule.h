// Decides when the master asks all nodes to compare their applications. A comparison may read the
// whole state, so the pause between two comparisons grows with their duration.
#pragma once

#include <algorithm>
#include <cstdint>

#include "consensus/core/types.h"
#include "daemon/group/driver/typical_duration.h"

namespace assent {

class ComparisonSchedule {
  public:
    static constexpr int64_t kMinPauseUs = 3'000'000;
    // The pause after a comparison is at least this many times its typical duration, so that
    // comparisons run for at most about 1 % of the time.
    static constexpr int64_t kPauseFactor = 100;
    // The interval between two comparisons, unless their duration requires a longer pause.
    static constexpr int64_t kIntervalUs = 60'000'000;
    // An unchanged state is compared for at most about 0.1 % of the time, but at least once an
    // hour.
    static constexpr int64_t kIdlePauseFactor = 1'000;
    static constexpr int64_t kMaxIdleIntervalUs = 3'600'000'000;

    // A comparison becomes due every `entries` entries. A value of 0 disables comparisons.
    explicit ComparisonSchedule(uint64_t entries) : interval_entries_(entries) {}

    bool is_enabled() const { return interval_entries_ != 0; }
    bool is_due(int64_t now_us, Index last) const {
        if (!is_enabled() || now_us < not_before_us_) return false;
        const int64_t interval_us = last == last_compared_index_ ? idle_interval_us_ : kIntervalUs;
        return is_requested_ || last.value >= last_compared_index_.value + interval_entries_ ||
               now_us - last_start_us_ >= interval_us;
    }

    // Makes a comparison due after the current pause, because a store may have been replaced.
    void request() { is_requested_ = true; }
    void record_start(int64_t now_us, Index index) {
        is_requested_ = false;
        last_compared_index_ = index;
        last_start_us_ = now_us;
        not_before_us_ = std::max(not_before_us_, now_us + kMinPauseUs);
    }
    // Records how long this node took to compute its own digest.
    void record_duration(int64_t now_us, int64_t duration_us) {
        duration_.record(duration_us);
        const int64_t typical_us = duration_.estimate_us();
        not_before_us_ = std::max(not_before_us_, now_us + kPauseFactor * typical_us);
        idle_interval_us_ =
            std::clamp(kIdlePauseFactor * typical_us, kIntervalUs, kMaxIdleIntervalUs);
    }

  private:
    const uint64_t interval_entries_;
    bool is_requested_ = true;
    Index last_compared_index_;
    TypicalDuration duration_;
    int64_t last_start_us_ = 0;
    int64_t not_before_us_ = 0;
    int64_t idle_interval_us_ = kIntervalUs;
};

}  // namespace assent
