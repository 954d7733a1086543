#include "consensus/core/election/handover.h"

#include <algorithm>
#include <utility>

#include "consensus/core/arbiters/in_sync_tracker.h"
#include "consensus/core/assert.h"
#include "consensus/core/context.h"
#include "consensus/core/election/master_state.h"
#include "consensus/core/election/mastership.h"
#include "consensus/core/election/suitability.h"
#include "consensus/core/membership/cluster_view.h"
#include "consensus/core/membership/peer_table.h"
#include "consensus/core/membership/reconfiguration.h"
#include "consensus/core/membership/voter_sets.h"
#include "consensus/core/message.h"
#include "consensus/core/options.h"
#include "consensus/core/outbox.h"
#include "consensus/core/reads/heartbeats.h"
#include "consensus/core/replication/local_application.h"
#include "consensus/core/replication/progress_tracker.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/storage/log.h"
#include "consensus/core/storage/storage.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

Handover::Handover(const Components& components)
    : options_(components.options), context_(components.context), log_(components.log),
      hard_state_(components.hard_state), storage_(components.storage),
      progress_(components.progress), application_(components.application), view_(components.view),
      peers_(components.peers), reconfiguration_(components.reconfiguration),
      in_sync_(components.in_sync), master_state_(components.master_state),
      update_(components.update), outbox_(components.outbox), mastership_(components.mastership),
      heartbeats_(components.heartbeats), suitability_(components.suitability) {}

void Handover::begin_mastership() {
    disk_last_healthy_us_ = cpu_last_sufficient_us_ = context_.now_us();
    next_check_us_ = context_.now_us() + options_.master_timeout_us;
}

void Handover::start(NodeId successor, const LogText& cause, Token token) {
    ASSENT_PRECONDITION(master_state_.is_master() && successor != options_.node);
    update_.log("handing over to {:node}: {}", successor, cause);
    heartbeats_.send();
    attempt_ = Attempt{successor, token, context_.now_us() + options_.master_timeout_us,
                       heartbeats_.last_id()};
}

bool Handover::start_with_best_successor(const LogText& cause, Token token) {
    const NodeId successor = suitability_.best_successor();
    if (!successor || !is_electable(successor)) return false;
    start(successor, cause, token);
    attempt_->replacement_cause = cause;
    return true;
}

bool Handover::is_electable(NodeId node) const {
    const Voter* voter = find_by_node(log_.config().voters, node);
    // A node cannot be elected if its ledger ID differs from the one in the configuration.
    return voter && view_.contains(node) && peers_.current_ledger_id(node) == voter->ledger;
}

int64_t Handover::next_deadline_us() const {
    return std::min(attempt_ ? attempt_->deadline_us : kNever,
                    transferred_ ? transferred_->deadline_us : kNever);
}

void Handover::finish(std::optional<Attempt>& attempt, ResponseKind result) {
    if (attempt && attempt->token) update_.reply(attempt->token, result);
    attempt.reset();
}

void Handover::cancel_request(Token token) {
    if (attempt_ && attempt_->token == token) finish(attempt_, ResponseKind::refused);
    if (transferred_ && transferred_->token == token) finish(transferred_, ResponseKind::unknown);
}

void Handover::abandon_successor() {
    ASSENT_PRECONDITION(attempt_);
    update_.log("handover cancelled: {:node} did not respond or catch up in time",
                attempt_->successor);
    const Attempt failed = *attempt_;
    if (failed.replacement_cause && context_.now_us() < failed.deadline_us &&
        start_with_best_successor(*failed.replacement_cause, failed.token)) {
        attempt_->deadline_us = failed.deadline_us;
        return;
    }
    finish(attempt_, ResponseKind::refused);
    next_check_us_ = context_.now_us() + options_.master_timeout_us;
}

