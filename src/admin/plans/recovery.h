// Implements `repair recover`, which continues after the permanent loss of a majority (rule R9).
#pragma once

#include "admin/plans/facts.h"

namespace assent::admin {

inline constexpr Check kCannotRecover{"cannot-recover", 106};
inline constexpr Check kNodeAlive{"node-alive"};

// Returns whether assentd on an absent node accepts connections or reports to an arbiter. Waits a
// few seconds for the last report of a node that was just switched off to expire.
bool is_node_alive(const Session& session, const pb::NodeIntent& node);

struct RecoveryFacts {
    ClusterFacts cluster;
    struct Replica {
        status::Status status;
        // The reply to a RecoverRequest without `force`.
        pb::Reply assessment;
    };
    // The replicas of each group on this node and on the nodes whose agents respond, by node ID.
    // The group of the settings comes first.
    std::vector<std::map<uint32_t, Replica>> groups;
    // The nodes that are missing from the cluster, but accept connections.
    std::vector<uint32_t> responsive_nodes;
};

struct RecoveryStep {
    enum Kind { lower_quorum, recover, follow, bootstrap_settings, update_settings } kind;
    std::string group{};
    uint32_t node = 0;
    // The cluster that the node abandons.
    std::string cluster_id{};
};

struct RecoveryPlan : TypedPlan<RecoveryStep> {
    Nodelist lost_nodes;
    std::vector<std::string> lost_arbiters;
    // The steps cover only the settings, and the other groups need a second plan.
    bool defers_groups = false;
    // The next steps for the operator, each preceded by a newline.
    std::string advice;
};

// Performs no I/O.
RecoveryPlan plan_recovery(const RecoveryFacts& facts);
// Recovers the session's group if the operator has named it, and otherwise all groups that need it.
// Blocks, and throws Failure on errors.
Outcome recover_cluster(const Session& session, const Consent& consent,
                        uint64_t min_fencing_number);

}  // namespace assent::admin
