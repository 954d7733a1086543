// Judges the state of a site, which is one corosync cluster with all its groups. assent-arbiterctl
// and assent-exporter only display the result. No vote depends on it.
#pragma once

#include <string>
#include <vector>

#include "arbiter/arbiterd/server.h"

namespace assent::arbiter {

// What the arbiter knows about a site in addition to its record.
struct SiteFacts {
    // See pb::Site::key.
    std::string key;
    std::vector<Server::Node> connections;
    // The addresses of the refused clones.
    std::vector<std::string> clones{};
    // The arbiter has started so recently that nodes may still be reconnecting.
    bool is_starting = false;
    int64_t now_ms = 0;  // Unix time
};

// Returns the state of the site. Performs no I/O.
pb::Site judge_site(const ClusterRecord& cluster, const SiteFacts& facts);

}  // namespace assent::arbiter
