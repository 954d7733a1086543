// The timeouts of assent's quorum device in corosync.conf. They are written once, and never follow
// a setting, because SBD resets a host whose sync_timeout exceeds the timeout of its watchdog.
#pragma once

#include <cstdint>

namespace assent {

// quorum.device.timeout, for which a vote outlasts a stopped assentd, as during a package upgrade.
inline constexpr int64_t kDeviceTimeoutMs = 600'000;
// quorum.device.sync_timeout, for which a new ring waits for the vote. SBD's watchdog has 5 s by
// default.
inline constexpr int64_t kDeviceSyncTimeoutMs = 3'000;

// Returns whether a failover ends before corosync stops waiting for the vote.
constexpr bool fits_sync_timeout(int64_t master_timeout_ms, int64_t sync_timeout_ms) {
    return 2 * master_timeout_ms < sync_timeout_ms;
}

}  // namespace assent
