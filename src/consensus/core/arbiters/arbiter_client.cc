#include "consensus/core/arbiters/arbiter_client.h"

#include <algorithm>
#include <optional>
#include <set>
#include <utility>
#include <variant>

#include "consensus/core/arbiters/in_sync_tracker.h"
#include "consensus/core/assert.h"
#include "consensus/core/context.h"
#include "consensus/core/digest.h"
#include "consensus/core/election/election.h"
#include "consensus/core/election/master_state.h"
#include "consensus/core/membership/peer_table.h"
#include "consensus/core/membership/voter_sets.h"
#include "consensus/core/options.h"
#include "consensus/core/reads/heartbeats.h"
#include "consensus/core/replication/progress_tracker.h"
#include "consensus/core/status/stale_flags.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/storage/log.h"
#include "consensus/core/trust/ledger_trust.h"
#include "consensus/core/update.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

ArbiterClient::ArbiterClient(const Components& components)
    : options_(components.options), context_(components.context), log_(components.log),
      hard_state_(components.hard_state), progress_(components.progress), peers_(components.peers),
      update_(components.update), election_(components.election),
      heartbeats_(components.heartbeats), in_sync_(components.in_sync), trust_(components.trust),
      master_state_(components.master_state), stale_(components.stale),
      sessions_(options_.incarnation.value), bids_(options_.master_timeout_us) {}

bool ArbiterClient::is_majority_connected() const {
    return is_arbiter_majority(log_.config(),
                               [this](ArbiterId id) { return find_connected(id) != nullptr; });
}

bool ArbiterClient::is_majority_working() const {
    return is_arbiter_majority(log_.config(), [this](ArbiterId id) {
        const ArbiterSession* session = find_connected(id);
        return session && session->is_working();
    });
}

bool ArbiterClient::is_majority_waiting() const {
    return is_majority_connected() && !is_arbiter_majority(log_.config(), [this](ArbiterId id) {
               const ArbiterSession* session = find_connected(id);
               return session && !session->is_waiting;
           });
}

bool ArbiterClient::has_proved_quorum_to(const ArbiterSession& session) const {
    if (master_state_.is_master() && heartbeats_.has_proved_quorum_since(session.connected_us))
        return true;
    // All quorums share a node, so nothing depends on what the arbiter may have forgotten.
    return session.is_waiting && peers_.has_indispensable_voter();
}

bool ArbiterClient::can_verify(ArbiterId id) const {
    const ArbiterSession* session = find_connected(id);
    return session && session->is_waiting && has_proved_quorum_to(*session);
}

bool ArbiterClient::has_recent_record(ArbiterId id, int64_t max_age_us) const {
    const ArbiterSession* session = find_connected(id);
    return session && session->record_received_us &&
           context_.elapsed_us(session->record_received_us) < max_age_us;
}

bool ArbiterClient::is_consistent_with_ledger(const InSyncSet& set) const {
    const EpochRun* run = log_.find_run(set.epoch);
    return !run || digests_agree(run->digest, set.digest);
}

bool ArbiterClient::is_vote_expected(const ArbiterRecord& record,
                                     const std::vector<VoterId>& supporters) const {
    const ArbiterVoteRequest request{next(election_.highest_known_epoch()), hard_state_.self(),
                                     supporters, log_.last().epoch};
    return would_grant_vote(record, request) && is_consistent_with_ledger(record.in_sync);
}

Reason ArbiterClient::describe_newest_set() const {
    if (!is_majority_connected()) return {};
    InSyncSet newest;
    for (const auto& [address, session] : sessions_.all()) {
        if (session.record.in_sync.version() > newest.version()) newest = session.record.in_sync;
    }
    if (!newest.epoch) return {};
    return {.code = ReasonCode::in_sync_nodes_missing, .nodes = node_ids_of(newest.voter_ids)};
}

void ArbiterClient::set_configured(const event::ArbitersConfigured& configured) {
    configured_ = configured;
    configured_at_us_ = context_.now_us();
    has_new_configuration_ = true;
}

std::set<std::string> ArbiterClient::list_current_addresses() const {
    std::set<std::string> addresses(configured_.addresses.begin(), configured_.addresses.end());
    const Config& config = log_.config();
    for (const Arbitration* arbitration : {&config.arbitration, &config.outgoing_arbitration}) {
        for (const ArbiterEndpoint& endpoint : arbitration->arbiters)
            addresses.insert(endpoint.address);
    }
    return addresses;
}

