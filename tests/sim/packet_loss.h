// A model of TCP on a path that loses packets.
#pragma once

#include "random.h"

namespace assent::sim {

// Returns the time for which retransmissions delay a segment, if each attempt is lost with the
// given probability. Draws no random number if that probability is 0.
inline int64_t draw_retransmission_delay_us(Random& random, uint32_t loss_percent) {
    // Linux waits for at least 200 ms, and doubles the timeout after each attempt.
    constexpr int64_t kFirstTimeoutUs = 205'000, kMaxDelayUs = 3'000'000;
    int64_t delay_us = 0;
    while (loss_percent && delay_us < kMaxDelayUs && random.below(100) < loss_percent)
        delay_us += delay_us + kFirstTimeoutUs;
    return delay_us;
}

}  // namespace assent::sim
