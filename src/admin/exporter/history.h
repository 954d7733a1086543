// Keeps the last ten minutes of measurements of each group in memory, for the charts of the status
// page.
#pragma once

#include <deque>
#include <map>
#include <string>

#include "admin/exporter/sample.h"

namespace assent::exporter {

// Measurements over the few seconds before `time_ms` (monotonic). A field is empty if no status was
// available or if no operation completed in that interval.
struct ChartPoint {
    int64_t time_ms = 0;
    bool can_write = false;
    Number writes_per_second{};
    Number write_mean_us{};
    Number write_p99_us{};
    Number disk_mean_us{};
};

// A time series for each group. This class is not thread-safe.
class History {
  public:
    static constexpr int64_t kSpanMs = 600'000;

    // Appends one point to each group's series and discards points older than kSpanMs. A sample
    // without groups adds a gap to every series.
    void add(const Sample& sample);
    // Returns the points of `group`, oldest first. The result is empty for an unknown group.
    const std::deque<ChartPoint>& points(const std::string& group) const;
    // Returns the group names of the most recent sample that contained any groups.
    const std::vector<std::string>& groups() const { return groups_; }

  private:
    struct Series {
        std::deque<ChartPoint> points;
        // The most recent statuses with their times in milliseconds, oldest first. All of them come
        // from the same incarnation of assentd, so that their counters are comparable.
        std::deque<std::pair<int64_t, Status>> recent_statuses;
    };
    static void add(Series& series, int64_t time_ms, const std::optional<Status>& status);

    std::vector<std::string> groups_;
    std::map<std::string, Series> series_;
};

}  // namespace assent::exporter
