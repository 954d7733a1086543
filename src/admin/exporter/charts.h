// Renders the history of a group as line charts for the status page.
#pragma once

#include "admin/exporter/history.h"
#include "admin/exporter/html.h"

namespace assent::exporter {

// Returns two HTML sections, one for the write rate and one for the write latency. Periods in which
// this node could not write are shaded. Returns empty markup if `points` is empty.
Html render_charts(const std::deque<ChartPoint>& points);

}  // namespace assent::exporter
