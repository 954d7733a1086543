// Formats the status of an arbiter for assent-arbiterctl.
#pragma once

#include <string>

#include "proto/arbiterd.pb.h"

namespace assent::arbiterctl {

// Returns a summary of how much the clusters depend on this arbiter, followed by tables of the
// clusters and groups. `now_ms` is the wall-clock time.
std::string status_text(const pb::ArbiterStatus& status, int64_t now_ms);
std::string status_json(const pb::ArbiterStatus& status);

// Returns the name and the abbreviated key identity of a cluster, such as "shop (3f2a91c0)".
std::string display_name(const pb::ArbiterCluster& cluster);

}  // namespace assent::arbiterctl
