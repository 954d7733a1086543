// Limits the bytes that the master has proposed but a majority has not stored yet.
//
// Heartbeats share the connections with proposals, so on a slow link a fixed limit would delay them
// until the master steps down. The window therefore follows the round-trip time of heartbeats.
// Followers respond to a heartbeat without waiting for their disks, so a slow disk does not shrink
// the window.
#pragma once

#include <algorithm>
#include <cstdint>

namespace assent::core {

class ProposalWindow {
  public:
    static constexpr uint64_t kMinBytes = 128 << 10;
    // The window has this size until the first heartbeat has made its round trip.
    static constexpr uint64_t kInitialBytes = 512 << 10;

    // Returns the current size of the window.
    uint64_t bytes() const { return bytes_; }

    // Adjusts the window based on one heartbeat. `unstored_bytes` were in flight when it was sent,
    // and a majority responded after `round_trip_us`. `base_us` is the shortest round-trip time on
    // that path, and `timeout_us` is the master timeout.
    void record_heartbeat(uint64_t unstored_bytes, int64_t round_trip_us, int64_t base_us,
                          int64_t timeout_us) {
        // With so little data in flight, the delay reveals nothing about the speed of the link.
        if (unstored_bytes < kMinBytes / 2) return;
        const int64_t target_us = std::max(std::min(timeout_us / 4, kMaxTargetUs), base_us * 3 / 2);
        const uint64_t ideal_bytes =
            unstored_bytes * uint64_t(target_us) / uint64_t(std::max<int64_t>(round_trip_us, 1));
        if (round_trip_us > target_us) {
            bytes_ = std::max(std::min(bytes_, ideal_bytes), kMinBytes);
        } else {
            // Grow in steps, because most of the unstored bytes may have arrived before the
            // heartbeat was sent.
            bytes_ = std::max(bytes_, std::min(ideal_bytes, 2 * unstored_bytes));
        }
    }

  private:
    // Caps the target delay, because renewals of client leases also wait behind proposals, and
    // their deadline is independent of the master timeout.
    static constexpr int64_t kMaxTargetUs = 250'000;

    // The current size of the window.
    uint64_t bytes_ = kInitialBytes;
};

}  // namespace assent::core
