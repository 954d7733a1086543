// One look at a running corosync, for programs that do not stay.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "corosync/cluster.h"
#include "corosync/votequorum_adapter.h"

namespace assent {

struct CorosyncLook {
    bool missing = false;  // it does not run
    std::string problem;   // why nothing could be read, for people; empty: `keys` are there
    Section keys;          // of cmap: all that was configured, and what corosync made of it
    std::optional<VoteCounts> votes;
    // The nodes with the addresses that corosync uses. Empty if they could not be read.
    std::vector<Node> nodes;
};

// Blocks for as long as corosync does not answer.
CorosyncLook look_at_corosync();

}  // namespace assent
