// Formats and parses the data of an EPOCH entry. The data starts with a random decimal number,
// which gives two histories different digests. It may be followed by a space and the master's
// wall-clock time in milliseconds since 1970.
#pragma once

#include <charconv>
#include <cstdint>
#include <string>
#include <string_view>

namespace assent {

inline std::string epoch_data(uint64_t random, int64_t wall_ms) {
    std::string data = std::to_string(random);
    if (wall_ms > 0) data.append(" ").append(std::to_string(wall_ms));
    return data;
}

// Returns the recorded time, or 0 if the data contains no valid time.
inline uint64_t epoch_wall_ms(std::string_view data) {
    const size_t space = data.find(' ');
    uint64_t wall_ms = 0;
    if (space != std::string_view::npos)
        std::from_chars(data.data() + space + 1, data.data() + data.size(), wall_ms);
    return wall_ms;
}

}  // namespace assent
