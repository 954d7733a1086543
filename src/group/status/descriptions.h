// Converts the reasons and log records that the core produces as values into human-readable
// messages.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "core/reason.h"
#include "core/update.h"

namespace assent {

// Describes the reason. Returns an empty string if there is no reason.
std::string describe(const Reason& reason);
inline std::string describe(const std::shared_ptr<const Reason>& reason) {
    return reason ? describe(*reason) : "";
}
// Returns the log message for the record.
std::string describe(const LogRecord& record);
// Describes a list of nodes, for example "nodes 1, 3".
std::string describe(const std::vector<NodeId>& nodes);
// Returns the node IDs with `separator` between them.
std::string join_node_ids(const std::vector<NodeId>& nodes, const char* separator);

}  // namespace assent
