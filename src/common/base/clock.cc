#include "common/base/clock.h"

#include <ctime>

namespace assent {

namespace {

int64_t read_us(clockid_t id) {
    timespec now{};
    clock_gettime(id, &now);
    return int64_t(now.tv_sec) * 1'000'000 + now.tv_nsec / 1000;
}

}  // namespace

int64_t raw_now_us() { return read_us(CLOCK_MONOTONIC_RAW); }

int64_t monotonic_us() { return read_us(CLOCK_MONOTONIC); }

int64_t boot_now_us() { return read_us(CLOCK_BOOTTIME); }

int64_t wall_now_ms() { return read_us(CLOCK_REALTIME) / 1000; }
int64_t wall_now_us() { return read_us(CLOCK_REALTIME); }

int64_t thread_cpu_time_us() { return read_us(CLOCK_THREAD_CPUTIME_ID); }

}  // namespace assent
