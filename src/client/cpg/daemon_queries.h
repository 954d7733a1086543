// The requests to assentd that need no join. Each uses a session of its own, so that a handle that
// has not joined survives fork(). The functions may block for seconds, and throw CpgError.
#pragma once

#include <assent/cpg.h>

#include <deque>
#include <string>

namespace assent::cpg {

using Descriptions = std::deque<cpg_iteration_description_t>;

std::string_view view_name(const cpg_name& name);

// `address` is the daemon's socket, or empty for the default.
uint32_t fetch_local_node(const std::string& address);
// Returns the members of `group`, or of all groups if it is null, sorted by group and address.
Descriptions fetch_members(const std::string& address, const cpg_name* group);
// Returns one element without a node and a process for each group that has members.
Descriptions fetch_group_names(const std::string& address);

}  // namespace assent::cpg
