// Exchanges changes with the agents of the other nodes. All functions block, and throw Failure for
// errors on this host.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "programs/assentctl/setup/changes.h"
#include "programs/assentctl/setup/system.h"

namespace assent::ctl::setup {

struct Peer {
    pb::NodeChange node;
    // Not set if the node's agent is unreachable, in which case `error` has the reason.
    std::optional<pb::SetupReply> reply;
    std::string error;
};

bool is_local_node(const pb::NodeChange& node);
// Returns the nodelist of the corosync.conf `conf` without this host.
std::vector<pb::NodeChange> list_other_nodes(const std::string& conf);

// Sends a request to all `nodes` in parallel.
std::vector<Peer> call_peers(const std::vector<pb::NodeChange>& nodes,
                             const std::string& cluster_secret, pb::SetupRequest request);

// Lists the unreachable peers with their errors. Returns an empty string if there are none.
std::string describe_unreachable(const std::vector<Peer>& peers);

// Gives all changes that this host or a reachable node knows to all of them, and applies them to
// the files. Does not reload corosync.
std::vector<Peer> exchange_changes(const std::vector<pb::NodeChange>& nodes);

// Brings this host up to date before a command plans a change. Unless `force` is set, it fails if
// some node is unreachable and the quorum group cannot write here, so that only one side of a
// partition makes changes.
std::vector<Peer> prepare_change(bool force);

// Records `changes` with a new version, and waits until all reachable nodes have applied them and
// any earlier changes. Reports the nodes that will follow later.
void publish_changes(Changes changes, Seconds timeout);

}  // namespace assent::ctl::setup
