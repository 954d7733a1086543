#include "daemon/assentd/arbiter_connections.h"

#include "common/base/clock.h"
#include "common/base/hex.h"
#include "common/base/log.h"
#include "common/base/ticks.h"
#include "common/net/token_key.h"

namespace assent {

namespace {

constexpr size_t kKeyIdentityBytes = 16;
// The maximum number of distinct errors that are logged during one outage of an arbiter.
constexpr size_t kMaxLoggedErrors = 16;
// All reports have this request ID, which no other request uses.
constexpr uint64_t kReportRequestId = 0;

}  // namespace

net::TlsKey arbiter_key(const std::string& key) {
    if (key.size() != kArbiterKeyBytes) return {};
    return {encode_hex(key.substr(0, kKeyIdentityBytes)), key.substr(kKeyIdentityBytes)};
}

std::string arbiter_key_line(const std::string& key) {
    const net::TlsKey tls_key = arbiter_key(key);
    return tls_key.identity.empty() ? std::string() : net::format_key_line(tls_key);
}

ArbiterConnections::ArbiterConnections(Loop& loop, NodeId self, std::string cluster_name,
                                       Hooks hooks)
    : loop_(loop), self_(self), cluster_name_(std::move(cluster_name)), hooks_(std::move(hooks)) {
    send_reports_periodically();
}

ArbiterConnections::~ArbiterConnections() { loop_.cancel(report_timer_); }

ports::Arbiters& ArbiterConnections::port(const std::string& group) {
    return ports_.try_emplace(group, *this, group).first->second;
}

// The connections stay open until the next change, because the group may be opened again at once.
void ArbiterConnections::remove_group(const std::string& group) {
    addresses_by_group_.erase(group);
    announced_loss_percent_.erase(group);
    for (auto& [address, arbiter] : arbiters_) {
        std::erase_if(arbiter.pending_requests,
                      [&group](const auto& item) { return item.second.group == group; });
    }
}

void ArbiterConnections::set_key(const std::string& key) {
    if (key == key_) return;
    key_ = key;
    for (auto& [address, arbiter] : arbiters_) {
        if (arbiter.id)
            on_connection_changed(address, ArbiterId(), "the cluster's arbiter key has changed");
    }
    arbiters_.clear();
    update_connections();
}

// Connections are opened and closed in a deferred call, because the caller may be a callback of one
// of those connections.
void ArbiterConnections::set_group_addresses(const std::string& group,
                                             const std::vector<std::string>& addresses) {
    addresses_by_group_[group] = {addresses.begin(), addresses.end()};
    loop_.defer(lifetime_.wrap([this, group] {
        update_connections();
        for (const std::string& address : addresses_by_group_[group]) {
            const auto arbiter = arbiters_.find(address);
            if (arbiter != arbiters_.end() && arbiter->second.id)
                hooks_.deliver_event(group, describe_connection(group, address));
        }
    }));
}

void ArbiterConnections::update_connections() {
    std::set<std::string> all_addresses;
    for (const auto& [group, addresses] : addresses_by_group_)
        all_addresses.insert(addresses.begin(), addresses.end());
    std::erase_if(arbiters_,
                  [&all_addresses](const auto& a) { return !all_addresses.count(a.first); });
    const net::TlsKey key = arbiter_key(key_);
    // The ledger has no arbiter key until the first master has written one.
    if (key.identity.empty()) return;
    for (const std::string& address : all_addresses) {
        if (arbiters_.count(address)) continue;
        const Result<std::string> endpoint = net::parse_arbiter_endpoint(address);
        // This cannot happen, because invalid addresses are rejected when the configuration is
        // parsed.
        if (!endpoint) continue;
        net::ArbiterClientOptions options;
        options.cluster_name = cluster_name_;
        options.node = self_;
        options.process_id = process_id_;
        options.configured_address = address;
        arbiters_[address].connection = std::make_unique<net::ArbiterClient>(
            loop_, *endpoint, key, options,
            [this, address](bool up, ArbiterId id, const std::string& error) {
                on_connection_changed(address, up ? id : ArbiterId(), error);
            },
            [this, address](const wire::ArbiterResponseFrame& response) {
                on_response(address, response);
            });
    }
}

void ArbiterConnections::on_connection_changed(const std::string& address, ArbiterId id,
                                               const std::string& error) {
    Arbiter& arbiter = arbiters_.at(address);
    if (id) {
        arbiter.logged_errors.clear();
    } else if (arbiter.logged_errors.size() < kMaxLoggedErrors &&
               arbiter.logged_errors.insert(error).second) {
        ASSENT_WARNING("arbiter {}: {}", address, error);
    }
    if (arbiter.id == id) return;
    arbiter.id = id;
    arbiter.pending_requests.clear();
    arbiter.report.reset();
    arbiter.summary.reset();
    arbiter.retired.clear();
    arbiter.running_nodes.clear();
    arbiter.problem = id ? "it has not reported the state of its disk yet" : "";
    announce_to_groups(address);
    // Whether a group is ready depends on the connections, so the other arbiters are affected too.
    send_due_reports();
}

void ArbiterConnections::set_placement_problems(
    const std::map<std::string, std::string>& problems) {
    if (std::exchange(placement_problems_, problems) == problems) return;
    for (const auto& [address, arbiter] : arbiters_) announce_to_groups(address);
}

bool ArbiterConnections::has_retired(const Arbiter& arbiter, const std::string& group) const {
    return std::ranges::contains(arbiter.retired, hooks_.get_cluster(group));
}

event::ArbiterConnection ArbiterConnections::describe_connection(const std::string& group,
                                                                 const std::string& address) const {
    const Arbiter& arbiter = arbiters_.at(address);
    if (has_retired(arbiter, group))
        return {address, arbiter.id, "a restore or a recovery elsewhere has replaced this group"};
    const auto misplaced = placement_problems_.find(address);
    const bool is_misplaced = arbiter.id && misplaced != placement_problems_.end();
    return {address, arbiter.id, is_misplaced ? misplaced->second : arbiter.problem};
}

void ArbiterConnections::announce_to_groups(const std::string& address) {
    for (const auto& [group, addresses] : addresses_by_group_) {
        if (addresses.count(address))
            hooks_.deliver_event(group, describe_connection(group, address));
    }
}

void ArbiterConnections::send_reports_periodically() {
    send_due_reports();
    announce_loss_if_changed();
    report_timer_ = loop_.timer_once(until_next_tick_us(kNodeReportCheckUs),
                                     [this] { send_reports_periodically(); });
}

void ArbiterConnections::send_due_reports() {
    for (const auto& [address, arbiter] : arbiters_) send_report_if_due(address);
}

void ArbiterConnections::measure_loss() {
    loss_meter_.start_measurement();
    send_due_reports();
}

void ArbiterConnections::collect_exchange_results() {
    for (auto& [address, arbiter] : arbiters_) {
        if (const std::optional<bool> was_lost = arbiter.connection->take_exchange_result())
            loss_meter_.record_exchange(address, *was_lost, raw_now_us());
    }
}

void ArbiterConnections::announce_loss_if_changed() {
    const uint32_t percent = loss_meter_.current_percent(raw_now_us());
    for (const auto& [group, addresses] : addresses_by_group_) {
        if (std::exchange(announced_loss_percent_[group], percent) != percent)
            hooks_.deliver_event(group, event::PacketLoss{percent});
    }
}

// The connection fails if a report gets no response, so an arbiter that is connected has responded
// recently.
void ArbiterConnections::send_report_if_due(const std::string& address) {
    collect_exchange_results();
    Arbiter& arbiter = arbiters_.at(address);
    if (!arbiter.id) return;
    wire::ArbiterRequestFrame frame;
    frame.id = kReportRequestId;
    frame.report = hooks_.make_report();
    frame.loss_percent = loss_meter_.percent();
    const int64_t now_us = raw_now_us();
    const bool has_changed =
        frame.report != arbiter.report || frame.loss_percent != arbiter.reported_loss_percent;
    const bool is_measuring =
        loss_meter_.needs_exchange(address) && !arbiter.connection->has_pending_requests();
    if (!has_changed && !is_measuring && now_us - arbiter.report_sent_us < kNodeReportIntervalUs)
        return;
    if (wire::NodeSummary summary = hooks_.make_summary(); summary != arbiter.summary)
        frame.summary = std::move(summary);
    if (!arbiter.connection->send_request(frame)) return;
    if (frame.summary) arbiter.summary = std::move(frame.summary);
    arbiter.report = std::move(frame.report);
    arbiter.reported_loss_percent = frame.loss_percent;
    arbiter.report_sent_us = now_us;
}

void ArbiterConnections::handle_report_response(const std::string& address,
                                                const wire::ArbiterResponseFrame& response) {
    Arbiter& arbiter = arbiters_.at(address);
    const std::string& problem = response.disk_problem;
    arbiter.running_nodes = response.running_nodes;
    if (arbiter.problem == problem && arbiter.retired == response.retired) return;
    arbiter.retired = response.retired;
    if (std::exchange(arbiter.problem, problem) != problem && !problem.empty()) {
        ASSENT_WARNING("arbiter {} may be unable to vote: {}. Check the disk of that host", address,
                       problem);
    }
    announce_to_groups(address);
}

void ArbiterConnections::send_request(const std::string& group, const ClusterId& cluster,
                                      const OutgoingArbiterRequest& request) {
    const auto found = arbiters_.find(request.address);
    if (found == arbiters_.end() || !found->second.id) return;
    // The arbiter must judge the request by the current state of this node.
    if (!std::holds_alternative<ArbiterQuery>(request.request)) send_report_if_due(request.address);
    const uint64_t id = ++last_request_id_;
    if (found->second.connection->send_request({id, cluster, group, request.request,
                                                /*probe_reply=*/0, request.is_overdue,
                                                /*report=*/std::nullopt, /*loss_percent=*/0,
                                                request.requester}))
        found->second.pending_requests[id] = {group, request.id};
}

void ArbiterConnections::fill_status(const std::string& group, status::Arbiter& out) const {
    const auto found = arbiters_.find(out.address);
    if (found == arbiters_.end()) return;
    const net::ArbiterClient& client = *found->second.connection;
    out.refuses_this_node_as_clone = client.is_refused_as_clone();
    out.is_up_to_date &= !out.refuses_this_node_as_clone;
    out.running_nodes = found->second.running_nodes;
    out.refusal = client.refusal();
    out.rejects_key = client.is_key_rejected();
    out.refused_clones = client.refused_clones();
    out.has_retired_group = has_retired(found->second, group);
}

bool ArbiterConnections::is_retired(const std::string& group) const {
    return std::ranges::any_of(arbiters_,
                               [&](const auto& item) { return has_retired(item.second, group); });
}

std::vector<NodeId> ArbiterConnections::list_running_nodes() const {
    std::vector<NodeId> nodes;
    for (const auto& [address, arbiter] : arbiters_)
        for (const uint32_t node : arbiter.running_nodes) nodes.emplace_back(node);
    return nodes;
}

void ArbiterConnections::on_response(const std::string& address,
                                     const wire::ArbiterResponseFrame& response) {
    collect_exchange_results();
    if (loss_meter_.needs_exchange(address)) send_report_if_due(address);
    if (response.id == kReportRequestId) return handle_report_response(address, response);
    auto& pending = arbiters_.at(address).pending_requests;
    const auto found = pending.find(response.id);
    if (found == pending.end()) return;
    const PendingRequest request = found->second;
    pending.erase(found);
    if (!response.refused.empty()) {
        ASSENT_WARNING("arbiter {} rejected a request from group {}: {}", address, request.group,
                       response.refused);
        return;
    }
    hooks_.deliver_event(request.group,
                         event::ArbiterResponse{address, request.group_request_id, response.granted,
                                                response.record, response.is_waiting});
}

}  // namespace assent
