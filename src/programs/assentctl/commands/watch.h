// Implements `assentctl watch`, which prints confirmed writes as they occur and continues across
// restarts of assentd.
#pragma once

#include <functional>
#include <string>
#include <string_view>

#include "programs/assentctl/commands/commands.h"

namespace assent::ctl {

// Identifies the ledger entry that a line of output describes.
struct WatchedEntry {
    uint64_t index = 0;
    // The token for --from. It is empty unless --positions was given.
    std::string_view position;
};

// Returns the output for the write in `data`, or an empty string if the write does not match the
// key prefix.
std::string format_watched_write(const WatchedEntry& entry, std::string_view data,
                                 const CommandLine& options);

// Prints writes through `emit` until `deadline` passes, CommandLine::limit is reached, or `emit`
// returns false. Pass TimePoint::max() for no deadline.
CommandOutput run_watch(const CommandLine& options, lib::Client& client, TimePoint deadline,
                        const std::function<bool(const std::string&)>& emit);

}  // namespace assent::ctl
