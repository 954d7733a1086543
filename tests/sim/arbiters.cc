#include "arbiters.h"

#include <algorithm>

#include "arbiter_disk.h"
#include "consensus/core/assert.h"
#include "consensus/core/text.h"
#include "packet_loss.h"

namespace assent::sim {

Arbiters::Arbiters(Schedule& schedule, Random& random, const ArbiterTimes& times, uint32_t count,
                   uint32_t nodes, Cpg::Deliver deliver, Synced synced)
    : schedule_(schedule), random_(random), times_(times), deliver_(std::move(deliver)),
      synced_(std::move(synced)), arbiters_(count),
      hosts_(std::make_shared<Hosts>(Hosts{{this}, std::vector<WinnerSelector>(count)})) {
    for (Arbiter& arbiter : arbiters_) {
        arbiter.id = ArbiterId(1000 + ++ids_);
        for (uint32_t n = 1; n <= nodes; ++n) arbiter.connections[NodeId(n)];
    }
    if (count) send_reports_periodically();
}

void Arbiters::share_hosts_with(Arbiters& other) {
    hosts_ = other.hosts_;
    hosts_->groups.push_back(this);
}

std::vector<std::string> Arbiters::addresses() const {
    std::vector<std::string> all;
    for (size_t i = 0; i < arbiters_.size(); ++i) all.push_back(fmt::format("a{}", i + 1));
    return all;
}

size_t Arbiters::index_of(const std::string& address) const {
    return std::stoul(address.substr(1)) - 1;
}

// Connections.

bool Arbiters::has_arbiter(ArbiterId wanted) const {
    for (size_t i = 0; i < size(); ++i) {
        if (id(i) == wanted) return true;
    }
    return false;
}

void Arbiters::process_up(NodeId node) {
    incarnation_[node] = ++incarnations_;
    paths_.try_emplace(node);
}

void Arbiters::process_down(NodeId node) {
    paths_[node].announced_percent = 0;
    hosts_->loss_meters.erase(node);
    incarnation_[node] = 0;
    for (size_t i = 0; i < arbiters_.size(); ++i) {
        Connection& connection = arbiters_[i].connections[node];
        if (!connection.drops_requests) hosts_->selectors[i].forget_node(node);
        connection.wanted = connection.connected = false;
        ++connection.generation;
    }
}

void Arbiters::set_addresses(NodeId node, const std::vector<std::string>& addresses) {
    for (size_t i = 0; i < arbiters_.size(); ++i) arbiters_[i].connections[node].wanted = false;
    for (const std::string& arbiter : addresses)
        arbiters_[index_of(arbiter)].connections[node].wanted = true;
    for (size_t i = 0; i < arbiters_.size(); ++i) check_later(i, node, times_.connect);
}

void Arbiters::check_later(size_t arbiter_index, NodeId node, Span delay) {
    schedule_.after(random_.pick(delay),
                    [this, arbiter_index, node] { check(arbiter_index, node); });
}

void Arbiters::check(size_t arbiter_index, NodeId node) {
    const Arbiter& arbiter = arbiters_[arbiter_index];
    const Connection& connection = arbiter.connections.at(node);
    const bool should_be_connected = incarnation_[node] && connection.wanted && arbiter.running &&
                                     !connection.drops_requests && !connection.drops_responses;
    if (should_be_connected != connection.connected)
        set_connected(arbiter_index, node, should_be_connected);
}

void Arbiters::set_connected(size_t arbiter_index, NodeId node, bool on) {
    Arbiter& arbiter = arbiters_[arbiter_index];
    Connection& connection = arbiter.connections[node];
    connection.connected = on;
    connection.report.clear();
    ++connection.generation;
    connection.last_due = schedule_.now();
    connection.exchange_ends_us = 0;
    if (incarnation_[node])
        deliver_(node, event::ArbiterConnection{fmt::format("a{}", arbiter_index + 1),
                                                on ? arbiter.id : ArbiterId()});
}

// Requests.

ArbiterRecord Arbiters::durable(size_t arbiter_index, const ClusterId& cluster) const {
    const auto found = arbiters_[arbiter_index].durable.find(cluster);
    return found == arbiters_[arbiter_index].durable.end() ? ArbiterRecord() : found->second;
}

void Arbiters::send_request(NodeId node, const ClusterId& cluster,
                            const OutgoingArbiterRequest& outgoing) {
    const size_t arbiter_index = index_of(outgoing.address);
    Connection& connection = arbiters_[arbiter_index].connections[node];
    if (!connection.connected) return;
    if (std::holds_alternative<InSyncSet>(outgoing.request))
        last_set_ = PendingRequest{node, cluster, outgoing, 0};
    send_report_if_due(arbiter_index, node);
    const PendingRequest pending{node, cluster, outgoing, connection.generation};
    transmit(arbiter_index, node,
             [this, arbiter_index, pending] { handle_request(arbiter_index, pending); });
}

void Arbiters::transmit(size_t arbiter_index, NodeId node, std::function<void()> handle) {
    Arbiter& arbiter = arbiters_[arbiter_index];
    Connection& connection = arbiter.connections[node];
    const auto arrive = [this, &arbiter, &connection, handle, generation = connection.generation] {
        if (connection.generation != generation || !arbiter.running || connection.drops_requests)
            return;
        schedule_.after(arbiter.paused_until - schedule_.now(),
                        [&arbiter, handle, incarnation = arbiter.incarnation] {
                            if (arbiter.incarnation == incarnation && arbiter.running) handle();
                        });
    };
    const int64_t delay_us = draw_retransmission_delay_us(random_, paths_[node].loss_percent);
    connection.last_due =
        std::max(connection.last_due, schedule_.now() + delay_us + random_.pick(times_.deliver));
    schedule_.after(connection.last_due - schedule_.now(), arrive);
    measure_exchange(arbiter_index, node, delay_us);
}

// Mirrors src/arbiter/connection/arbiter_client.cc. A lost response also makes the node retransmit,
// because that response carries the acknowledgement.
void Arbiters::measure_exchange(size_t arbiter_index, NodeId node, int64_t request_delay_us) {
    constexpr int64_t kRetransmissionUs = 205'000, kTimeoutUs = 1'000'000;
    Connection& connection = arbiters_[arbiter_index].connections[node];
    if (schedule_.now() < connection.exchange_ends_us) return;
    const int64_t response_delay_us =
        draw_retransmission_delay_us(random_, paths_[node].loss_percent);
    const bool is_cut = connection.drops_requests || connection.drops_responses;
    const bool was_lost = request_delay_us || response_delay_us || is_cut;
    const int64_t duration_us =
        connection.last_due - schedule_.now() + response_delay_us + random_.pick(times_.deliver);
    connection.exchange_ends_us = schedule_.now() + (is_cut ? kTimeoutUs : duration_us);
    const auto if_connected = [&connection, generation = connection.generation](auto action) {
        return [&connection, generation, action] {
            if (connection.generation == generation) action();
        };
    };
    const std::string address = addresses()[arbiter_index];
    schedule_.after(was_lost ? kRetransmissionUs : duration_us,
                    if_connected([this, node, address, was_lost] {
                        hosts_->loss_meters[node].record_exchange(address, was_lost,
                                                                  schedule_.now());
                    }));
    if (is_cut) return;
    const bool times_out = request_delay_us + response_delay_us >= kTimeoutUs;
    schedule_.after(times_out ? kTimeoutUs : duration_us,
                    if_connected([this, arbiter_index, node, address, times_out] {
                        if (times_out) {
                            hosts_->selectors[arbiter_index].forget_node(node);
                            set_connected(arbiter_index, node, false);
                            check_later(arbiter_index, node, times_.connect);
                        } else if (hosts_->loss_meters[node].needs_exchange(address)) {
                            send_report_if_due(arbiter_index, node);
                        }
                    }));
}

void Arbiters::measure_loss(NodeId node) {
    hosts_->loss_meters[node].start_measurement();
    for (size_t i = 0; i < arbiters_.size(); ++i) {
        if (arbiters_[i].connections[node].connected) send_report_if_due(i, node);
    }
}

void Arbiters::send_reports_periodically() {
    for (size_t i = 0; i < arbiters_.size(); ++i) {
        for (const auto& [node, connection] : arbiters_[i].connections) {
            if (connection.connected) send_report_if_due(i, node);
        }
    }
    for (auto& [node, paths] : paths_) {
        const uint32_t percent = hosts_->loss_meters[node].current_percent(schedule_.now());
        if (incarnation_[node] && std::exchange(paths.announced_percent, percent) != percent)
            deliver_(node, event::PacketLoss{percent});
    }
    schedule_.after(kNodeReportCheckUs, [this] { send_reports_periodically(); });
}

// Mirrors src/daemon/assentd/arbiter_connections.cc.
void Arbiters::send_report_if_due(size_t arbiter_index, NodeId node) {
    NodeReport report;
    for (const Arbiters* group : hosts_->groups) {
        const std::optional<GroupReadiness> readiness = group->get_readiness(node);
        if (!readiness) return;
        report.push_back(*readiness);
    }
    Connection& connection = arbiters_[arbiter_index].connections[node];
    const LossMeter& meter = hosts_->loss_meters[node];
    const uint32_t loss_percent = meter.percent();
    const bool is_measuring = schedule_.now() >= connection.exchange_ends_us &&
                              meter.needs_exchange(addresses()[arbiter_index]);
    if (report == connection.report && loss_percent == connection.reported_loss_percent &&
        !is_measuring && schedule_.now() - connection.report_sent_us < kNodeReportIntervalUs)
        return;
    connection.report = report;
    connection.reported_loss_percent = loss_percent;
    connection.report_sent_us = schedule_.now();
    transmit(arbiter_index, node, [this, arbiter_index, node, report, loss_percent] {
        hosts_->selectors[arbiter_index].record_report(node, report, schedule_.now(), loss_percent);
        record_confirmed_entries(arbiter_index, report);
    });
}

void Arbiters::record_confirmed_entries(size_t arbiter_index, const NodeReport& report) {
    constexpr Span kSaveDelay{0, 2'500'000};
    Arbiter& arbiter = arbiters_[arbiter_index];
    for (const GroupReadiness& group : report) {
        const auto record = arbiter.records.find(group.cluster);
        if (record == arbiter.records.end() ||
            !advance_confirmed_entry(record->second, group.confirmed, group.epoch_digest))
            continue;
        schedule_.after(random_.pick(kSaveDelay), [&arbiter, cluster = group.cluster,
                                                   incarnation = arbiter.incarnation] {
            if (arbiter.incarnation == incarnation)
                arbiter.durable[cluster].confirmed = arbiter.records[cluster].confirmed;
        });
    }
}

bool Arbiters::admit_request(size_t arbiter_index, const PendingRequest& pending) {
    const auto find_record = [&](const ClusterId& cluster) -> const ArbiterRecord* {
        for (const Arbiters* group : hosts_->groups) {
            const auto& records = group->arbiters_[arbiter_index].records;
            if (const auto found = records.find(cluster); found != records.end())
                return &found->second;
        }
        return nullptr;
    };
    return pending.outgoing.is_overdue ||
           hosts_->selectors[arbiter_index].admit_request(pending.cluster, pending.outgoing.request,
                                                          find_record, schedule_.now());
}

std::function<void()> Arbiters::make_last_set_replay() {
    return [this, asked = last_set_] {
        for (size_t i = 0; asked && i < arbiters_.size(); ++i) {
            if (arbiters_[i].running) handle_request(i, *asked);
        }
    };
}

void Arbiters::handle_request(size_t arbiter_index, const PendingRequest& pending) {
    Arbiter& arbiter = arbiters_[arbiter_index];
    ArbiterRecord& record = arbiter.records[pending.cluster];
    // This mirrors RecordStore::handle_request().
    const ArbiterRequest& request = pending.outgoing.request;
    const ArbiterRequester& requester = pending.outgoing.requester;
    const int64_t uptime_us = schedule_.now() - arbiter.started_us;
    const auto is_waiting = [&] {
        return !arbiter.verified.contains(pending.cluster) && uptime_us < requester.startup_wait_us;
    };
    const Epoch previous_ballot = record.ballot;
    const bool granted = !is_disqualified(record, request, requester, is_waiting()) &&
                         admit_request(arbiter_index, pending) &&
                         apply_arbiter_request(record, request);
    // The arbiter has promised a later candidate not to support this master (rule R13).
    if (const auto* set = std::get_if<InSyncSet>(&request))
        ASSENT_ASSERT(!granted || set->epoch >= previous_ballot);
    if (granted && verifies_record(request, requester)) arbiter.verified.insert(pending.cluster);
    const bool is_support = std::holds_alternative<ArbiterVoteRequest>(request) ||
                            std::holds_alternative<InSyncSet>(request);
    if (granted && is_support) on_grant(arbiter_index, uptime_us);
    const event::ArbiterResponse response{pending.outgoing.address, pending.outgoing.id, granted,
                                          record, is_waiting()};
    schedule_.after(random_.pick(times_.sync),
                    [this, arbiter_index, pending, response, incarnation = arbiter.incarnation] {
                        Arbiter& current = arbiters_[arbiter_index];
                        if (current.incarnation != incarnation || !current.running)
                            // The arbiter exited before the sync completed.
                            return;
                        // A later sync may have completed first, and it already includes this
                        // change.
                        const auto version_of = [](const ArbiterRecord& r) {
                            return std::make_pair(r.ballot, r.in_sync.version());
                        };
                        ArbiterRecord& durable = current.durable[pending.cluster];
                        const bool is_retirement =
                            std::holds_alternative<ArbiterRetirement>(pending.outgoing.request);
                        if (version_of(durable) < version_of(response.record) ||
                            (is_retirement && version_of(durable) == version_of(response.record))) {
                            durable = response.record;
                            ++current.syncs;
                        }
                        synced_(current.id, pending.cluster, response.record);
                        send_response(arbiter_index, pending.node, response, pending.generation);
                    });
}

void Arbiters::send_response(size_t arbiter_index, NodeId node,
                             const event::ArbiterResponse& response, uint64_t generation) {
    const int64_t delay_us = draw_retransmission_delay_us(random_, paths_[node].loss_percent);
    schedule_.after(delay_us + random_.pick(times_.deliver),
                    [this, arbiter_index, node, response, generation] {
                        const Connection& connection = arbiters_[arbiter_index].connections[node];
                        if (connection.generation == generation && connection.connected &&
                            !connection.drops_responses && incarnation_[node])
                            deliver_(node, response);
                    });
}

// Faults.

void Arbiters::stop(size_t arbiter_index) {
    Arbiter& arbiter = arbiters_[arbiter_index];
    if (!arbiter.running) return;
    arbiter.running = false;
    ++arbiter.incarnation;
    for (auto& [node, connection] : arbiter.connections)
        check_later(arbiter_index, node, times_.detect);
}

void Arbiters::start(size_t arbiter_index) {
    Arbiter& arbiter = arbiters_[arbiter_index];
    if (arbiter.running) return;
    arbiter.running = true;
    arbiter.paused_until = 0;
    arbiter.records = arbiter.durable;
    arbiter.started_us = schedule_.now();
    arbiter.verified.clear();
    hosts_->selectors[arbiter_index] = WinnerSelector(schedule_.now());
    for (auto& [node, connection] : arbiter.connections) {
        // The connection belonged to the previous incarnation.
        if (connection.connected) set_connected(arbiter_index, node, false);
        check_later(arbiter_index, node, times_.connect);
    }
}

void Arbiters::wipe(size_t arbiter_index) {
    stop(arbiter_index);
    Arbiter& arbiter = arbiters_[arbiter_index];
    arbiter.id = ArbiterId(1000 + ++ids_);
    arbiter.durable.clear();
}

void Arbiters::restore(size_t arbiter_index, const StateDirectory& state_directory) {
    stop(arbiter_index);
    arbiters_[arbiter_index].durable = state_directory;
    arbiters_[arbiter_index].was_restored = true;
}

bool Arbiters::damage(size_t arbiter_index, Random& random) {
    stop(arbiter_index);
    const size_t batches = arbiters_[arbiter_index].syncs;
    return recover_from_damaged_block(batches, random) == batches;
}

void Arbiters::pause(size_t arbiter_index, int64_t for_us) {
    arbiters_[arbiter_index].paused_until = schedule_.now() + for_us;
}

void Arbiters::cut(size_t arbiter_index, NodeId node, bool on) {
    Connection& connection = arbiters_[arbiter_index].connections[node];
    connection.drops_requests = connection.drops_responses = on;
    check_later(arbiter_index, node, on ? times_.detect : times_.connect);
}

void Arbiters::cut_directions(size_t arbiter_index, NodeId node, bool drops_requests,
                              bool drops_responses) {
    Connection& connection = arbiters_[arbiter_index].connections[node];
    connection.drops_requests = drops_requests;
    connection.drops_responses = drops_responses;
    check_later(arbiter_index, node, {1'000'000, 2'000'000});
}

void Arbiters::repair_all() {
    for (size_t i = 0; i < arbiters_.size(); ++i) {
        start(i);
        arbiters_[i].paused_until = 0;
        for (auto& [node, connection] : arbiters_[i].connections) cut(i, node, false);
    }
}

}  // namespace assent::sim
