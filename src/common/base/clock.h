// Clock functions. All of them are thread-safe.
//
// The protocol measures time with CLOCK_MONOTONIC_RAW, because NTP does not slew that clock. It
// stops while the host is suspended.
#pragma once

#include <cstdint>

namespace assent {

// Returns CLOCK_MONOTONIC_RAW in microseconds.
int64_t raw_now_us();

// Returns CLOCK_MONOTONIC in microseconds.
int64_t monotonic_us();

// Returns CLOCK_BOOTTIME in microseconds. Use it for deadlines that must also expire while the host
// is suspended.
int64_t boot_now_us();

// Returns the wall-clock time in milliseconds since the Unix epoch. It is used for display, for
// status keys and for the initial fencing number. Never use it for a deadline, because it can jump.
int64_t wall_now_ms();
// Returns the same clock in microseconds.
int64_t wall_now_us();

// Returns the CPU time that the calling thread has used, in microseconds.
int64_t thread_cpu_time_us();

}  // namespace assent
