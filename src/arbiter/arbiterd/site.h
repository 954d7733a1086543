// Combines the verdicts of the nodes of a site, which is one corosync cluster with all its groups.
// assent-arbiterctl and assent-exporter display the result. No vote depends on it.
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
    // The arbiter has started so recently that nodes may still be reconnecting.
    bool is_starting = false;
};

// Returns the worst verdict of the nodes that are in contact. Performs no I/O.
pb::Site describe_site(const ClusterRecord& cluster, const SiteFacts& facts);

}  // namespace assent::arbiter
