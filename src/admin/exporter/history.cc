// Computes rates and latencies from the differences between the counters of successive statuses.
#include "admin/exporter/history.h"

#include <algorithm>

namespace assent::exporter {
namespace {

constexpr size_t kSmoothedSamples = 3;

double counter_increase(uint64_t before, uint64_t after) { return double(after) - double(before); }

Number mean_us(const status::Histogram& before, const status::Histogram& after) {
    const double count = counter_increase(before.count, after.count);
    return count > 0 ? Number(counter_increase(before.sum_us, after.sum_us) / count) : Number();
}

// Estimates the 99th percentile of the operations between two statuses. Like histogram_quantile()
// in Prometheus, it assumes that the values in a bucket are evenly distributed.
Number p99_us(const status::Histogram& before, const status::Histogram& after) {
    const double rank = 0.99 * counter_increase(before.count, after.count);
    if (rank <= 0 || after.buckets.empty() || before.buckets.size() != after.buckets.size())
        return {};
    double lower_bound_us = 0, count_below = 0;
    for (size_t i = 0; i < after.buckets.size(); ++i) {
        const double upper_bound_us = double(after.buckets[i].first),
                     cumulative_count =
                         counter_increase(before.buckets[i].second, after.buckets[i].second);
        if (cumulative_count >= rank)
            return lower_bound_us + (upper_bound_us - lower_bound_us) * (rank - count_below) /
                                        (cumulative_count - count_below);
        lower_bound_us = upper_bound_us;
        count_below = cumulative_count;
    }
    return lower_bound_us;
}

}  // namespace

void History::add(const Sample& sample) {
    if (!sample.groups.empty()) {
        groups_.clear();
        for (const GroupSample& group : sample.groups) groups_.push_back(group.name);
        std::erase_if(series_, [this](const auto& entry) {
            return !std::ranges::contains(groups_, entry.first);
        });
    }
    for (size_t i = 0; i < groups_.size(); ++i)
        add(series_[groups_[i]], sample.time_ms,
            sample.groups.empty() ? std::nullopt : sample.groups[i].status);
}

void History::add(Series& series, int64_t time_ms, const std::optional<Status>& status) {
    auto& [points, recent_statuses] = series;
    const auto writes_since = [&status](const Status& earlier) {
        return counter_increase(earlier.writes.confirmed, status->writes.confirmed);
    };
    // Discard the earlier statuses if assentd may have restarted, because a restart resets its
    // counters.
    if (!status || (!recent_statuses.empty() && writes_since(recent_statuses.back().second) < 0))
        recent_statuses.clear();
    ChartPoint point{time_ms, status && status->can_write};
    // Do not smooth during an outage, because the chart would show writes after they have stopped.
    while (!point.can_write && recent_statuses.size() > 1) recent_statuses.pop_front();
    if (!recent_statuses.empty() && time_ms > recent_statuses.front().first) {
        const auto& [oldest_ms, oldest] = recent_statuses.front();
        point.writes_per_second = writes_since(oldest) * 1000 / double(time_ms - oldest_ms);
        point.write_mean_us = mean_us(oldest.latency.write, status->latency.write);
        point.write_p99_us = p99_us(oldest.latency.write, status->latency.write);
        point.disk_mean_us = mean_us(oldest.latency.disk, status->latency.disk);
    }
    if (status) recent_statuses.emplace_back(time_ms, *status);
    if (recent_statuses.size() > kSmoothedSamples) recent_statuses.pop_front();
    points.push_back(point);
    while (points.front().time_ms < time_ms - kSpanMs) points.pop_front();
}

const std::deque<ChartPoint>& History::points(const std::string& group) const {
    static const std::deque<ChartPoint> kNoPoints;
    const auto found = series_.find(group);
    return found == series_.end() ? kNoPoints : found->second.points;
}

}  // namespace assent::exporter
