// Implements `cluster remove`, `cluster leave` and `node drain`. The functions that take a Session
// block, and throw Failure on errors. The others perform no I/O.
#pragma once

#include "admin/plans/facts.h"

namespace assent::admin {

inline constexpr Check kOfflineNodes{"offline-nodes"};
inline constexpr Check kGroupUnavailable{"group-unavailable"};
inline constexpr Check kOnlyCopy{"only-copy"};
inline constexpr Check kArbitersNeeded{"arbiters-needed", 106};
inline constexpr Check kNodeNeeded{"node-needed", 106};
inline constexpr Check kAgentMissing{"agent-missing", 69};
inline constexpr Check kOwnNode{"own-node", 64};
inline constexpr Check kLastNode{"last-node"};
inline constexpr Check kStillMember{"still-member"};
inline constexpr Check kQuorumDevice{"quorum-device"};
inline constexpr Check kNoReservation{"no-reservation"};
inline constexpr Check kUnsafeRestart{"unsafe-restart"};

// Refuses unless every group can change its voters, and can continue without `leaving`. If
// `is_orderly` is set, the leaving nodes take part in the change before they stop.
void require_working_groups(const ClusterFacts& facts, const Nodelist& leaving, bool is_orderly,
                            Plan& plan);

enum class RemovalStep { demote, await_groups, remove, uninstall };
struct RemovalPlan : TypedPlan<RemovalStep> {
    Nodelist leaving;
};

// Plans to remove the nodes with these names, or this node if there are none. Throws Failure for a
// name that the cluster has never had. `is_device_loaded` states whether the running corosync has
// assent's quorum device.
RemovalPlan plan_removal(const ClusterFacts& facts, const std::vector<std::string>& names,
                         bool is_device_loaded = false);
Outcome remove_nodes(const Session& session, const Consent& consent,
                     const std::vector<std::string>& names);

enum class DrainStep { reserve, move_masters };
// `conf_test` is the result of test_corosync_conf() for this node's file.
TypedPlan<DrainStep> plan_drain(const ClusterFacts& facts, const Result<void>& conf_test = {});
// Reserves the permission to stop for this node, and moves its masters away. The reservation ends
// after `lifetime`, when the node stops or restarts, or with end_drain().
Outcome drain_node(const Session& session, const Consent& consent, Seconds lifetime);
// Returns whether this node had the reservation.
bool end_drain(const Session& session);

}  // namespace assent::admin
