// A histogram of durations, in the form in which Prometheus and assentd's status report one.
#pragma once

#include <algorithm>
#include <array>
#include <bit>
#include <cstdint>

namespace assent::etcd {

// The buckets end at the powers of two from 64 microseconds to about 17 seconds.
struct DurationHistogram {
    static constexpr size_t kBucketCount = 19;
    static constexpr uint64_t get_upper_bound_us(size_t bucket) { return uint64_t{64} << bucket; }

    void record(int64_t duration_us) {
        const auto positive_us = static_cast<uint64_t>(std::max<int64_t>(duration_us, 1));
        const auto bucket = static_cast<size_t>(std::bit_width((positive_us - 1) / 64));
        if (bucket < kBucketCount) ++buckets[bucket];
        ++count;
        sum_us += positive_us;
    }

    // Each bucket counts only its own durations. `count` also includes longer ones.
    std::array<uint64_t, kBucketCount> buckets{};
    uint64_t count = 0;
    uint64_t sum_us = 0;
};

}  // namespace assent::etcd
