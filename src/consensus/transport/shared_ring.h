// The state of corosync's ring that all groups of a node share: whether the ring is fast enough for
// writes, and how much of it they may use.
//
// These classes use no threads, clocks or file descriptors, and are not thread-safe. All times are
// on CLOCK_MONOTONIC_RAW.
#pragma once

#include <array>
#include <cstdint>

#include "consensus/core/update.h"

namespace assent {

// Limits the load that a node's writes put on the ring, which other programs also use. It consists
// of leaky buckets, each of which is stored as the time at which it will be empty.
class RingBudget {
  public:
    struct Limits {
        int64_t messages_per_second = 300;
        int64_t burst_messages = 900;
        int64_t bytes_per_second = 1 << 20;
        // A burst that meets a stall stays in corosync's send queue, which holds about 3 MiB.
        int64_t burst_bytes = 1 << 20;
    };

    RingBudget() = default;
    explicit RingBudget(const Limits& limits) : limits_(limits) {}

    // Must be called for the proposals on both paths, because the load decides when they return.
    // `messages` includes the acks, each of which is a multicast too.
    void record_proposal(uint64_t messages, uint64_t bytes, int64_t now_us);
    // Returns whether `bytes` may be sent now to a node that catches up, and records them if so.
    // They have a bucket of their own, so that they do not change the path of the proposals.
    bool admit_fetched_entries(uint64_t bytes, int64_t now_us);
    // Returns the time until which the budget stays exceeded without further proposals. After an
    // overflow, both buckets must become empty, so that a load near the limit keeps its path.
    int64_t exceeded_until_us() const { return exceeded_until_us_; }

  private:
    Limits limits_;
    int64_t messages_empty_us_ = 0;
    int64_t bytes_empty_us_ = 0;
    int64_t fetched_bytes_empty_us_ = 0;
    int64_t exceeded_until_us_ = 0;
};

// Decides whether the ring is slow, from the time that CPG takes to deliver a master's messages to
// itself. The ring becomes slow when it stalls, or when the median of these times is too high.
// After a pause, it must then deliver a series of probes in time. Each relapse doubles the pause.
class RingMonitor {
  public:
    static constexpr int64_t kMaxMedianUs = 10'000;
    // The number of consecutive deliveries of which the median is taken.
    static constexpr size_t kMedianSamples = 15;
    // The number of deliveries after which a slow ring has recovered. It doubles with the pause,
    // because a short series can miss a low rate of packet loss.
    static constexpr int64_t kMinRecoverySamples = 32;
    static constexpr int64_t kMaxRecoverySamples = 128;
    static constexpr int64_t kMinPauseUs = 1'000'000;
    static constexpr int64_t kMaxPauseUs = 32'000'000;

    // Records the delivery of a message that was sent at `sent_us`.
    void record_delivery(int64_t sent_us, int64_t now_us);
    // Records that a message that was sent at `sent_us` is overdue. Repeated calls for the same
    // message count as one stall.
    void record_stall(int64_t sent_us, int64_t now_us);
    // Records that a group has sent the probe that was due.
    void record_probe(int64_t now_us);

    bool is_slow() const { return is_slow_; }
    // Returns the median or the stall that last showed the ring to be slow.
    int64_t delay_us() const { return delay_us_; }
    // Returns whether a message was overdue within the last kMinPauseUs.
    bool has_stalled_recently(int64_t now_us) const { return now_us < stall_expires_us_; }
    // Returns the time at which any one group should send a probe, or kNever.
    int64_t next_probe_us() const { return next_probe_us_; }

  private:
    void mark_slow(int64_t delay_us, int64_t now_us);
    void restart_measurement(int64_t from_us);

    bool is_slow_ = false;
    int64_t delay_us_ = 0;
    // The durations of the latest deliveries, or 0. `sample_count_` selects the next element.
    std::array<int64_t, kMedianSamples> samples_us_{};
    int64_t sample_count_ = 0;
    int64_t recovery_samples_ = kMinRecoverySamples;
    // Messages that were sent before this time are not measured.
    int64_t measure_from_us_ = 0;
    int64_t next_probe_us_ = kNever;
    int64_t stall_expires_us_ = 0;
    int64_t next_pause_us_ = kMinPauseUs;
    int64_t recovered_us_ = 0;
};

struct SharedRing {
    RingBudget budget{};
    RingMonitor monitor{};
    // A reload has turned off corosync's encryption, although the setting `tls` is on.
    bool would_expose_writes = false;
};

}  // namespace assent
