// Formats the results of assent-bench as text or JSON.
#pragma once

#include <string>
#include <vector>

#include "cpu.h"
#include "load.h"

namespace assent::bench {

struct Report {
    BenchOptions options;
    Measurement measurement;
    // The CPU time that each process given with --pid used during the measurement window.
    std::vector<ProcessCpu> cpu;
};

std::string format_text_report(const Report& report);
std::string format_json_report(const Report& report);

}  // namespace assent::bench
