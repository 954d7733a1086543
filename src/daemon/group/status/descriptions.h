// Converts the reasons and log records that the core produces as values into human-readable
// messages.
#pragma once

#include <assent/causes.h>

#include <memory>
#include <string>
#include <vector>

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
// Returns the log message for the record.
std::string describe(const LogRecord& record);
// Describes a list of nodes, for example "nodes 1, 3".
std::string describe(const std::vector<NodeId>& nodes);
// Returns the node IDs with `separator` between them.
std::string join_node_ids(const std::vector<NodeId>& nodes, const char* separator);

}  // namespace assent
