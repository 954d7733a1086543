// The monotonic clock by which the administrative programs limit their operations.
#pragma once

#include <chrono>

namespace assent::admin {

using Clock = std::chrono::steady_clock;
using TimePoint = Clock::time_point;
using Seconds = std::chrono::duration<double>;

inline TimePoint deadline_after(Seconds timeout) {
    return Clock::now() + std::chrono::duration_cast<Clock::duration>(timeout);
}

}  // namespace assent::admin