void ArbiterClient::update_addresses() {
    // This runs after every step, so return early unless the configuration file or the newest
    // CONFIG entry has changed.
    const EntryPtr config_entry = log_.configs().empty() ? nullptr : log_.configs().back();
    if (!has_new_configuration_ && config_entry == last_config_entry_) return;
    has_new_configuration_ = false;
    last_config_entry_ = config_entry;
    // STATUS reports whether this node reaches the arbiters of the newest configuration.
    if (log_.has_arbiters()) stale_.invalidate_status();

    std::set<std::string> addresses = list_current_addresses();
    std::erase_if(retiring_,
                  [&](const std::string& address) { return addresses.contains(address); });
    addresses.insert(retiring_.begin(), retiring_.end());
    if (sessions_.set_addresses(addresses)) update_.set_arbiter_addresses(addresses);
}

void ArbiterClient::send_to(const std::string& address, const ArbiterRequest& request,
                            const ClusterId& cluster, bool is_overdue) {
    auto message = sessions_.start_request(address, request, context_.now_us(), cluster);
    if (!message) return;
    message->is_overdue = is_overdue;
    message->requester = {trust_.make_outline(), has_proved_quorum_to(*sessions_.find(address)),
                          options_.startup_wait_us};
    update_.add_arbiter_request(std::move(*message));
}

void ArbiterClient::send_request(const ArbiterRequest& request, const ArbiterFilter& filter,
                                 bool is_overdue) {
    const Config& config = log_.config();
    for (const Arbitration* arbitration : {&config.arbitration, &config.outgoing_arbitration}) {
        for (const ArbiterEndpoint& endpoint : arbitration->arbiters) {
            const ArbiterSession* session = sessions_.find(endpoint.address);
            const bool is_recorded_arbiter = session && endpoint.id && session->id == endpoint.id;
            if (is_recorded_arbiter && filter(endpoint.id))
                send_to(endpoint.address, request, {}, is_overdue);
        }
    }
}

void ArbiterClient::refresh_records(int64_t max_age_us) {
    send_request(ArbiterQuery{}, [&](ArbiterId id) { return !has_recent_record(id, max_age_us); });
}

void ArbiterClient::request_votes(const std::vector<VoterId>& electors, Epoch last_epoch,
                                  const std::map<ArbiterId, ArbiterRecord>& received_votes) {
    ASSENT_PRECONDITION(election_.role() != Role::follower);
    send_request(ArbiterVoteRequest{hard_state_.ballot(), hard_state_.self(), electors, last_epoch},
                 [&received_votes](ArbiterId id) { return !received_votes.contains(id); });
}

bool ArbiterClient::poll_bid(const std::vector<VoterId>& voter_ids, const ArbiterFilter& filter) {
    ASSENT_PRECONDITION(log_.has_arbiters());
    const ArbiterBid bid{voter_ids};
    if (bids_.renew(bid, context_.now_us())) sessions_.forget_bids();
    send_request(bid, filter);
    const auto is_connected = [this](ArbiterId id) { return find_connected(id) != nullptr; };
    const auto has_approved = [&](ArbiterId id) {
        return is_connected(id) && bids_.is_approved_by(id, context_.now_us());
    };
    // Lost arbiters must not block their own replacement, which needs an in-sync set. That set has
    // no effect on any decision until the old arbiters have recorded it or have been replaced.
    const Config& config = log_.config();
    if (master_state_.is_master() && config.arbitration &&
        !is_arbiter_majority(config.outgoing_arbitration, is_connected))
        return is_arbiter_majority(config.arbitration, has_approved);
    return is_arbiter_majority(config, has_approved);
}

void ArbiterClient::maybe_measure_loss() {
    if (!log_.has_arbiters() || context_.now_us() < next_measurement_us_) return;
    const auto has_become_silent = [this](int64_t last_heard_us) {
        const int64_t silence_us = context_.elapsed_us(last_heard_us);
        return last_heard_us && silence_us >= 3 * options_.heartbeat_us / 2 &&
               silence_us < 2 * options_.master_timeout_us;
    };
    const auto is_silent_follower = [&](const auto& node_and_progress) {
        const auto& [node, follower] = node_and_progress;
        return node != options_.node && has_become_silent(follower.last_heard_us);
    };
    const bool may_bid_soon = master_state_.is_master()
                                  ? std::ranges::any_of(progress_.followers(), is_silent_follower)
                                  : has_become_silent(master_state_.last_master_contact_us());
    if (!may_bid_soon) return;
    next_measurement_us_ = context_.now_us() + kArbiterRetryUs;
    update_.request_loss_measurement();
}

