// Provides the time and the random numbers that the core uses during a step. Both are inputs from
// the caller, so a replica that is given the same events always produces the same updates.
#pragma once

#include <algorithm>
#include <random>

#include "consensus/core/types.h"

namespace assent::core {

class Context {
  public:
    explicit Context(uint64_t random_seed) : random_(random_seed) {}

    // Sets the clocks for the step that is about to run. The monotonic time never decreases.
    void begin_step(int64_t now_us, int64_t wall_ms) {
        now_us_ = std::max(now_us_, now_us);
        wall_ms_ = wall_ms;
    }
    // Records that the start event has been handled.
    void mark_started() { is_started_ = true; }

    // Returns whether the start event has been handled. No timer runs before that.
    bool is_started() const { return is_started_; }
    // Returns the monotonic time of the current step, which all timers use.
    int64_t now_us() const { return now_us_; }
    // Returns the time that has passed since the monotonic time `since_us`.
    int64_t elapsed_us(int64_t since_us) const { return now_us_ - since_us; }
    // Returns the next multiple of `period_us`, which is at most one period away. Periodic timers
    // use it, so that all groups of a process wake up together and share their packets.
    int64_t next_tick_us(int64_t period_us) const { return (now_us() / period_us + 1) * period_us; }
    // Returns the wall clock in milliseconds since 1970, or 0 if the caller did not provide it.
    int64_t wall_ms() const { return wall_ms_; }

    // Returns 64 random bits.
    uint64_t draw_random() { return random_(); }
    // Returns a random duration in the range [0, limit_us). `limit_us` must be positive.
    int64_t draw_delay_us(int64_t limit_us) { return int64_t(random_() % uint64_t(limit_us)); }

  private:
    // The monotonic time of the current step.
    int64_t now_us_ = 0;
    // The wall clock of the current step. No protocol decision depends on it.
    int64_t wall_ms_ = 0;
    // Whether the start event has been handled.
    bool is_started_ = false;
    // The source of election delays and of the random data in EPOCH entries.
    std::mt19937_64 random_;
};

}  // namespace assent::core
