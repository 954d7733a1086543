// The terms for a site that assent-arbiterd, assent-arbiterctl and assent-exporter share.
#pragma once

#include <fmt/format.h>

#include <algorithm>
#include <string>

#include "common/status/verdict.h"
#include "proto/arbiterd.pb.h"

namespace assent::arbiter {

// Returns the stable name of a state, such as "degraded".
inline const char* name_state(pb::Site::State state) {
    constexpr const char* kNames[pb::Site::State_ARRAYSIZE] = {"dark",     "outage",  "danger",
                                                               "degraded", "unknown", "healthy"};
    return kNames[pb::Site::State_IsValid(state) ? state : pb::Site::UNKNOWN];
}

inline status::Severity get_severity(const pb::Verdict::Finding& finding) {
    return status::Severity(std::min(finding.severity(), uint32_t(status::Severity::advice)));
}

// Formats a wall-clock time as, for example, "4 min ago". The time 0 yields "never".
inline std::string format_age(uint64_t contact_ms, int64_t now_ms) {
    if (contact_ms == 0) return "never";
    const int64_t seconds = std::max<int64_t>(now_ms - int64_t(contact_ms), 0) / 1000;
    if (seconds < 120) return fmt::format("{} s ago", seconds);
    if (seconds < 7200) return fmt::format("{} min ago", seconds / 60);
    if (seconds < 172'800) return fmt::format("{} h ago", seconds / 3600);
    return fmt::format("{} days ago", seconds / 86'400);
}

// Returns "now" if a node of the site is in contact, and otherwise the age of the last contact.
inline std::string format_last_contact(const pb::Site& site, int64_t now_ms) {
    return site.versions().empty() ? format_age(site.last_contact_ms(), now_ms) : "now";
}

}  // namespace assent::arbiter
