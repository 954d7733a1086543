// Formats the JSON status of assentd as human-readable text. Fields that are missing or have an
// unexpected type are shown as "-", because assentd may be a different version than assentctl.
#pragma once

#include <string>
#include <vector>

#include "base/exit_code.h"
#include "programs/assentctl/output/encoding.h"

namespace assent::ctl {

// Formats the output of `status`. The summary ("can write: yes") comes first, and the details
// follow.
std::string format_status(const Json& status, bool use_color);
// Returns `done` if this node can write, and otherwise `no_majority`, `no_master` or `error`.
ExitCode status_to_exit_code(const Json& status);

// Formats the output of `members`: one line for each voter, then one for each observer.
std::string format_members(const Json& members);
// Formats the reply to a SessionsRequest.
std::string format_sessions(const Json& sessions);
// Formats the part of a status that describes the ledger.
std::string format_ledger_status(const Json& status);

// Returns the node ID of the master in `status`, or 0 if no master is known.
uint32_t get_master_id(const Json& status);

// Returns the peer connections in `status` that are down even though the peer is a corosync member.
std::vector<Json> find_broken_links(const Json& status);
// Returns the IDs of the nodes whose store differs from the majority's.
std::vector<Json> find_diverged_nodes(const Json& status);

}  // namespace assent::ctl