void ArbiterClient::stop_bidding() {
    bids_.end_bid();
    bids_.reset_delay();
}

bool ArbiterClient::poll_election_support(const std::vector<VoterId>& supporters, bool is_due) {
    constexpr int64_t kMaxRecordAgeUs = 1'000'000;
    if (!log_.has_arbiters() || !can_reach_quorum(log_.config(), is_one_of(supporters)))
        return false;
    // Refresh the records well before they become too old to use. A bid refreshes them too.
    if (!is_due) refresh_records(kArbiterRetryUs);
    const bool may_proceed = !is_due || poll_bid(supporters, [](ArbiterId) { return true; });
    const auto would_vote = [&](ArbiterId id) {
        const ArbiterSession* session = find_connected(id);
        return session && (!session->is_waiting || can_verify(id)) &&
               is_vote_expected(session->record, supporters);
    };
    // A node that is not in sync waits because of rule R13, which has no time limit.
    if (!is_arbiter_majority(log_.config(), would_vote)) bids_.reset_delay();
    return may_proceed && is_arbiter_majority(log_.config(), [&](ArbiterId id) {
               return has_recent_record(id, kMaxRecordAgeUs) && would_vote(id);
           });
}

void ArbiterClient::retire_ancestor_cluster() {
    ASSENT_PRECONDITION(master_state_.is_master());
    constexpr int64_t kRetirementRetryUs = 1'000'000;
    if (sessions_.all().empty() || hard_state_.cluster() != log_.config().cluster) return;
    const std::vector<EntryPtr>& configs = log_.configs();
    const auto recovery = std::find_if(configs.rbegin(), configs.rend(), [](const EntryPtr& entry) {
        return bool(entry->config->ancestor.cluster);
    });
    if (recovery == configs.rend()) return;
    const ClusterId& ancestor = (*recovery)->config->ancestor.cluster;
    for (const auto& [address, session] : sessions_.all()) {
        if (session.retired_cluster == ancestor) continue;
        if (context_.elapsed_us(session.retirement_requested_us) < kRetirementRetryUs) continue;
        sessions_.record_retirement_request(address, context_.now_us());
        // Record a set that contains only this node and has an epoch that no master can ever reach.
        send_to(address, InSyncSet{kAbandonedEpoch, 1, {hard_state_.self()}}, ancestor);
    }
}

void ArbiterClient::retire_replaced_arbiters() {
    ASSENT_PRECONDITION(master_state_.is_master());
    // A replaced arbiter has usually failed, so each master tries for a limited time.
    constexpr int64_t kRetirementTimeoutUs = 600'000'000;
    const Config* previous = log_.previous_config();
    if (previous && previous->outgoing_arbitration && retiring_config_ != log_.configs().back() &&
        trust_.confirmed().position.index >= log_.config_index()) {
        retiring_config_ = log_.configs().back();
        retiring_until_us_ = context_.now_us() + kRetirementTimeoutUs;
        const std::set<std::string> current = list_current_addresses();
        for (const ArbiterEndpoint& endpoint : previous->outgoing_arbitration.arbiters) {
            if (!current.contains(endpoint.address))
                has_new_configuration_ |= retiring_.insert(endpoint.address).second;
        }
    }
    if (retiring_.empty()) return;
    if (context_.now_us() >= retiring_until_us_) {
        retiring_.clear();
        has_new_configuration_ = true;
    }
    for (const std::string& address : retiring_) {
        // A pending request is repeated unchanged, so that its response still counts.
        const ArbiterSession* session = sessions_.find(address);
        const auto* pending = session && session->last_request
                                  ? std::get_if<ArbiterRetirement>(&session->last_request->request)
                                  : nullptr;
        send_to(address, pending ? *pending : ArbiterRetirement{trust_.confirmed()}, {});
    }
}

// Any response shows whether the arbiter still waits. A query must not displace another request,
// because both would then be sent again after every step, and each response causes a step.
void ArbiterClient::poll_waiting_arbiters() {
    send_request(ArbiterQuery{}, [this](ArbiterId id) {
        const ArbiterSession* session = find_connected(id);
        return session && session->is_waiting &&
               (!session->last_request ||
                context_.elapsed_us(session->request_sent_us) >= kArbiterRetryUs);
    });
}

