// Formats counts, durations and sizes for the status page.
#pragma once

#include <cstdint>
#include <string>

namespace assent::diagnosis {

std::string format_count(double count);   // "12,345"
std::string format_duration(double us);   // "0.47 ms", "141 ms", "2.0 s"
std::string format_size(uint64_t bytes);  // "256 MiB"

}  // namespace assent::diagnosis
