// Builds the JSON output of `assentctl debug sessions`.
#pragma once

#include <map>
#include <string>

#include "daemon/assentd/permissions.h"
#include "daemon/network/client_server.h"

namespace assent {

// `applications` maps the session of each attached application to the name of its group.
std::string sessions_json(const net::ClientServer& server, const Permissions& permissions,
                          const std::map<net::SessionId, std::string>& applications,
                          int64_t now_us);

}  // namespace assent
