// Converts the reasons and log lines that the core produces as values into human-readable
// messages.
#pragma once

#include <assent/causes.h>

#include <memory>
#include <string>

#include "common/base/log.h"
#include "consensus/core/reason.h"
#include "consensus/core/update.h"

namespace assent {

// Describes the reason. Returns an empty string if there is no reason.
std::string describe(const Reason& reason);
inline std::string describe(const std::shared_ptr<const Reason>& reason) {
    return reason ? describe(*reason) : "";
}
// Returns the cause that clients receive for the reason, or 0 if there is no reason. Clients
// replace a number that <assent/causes.h> does not list with the generic cause of the error's code.
inline assent_cause_t to_cause(const Reason& reason) {
    constexpr int kOffset = ASSENT_CAUSE_NO_VIEW - int(ReasonCode::no_view);
    return reason ? assent_cause_t(kOffset + int(reason.code)) : ASSENT_CAUSE_NONE;
}
inline assent_cause_t to_cause(const std::shared_ptr<const Reason>& reason) {
    return reason ? to_cause(*reason) : ASSENT_CAUSE_NONE;
}
// Formats the line, including its reason.
inline std::string describe(const LogLine& line) {
    return fmt::format("{}{}{}", line.text, line.reason ? ": " : "", describe(line.reason));
}
// Formats and logs a line from the core of `group`, if the line's level is enabled.
inline void log_core_line(const std::string& group, const LogLine& line) {
    ASSENT_LOG(line.is_debug ? LOG_DEBUG : LOG_NOTICE, "group {}: {}", group, describe(line));
}

}  // namespace assent
