// Implements the number formats of the status page.
#include "admin/diagnosis/number_format.h"

#include <fmt/format.h>

namespace assent::diagnosis {

std::string format_count(double count) {
    std::string text = fmt::format("{:.0f}", count);
    for (size_t end = text.size(); end > 3; end -= 3) text.insert(end - 3, 1, ',');
    return text;
}

std::string format_duration(double us) {
    if (us >= 1e6) return fmt::format("{:.1f} s", us / 1e6);
    return fmt::format("{:.{}f} ms", us / 1e3, us < 1e3 ? 2 : us < 1e4 ? 1 : 0);
}

std::string format_size(uint64_t bytes) {
    if (bytes < 1u << 20) return fmt::format("{} KiB", (bytes + 1023) >> 10);
    if (bytes < 1u << 30) return fmt::format("{} MiB", bytes >> 20);
    return fmt::format("{:.1f} GiB", double(bytes) / (1u << 30));
}

std::string format_age(uint64_t seconds) {
    if (seconds < 120) return fmt::format("{} s", seconds);
    if (seconds < 7'200) return fmt::format("{} min", seconds / 60);
    return seconds < 172'800 ? fmt::format("{} h", seconds / 3'600)
                             : fmt::format("{} days", seconds / 86'400);
}

}  // namespace assent::diagnosis
