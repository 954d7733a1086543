// Broadcasts STATUS messages, in which a node describes its ballot, ledger and health (rule R2).
//
// While no master is known, the nodes exchange STATUS in periodic rounds. Otherwise a node sends
// one when its contents change. A STATUS also serves as a probe of CPG: the transport notices that
// CPG has stalled when this node's own messages do not come back, which reveals a failed host
// several seconds before corosync reports it.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <vector>

#include "consensus/core/components.h"
#include "consensus/core/message.h"
#include "consensus/core/types.h"
#include "consensus/core/update.h"

namespace assent::core {

class StatusSender {
  public:
    explicit StatusSender(const Components& components);

    // Returns this node's STATUS, without the fields that describe other nodes' incarnations.
    Status make_status() const;
    // Returns when the next STATUS or probe is due, or kNever.
    int64_t next_deadline_us() const;
    // Returns when a follower will probe CPG because its master is silent, or kNever if it has
    // already done so since the master's last message.
    int64_t master_probe_deadline_us() const;

    // Schedules a STATUS if the list of diverged nodes has changed since the last one.
    void check_diverged_nodes();
    // Makes the next round of STATUS messages due immediately.
    void start_round();
    // Responds to another node's request for a STATUS, now or as soon as the rate limit allows.
    void respond_to_request();
    // Broadcasts a STATUS, and asks all nodes to respond if no live master is known.
    void announce();
    // Sends the STATUS for a round, a change or a periodic refresh, if one is due.
    void send_if_due();

    // Broadcasts a STATUS in order to test whether CPG delivers it.
    void probe_cpg();
    // Repeats the probe once per master timeout while CPG is stalled, because it may have been
    // lost.
    void maybe_repeat_probe();
    // Probes CPG if this node is a follower and has missed its master's heartbeats.
    void maybe_probe_for_master();

  private:
    // Returns whether this node needs periodic STATUS messages from the others.
    bool should_run_rounds() const;
    // Returns when maybe_repeat_probe() is due, or kNever.
    int64_t repeat_probe_deadline_us() const;
    // Adds the fields from which other nodes judge ledgers (rules R23 and R24). Call it after
    // setting the observations.
    void describe_history(Status& status) const;
    // Broadcasts a STATUS once the hard state is durable, and restarts all timers.
    void send(bool wants_responses);

    // Components that this class reads but does not modify.
    const Options& options_;
    const Heartbeats& heartbeats_;
    const Log& log_;
    const Durability& durability_;
    const HardState& hard_state_;
    const Storage& storage_;
    const LocalApplication& application_;
    const Suitability& suitability_;
    const ClusterView& view_;
    const ArbiterClient& arbiters_;
    const LedgerTrust& trust_;
    const AvailabilityMonitor& availability_;
    const MasterState& master_state_;
    // Components that this class modifies.
    Context& context_;
    Outbox& outbox_;
    Election& election_;
    PeerTable& peers_;
    StaleFlags& stale_;

    // The earliest time at which a change may be announced.
    int64_t rate_limit_until_us_ = 0;
    // When the next round is due, or kNever if no rounds are needed.
    int64_t next_round_us_ = 0;
    // When the STATUS will be sent again even if nothing has changed.
    int64_t next_refresh_us_ = kNever;
    // When CPG was last probed.
    int64_t last_probe_us_ = 0;
    // The diverged nodes that the last STATUS listed.
    std::vector<NodeId> announced_diverged_nodes_;
};

}  // namespace assent::core