void ArbiterClient::handle_connection_change(const event::ArbiterConnection& change) {
    if (sessions_.set_problem(change.address, change.problem)) {
        stale_.invalidate_status();
        stale_.invalidate_availability();
    }
    if (!sessions_.set_connection(change.address, change.id, context_.now_us())) return;
    if (is_being_retired(change.address)) return;
    update_.log("arbiter {} is {}", change.address, change.id ? "reachable" : "unreachable");
    for (const auto& [address, other] : sessions_.all()) {
        const bool is_clone =
            change.id && other.is_connected && other.id == change.id && address != change.address;
        if (is_clone && std::ranges::contains(configured().addresses, address))
            update_.log(
                "ALARM: {} and {} are the same arbiter and count only once. Remove one of the "
                "addresses from the configuration. If the arbiter's host was cloned, wipe the "
                "clone instead (see assent-arbiterd(8))",
                address, change.address);
    }
    // A master that decides alone proves its quorum immediately, before a reverted arbiter's
    // response can suspend the in-sync set.
    if (change.id && master_state_.is_master()) heartbeats_.send();
    // An arbiter outside the configuration is asked too, because this ledger may have been reverted
    // to a time before that arbiter was added.
    if (hard_state_.cluster()) send_to(change.address, ArbiterQuery{}, {});
    stale_.invalidate_status();
    stale_.invalidate_availability();
    in_sync_.schedule_review();
    election_.schedule_election();
}

void ArbiterClient::handle_response(const event::ArbiterResponse& response) {
    const std::optional<OutgoingArbiterRequest> sent =
        sessions_.complete_request(response.address, response.request_id);
    if (!sent) return;
    if (sent->cluster) {
        handle_retirement_response(response, sent->cluster);
        return;
    }
    if (std::holds_alternative<ArbiterRetirement>(sent->request)) {
        update_.log("the replaced arbiter {} is retired", response.address);
        has_new_configuration_ |= retiring_.erase(response.address) != 0;
        return;
    }
    const ArbiterSession& session = *sessions_.find(response.address);
    if (session.is_waiting != response.is_waiting) {
        stale_.invalidate_status();
        stale_.invalidate_availability();
    }
    if (session.record.in_sync != response.record.in_sync) stale_.invalidate_availability();
    sessions_.set_record(response.address, response.record, context_.now_us(), response.is_waiting);
    if (std::holds_alternative<ArbiterBid>(sent->request))
        bids_.record_response(session.id, response.granted, context_.now_us());
    if (!response.granted && !response.is_waiting && is_majority_connected())
        bids_.record_refusal(context_.now_us());

    // The rollback check comes first, because it may end this node's campaign or mastership.
    const auto is_responder = [&](const ArbiterEndpoint& endpoint) {
        return endpoint.id == session.id;
    };
    const bool is_in_config =
        std::ranges::any_of(log_.config().arbitration.arbiters, is_responder) ||
        std::ranges::any_of(log_.config().outgoing_arbitration.arbiters, is_responder);
    election_.enforce(
        trust_.handle_arbiter_record(response.address, response.record, is_in_config));
    election_.retry_vote_requests();

    const auto* vote_request = std::get_if<ArbiterVoteRequest>(&sent->request);
    if (vote_request && vote_request->epoch == hard_state_.ballot())
        handle_vote_response(session.id, response);
    if (master_state_.is_master()) {
        in_sync_.handle_arbiter_response(session.id, sent->request, response);
    } else {
        election_.handle_arbiter_response(response.record, response.granted);
    }
    election_.advance_campaign();
    election_.schedule_election();
}

void ArbiterClient::handle_vote_response(ArbiterId id, const event::ArbiterResponse& response) {
    const ArbiterRecord& record = response.record;
    if (!response.granted) {
        update_.log(
            "arbiter {} denied its vote in epoch {}: it is at epoch {}, and its in-sync set is {}",
            response.address, hard_state_.ballot(), record.ballot,
            record.in_sync.voter_ids.empty() ? "empty"
                                             : describe(node_ids_of(record.in_sync.voter_ids)));
        return;
    }
    update_.log_debug("arbiter {} voted for this node in epoch {}", response.address,
                      hard_state_.ballot());
    if (master_state_.is_master()) {
        master_state_.record_late_arbiter_vote(id, record, response.is_waiting);
    } else {
        election_.record_arbiter_vote(id, record);
    }
}

void ArbiterClient::handle_retirement_response(const event::ArbiterResponse& response,
                                               const ClusterId& cluster) {
    if (response.record.in_sync.epoch != kAbandonedEpoch) return;
    if (sessions_.find(response.address)->retired_cluster == cluster) return;
    sessions_.record_retirement(response.address, cluster);
    update_.log("arbiter {} no longer votes for the abandoned history", response.address);
}

}  // namespace assent::core
