// Formats counts, durations and sizes for operators.
#pragma once

#include <cstdint>
#include <string>

namespace assent::diagnosis {

std::string format_count(double count);    // "12,345"
std::string format_duration(double us);    // "0.47 ms", "141 ms", "2.0 s"
std::string format_size(uint64_t bytes);   // "256 MiB"
std::string format_age(uint64_t seconds);  // "45 s", "4 min", "3 days"

}  // namespace assent::diagnosis
