#include "daemon/assentd/peer_permissions.h"

#include <algorithm>
#include <utility>

namespace assent {

void PeerPermissions::observe(uint32_t node, const pb::HostState& state, uint64_t own_version,
                              bool is_current, int64_t now_us) {
    Report& report = reports_[node];
    // A version that is not higher counts only as long as the peer itself relies on it.
    if (!report.was_higher && !state.has_applied_settings() && state.run() == report.state.run() &&
        state.settings_version() == report.state.settings_version())
        report = {state};
    // A peer that has lost its disk does not take its earlier report back.
    if (!state.has_applied_settings() &&
        state.settings_version() <= report.state.settings_version())
        return;
    const pb::HostState previous = std::exchange(report.state, state);
    if (previous.has_applied_settings() &&
        previous.settings_version() == state.settings_version() &&
        previous.permissions_digest() == state.permissions_digest())
        return;
    report.was_higher = state.settings_version() > own_version;
    const bool was_confirmed_later =
        (previous.settings_version() || !is_current) && state.has_applied_settings();
    if (!report.was_higher && !was_confirmed_later) return;
    report.observed_us = now_us;
    report.pending_since_us = std::min(report.pending_since_us, now_us);
}

void PeerPermissions::dismiss_adopted(uint64_t own_version, const std::string& own_digest) {
    for (auto& [node, report] : reports_) {
        if (report.state.permissions_digest() == own_digest ||
            (report.was_higher && report.state.settings_version() <= own_version))
            report.pending_since_us = kNever;
    }
}

void PeerPermissions::dismiss_before(int64_t time_us) {
    for (auto& [node, report] : reports_)
        report.pending_since_us =
            report.observed_us < time_us ? kNever : std::max(report.pending_since_us, time_us);
}

int64_t PeerPermissions::pending_since_us() const {
    int64_t since_us = kNever;
    for (const auto& [node, report] : reports_)
        since_us = std::min(since_us, report.pending_since_us);
    return since_us;
}

}  // namespace assent
