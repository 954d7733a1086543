#include "common/base/clock.h"

#include <algorithm>
#include <ctime>

namespace assent {

namespace {

int64_t read_us(clockid_t id) {
    timespec now{};
    clock_gettime(id, &now);
    return int64_t(now.tv_sec) * 1'000'000 + now.tv_nsec / 1000;
}

}  // namespace

// NTP slews CLOCK_MONOTONIC and CLOCK_BOOTTIME equally, so their difference is the time spent in
// suspend. The two clocks cannot be read atomically, so CLOCK_BOOTTIME is read between two readings
// of CLOCK_MONOTONIC. The gap between those readings bounds the error. The most precise of several
// attempts is used.
int64_t suspended_us() {
    constexpr int kMaxAttempts = 8;
    constexpr int64_t kAcceptableErrorUs = 20;
    int64_t best_estimate_us = 0;
    int64_t best_error_us = INT64_MAX;
    for (int attempt = 0; attempt < kMaxAttempts && best_error_us > kAcceptableErrorUs; ++attempt) {
        int64_t monotonic_before_us = read_us(CLOCK_MONOTONIC);
        int64_t boottime_us = read_us(CLOCK_BOOTTIME);
        int64_t monotonic_after_us = read_us(CLOCK_MONOTONIC);
        if (monotonic_after_us - monotonic_before_us >= best_error_us) continue;
        best_error_us = monotonic_after_us - monotonic_before_us;
        best_estimate_us = boottime_us - monotonic_after_us;
    }
    return std::max<int64_t>(0, best_estimate_us);
}

int64_t raw_now_us() { return read_us(CLOCK_MONOTONIC_RAW); }

int64_t boot_now_us() { return read_us(CLOCK_BOOTTIME); }

int64_t wall_now_ms() { return read_us(CLOCK_REALTIME) / 1000; }
int64_t wall_now_us() { return read_us(CLOCK_REALTIME); }

int64_t thread_cpu_time_us() { return read_us(CLOCK_THREAD_CPUTIME_ID); }

}  // namespace assent
