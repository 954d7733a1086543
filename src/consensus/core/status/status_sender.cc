#include "consensus/core/status/status_sender.h"

#include <algorithm>
#include <utility>

#include "consensus/core/arbiters/arbiter_client.h"
#include "consensus/core/context.h"
#include "consensus/core/election/election.h"
#include "consensus/core/election/master_state.h"
#include "consensus/core/election/suitability.h"
#include "consensus/core/event.h"
#include "consensus/core/membership/cluster_view.h"
#include "consensus/core/membership/peer_table.h"
#include "consensus/core/membership/voter_sets.h"
#include "consensus/core/options.h"
#include "consensus/core/outbox.h"
#include "consensus/core/quorum.h"
#include "consensus/core/reads/heartbeats.h"
#include "consensus/core/replication/local_application.h"
#include "consensus/core/status/availability_monitor.h"
#include "consensus/core/status/stale_flags.h"
#include "consensus/core/storage/durability.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/storage/log.h"
#include "consensus/core/storage/storage.h"
#include "consensus/core/trust/ledger_trust.h"
#include "consensus/core/view.h"

namespace assent::core {

namespace {

// The interval between rounds of STATUS messages, before a random delay is added.
constexpr int64_t kStatusRoundIntervalUs = 250'000;

}  // namespace

StatusSender::StatusSender(const Components& components)
    : options_(components.options), heartbeats_(components.heartbeats), log_(components.log),
      durability_(components.durability), hard_state_(components.hard_state),
      storage_(components.storage), application_(components.application),
      suitability_(components.suitability), view_(components.view), arbiters_(components.arbiters),
      trust_(components.trust), availability_(components.availability),
      master_state_(components.master_state), context_(components.context),
      outbox_(components.outbox), election_(components.election), peers_(components.peers),
      stale_(components.stale) {}

Status StatusSender::make_status() const {
    Status status;
    status.ballot = hard_state_.ballot();
    if (master_state_.has_live_master()) {
        status.master = master_state_.master();
        status.master_epoch = hard_state_.ballot();
    }
    if (master_state_.is_master()) status.availability = availability_.current();

    status.last = log_.last();
    status.ledger_empty = !log_.last_index();
    if (!log_.runs().empty()) status.epoch_digest = log_.runs().back().digest;
    status.rolled_back = hard_state_.is_rolled_back();
    status.is_silent = trust_.is_silent();
    status.is_unverified = hard_state_.is_unverified();
    status.missing = trust_.missing();
    status.diverged_nodes = trust_.list_diverged_nodes();
    status.disk_low = storage_.disk_space() != DiskSpace::sufficient;
    status.disk_full = storage_.disk_space() == DiskSpace::exhausted;
    status.sync_us = durability_.typical_sync_us();

    status.nodelist = view_.nodelist();
    status.connections = view_.connections();
    status.reaches_arbiters = log_.has_arbiters() && arbiters_.is_majority_working();
    status.loss_percent = suitability_.loss_percent(options_.node);

    status.application = application_.state();
    status.loading = application_.snapshot_progress();
    status.priority = options_.priority;
    status.application_version = peers_.application_version(options_.node);
    status.protocol_max = options_.protocol_max;
    return status;
}

void StatusSender::describe_history(Status& status) const {
    trust_.describe_ledger(status);
    status.voters = node_ids_of(select_voters(log_.config(), [this](const Voter& voter) {
        return voter.node != options_.node || voter.ledger == hard_state_.ledger_id();
    }));
    if (!master_state_.is_master()) return;
    for (PeerObservation& observation : status.observations) {
        for (const auto& [node, peer] : peers_.all()) {
            if (peer.ledger_id() == observation.ledger)
                observation.is_vouched_for =
                    heartbeats_.has_proved_quorum_since(peer.first_heard_us() + 1);
        }
    }
}

void StatusSender::send(bool wants_responses) {
    constexpr int64_t kMinSpacingUs = 20'000;
    // Without a periodic refresh, a lost STATUS would leave the other nodes with outdated
    // information indefinitely, which could keep this node from ever becoming a voter.
    constexpr int64_t kRefreshIntervalUs = 10'000'000;
    Status status = make_status();
    status.reply_requested = wants_responses;
    status.observations = peers_.summarize_reports();
    describe_history(status);
    status.dropped_incarnations = peers_.take_dropped_incarnations();
    announced_diverged_nodes_ = status.diverged_nodes;
    // Peers assume that the reported ballot is durable. If a crash lost it, they would wrongly
    // report a rollback (rule R15).
    outbox_.broadcast(std::move(status), hard_state_.required_persist());

    const int64_t now_us = context_.now_us();
    stale_.mark_status_sent();
    rate_limit_until_us_ = now_us + kMinSpacingUs;
    next_refresh_us_ = context_.next_tick_us(kRefreshIntervalUs);
    next_round_us_ =
        now_us + kStatusRoundIntervalUs + context_.draw_delay_us(kStatusRoundIntervalUs / 4);
}

void StatusSender::announce() { send(/*wants_responses=*/!master_state_.has_live_master()); }

void StatusSender::start_round() { next_round_us_ = context_.now_us(); }

void StatusSender::respond_to_request() {
    if (context_.now_us() >= rate_limit_until_us_) {
        send(/*wants_responses=*/false);
    } else {
        stale_.invalidate_status();
    }
}

void StatusSender::check_diverged_nodes() {
    if (trust_.list_diverged_nodes() != announced_diverged_nodes_) stale_.invalidate_status();
}

bool StatusSender::should_run_rounds() const {
    if (!master_state_.has_live_master() || trust_.is_check_pending() ||
        trust_.has_diverged_from_master())
        return true;
    // This node cannot finish recovering from a rollback or report rejections until the master has
    // checked it for a rollback.
    const bool needs_master_check = hard_state_.is_rolled_back() || hard_state_.is_unverified() ||
                                    !application_.is_accepting_implicitly();
    return needs_master_check && !trust_.is_checked_by(master_state_.master());
}

void StatusSender::send_if_due() {
    const int64_t now_us = context_.now_us();
    if (!should_run_rounds()) {
        next_round_us_ = kNever;
    } else if (next_round_us_ == kNever || now_us >= next_round_us_) {
        if (election_.role() == Role::follower) {
            // Keep the reports of the previous round, so that a scheduled election is not
            // cancelled.
            election_.expire_reports(2 * kStatusRoundIntervalUs);
            send(/*wants_responses=*/true);
        } else {
            next_round_us_ = now_us + kStatusRoundIntervalUs;
        }
    }
    if (now_us >= next_refresh_us_) stale_.invalidate_status();
    if (stale_.is_status_stale() && now_us >= rate_limit_until_us_) send(/*wants_responses=*/false);
}

int64_t StatusSender::next_deadline_us() const {
    return std::min({next_round_us_,
                     stale_.is_status_stale() ? rate_limit_until_us_ : next_refresh_us_,
                     repeat_probe_deadline_us()});
}

void StatusSender::probe_cpg() {
    last_probe_us_ = context_.now_us();
    announce();
}

int64_t StatusSender::repeat_probe_deadline_us() const {
    return view_.transport().cpg_stalled ? last_probe_us_ + options_.master_timeout_us : kNever;
}

void StatusSender::maybe_repeat_probe() {
    if (context_.now_us() >= repeat_probe_deadline_us()) probe_cpg();
}

int64_t StatusSender::master_probe_deadline_us() const {
    if (last_probe_us_ > master_state_.last_master_contact_us()) return kNever;
    return master_state_.last_master_contact_us() +
           std::max(options_.master_timeout_us / 4, 2 * options_.heartbeat_us);
}

void StatusSender::maybe_probe_for_master() {
    if (election_.role() != Role::follower || !master_state_.has_live_master()) return;
    if (context_.now_us() >= master_probe_deadline_us()) probe_cpg();
}

}  // namespace assent::core
