// Decides the vote of corosync's quorum device (rule R31 in doc/internals/protocol.md). Not
// thread-safe.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "corosync/quorum_device.h"
#include "daemon/group/group.h"

namespace assent {

class DeviceVoter {
  public:
    // `is_running` returns whether assentd on a node is this process or is connected to it.
    DeviceVoter(const std::string& run_dir, std::function<bool(NodeId)> is_running);

    // Returns the vote for `device.ring`, or wait_for_events to keep the previous one. Ends a
    // forced quorum that is no longer needed. `group` is the quorum group, or null if it is closed.
    DeviceVote decide(const DeviceState& device, const Group* group, int64_t master_timeout_us);
    // Forgets the observations of the ring, because the connection to corosync has ended.
    void forget_ring() {
        no_master_since_us_ = 0;
        exclusive_ring_ = {};
    }
    // Votes without a master for a limited time, because a recovered group needs corosync's quorum
    // to elect its first one.
    void begin_recovery();

    // Reads the operator's request to force the quorum. Must be called periodically.
    void read_forced_quorum();
    // Deletes that request, if there is one.
    void end_forced_quorum();
    bool is_forced() const { return !forced_nodes_.empty(); }
    // Records corosync's quorum, and returns it unless it results from a forced vote.
    bool filter_quorum(bool is_quorate);

  private:
    const std::string forced_quorum_path_;
    const std::function<bool(NodeId)> is_running_;
    // The time when this node started seeing the quorum group without a master, or 0 if it has one.
    int64_t no_master_since_us_ = 0;
    int64_t recovery_end_us_ = 0;
    // The ring outside of which the group cannot have a master, or empty.
    RingId exclusive_ring_;
    // The group's last known part in a restore, which closes the group for a while.
    restore::Involvement restore_;
    // The nodes that the ring needs for a forced vote. Empty unless the quorum is forced.
    std::vector<NodeId> forced_nodes_;
    // Remains set after the request has been withdrawn, until corosync has lost that quorum.
    bool may_count_forced_vote_ = false;
};

}  // namespace assent
