// Renders the page that shows all sites of an arbiter.
#pragma once

#include <string>

#include "proto/arbiterd.pb.h"

namespace assent::exporter {

// The result of polling assent-arbiterd once.
struct FleetSample {
    pb::ArbiterStatus status;
    // If not empty, the reason why `status` is empty.
    std::string error;
    int64_t wall_ms = 0;  // Unix time
};

// Returns whether several sites are dark, and they are the majority of those that have ever
// connected. The likely cause is then the arbiter's own network.
bool is_isolated(const FleetSample& fleet);

// Returns the complete page. If `state` names a state, the table has only the sites in that state.
// `is_node` adds a link to the page of the local node.
std::string render_fleet_page(const FleetSample& fleet, const std::string& state, bool is_node);

}  // namespace assent::exporter
