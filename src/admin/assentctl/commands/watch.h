// Formats the lines of `assentctl watch`.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace assent::ctl {

struct WatchFormat {
    // Only the keys with this prefix are printed.
    std::string prefix{};
    bool is_raw = false;
    bool is_json = false;
};

// Identifies the ledger entry that a line of output describes.
struct WatchedEntry {
    uint64_t index = 0;
    // The token for --from. It is empty unless --positions was given.
    std::string_view position;
};

// Returns the output for the write in `data`, or an empty string if it does not match the prefix.
std::string format_watched_write(const WatchedEntry& entry, std::string_view data,
                                 const WatchFormat& format);

}  // namespace assent::ctl
