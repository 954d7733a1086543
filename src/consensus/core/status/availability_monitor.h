// Determines whether a write or a linearizable read would currently succeed, and if not, why. The
// master evaluates this and shares the result in its STATUS. The status output and the early
// refusal of writes use the same result, so they cannot disagree.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <vector>

#include "consensus/core/components.h"
#include "consensus/core/reason.h"
#include "consensus/core/types.h"
#include "consensus/core/update.h"
#include "consensus/core/view.h"
#include "consensus/core/write_availability.h"

namespace assent::core {

class AvailabilityMonitor {
  public:
    explicit AvailabilityMonitor(const Components& components);

    // Returns the cached availability, which is at most one heartbeat interval old.
    const WriteAvailability& current() const { return current_; }
    // Computes the availability from the current state, except for the `refuses_requests` field.
    // This is expensive.
    WriteAvailability evaluate() const;
    // Returns when a blocked group will start refusing writes, or kNever.
    int64_t next_deadline_us() const;

    // Updates the cached availability if it has expired or this node's role has changed. The master
    // also announces any change, and refuses its queued writes during a prolonged outage.
    void refresh();

    // Returns whether the group has no master because confirmed entries are missing (rule R24).
    bool lacks_confirmed_entries() const;
    // Explains why the voters that are present cannot elect a master, or returns an empty reason.
    Reason explain_election_obstacle() const;
    // Returns a reason that names the next entry if it is rejected but cannot be cancelled because
    // an earlier master may have confirmed it (rule R7). Otherwise returns an empty reason.
    // The reason has a position if the write was decided before, and its outcome is forgotten.
    Reason explain_entry_in_doubt() const;

  private:
    // Like explain_election_obstacle(), but considers only the wait after a boot (rule R23).
    Reason explain_startup_wait() const;
    // Returns when the cached availability must be evaluated again.
    int64_t cache_deadline_us() const;
    // The cache expires immediately when one of these inputs changes.
    struct CacheKey {
        Role role = Role::follower;
        NodeId master;
        Epoch epoch;
        bool is_handing_over = false;
        bool is_epoch_entry_confirmed = false;
        bool operator==(const CacheKey&) const = default;
    };

    // Returns the availability without describing any configuration change that is in progress.
    WriteAvailability evaluate_requests() const;
    // Returns the availability on a follower or candidate, given that corosync has a quorum.
    WriteAvailability evaluate_as_follower() const;
    // Returns the availability on a node that has no master, given that corosync has a quorum.
    WriteAvailability evaluate_without_master() const;
    // Returns the availability on the master, given that corosync has a quorum.
    WriteAvailability evaluate_as_master() const;
    // Returns why the voters that are present are not enough, or an empty reason if they are.
    Reason explain_missing_voters() const;
    // Returns whether the application of `voter` has rejected all recent writes.
    bool is_rejecting_everything(const Voter& voter) const;
    // Returns whether `node` is known to reach a majority of the arbiters with working disks.
    bool has_working_arbiters(NodeId node) const;
    // Returns whether a majority of the arbiters is working and has an in-sync set of this master.
    bool can_rely_on_arbiters() const;
    // Returns whether `voter` may refuse to elect a successor, because it distrusts its own disk
    // (rules R15 and R23).
    bool has_restricted_vote(const Voter& voter) const;
    // Returns why a `healthy` voter could not help to replace a failed node, or an empty reason.
    Reason explain_reduced_tolerance(const std::vector<Voter>& healthy) const;
    // Sets the fields of `availability` that describe how many nodes may fail and which nodes are
    // critical. `healthy` lists the voters that have no problem.
    void compute_fault_tolerance(const std::vector<Voter>& healthy,
                                 WriteAvailability& availability) const;
    // Returns when the current outage will have lasted long enough to refuse writes, or kNever.
    int64_t refusal_time_us() const;

    // Evaluates and caches the availability, and returns whether it has changed.
    bool update_cache();

    // Components that this class reads but does not modify.
    const Options& options_;
    const Context& context_;
    const Log& log_;
    const HardState& hard_state_;
    const Canceller& canceller_;
    const OutcomeTracker& outcomes_;
    const Election& election_;
    const Handover& handover_;
    const ReadQueue& reads_;
    const ClusterView& view_;
    const PeerTable& peers_;
    const Bootstrap& bootstrap_;
    const Reconfiguration& reconfiguration_;
    const ArbiterClient& arbiters_;
    const InSyncTracker& in_sync_;
    const LedgerTrust& trust_;
    const VoterHealth& voter_health_;
    const MasterState& master_state_;
    // Components that this class modifies.
    UpdateBuilder& update_;
    Proposer& proposer_;
    ProgressTracker& progress_;
    LocalApplication& application_;
    StaleFlags& stale_;

    // The cached availability, the inputs for which it was computed, and when it expires.
    WriteAvailability current_;
    CacheKey cache_key_;
    int64_t cache_expires_us_ = 0;
    // When the group became blocked, or kNever if it is not blocked.
    int64_t blocked_since_us_ = kNever;
};

}  // namespace assent::core
