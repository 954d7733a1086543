// Rates how well each node is suited to be master. Elections use the rating to order candidates
// with equally recent ledgers, and handovers use it to choose a successor. Safety never depends on
// the rating.
#pragma once

#include <vector>

#include "consensus/core/components.h"
#include "consensus/core/message.h"
#include "consensus/core/types.h"

namespace assent::core {

struct FollowerProgress;

// A node's rating. Scores are compared field by field, and the higher score is better.
struct SuitabilityScore {
    // Whether the node's peer connections reach enough voters for a quorum.
    bool reaches_quorum;
    // Whether the node's application is responsive.
    bool is_responsive;
    // Whether the node's disk has space for new writes.
    bool has_space;
    // False if the node's disk or CPU is much slower than that of another voter, or if the node
    // loses many packets.
    bool is_fast;
    // The node's configured election priority.
    uint32_t priority;
    auto operator<=>(const SuitabilityScore&) const = default;
};

class Suitability {
  public:
    explicit Suitability(const Components& components);

    // Returns the score of `node`, whose latest STATUS is `status`.
    SuitabilityScore score(NodeId node, const Status& status) const;
    // Returns the other voter that is best suited to succeed this master, or 0 if there is none.
    // The returned node is not silent, and the master has a progress record and a STATUS for it.
    NodeId best_successor() const;
    // Returns whether `node` has not responded to this master for half the master timeout.
    bool is_silent(NodeId node) const;
    // Returns the packet loss that `node` has last reported (see LossMeter).
    uint32_t loss_percent(NodeId node) const;
    // Returns whether that loss is high.
    bool is_losing_packets(NodeId node) const;
    // Returns whether `node` can reach enough voters and arbiters to be master. `connections` is
    // the sorted list of the peers to which it is connected.
    bool can_reach_quorum(NodeId node, const std::vector<NodeId>& connections) const;

    // Returns the typical sync duration of `node`, or 0 if it is unknown.
    int64_t sync_us(NodeId node) const;
    // Returns whether syncs take much longer on `node` than on some other voter.
    bool has_slow_disk(NodeId node) const;
    // Returns whether a sync on this node has been pending for unusually long.
    bool is_local_disk_stalled() const;
    // Returns the duration of this node's longest recent or pending sync. Unlike sync_us(), it shows
    // a slow disk at once.
    int64_t recent_sync_us() const;
    // Returns whether the disk of `follower` would delay an election noticeably, and is not much
    // faster than this master's.
    bool is_disk_too_slow_to_take_over(const FollowerProgress& follower) const;

    // Returns how long `node` typically waits for CPU time, or 0 if that is unknown. Only the
    // master knows this about other nodes.
    int64_t cpu_wait_us(NodeId node) const;
    // Returns whether `node` waits much longer for CPU time than `other`.
    bool has_much_longer_cpu_wait(NodeId node, NodeId other) const;
    // Returns whether `node` waits much longer for CPU time than some other voter.
    bool is_cpu_starved(NodeId node) const;
    // Returns the CPU wait time that this node reports to the master.
    int64_t reported_cpu_wait_us() const;

    // Records the packet loss of this node, and announces it if it has changed.
    void set_loss_percent(uint32_t percent);
    // Records how long this process typically waits for CPU time.
    void set_cpu_wait_us(int64_t wait_us) { cpu_wait_us_ = wait_us; }
    // Keeps reporting the current CPU wait time for a while after a handover. A node with a CPU
    // quota may be slow only while it is master, and would otherwise appear healthy as soon as it
    // becomes a follower.
    void hold_cpu_wait();

  private:
    // Components that this class reads but does not modify.
    const Options& options_;
    const Context& context_;
    const Log& log_;
    const Durability& durability_;
    const ProgressTracker& progress_;
    const Election& election_;
    const ClusterView& view_;
    const PeerTable& peers_;
    const ArbiterClient& arbiters_;
    const MasterState& master_state_;
    // Components that this class modifies.
    StaleFlags& stale_;

    // See loss_percent().
    uint32_t loss_percent_ = 0;
    // How long this process typically waits for CPU time, or 0 if that is unknown.
    int64_t cpu_wait_us_ = 0;
    // Until `hold_until_us_`, the reported CPU wait time is at least `held_cpu_wait_us_`.
    int64_t held_cpu_wait_us_ = 0;
    int64_t hold_until_us_ = 0;
    // The length of the latest hold period, or 0 if there has been none.
    int64_t hold_duration_us_ = 0;
};

}  // namespace assent::core
