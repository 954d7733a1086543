// Decides the vote of corosync's quorum device (rule R31 in doc/internals/protocol.md). Not
// thread-safe.
#pragma once

#include <string>
#include <vector>

#include "corosync/quorum_device.h"
#include "daemon/group/restore/cohort.h"

namespace assent {

// The facts about the quorum group and the other nodes on which a vote depends.
struct VoteFacts {
    std::string_view group;
    int64_t master_timeout_us = 0;
    // The ring in which a quorum has responded to the group's master, or empty.
    RingId master_ring{};
    // The group's part in a restore, or nothing while the group is closed.
    std::optional<restore::Involvement> restore{};
    // An arbiter reports that a restore or a recovery has replaced the group's cluster.
    bool is_retired = false;
    // The agent has proof that this host was removed from the cluster.
    bool is_removed = false;
    // The nodes whose assentd is connected to this one or to an arbiter.
    std::vector<NodeId> running_nodes{};
};

class DeviceVoter {
  public:
    // Reads the state that an earlier assentd has left in `run_dir`. All times are on the clock of
    // raw_now_us().
    DeviceVoter(const std::string& run_dir, int64_t now_us);

    // Returns the vote for `device.ring`, or wait_for_events to keep the previous one. Saves or
    // deletes the proof, and ends a forced quorum that is no longer needed.
    DeviceVote decide(const DeviceState& device, const VoteFacts& facts, int64_t now_us);
    // Forgets the observations of the ring, because the connection to corosync has ended.
    void forget_ring() { no_master_since_us_ = 0; }
    // Votes without a master for a limited time, because a recovered group needs corosync's quorum
    // to elect its first one.
    void begin_recovery(int64_t now_us);

    // Reads the operator's request to force the quorum. Must be called periodically.
    void read_forced_quorum();
    // Deletes that request, if there is one.
    void end_forced_quorum();
    bool is_forced() const { return !forced_nodes_.empty(); }
    // Records corosync's quorum, and returns it unless it results from a forced vote.
    bool filter_quorum(bool is_quorate, int64_t now_us);

  private:
    // Names the boot, the group and the ring for which a proof is valid.
    struct Proof {
        uint64_t boot = 0;
        std::string group;
        RingId ring;
        std::vector<NodeId> nodes;
        bool operator==(const Proof&) const = default;
    };

    void read_proof();
    // Replaces the proof and its file. An empty proof deletes that file.
    void set_proof(Proof proof);
    // Returns the vote that the operator has forced.
    DeviceVote decide_forced_vote(const DeviceState& device, const VoteFacts& facts,
                                  int64_t now_us);
    // Adds `rival` to the nodes without which the forced vote is withheld, also in the file.
    void require_for_forced_vote(NodeId rival);

    const std::string proof_path_;
    const std::string forced_quorum_path_;
    const uint64_t boot_;
    const int64_t started_at_us_;
    // States that no node outside its ring can become master. It is empty if that is unknown.
    Proof proof_;
    // The time when this node started seeing the quorum group without a master, or 0 if it has one.
    int64_t no_master_since_us_ = 0;
    int64_t recovery_end_us_ = 0;
    // The group's last known part in a restore, which closes the group for a while.
    restore::Involvement restore_;
    // The nodes that the ring needs for a forced vote. Empty unless the quorum is forced.
    std::vector<NodeId> forced_nodes_;
    // Since when a node has been running outside the ring of a forced quorum, or 0.
    int64_t rival_since_us_ = 0;
    // Remains set after the request has been withdrawn, until corosync has lost that quorum.
    bool may_count_forced_vote_ = false;
};

}  // namespace assent