bool Handover::maybe_complete() {
    ASSENT_PRECONDITION(master_state_.is_master());
    if (!attempt_) return false;
    const NodeId successor = attempt_->successor;
    const FollowerProgress* follower = progress_.find_node(successor);
    if (!follower) return false;
    // Wait until the successor has the whole ledger, because voters might otherwise refuse to vote
    // for it (rule R2).
    if (follower->progress.durable < log_.last_index()) return false;
    // The ledger of a frozen node is complete too while the group is idle (rule R26).
    if (follower->last_heartbeat_id < attempt_->heartbeat_id) return false;
    // The in-sync set may have shrunk meanwhile, and the election would then wait for this disk.
    if (suitability_.recent_sync_us() > options_.master_timeout_us && !attempt_->token &&
        !attempt_->replacement_cause && !in_sync_.has_other_voter_in_view())
        return false;
    outbox_.broadcast(Transfer{hard_state_.ballot(), successor});
    transferred_ = std::exchange(attempt_, std::nullopt);
    transferred_->deadline_us = context_.now_us() + 2 * options_.master_timeout_us;
    mastership_.resign({"handed over to {:node}", successor});
    return true;
}

void Handover::check_election() {
    if (!transferred_) return;
    if (const NodeId master = master_state_.master()) {
        finish(transferred_,
               master == transferred_->successor ? ResponseKind::done : ResponseKind::refused);
    } else if (context_.now_us() >= transferred_->deadline_us ||
               !view_.contains(transferred_->successor)) {
        finish(transferred_, ResponseKind::unknown);
    }
}

void Handover::handle_move_master(const event::MoveMaster& request) {
    if (!master_state_.is_master()) {
        update_.reply(request.token, ResponseKind::not_master);
        return;
    }
    if (request.target == options_.node) {
        update_.reply(request.token, ResponseKind::done);
        return;
    }
    const LogText cause{"a handover was requested"};
    if (!attempt_ && !request.target && start_with_best_successor(cause, request.token)) return;
    if (attempt_ || !is_electable(request.target) || suitability_.is_silent(request.target)) {
        update_.reply(request.token, ResponseKind::refused);
        return;
    }
    start(request.target, cause, request.token);
}

void Handover::handle_tick() {
    ASSENT_PRECONDITION(master_state_.is_master());
    const int64_t now_us = context_.now_us();
    if (attempt_ && (now_us >= attempt_->deadline_us || !view_.contains(attempt_->successor) ||
                     suitability_.is_silent(attempt_->successor)))
        abandon_successor();
    if (attempt_ || now_us < next_check_us_) return;
    next_check_us_ = context_.next_tick_us(options_.heartbeat_us);
    maybe_hand_over_for_cpu_starvation();
    if (!attempt_) maybe_hand_over_for_packet_loss();
    if (!attempt_) maybe_hand_over_for_local_problem();
}

bool Handover::is_ready_successor(NodeId successor) const {
    ASSENT_PRECONDITION(progress_.find_node(successor) && peers_.latest_status(successor));
    const FollowerProgress& follower = *progress_.find_node(successor);
    const SuitabilityScore score = suitability_.score(successor, *peers_.latest_status(successor));
    const bool is_keeping_up =
        !progress_.is_lagging(follower) &&
        context_.elapsed_us(follower.last_heard_us) < options_.master_timeout_us;
    return is_keeping_up && score.reaches_quorum && score.has_space && score.is_fast;
}

void Handover::maybe_hand_over_for_cpu_starvation() {
    constexpr int64_t kMinCpuStarvationUs = 10'000'000;
    if (!suitability_.is_cpu_starved(options_.node)) cpu_last_sufficient_us_ = context_.now_us();
    if (context_.elapsed_us(cpu_last_sufficient_us_) < kMinCpuStarvationUs) return;
    const NodeId successor = suitability_.best_successor();
    if (!successor || !suitability_.has_much_longer_cpu_wait(options_.node, successor)) return;
    if (!is_ready_successor(successor)) return;
    start_for_cpu_starvation(successor);
}

void Handover::start_for_cpu_starvation(NodeId successor) {
    suitability_.hold_cpu_wait();
    start(successor, {"this node is short of CPU time: its scheduling delay is {} ms, compared "
                      "with {} ms on the new master",
                      suitability_.cpu_wait_us(options_.node) / 1000,
                      suitability_.cpu_wait_us(successor) / 1000});
}

