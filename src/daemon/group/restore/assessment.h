// Decides whether the nodes and arbiters that a restore can reach are enough to end the group's
// current cluster (rule R22 in doc/internals/protocol.md). The decision is a pure function.
#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "consensus/core/arbiters/arbiter_record.h"
#include "daemon/group/restore/messages.h"

namespace assent::restore {

// The reports and records that the coordinator of a restore has collected.
struct Survey {
    // The cluster that the restore creates, and the cluster in which the snapshot was saved.
    ClusterId successor;
    ClusterId snapshot_cluster;
    std::vector<NodeId> nodelist{};
    // The nodes of the nodelist that have no vote.
    std::set<NodeId> non_voters{};
    // The state that the client has saved, if it has.
    pb::SavedState saved{};
    // The reports of the nodes that have responded, including the coordinator.
    std::map<NodeId, pb::RestoreReport> reports{};
    std::map<std::pair<ClusterId, ArbiterId>, ArbiterRecord> arbiter_records{};
    // Counts the final votes that the arbiters would grant, even after all nodes have retired.
    bool is_prediction = false;

    bool has_retired(const pb::RestoreReport& report) const {
        return to_id(report.record().successor()) == successor;
    }
    bool have_all_retired() const;
};

struct Assessment {
    // The clusters that may still be active, each with its newest known configuration.
    std::map<ClusterId, Config> live_clusters;
    // All clusters that the nodes must retire.
    ClusterKeys clusters;
    // The part that the client receives.
    pb::RestoreAssessment summary;
    // The saved state of each live cluster.
    std::vector<pb::SavedState> saved;
    // See RetirementRecord.min_voters.
    uint32_t min_voters = 0;
    // The time from the retirement until all known holders have expired.
    int64_t wait_us = 0;
    uint64_t fencing_number = 0;
    // Empty if no node has a key.
    std::string arbiter_key;
};

// The result is a prediction until all nodes of the survey have retired.
Assessment assess_restore(const Survey& survey);

}  // namespace assent::restore
