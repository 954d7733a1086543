// Records the latency of an operation in two forms: cumulative counts since the daemon started, for
// monitoring systems, and percentiles over the last minute, for the status output.
#pragma once

#include <array>
#include <cstdint>

#include "common/base/histogram.h"
#include "common/status/status.h"

namespace assent {

using status::Percentiles;

// Collects the latency samples of one kind of operation. Reported percentiles are at most 12.5 %
// too high. All `now_us` arguments are CLOCK_MONOTONIC_RAW times. This class is not thread-safe.
class Latencies {
  public:
    static constexpr int64_t kMinuteUs = 60'000'000;

    // Records one sample. A latency below 1 µs counts as 1 µs.
    void add(int64_t latency_us, int64_t now_us);
    // Returns the percentiles over the last `span_us` microseconds, which must not exceed one
    // minute. The result may include samples that are up to five seconds older than that, because
    // samples expire one slice at a time.
    Percentiles recent_percentiles(int64_t now_us, int64_t span_us = kMinuteUs) const;
    // Returns the cumulative counts for the power-of-two bounds from 64 µs to about 17 s.
    status::Histogram histogram() const;
    status::Latency report(int64_t now_us) const;

  private:
    // Eight buckets for each power of two, up to 2^27 µs (134 s). Changing these parameters changes
    // the percentiles in the status.
    template <typename Counter> using Histogram = LogLinearHistogram<3, 27, Counter>;
    static constexpr int64_t kSliceUs = 5'000'000;
    // The samples of one interval of length kSliceUs.
    struct Slice {
        // The start of the interval divided by kSliceUs, or -1 if the slice is unused.
        int64_t number = -1;
        Histogram<uint32_t> samples;
    };

    // A ring buffer that is indexed by the slice number.
    std::array<Slice, kMinuteUs / kSliceUs + 1> slices_;
    Histogram<uint64_t> all_samples_;
    uint64_t sum_us_ = 0;
};

}  // namespace assent
