#include "daemon/group/restore/cohort.h"

#include "common/base/log.h"
#include "consensus/core/quorum.h"
#include "consensus/core/text.h"
#include "consensus/wire/entry_codec.h"
#include "daemon/group/messages.h"

namespace assent::restore {

Cohort::Cohort(Options options, const Replica& replica, const Ports& ports)
    : options_(std::move(options)), replica_(replica), ports_(ports), record_(options_.record) {}

bool Cohort::is_in_lineage(const ClusterId& cluster) const {
    if (!cluster || !replica_.cluster()) return false;
    return cluster == replica_.cluster() ||
           std::ranges::any_of(replica_.configs(), [&](const EntryPtr& entry) {
               return entry->config->cluster == cluster;
           });
}

bool Cohort::has_joined_successor() const { return is_in_lineage(to_id(record_.successor())); }

// ---- Stopped writes

void Cohort::stop_writes(NodeId coordinator) {
    constexpr int64_t kDurationUs = 5'000'000;
    // A node that has retired its data has nothing to stop, and must not delay the new cluster.
    if (!replica_.cluster()) return;
    const int64_t now_us = ports_.clock.raw_us();
    if (!stop_)
        ASSENT_NOTICE("group {}: a restore on {:node} stops writes", options_.group, coordinator);
    stop_ = Stop{coordinator, stop_ ? stop_->start_us : now_us, now_us + kDurationUs};
}

Reason Cohort::explain_stopped_writes() const {
    if (!are_writes_stopped()) return {};
    return stop_ ? Reason{ReasonCode::awaiting_restore, stop_->coordinator}
                 : Reason{ReasonCode::awaiting_restore, NodeId(), record_.min_voters()};
}

WriteAvailability Cohort::apply_stopped_writes(WriteAvailability availability) const {
    if (availability.can_write && are_writes_stopped()) {
        availability.can_write = false;
        availability.reason = explain_stopped_writes();
    }
    return availability;
}

void Cohort::tick(size_t voting_nodes) {
    if (stop_ && ports_.clock.raw_us() >= stop_->expiry_us) {
        ASSENT_NOTICE("group {}: resuming writes, because the restore on {:node} has ended",
                      options_.group, stop_->coordinator);
        stop_.reset();
    }
    if (!record_.min_voters() || !voting_nodes || !has_joined_successor()) return;
    const Config& config = replica_.config();
    if (config.voters.size() < std::min<size_t>(record_.min_voters(), voting_nodes) ||
        !config.outgoing.empty() || replica_.stored() < replica_.configs().back()->index)
        return;
    record_.clear_min_voters();
    ports_.ledger.record_retirement(record_.SerializeAsString());
}

// ---- The quorum device

bool Cohort::is_only_possible_master() const {
    if (!has_won_final_election_ || is_retiring()) return false;
    return !replica_.cluster() ||
           (replica_.cluster() == to_id(record_.successor()) &&
            holds_for_all_voters(replica_.config(),
                                 [this](const Voter& voter) { return voter.node == node(); }));
}

Involvement Cohort::involvement() const {
    Involvement result;
    if (retirement_)
        result.coordinator = retirement_->coordinator;
    else if (stop_)
        result.coordinator = stop_->coordinator;
    else if (record_.is_pending() && !record_.coordinators().empty())
        result.coordinator = NodeId(*record_.coordinators().rbegin());
    result.awaits_successor = is_retiring() || (record_.is_pending() && !replica_.cluster());
    if (is_only_possible_master())
        result.granted_ring = replica_.ring();
    else if (grant_expiry_us_ && ports_.clock.raw_us() < grant_expiry_us_)
        result.granted_ring = granted_ring_;
    return result;
}

void Cohort::grant_device_votes(const std::vector<NodeId>& nodes) {
    has_won_final_election_ =
        is_only_possible_master() && (record_.is_pending() || !replica_.has_established_master());
    if (!has_won_final_election_) return;
    pb::RestoreMessage message;
    message.mutable_device_grant()->set_ring_representative(replica_.ring().representative.value);
    message.mutable_device_grant()->set_ring_sequence(replica_.ring().sequence);
    for (NodeId node : nodes) send(node, message);
}

// ---- Reports

// Returns the highest index that any master can have confirmed, provided that no other ledger is
// more recent. Only the master of the last epoch knows that some of its entries are undecided.
Index Cohort::find_max_confirmed_index() const {
    const std::optional<Position> confirmed = replica_.position_at(replica_.confirmed());
    const bool is_confirm_index_final = last_master_epoch_ == replica_.last().epoch && confirmed &&
                                        confirmed->epoch == last_master_epoch_;
    return is_confirm_index_final ? replica_.confirmed() : replica_.last().index;
}

pb::LedgerSummary Cohort::summarize_ledger() const {
    const NodeState state = replica_.view().state;
    pb::LedgerSummary summary;
    *summary.mutable_cluster() = to_key(state.cluster);
    summary.set_ledger(state.ledger.value);
    summary.set_last_epoch(replica_.last().epoch.value);
    summary.set_last_index(replica_.last().index.value);
    summary.set_last_write_index(std::min(last_write_index_, replica_.last().index).value);
    summary.set_fencing_number(replica_.last_fencing_number());
    summary.set_rolled_back(state.rolled_back);
    if (has_joined_successor()) *summary.mutable_replaced() = record_.retired();
    const std::vector<EntryPtr>& configs = replica_.configs();
    for (const EntryPtr& entry : configs) {
        const ClusterId& ancestor = entry->config->ancestor.cluster;
        if (ancestor != state.cluster) add_cluster(*summary.mutable_replaced(), ancestor);
    }
    if (!configs.empty()) wire::encode_entry(*configs.back(), *summary.mutable_config());

    if (const std::optional<pb::LeaseHolders> holders = options_.list_holders()) {
        *summary.mutable_holders() = *holders;
        // The application of a working master will catch up during the retirement.
        summary.set_knows_holders(
            replica_.applied() >= find_max_confirmed_index() ||
            (!is_retiring() && replica_.is_master() && replica_.availability().can_write));
    } else if (record_.is_pending() && has_joined_successor() && !configs.empty()) {
        summary.set_is_unloaded_origin(configs.front()->config->voters.front().ledger ==
                                       state.ledger);
    }
    return summary;
}

pb::RestoreReport Cohort::make_report() const {
    pb::RestoreReport report;
    report.set_ledger(replica_.view().state.ledger.value);
    if (replica_.cluster()) *report.mutable_current() = summarize_ledger();
    *report.mutable_record() = record_;
    report.set_is_master(replica_.is_master());
    // The writes of the batch in which the stop began may not have reached the core yet.
    constexpr int64_t kSettlingUs = 50'000;
    const bool is_settled = stop_ && ports_.clock.raw_us() - stop_->start_us >= kSettlingUs;
    report.set_has_stopped_writes(!replica_.cluster() ||
                                  (is_settled && !replica_.has_queued_writes()));
    return report;
}

void Cohort::handle_applied() {
    if (!record_.is_pending() || is_retiring() || !replica_.applied()) return;
    record_.set_is_pending(false);
    ports_.ledger.record_retirement(record_.SerializeAsString());
}

// ---- Messages

void Cohort::send(NodeId to, const pb::RestoreMessage& message) const {
    pb::Forwarded forwarded = make_forwarded(options_.group);
    forwarded.set_restore(message.SerializeAsString());
    ports_.peers.forward(to, forwarded.SerializeAsString());
}

void Cohort::handle_message(NodeId from, const pb::RestoreMessage& message) {
    if (is_retiring()) return;
    if (message.has_survey()) {
        if (message.stops_writes()) stop_writes(from);
        pb::RestoreMessage response;
        *response.mutable_report() = make_report();
        *response.mutable_report()->mutable_survey() = message.survey();
        send(from, response);
    } else if (message.has_announcement()) {
        handle_announcement(from, message.announcement());
    } else if (message.has_device_grant()) {
        constexpr int64_t kGrantUs = 500'000;
        const pb::DeviceGrant& grant = message.device_grant();
        granted_ring_ = {NodeId(grant.ring_representative()), grant.ring_sequence()};
        grant_expiry_us_ = ports_.clock.raw_us() + kGrantUs;
    } else if (LedgerId(message.retire().ledger()) == replica_.view().state.ledger) {
        begin_retirement(from, message.retire());
    }
}

void Cohort::announce_successor(const std::vector<NodeId>& nodes) {
    constexpr int64_t kIntervalUs = 1'000'000;
    if (!has_joined_successor() || ports_.clock.raw_us() < next_announcement_us_) return;
    next_announcement_us_ = ports_.clock.raw_us() + kIntervalUs;
    pb::RestoreMessage message;
    *message.mutable_announcement()->mutable_successor() = record_.successor();
    *message.mutable_announcement()->mutable_retired() = record_.retired();
    message.mutable_announcement()->set_min_voters(record_.min_voters());
    for (NodeId node : nodes) send(node, message);
}

void Cohort::handle_announcement(NodeId from, const pb::Succession& succession) {
    const ClusterId successor = to_id(succession.successor());
    if (contains(succession.retired(), replica_.cluster()))
        return begin_retirement(from, succession);
    // A node with a new disk adopts the record, because it may later be the only one that knows it.
    const bool is_newcomer = replica_.cluster() ? is_in_lineage(successor) : !record_.is_pending();
    if (!is_newcomer || is_retired(successor) || successor == to_id(record_.successor())) return;
    *record_.mutable_successor() = succession.successor();
    record_.set_min_voters(succession.min_voters());
    add_clusters(*record_.mutable_retired(), succession.retired());
    ports_.ledger.record_retirement(record_.SerializeAsString());
}

// ---- The retirement

void Cohort::begin_retirement(NodeId coordinator, const pb::Succession& succession) {
    constexpr int64_t kMaxApplyWaitUs = 2'000'000;
    const ClusterId successor = to_id(succession.successor());
    if (!successor || is_retired(successor) || contains(succession.retired(), successor)) return;
    ASSENT_NOTICE("group {}: setting this node's data aside, because {:node} reports a restore",
                  options_.group, coordinator);
    retirement_ = Retirement{coordinator, succession, ports_.clock.raw_us() + kMaxApplyWaitUs};
}

bool Cohort::try_finish_retirement() {
    const bool is_applying =
        replica_.applied() < replica_.confirmed() && replica_.is_application_healthy();
    if (is_applying && ports_.clock.raw_us() < retirement_->deadline_us) return false;

    const pb::Succession& succession = retirement_->succession;
    pb::RetirementRecord record = record_;
    if (replica_.cluster() || !record.is_pending()) {
        record.clear_coordinators();
        record.clear_last_ledger();
    }
    if (replica_.cluster()) *record.mutable_last_ledger() = summarize_ledger();
    auto& coordinators = *record.mutable_coordinators();
    const uint32_t latest = retirement_->coordinator.value;
    coordinators.erase(std::remove(coordinators.begin(), coordinators.end(), latest),
                       coordinators.end());
    coordinators.Add(latest);
    ClusterKeys& retired = *record.mutable_retired();
    add_clusters(retired, record.last_ledger().replaced());
    add_clusters(retired, succession.retired());
    for (const ClusterId& cluster : {to_id(record.successor()), replica_.cluster()}) {
        if (cluster != to_id(succession.successor())) add_cluster(retired, cluster);
    }
    *record.mutable_successor() = succession.successor();
    record.set_is_pending(true);
    record.set_min_voters(succession.min_voters());
    *record.mutable_saved() = succession.saved();
    record.set_arbiter_key(succession.arbiter_key().empty() ? replica_.config().arbiter_key
                                                            : succession.arbiter_key());
    ports_.ledger.retire(record.SerializeAsString());
    return true;
}

}  // namespace assent::restore
