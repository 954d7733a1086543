// The flow-control window of a snapshot transfer between two nodes, maintained by the receiver.
//
// The window is twice the amount of data that the application consumes in one round trip, as in
// TCP's receive buffer autotuning. As long as the window is the bottleneck, it therefore doubles
// with each round trip. It stays small on a slow link, where queued chunks would delay other
// messages on the same connection.
#pragma once

#include <algorithm>
#include <cstdint>

#include "daemon/group/driver/snapshots.h"

namespace assent {

class SnapshotWindow {
  public:
    static constexpr uint64_t kMinBytes = Snapshots::kWindowBytes;
    // The maximum window. It bounds the memory that the sender and the receiver use for chunks.
    static constexpr uint64_t kMaxBytes = 32 << 20;

    uint64_t bytes() const { return bytes_; }
    // Returns whether the round-trip time would limit a transfer with the minimum window.
    bool is_high_latency() const { return round_trip_us_ >= kHighLatencyUs; }

    // Records a round-trip time. Only the minimum is used, because longer times include queueing
    // delays.
    void record_round_trip(int64_t us) {
        us = std::max<int64_t>(us, 1);
        round_trip_us_ = round_trip_us_ ? std::min(round_trip_us_, us) : us;
    }

    // Records that the application has consumed `total_bytes` so far, and adjusts the window at
    // most once per round trip.
    void record_progress(uint64_t total_bytes, int64_t now_us) {
        if (!is_high_latency()) {
            bytes_ = kMinBytes;
            return;
        }
        if (sample_start_bytes_) {
            const int64_t elapsed_us = now_us - sample_start_us_;
            if (elapsed_us < round_trip_us_) return;
            const int64_t delay_us = std::min(2 * round_trip_us_, kMaxDelayUs);
            const uint64_t target_bytes =
                (total_bytes - sample_start_bytes_) * uint64_t(delay_us) / uint64_t(elapsed_us);
            // Shrink gradually, so that a short stall does not restart the ramp-up.
            bytes_ = std::clamp(std::max(target_bytes, bytes_ / 4 * 3), kMinBytes, kMaxBytes);
        }
        sample_start_bytes_ = total_bytes;
        sample_start_us_ = now_us;
    }

  private:
    // At this round-trip time the minimum window allows 100 MiB per second.
    static constexpr int64_t kHighLatencyUs = 10'000;
    // The maximum time that a full window may take to drain. The round-trip time is usually
    // measured only once, and an overestimate must not delay heartbeats beyond the default master
    // timeout.
    static constexpr int64_t kMaxDelayUs = 700'000;

    uint64_t bytes_ = kMinBytes;
    int64_t round_trip_us_ = 0;        // 0: not measured yet
    uint64_t sample_start_bytes_ = 0;  // 0: no sample has been started
    int64_t sample_start_us_ = 0;
};

}  // namespace assent
