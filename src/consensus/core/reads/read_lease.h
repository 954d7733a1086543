// The master's read lease (rule R8; Ongaro's thesis, section 6.4.1). It is unrelated to the client
// leases that claims use.
//
// A node that grants a read lease promises not to vote for another candidate until the lease
// expires. While the grants of a quorum are valid, no other master can be elected, so this master
// can serve linearizable reads without contacting any other node. ReadLeaseGrantor implements the
// granting side.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <map>
#include <optional>
#include <vector>

#include "consensus/core/components.h"
#include "consensus/core/types.h"

namespace assent::core {

class ReadLease {
  public:
    explicit ReadLease(const Components& components);

    // Returns whether this node is master and holds the read lease at the time `now`.
    bool is_valid(Now now) const;
    // Returns the voters whose grants are valid at the time `now`, or none if the lease is not
    // valid.
    std::vector<Voter> grantors(Now now) const;
    // Returns whether heartbeats ask for delegated grants (rule R17).
    bool is_delegated() const;
    // Returns the time, as in Now::including_suspend_us(), at which the delegated grants no longer
    // form a quorum. Returns 0 if this node is not master or has no such quorum.
    int64_t delegated_expires_us() const;

    // Records that `node` granted the lease in response to heartbeat `heartbeat_id`, which was sent
    // at `sent_at`. The grant is ignored if the connection to the node has changed since then.
    void record_grant(NodeId node, bool is_delegated_grant, uint64_t heartbeat_id, Now sent_at);
    // Sets whether the application wants to use the lease. The setting outlasts a mastership.
    void set_delegation_wanted(bool is_wanted) { is_delegation_wanted_ = is_wanted; }
    // Renews the master's own grant.
    void grant_to_self();
    // Discards the grant from `node`, if any.
    void forget_grant(NodeId node) { grants_.erase(node); }
    // Discards the grants from the nodes whose peer connections have been opened or closed. This
    // must be called before the caller of the core actually closes a connection.
    void handle_connections_changed();

    // Resets all state for a new epoch.
    void begin_mastership();

  private:
    // The send times of the newest heartbeats for which one node granted the lease.
    struct Grant {
        Now sent_at;
        // Empty if the node has not made a delegated grant.
        std::optional<Now> delegated_sent_at;
    };

    // Returns how long the master relies on a grant.
    int64_t usable_duration_us() const;
    // Returns whether the grant from `voter` is valid at the time `now`.
    bool is_grant_valid(const Voter& voter, Now now) const;

    // Components that this class reads but does not modify.
    const Options& options_;
    const Context& context_;
    const Log& log_;
    const HardState& hard_state_;
    const ProgressTracker& progress_;
    const Heartbeats& heartbeats_;
    const ClusterView& view_;
    const InSyncTracker& in_sync_;
    const MasterState& master_state_;
    // Components that this class modifies.
    ReadLeaseGrantor& read_lease_grantor_;

    bool is_delegation_wanted_ = false;
    std::map<NodeId, Grant> grants_;
    // The peer connections at the last call of handle_connections_changed(), sorted.
    std::vector<NodeId> known_connections_;
    // For each node, the ID of the last heartbeat before its connection was opened or closed.
    std::map<NodeId, uint64_t> last_id_before_reconnect_;
};

}  // namespace assent::core
