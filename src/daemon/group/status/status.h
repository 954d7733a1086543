// Builds a group's status: the JSON document that `assentctl status` displays, and the keys in
// cmap.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "consensus/core/replica.h"
#include "corosync/cluster.h"
#include "daemon/group/hosting/host.h"
#include "daemon/group/hosting/mismatch.h"
#include "daemon/group/requests/requests.h"
#include "daemon/group/snapshots/peer_snapshots.h"
#include "daemon/group/status/reports.h"
#include "daemon/network/peer_connection_state.h"
#include "common/status/status.h"
#include "common/status/replication.h"

namespace assent {

// Measures how fast each member catches up with the master's ledger. The master measures all
// members, and any other node measures only itself.
class CatchUpMeter {
  public:
    struct Rate {
        // The number of entries that the member accepts per second.
        uint64_t per_second = 0;
        // The estimated time to catch up, or 0 if the member has caught up or its lag is not
        // shrinking.
        uint64_t seconds_left = 0;
        // The transfer rate of the snapshot that the member is receiving.
        uint64_t bytes_per_second = 0;
    };
    bool is_due(int64_t now_us) const { return now_us - last_sample_us_ >= kSampleIntervalUs; }
    // Takes a sample and computes the rates since the previous sample.
    void sample(int64_t now_us, const ReplicaStatus& view);
    const std::map<NodeId, Rate>& rates() const { return rates_; }

  private:
    static constexpr int64_t kSampleIntervalUs = 1'000'000;
    static constexpr int64_t kStallTimeoutUs = 5'000'000;
    struct Sample {
        Index accepted;
        uint64_t lag;
        uint64_t loaded_bytes;
        // The last time at which loaded_bytes increased.
        int64_t last_progress_us;
    };
    static Rate snapshot_rate(const LoadProgress& loading, const Sample& previous, int64_t now_us);
    int64_t last_sample_us_ = 0;
    std::map<NodeId, Sample> samples_;
    std::map<NodeId, Rate> rates_;
};

struct LatencyStats {
    Percentiles last_minute;
    LatencyHistogram all;
};

// The facts from which the status is derived.
struct GroupStatus {
    std::string group;
    NodeId node;
    std::string application_kind;
    HostStatus application;
    // The store format of the built-in application, or 0 if the application is attached.
    uint32_t application_format = 0;
    std::optional<LeaseUsage> leases;
    std::optional<Mismatch> mismatch;
    ReplicaStatus view;
    RequestCounters requests;
    status::Replication replication;
    Cluster cluster;
    std::vector<net::PeerConnectionState> connections;
    std::map<std::string, ports::ArbiterConflict> arbiter_conflicts;  // by address
    // The catch-up rates. The master has them for all members, and any other node only for itself.
    std::map<NodeId, CatchUpMeter::Rate> rates;
    // The latencies that were measured on this node.
    struct {
        LatencyStats write, read, disk, application;
    } latency;
    // The number of master changes that this node has seen since it started.
    uint64_t master_changes = 0;
    // The total number of client sessions that the daemon has, across all groups.
    size_t sessions = 0;
    // The nodes that are in sync for all groups and run their applications, if that is known.
    std::optional<std::vector<NodeId>> nodes_serving_all_groups;
    // The index of the ledger's first entry, or 0 if the ledger is empty.
    Index first;
    // The ID of the current history, and the fencing number of the ledger's last entry.
    ClusterId history;
    uint64_t fencing_number = 0;
    // When this node last completed a backup, in milliseconds since 1970, or 0 if it never has.
    int64_t last_backup_ms = 0;
    // A restore has retired this node's data, and the application has no restored state yet.
    bool is_restoring = false;
    ports::LedgerStats ledger;
    // The node for which the ledger keeps extra entries (see LedgerHolds), or 0 if there is none.
    NodeId ledger_held_for;
    // The progress of the snapshot that the local application is receiving.
    SnapshotProgress loading;
    // The time that has elapsed since that transfer started.
    int64_t load_elapsed_us = 0;
    std::string config_problem;
    std::string ledger_damage;
    Reports reports;
};

status::NodeState get_node_state(const ReplicaView& view);
// Formats the ID as 32 hexadecimal digits. Returns an empty string if there is no cluster yet.
std::string format_cluster_id(const ClusterId& id);
// Describes the mismatch and what to do about it.
std::string describe_mismatch(const Mismatch& mismatch);
status::Status report_status(const GroupStatus& status);
std::string status_json(const GroupStatus& status);
// Returns the part of the status that describes the membership.
std::string members_json(const GroupStatus& status);
// Returns the cmap keys of the group, without the prefix "runtime.assent.".
StatusKeys status_keys(const GroupStatus& status);

}  // namespace assent
