// The clocks of the protocol (R8). CLOCK_MONOTONIC_RAW is not slewed by NTP, and stands still in a suspend;
// CLOCK_BOOTTIME less CLOCK_MONOTONIC is the time spent in one.
#pragma once

#include <cstdint>

namespace assent {

// CLOCK_MONOTONIC_RAW in microseconds. Any thread.
int64_t raw_now_us();

// The time spent in suspend, in microseconds; with the above it is to be read first. Any thread.
int64_t suspended_us();

// CLOCK_BOOTTIME in microseconds, for a promise that runs out during a suspend, too. Any thread.
int64_t boot_now_us();

// The wall clock in milliseconds since 1970: for people, status keys and the first fencing number, never for a deadline. Any thread.
int64_t wall_now_ms();

// Returns the CPU time that the calling thread has used, in microseconds.
int64_t thread_cpu_time_us();

}  // namespace assent
