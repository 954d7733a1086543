#include "consensus/core/election/suitability.h"

#include <algorithm>
#include <optional>
#include <tuple>

#include "consensus/core/arbiters/arbiter_client.h"
#include "consensus/core/arbiters/loss_meter.h"
#include "consensus/core/context.h"
#include "consensus/core/election/election.h"
#include "consensus/core/election/master_state.h"
#include "consensus/core/membership/cluster_view.h"
#include "consensus/core/membership/peer_table.h"
#include "consensus/core/options.h"
#include "consensus/core/quorum.h"
#include "consensus/core/replication/progress_tracker.h"
#include "consensus/core/status/stale_flags.h"
#include "consensus/core/storage/durability.h"
#include "consensus/core/storage/log.h"

namespace assent::core {

namespace {

// Returns whether `duration_us` is much longer than `reference_us`, or false if `reference_us` is 0
// (unknown). The fixed margin ensures that differences between short durations are ignored.
bool is_much_longer(int64_t duration_us, int64_t reference_us) {
    constexpr int64_t kMinRatio = 4;
    constexpr int64_t kMarginUs = 20'000;
    return reference_us && duration_us > kMinRatio * reference_us + kMarginUs;
}

}  // namespace

Suitability::Suitability(const Components& components)
    : options_(components.options), context_(components.context), log_(components.log),
      durability_(components.durability), progress_(components.progress),
      election_(components.election), view_(components.view), peers_(components.peers),
      arbiters_(components.arbiters), master_state_(components.master_state),
      stale_(components.stale) {}

SuitabilityScore Suitability::score(NodeId node, const Status& status) const {
    return {.reaches_quorum = can_reach_quorum(node, status.connections),
            .is_responsive = can_accept_writes(status.application),
            .has_space = !status.disk_low,
            .is_fast = !has_slow_disk(node) && !is_cpu_starved(node) && !is_losing_packets(node),
            .priority = status.priority};
}

NodeId Suitability::best_successor() const {
    NodeId best;
    std::optional<std::tuple<bool, SuitabilityScore, Index>> best_key;
    for (const Voter& voter : log_.config().voters) {
        if (voter.node == options_.node || !view_.contains(voter.node)) continue;
        const FollowerProgress* follower = progress_.find_node(voter.node);
        const Status* status = peers_.latest_status(voter.node);
        if (!follower || follower->progress.ledger != voter.ledger || !status) continue;
        if (is_silent(voter.node)) continue;
        if (!can_accept_writes(status->application) || status->rolled_back) continue;
        const auto key = std::make_tuple(!progress_.is_lagging(*follower),
                                         score(voter.node, *status), follower->progress.durable);
        if (!best_key || key > *best_key) {
            best = voter.node;
            best_key = key;
        }
    }
    return best;
}

// A frozen process stays in the view, and its ledger stays complete while the group is idle.
bool Suitability::is_silent(NodeId node) const {
    const FollowerProgress* follower = progress_.find_node(node);
    const int64_t silence_us =
        follower ? context_.elapsed_us(follower->last_heard_us) : master_state_.tenure_us();
    return silence_us >= std::max(options_.master_timeout_us / 2, 2 * options_.heartbeat_us);
}

uint32_t Suitability::loss_percent(NodeId node) const {
    if (node == options_.node) return loss_percent_;
    const Status* status = peers_.latest_status(node);
    return status ? status->loss_percent : 0;
}

bool Suitability::is_losing_packets(NodeId node) const {
    return loss_percent(node) >= kHighLossPercent;
}

bool Suitability::can_reach_quorum(NodeId node, const std::vector<NodeId>& connections) const {
    const auto is_reachable = [&](const Voter& voter) {
        return voter.node == node ||
               std::binary_search(connections.begin(), connections.end(), voter.node);
    };
    const Status* status = peers_.latest_status(node);
    const bool has_arbiters = node == options_.node ? arbiters_.is_majority_connected()
                                                    : status && status->reaches_arbiters;
    return has_arbiters ? assent::can_reach_quorum(log_.config(), is_reachable)
                        : is_majority(log_.config(), is_reachable);
}

int64_t Suitability::sync_us(NodeId node) const {
    if (node == options_.node) return durability_.typical_sync_us();
    if (!view_.contains(node)) return 0;
    // The master has more recent values from heartbeat responses.
    if (master_state_.is_master()) {
        const FollowerProgress* follower = progress_.find_node(node);
        return follower ? follower->sync_us : 0;
    }
    const Status* status = peers_.latest_status(node);
    return status ? status->sync_us : 0;
}

bool Suitability::has_slow_disk(NodeId node) const {
    const std::vector<Voter>& voters = log_.config().voters;
    const int64_t node_sync_us = sync_us(node);
    return std::any_of(voters.begin(), voters.end(), [&](const Voter& voter) {
        return is_much_longer(node_sync_us, sync_us(voter.node));
    });
}

bool Suitability::is_local_disk_stalled() const {
    const std::optional<int64_t> issued_us = durability_.oldest_pending_us();
    return issued_us && context_.elapsed_us(*issued_us) >
                            std::max(options_.master_timeout_us, election_.vote_duration_us());
}

int64_t Suitability::recent_sync_us() const {
    const std::optional<int64_t> issued_us = durability_.oldest_pending_us();
    return std::max(durability_.peak_sync_us(), issued_us ? context_.elapsed_us(*issued_us) : 0);
}

bool Suitability::is_disk_too_slow_to_take_over(const FollowerProgress& follower) const {
    return follower.recent_sync_us > options_.master_timeout_us / 2 &&
           !is_much_longer(recent_sync_us(), follower.recent_sync_us);
}

int64_t Suitability::cpu_wait_us(NodeId node) const {
    if (node == options_.node) return cpu_wait_us_;
    const FollowerProgress* follower = progress_.find_node(node);
    return follower && view_.contains(node) ? follower->cpu_wait_us : 0;
}

bool Suitability::has_much_longer_cpu_wait(NodeId node, NodeId other) const {
    return is_much_longer(cpu_wait_us(node), cpu_wait_us(other));
}

bool Suitability::is_cpu_starved(NodeId node) const {
    const std::vector<Voter>& voters = log_.config().voters;
    return std::any_of(voters.begin(), voters.end(), [&](const Voter& voter) {
        return has_much_longer_cpu_wait(node, voter.node);
    });
}

int64_t Suitability::reported_cpu_wait_us() const {
    return context_.now_us() < hold_until_us_ ? std::max(cpu_wait_us_, held_cpu_wait_us_)
                                              : cpu_wait_us_;
}

void Suitability::set_loss_percent(uint32_t percent) {
    if (loss_percent_ != percent) stale_.invalidate_status();
    loss_percent_ = percent;
}

void Suitability::hold_cpu_wait() {
    constexpr int64_t kFirstHoldUs = 120'000'000;
    constexpr int64_t kMaxHoldUs = 64 * kFirstHoldUs;
    held_cpu_wait_us_ = cpu_wait_us_;
    // The hold period grows each time, so that mastership does not keep moving if every node is too
    // slow to be master. A call during the hold period is a retry of the same handover.
    if (context_.now_us() >= hold_until_us_) {
        const bool is_repeated =
            hold_duration_us_ && context_.elapsed_us(hold_until_us_) < kMaxHoldUs;
        hold_duration_us_ =
            is_repeated ? std::min(4 * hold_duration_us_, kMaxHoldUs) : kFirstHoldUs;
    }
    hold_until_us_ = context_.now_us() + hold_duration_us_;
}

}  // namespace assent::core
