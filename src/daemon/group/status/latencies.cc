// Maintains the cumulative latency histogram and the sliding window of recent samples.
#include "daemon/group/status/latencies.h"

#include <algorithm>
#include <bit>

namespace assent {

void Latencies::add(int64_t latency_us, int64_t now_us) {
    const uint64_t sample_us = uint64_t(std::max<int64_t>(latency_us, 1));
    const int64_t number = now_us / kSliceUs;
    Slice& slice = slices_[size_t(number) % slices_.size()];
    if (slice.number != number) slice = {number, {}};
    const size_t bucket = Histogram<uint64_t>::bucket_of(sample_us);
    slice.samples.record_in_bucket(bucket);
    all_samples_.record_in_bucket(bucket);
    sum_us_ += sample_us;
}

Percentiles Latencies::recent_percentiles(int64_t now_us, int64_t span_us) const {
    Histogram<uint64_t> recent;
    for (const Slice& slice : slices_) {
        if (slice.number < 0 || (slice.number + 1) * kSliceUs <= now_us - span_us) continue;
        recent.merge(slice.samples);
    }
    return {recent.percentile(50), recent.percentile(99)};
}

status::Histogram Latencies::histogram() const {
    constexpr uint64_t kMinBoundUs = 64, kMaxBoundUs = 1 << 24;
    status::Histogram result;
    result.sum_us = sum_us_;
    for (size_t i = 0; i < Histogram<uint64_t>::kBucketCount; ++i) {
        result.count += all_samples_.count_in_bucket(i);
        const uint64_t bound_us = Histogram<uint64_t>::upper_bound_of(i);
        if (std::has_single_bit(bound_us) && bound_us >= kMinBoundUs && bound_us <= kMaxBoundUs)
            result.buckets.emplace_back(bound_us, result.count);
    }
    return result;
}

status::Latency Latencies::report(int64_t now_us) const {
    const Percentiles recent = recent_percentiles(now_us);
    return {histogram(), recent ? std::optional(recent) : std::nullopt};
}

}  // namespace assent
