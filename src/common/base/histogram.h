// A fixed-size histogram with log-linear buckets, in the style of HdrHistogram.
#pragma once

#include <algorithm>
#include <array>
#include <bit>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <numeric>

namespace assent {

// Counts values from 1 to 2^kRangeBits, in any unit. A value outside that range is counted in the
// first or last bucket.
//
// The values up to 2^(kPrecisionBits + 1) have one bucket each. Above that, the range between two
// consecutive powers of two is divided into 2^kPrecisionBits buckets, so the relative error of a
// percentile is below 2^-kPrecisionBits. Upper bounds are inclusive, as in Prometheus, and every
// power of two is the upper bound of a bucket.
//
// This class is not thread-safe.
template <unsigned kPrecisionBits, unsigned kRangeBits, typename Counter = uint64_t>
class LogLinearHistogram {
  public:
    static constexpr uint64_t kMaxValue = uint64_t{1} << kRangeBits;
    static constexpr size_t kBucketsPerPowerOfTwo = size_t{1} << kPrecisionBits;
    static constexpr size_t kBucketCount =
        (kRangeBits - kPrecisionBits + 1) * kBucketsPerPowerOfTwo;

    static constexpr size_t bucket_of(uint64_t value) {
        const uint64_t offset = std::clamp<uint64_t>(value, 1, kMaxValue) - 1;
        const size_t shift = size_t(std::bit_width(offset / (2 * kBucketsPerPowerOfTwo)));
        return shift * kBucketsPerPowerOfTwo + size_t(offset >> shift);
    }

    // Returns the largest value that belongs to `bucket`.
    static constexpr uint64_t upper_bound_of(size_t bucket) {
        const size_t shift = std::max<size_t>(bucket / kBucketsPerPowerOfTwo, 1) - 1;
        return uint64_t(bucket - shift * kBucketsPerPowerOfTwo + 1) << shift;
    }

    void record(uint64_t value) { record_in_bucket(bucket_of(value)); }
    // Lets a caller compute bucket_of() once for several histograms with the same buckets.
    void record_in_bucket(size_t bucket) { ++counts_[bucket]; }

    // Adds the counts of `other` to this histogram.
    template <typename OtherCounter>
    void merge(const LogLinearHistogram<kPrecisionBits, kRangeBits, OtherCounter>& other) {
        for (size_t i = 0; i < kBucketCount; ++i) counts_[i] += other.count_in_bucket(i);
    }

    Counter count_in_bucket(size_t bucket) const { return counts_[bucket]; }
    // Returns the number of recorded values. Takes time proportional to kBucketCount.
    uint64_t count() const { return std::accumulate(counts_.begin(), counts_.end(), uint64_t{0}); }

    // Returns the smallest bucket bound that `percent` (0 to 100) of the recorded values do not
    // exceed, or 0 if the histogram is empty.
    uint64_t percentile(double percent) const {
        const uint64_t rank =
            std::max<uint64_t>(uint64_t(std::ceil(double(count()) * percent / 100)), 1);
        uint64_t cumulative_count = 0;
        for (size_t i = 0; i < kBucketCount; ++i) {
            cumulative_count += counts_[i];
            if (cumulative_count >= rank) return upper_bound_of(i);
        }
        return 0;
    }

  private:
    std::array<Counter, kBucketCount> counts_{};
};

}  // namespace assent
