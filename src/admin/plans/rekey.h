// Implements `cluster rekey`, which replaces corosync's key on all nodes (rule R27).
#pragma once

#include "admin/plans/facts.h"

namespace assent::admin {

inline constexpr Check kNoAuthkey{"no-authkey", 78};
inline constexpr Check kNodesNotReady{"nodes-not-ready", 69};

enum class RekeyStep { test_reload, stage, confirm, await_agents };

// `obstacle` describes why the agents are not ready for a reload, or is empty. Performs no I/O.
TypedPlan<RekeyStep> plan_rekey(const ClusterFacts& facts, const std::string& obstacle = "");
// Blocks, and throws Failure on errors.
Outcome rekey_cluster(const Session& session, const Consent& consent);

}  // namespace assent::admin
