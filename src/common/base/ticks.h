// Aligns periodic timers to multiples of their period, so that they share one wakeup.
#pragma once

#include <cstdint>

#include "common/base/clock.h"

namespace assent {

// Returns the first multiple of `period_us` after `now_us`, which is at most one period away.
constexpr int64_t next_tick_us(int64_t now_us, int64_t period_us) {
    return (now_us / period_us + 1) * period_us;
}

// Returns the time until the next tick of raw_now_us(). An imminent tick counts as past, because
// timers use a clock that NTP may speed up, and would then fire twice for one tick.
inline int64_t until_next_tick_us(int64_t period_us) {
    const int64_t now_us = raw_now_us();
    return next_tick_us(now_us + period_us / 1000, period_us) - now_us;
}

}  // namespace assent
