#include "consensus/core/reads/heartbeats.h"

#include <algorithm>
#include <vector>

#include "consensus/core/arbiters/in_sync_tracker.h"
#include "consensus/core/assert.h"
#include "consensus/core/context.h"
#include "consensus/core/election/master_state.h"
#include "consensus/core/membership/cluster_view.h"
#include "consensus/core/membership/peer_table.h"
#include "consensus/core/options.h"
#include "consensus/core/outbox.h"
#include "consensus/core/quorum.h"
#include "consensus/core/reads/read_queue.h"
#include "consensus/core/replication/outcome_tracker.h"
#include "consensus/core/replication/progress_tracker.h"
#include "consensus/core/replication/proposer.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/storage/log.h"
#include "consensus/core/storage/storage.h"

namespace assent::core {

Heartbeats::Heartbeats(const Components& components)
    : options_(components.options), context_(components.context), log_(components.log),
      hard_state_(components.hard_state), storage_(components.storage),
      outcomes_(components.outcomes), reads_(components.reads), view_(components.view),
      peers_(components.peers), in_sync_(components.in_sync),
      master_state_(components.master_state), outbox_(components.outbox),
      proposer_(components.proposer), progress_(components.progress) {}

void Heartbeats::begin_mastership() {
    last_id_ = last_round_id_ = 0;
    watched_round_.reset();
    proved_us_ = -1;
    sent_heartbeats_.clear();
    next_heartbeat_us_ = last_quorum_contact_us_ = context_.now_us();
    is_announcement_pending_ = false;
}

uint64_t Heartbeats::quorum_acknowledged_id() const {
    return highest_quorum_value<uint64_t>(in_sync_.quorum(),
                                          [this](const Voter& voter) -> uint64_t {
                                              const FollowerProgress* follower =
                                                  progress_.find(voter);
                                              return follower ? follower->last_heartbeat_id : 0;
                                          });
}

int64_t Heartbeats::quorum_silence_us() const {
    return context_.elapsed_us(last_quorum_contact_us_);
}

// A node that has yet to see this ring could still vote for a candidate outside it (rule R31).
bool Heartbeats::has_responded_in_ring(const Voter& voter) const {
    const FollowerProgress* follower = progress_.find(voter);
    return follower && (voter.node == options_.node || follower->ring == view_.ring());
}

bool Heartbeats::is_established_in_ring() const {
    return last_quorum_contact_us_ > view_.changed_at_us() && reads_.is_confirm_index_current() &&
           is_quorum(in_sync_.quorum(), [this](const Voter& voter) {
               return view_.contains(voter.node) && has_responded_in_ring(voter);
           });
}

int64_t Heartbeats::next_deadline_us() const {
    const int64_t timeout_at_us = last_quorum_contact_us_ + options_.master_timeout_us;
    return std::min({next_heartbeat_us_, is_announcement_pending_ ? context_.now_us() : kNever,
                     watched_round_ ? watched_round_->deadline_us : kNever,
                     timeout_at_us > context_.now_us() ? timeout_at_us : kNever});
}

void Heartbeats::send_if_due() {
    if (context_.now_us() >= next_heartbeat_us_) send();
    announce_if_pending();
    check_watched_round();
}

void Heartbeats::send(bool needs_connection) {
    ASSENT_PRECONDITION(master_state_.is_master());
    constexpr size_t kMaxRememberedHeartbeats = 64;
    ++last_id_;
    sent_heartbeats_.push_back({last_id_, context_.now_us(), outcomes_.unstored_bytes()});
    if (sent_heartbeats_.size() > kMaxRememberedHeartbeats) sent_heartbeats_.pop_front();
    if (!needs_connection) next_heartbeat_us_ = context_.next_tick_us(options_.heartbeat_us);
    is_announcement_pending_ = false;

    Heartbeat heartbeat;
    heartbeat.epoch = hard_state_.ballot();
    heartbeat.id = last_id_;
    heartbeat.last = log_.last();
    heartbeat.announced = master_state_.announced_indexes();
    heartbeat.durable = storage_.matched_durable_index();
    heartbeat.accepted = storage_.matched_accepted_index();
    heartbeat.ring_acknowledged = is_established_in_ring();
    heartbeat.epoch_entry = log_.position_at(master_state_.epoch_entry_index());
    for (NodeId node : view_.online_nodes()) {
        if (node != options_.node && (!needs_connection || view_.is_connected_to(node)))
            outbox_.send(node, heartbeat);
    }

    progress_.record_own_heartbeat(last_id_);
    const bool is_quorum_by_itself = quorum_acknowledged_id() == last_id_;
    if (is_quorum_by_itself) record_quorum_response(sent_heartbeats_.back(), 0);
}

void Heartbeats::maybe_start_read_round() {
    // Overlapping rounds keep a read from waiting for the previous round as well as its own.
    constexpr uint64_t kMaxRoundsInFlight = 4;
    if (last_id_ - quorum_acknowledged_id() >= kMaxRoundsInFlight) return;
    send_read_round(/*is_repetition=*/false);
    if (!watched_round_) watch_last_round();
}

// A round goes only to the followers that have responded most recently, and only to as many as a
// quorum needs. That halves its cost, and sends nothing to a follower that has stopped reading.
void Heartbeats::send_read_round(bool is_repetition) {
    ASSENT_PRECONDITION(master_state_.is_master());
    last_round_id_ = ++last_id_;
    progress_.record_own_heartbeat(last_id_);
    std::vector<std::pair<uint64_t, NodeId>> candidates;
    for (const auto& [node, follower] : progress_.followers()) {
        if (view_.is_connected_to(node) &&
            find_voter(log_.config(), node, follower.progress.ledger))
            candidates.emplace_back(follower.last_heartbeat_id, node);
    }
    std::ranges::sort(candidates, std::greater());
    std::vector recipients{options_.node};
    const auto is_recipient = [&recipients](const Voter& voter) {
        return std::ranges::contains(recipients, voter.node);
    };
    for (const auto& [id, node] : candidates) {
        if (!is_repetition && is_quorum(in_sync_.quorum(), is_recipient)) break;
        recipients.push_back(node);
        outbox_.send(node, ReadRound{hard_state_.ballot(), last_id_});
    }
}

// Only one round is watched at a time, so that a busy master rarely changes its timer.
void Heartbeats::watch_last_round() {
    constexpr int64_t kRoundTimeoutUs = 5'000;
    watched_round_.reset();
    if (quorum_acknowledged_id() < last_round_id_)
        watched_round_ = {last_round_id_, context_.now_us() + kRoundTimeoutUs};
}

void Heartbeats::check_watched_round() {
    if (!watched_round_ || context_.now_us() < watched_round_->deadline_us) return;
    if (quorum_acknowledged_id() >= watched_round_->id) return watch_last_round();
    watched_round_.reset();
    send_read_round(/*is_repetition=*/true);
}

void Heartbeats::schedule_within(int64_t delay_us) {
    next_heartbeat_us_ = std::min(next_heartbeat_us_, context_.now_us() + delay_us);
}

bool Heartbeats::has_pending_announcement() const {
    return is_announcement_pending_ && master_state_.is_master();
}

// While the entries bypass CPG, a node without a connection lacks them, and announcing each of them
// to that node would put the load back on the ring. Otherwise such a node needs a heartbeat, as
// does a node that does not know ANNOUNCE.
void Heartbeats::announce_if_pending() {
    if (!has_pending_announcement()) return;
    const bool is_direct = view_.transport().direct;
    const auto needs_heartbeat = [&](NodeId node) {
        if (node != options_.node && !view_.is_connected_to(node)) return !is_direct;
        return peers_.protocol_version(node) < kProtocolWithResults;
    };
    if (std::ranges::any_of(view_.online_nodes(), needs_heartbeat))
        return send(/*needs_connection=*/is_direct);
    is_announcement_pending_ = false;
    const Announce announce{hard_state_.ballot(), master_state_.announced_indexes()};
    for (const NodeId node : view_.online_nodes()) {
        if (node != options_.node && view_.is_connected_to(node)) outbox_.send(node, announce);
    }
}

void Heartbeats::handle_heartbeat_response(const Header& header,
                                           const HeartbeatResponse& response) {
    if (!master_state_.is_master()) return;
    // IDs restart in each epoch, so a response from another epoch would be attributed to a
    // heartbeat that the follower has never seen (rule R8).
    if (response.epoch != hard_state_.ballot()) return;
    const FollowerProgress* follower = progress_.record_heartbeat_response(header, response);
    const SentHeartbeat* heartbeat = follower ? find_sent_heartbeat(response.id) : nullptr;
    if (!heartbeat) return;
    if (heartbeat->id == response.id)
        progress_.record_round_trip(header.from, context_.elapsed_us(heartbeat->sent_us));
    if (const SentHeartbeat* acknowledged = find_sent_heartbeat(quorum_acknowledged_id())) {
        record_quorum_response(*acknowledged, follower->min_round_trip_us);
    }
}

const Heartbeats::SentHeartbeat* Heartbeats::find_sent_heartbeat(uint64_t id) const {
    const auto found = std::find_if(sent_heartbeats_.rbegin(), sent_heartbeats_.rend(),
                                    [id](const SentHeartbeat& sent) { return sent.id <= id; });
    return found == sent_heartbeats_.rend() ? nullptr : &*found;
}

void Heartbeats::record_quorum_response(const SentHeartbeat& heartbeat, int64_t base_us) {
    ASSENT_PRECONDITION(heartbeat.id <= quorum_acknowledged_id());
    proved_us_ = std::max(proved_us_, heartbeat.sent_us);
    if (heartbeat.sent_us <= last_quorum_contact_us_) return;
    last_quorum_contact_us_ = heartbeat.sent_us;
    proposer_.record_heartbeat_round_trip(heartbeat.unstored_bytes, quorum_silence_us(), base_us);
}

}  // namespace assent::core
