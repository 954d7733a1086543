// Transfers mastership to another node, on request or because that node is better suited (Ongaro's
// thesis, section 3.10). The master stops proposing, waits until the successor has stored the whole
// ledger and has responded to a new heartbeat (rule R26), and then broadcasts TRANSFER. The
// successor starts an election when it receives that message.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <optional>

#include "consensus/core/components.h"
#include "consensus/core/event.h"
#include "consensus/core/log_line.h"
#include "consensus/core/types.h"
#include "consensus/core/update.h"

namespace assent::core {

class Handover {
  public:
    explicit Handover(const Components& components);

    // Returns whether this master is waiting for a successor to catch up.
    bool is_in_progress() const { return attempt_.has_value(); }
    // Returns whether this node has sent TRANSFER and does not know the next master yet.
    bool is_awaiting_election() const { return transferred_.has_value(); }
    // Returns when the current handover times out, or kNever if there is none.
    int64_t next_deadline_us() const;

    // Starts a handover at a client's request. The response is sent when it succeeds or fails.
    void handle_move_master(const event::MoveMaster& request);
    // Starts a handover to the most suitable node, and logs `cause`. Another node takes its place
    // if it becomes silent. Returns false if no node can take over.
    bool start_with_best_successor(const LogText& cause, Token token = Token());
    // Responds to the request `token` at once, if it has started the current handover.
    void cancel_request(Token token);
    // Aborts a handover that has timed out, and starts one if another voter is better suited.
    void handle_tick();
    // Broadcasts TRANSFER and ends the mastership if the successor has caught up. Returns whether
    // it did so.
    bool maybe_complete();
    // Responds to the client once the election after a TRANSFER has ended or timed out.
    void check_election();

    // Starts the timers for a new epoch.
    void begin_mastership();
    // Aborts the current handover, if any.
    void end_mastership() { finish(attempt_, ResponseKind::refused); }

  private:
    struct Attempt {
        NodeId successor;
        // The client request that started the handover, or 0 if it is automatic.
        Token token;
        int64_t deadline_us;
        // The heartbeat to which the successor must respond.
        uint64_t heartbeat_id = 0;
        // Present if any suitable node may replace the successor.
        std::optional<LogText> replacement_cause{};
    };

    // Returns whether `node` is a voter that is in the view with its recorded ledger.
    bool is_electable(NodeId node) const;
    // Returns whether `successor` is healthy, is keeping up, and has responded recently.
    bool is_ready_successor(NodeId successor) const;

    // Starts a handover to `successor` and logs `cause`.
    void start(NodeId successor, const LogText& cause, Token token = Token());
    // Starts a handover to `successor`, and keeps mastership from returning to this node soon.
    void start_for_cpu_starvation(NodeId successor);
    // Ends `attempt`, if it exists, and responds to its client with `result`.
    void finish(std::optional<Attempt>& attempt, ResponseKind result);
    // Ends the current handover, or continues it with another successor.
    void abandon_successor();
    // Starts a handover if this node loses many packets and the successor loses none.
    void maybe_hand_over_for_packet_loss();
    // Starts a handover if this node has been short of CPU time for a long period and the successor
    // is not.
    void maybe_hand_over_for_cpu_starvation();
    // Starts a handover if this master has a disk, network or application problem, or has been
    // removed from the voters.
    void maybe_hand_over_for_local_problem();

    // Components that this class reads but does not modify.
    const Options& options_;
    const Context& context_;
    const Log& log_;
    const HardState& hard_state_;
    const Storage& storage_;
    const ProgressTracker& progress_;
    const LocalApplication& application_;
    const ClusterView& view_;
    const PeerTable& peers_;
    const Reconfiguration& reconfiguration_;
    const InSyncTracker& in_sync_;
    const MasterState& master_state_;
    // Components that this class modifies.
    UpdateBuilder& update_;
    Outbox& outbox_;
    Mastership& mastership_;
    Heartbeats& heartbeats_;
    Suitability& suitability_;

    // The handover in progress, if any.
    std::optional<Attempt> attempt_;
    // The handover whose TRANSFER has been sent, until the next master is known.
    std::optional<Attempt> transferred_;
    // When the reasons for an automatic handover are next evaluated.
    int64_t next_check_us_ = 0;
    // The last time at which this node's disk was not slow.
    int64_t disk_last_healthy_us_ = 0;
    // The last time at which this node had enough CPU time.
    int64_t cpu_last_sufficient_us_ = 0;
};

}  // namespace assent::core
