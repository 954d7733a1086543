// Renders the response to /metrics. tests/cluster/programs/test_exporter.py checks that
// assent-exporter(8) lists exactly these metrics.
#pragma once

#include <string>

#include "admin/exporter/sample.h"

namespace assent::exporter {

enum class Format : uint8_t {
    open_metrics,  // OpenMetrics 1.0
    prometheus,    // Prometheus text format 0.0.4
};

// Returns all metrics for `sample`. Every metric is declared even if it currently has no value.
// `version` is the version of the exporter.
std::string render_metrics(const Sample& sample, const std::string& version, Format format);

}  // namespace assent::exporter
