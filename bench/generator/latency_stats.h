// The latency statistics that assent-bench reports: percentiles, maximum and mean.
#pragma once

#include <algorithm>
#include <cstdint>

#include "common/base/histogram.h"

namespace assent::bench {

// All values are in nanoseconds. Every statistic is 0 until a value has been recorded.
class LatencyStats {
  public:
    // Records one latency. Values above 2^47 ns (39 hours) count as 2^47 ns.
    void record(uint64_t latency_ns) {
        latency_ns = std::min(latency_ns, Histogram::kMaxValue);
        histogram_.record(latency_ns);
        max_ns_ = std::max(max_ns_, latency_ns);
        sum_ns_ += static_cast<double>(latency_ns);
    }

    uint64_t count() const { return histogram_.count(); }
    uint64_t max() const { return max_ns_; }
    double mean() const { return count() ? sum_ns_ / static_cast<double>(count()) : 0; }
    // Returns the latency at the given percentile. The result overestimates it by less than 1% and
    // never exceeds max().
    uint64_t percentile(double percent) const {
        return std::min(histogram_.percentile(percent), max_ns_);
    }

  private:
    using Histogram = LogLinearHistogram<7, 47>;

    Histogram histogram_;
    uint64_t max_ns_ = 0;
    double sum_ns_ = 0;
};

}  // namespace assent::bench
