// Describes a mismatch: the contents of some replicas differ, but there is no majority that shows
// which of them is correct.
#pragma once

#include <vector>

#include "consensus/core/types.h"

namespace assent {

struct Mismatch {
    // The newest index at which a difference was found.
    Index index;
    // This node and the nodes that differ from it, in ascending order.
    std::vector<NodeId> nodes;
};

}  // namespace assent
