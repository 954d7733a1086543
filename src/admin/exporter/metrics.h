// Renders the response to /metrics. tests/cluster/programs/test_exporter.py checks that
// assent-exporter(8) lists exactly these metrics.
#pragma once

#include <string>

#include "admin/exporter/fleet_page.h"
#include "admin/exporter/sample.h"

namespace assent::exporter {

enum class Format : uint8_t {
    open_metrics,  // OpenMetrics 1.0
    prometheus,    // Prometheus text format 0.0.4
};

struct MetricsInput {
    // The version of the exporter.
    std::string version;
    // The value of the label "cluster" for the local node.
    std::string cluster;
    // The latest samples. Each is null if the host does not have that role.
    const Sample* node = nullptr;
    const FleetSample* fleet = nullptr;
};

// Returns the metrics of the host's roles. A metric is declared even if it currently has no value.
std::string render_metrics(const MetricsInput& input, Format format);

}  // namespace assent::exporter