// The arbiters do not let this master exclude a node with a better path, so its writes would be
// slow for as long as the loss lasts (rule R26).
void Handover::maybe_hand_over_for_packet_loss() {
    if (!suitability_.is_losing_packets(options_.node)) return;
    const NodeId successor = suitability_.best_successor();
    if (!successor || suitability_.loss_percent(successor) > 0) return;
    const Status& status = *peers_.latest_status(successor);
    if (!status.reaches_arbiters || !suitability_.score(successor, status).is_fast ||
        status.disk_low)
        return;
    start(successor,
          {"this node loses packets: {} % of its requests to the arbiters need a retransmission",
           suitability_.loss_percent(options_.node)});
}

void Handover::maybe_hand_over_for_local_problem() {
    ASSENT_PRECONDITION(!attempt_);
    // A slow disk counts only if it stays slow and this master is not new, so that a brief stall
    // does not make mastership move back and forth.
    constexpr int64_t kMinSlowDiskUs = 3'000'000;
    constexpr int64_t kMinTenureUs = 10'000'000;
    if (!suitability_.has_slow_disk(options_.node)) disk_last_healthy_us_ = context_.now_us();
    const bool is_disk_slow = context_.elapsed_us(disk_last_healthy_us_) >= kMinSlowDiskUs &&
                              master_state_.tenure_us() >= kMinTenureUs;
    const bool is_disk_stalled = suitability_.is_local_disk_stalled();
    const bool is_disk_space_low = storage_.disk_space() != DiskSpace::sufficient;
    const bool is_disconnected = !suitability_.can_reach_quorum(options_.node, view_.connections());
    const bool is_application_unresponsive = !application_.is_responsive();
    const bool is_removed = reconfiguration_.is_self_removed();
    const bool has_problem = is_disk_slow || is_disk_stalled || is_disk_space_low ||
                             is_disconnected || is_application_unresponsive || is_removed;
    if (!has_problem) return;

    const NodeId successor = suitability_.best_successor();
    // No other voter is healthy enough to take over.
    if (!successor) return;
    // With a stalled disk this node cannot vote, so hand over only if a successor can be elected
    // without it.
    if (is_disk_stalled && !in_sync_.has_other_voter_in_view()) return;
    const FollowerProgress& follower = *progress_.find_node(successor);
    const Status& status = *peers_.latest_status(successor);

    // A stalled disk justifies a handover only if the successor has synced more entries than this
    // node. Otherwise its disk may be stalled too, and it would just hand over again. An election
    // takes several of the successor's syncs, and stops reads too.
    const bool is_worth_election = !suitability_.is_disk_too_slow_to_take_over(follower);
    const bool successor_is_ahead = is_disk_stalled && is_worth_election &&
                                    follower.progress.durable > storage_.matched_durable_index();
    const bool must_hand_over = is_removed || is_application_unresponsive || successor_is_ahead;
    if (!must_hand_over) {
        // The remaining problems justify a handover only if the successor is better off.
        const bool successor_is_faster =
            is_disk_slow && is_worth_election && !progress_.is_lagging(follower) &&
            suitability_.sync_us(successor) && !suitability_.has_slow_disk(successor);
        // If the disk is merely slow or stalled, hand over only to a successor with a faster disk.
        if (!is_disconnected && !is_disk_space_low && !successor_is_faster) return;
        // A successor that cannot reach a quorum could not confirm any writes.
        if (!suitability_.can_reach_quorum(successor, status.connections)) return;
        // A successor that is low on space would refuse writes, so it is acceptable only if this
        // master is disconnected.
        if (!is_disconnected && status.disk_low) return;
    }
    if (is_removed) {
        start(successor, {"this node is no longer a voter"});
    } else if (is_application_unresponsive) {
        start(successor, {"the local application is not responding"});
    } else if (successor_is_ahead) {
        start(successor, {"the local disk is not responding"});
    } else if (is_disconnected) {
        start(successor, {"this node is not connected to a majority"});
    } else if (is_disk_space_low) {
        start(successor, {"the local disk is nearly full"});
    } else if (suitability_.has_much_longer_cpu_wait(options_.node, successor)) {
        // The duration of a sync includes the wait for the CPU.
        start_for_cpu_starvation(successor);
    } else {
        start(successor,
              {"a disk sync takes {} ms on this node and {} ms on the new master",
               suitability_.sync_us(options_.node) / 1000, suitability_.sync_us(successor) / 1000});
    }
}

}  // namespace assent::core
