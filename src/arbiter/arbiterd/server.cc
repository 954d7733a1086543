// Implements the arbiter's server, which admits nodes, detects cloned clusters and handles
// requests.
#include "arbiter/arbiterd/server.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/base/version.h"
#include "common/net/tcp.h"
#include "consensus/core/arbiters/loss_meter.h"
#include "proto/arbiter.pb.h"

namespace assent::arbiter {

namespace {

constexpr int64_t kTickUs = 500'000;
// The confirmed entries of all clusters share one sync per interval.
constexpr int64_t kConfirmedSaveIntervalUs = 2'000'000;
constexpr size_t kMaxLoggedRefusals = 64;
constexpr int64_t kRefusalLogResetUs = int64_t(3600) * 1'000'000;
constexpr size_t kMaxClusterNameBytes = 255;
constexpr size_t kMaxSoftwareBytes = 64;
// A connection is closed if its unread responses exceed this size.
constexpr size_t kMaxQueuedBytes = 256u << 10;
// The read budget is small because every connection keeps a buffer of this size.
constexpr size_t kReadBudgetBytes = 1u << 10;
// The maximum number of addresses that are reported for refused clones of one cluster.
constexpr size_t kMaxReportedClones = 8;
constexpr size_t kIdentityDigits = 32;
constexpr size_t kKeyBytes = 32;

// Parses a cluster's key. An error message never contains the secret.
Result<net::TlsKey> parse_key_line(const std::string& line) {
    const auto keys = net::parse_keys(line);
    if (!keys) return Error{keys.error()};
    const net::TlsKey key = keys->empty() ? net::TlsKey() : keys->front();
    const bool is_valid_identity =
        key.identity.size() == kIdentityDigits &&
        key.identity.find_first_not_of("0123456789abcdef") == std::string::npos;
    if (keys->size() != 1 || !is_valid_identity || key.secret.size() != kKeyBytes)
        return Error{"invalid key: add the cluster with 'assentctl arbiter add'"};
    return key;
}

std::string ip_of(const std::string& address) { return address.substr(0, address.rfind(':')); }

}  // namespace

struct Server::DeferredResponse {
    // The batch that must be durable before the response is sent.
    uint64_t batch;
    std::string response;
};

struct Server::Connection {
    std::shared_ptr<net::Stream> stream;
    std::string remote_address;
    // Null until the connection is admitted.
    ClusterRecord* cluster = nullptr;
    pb::ArbiterHello hello;
    // The node's latest report, the time of its arrival, and the latest summary.
    std::optional<NodeReport> report;
    int64_t report_received_us = 0;
    std::optional<wire::NodeSummary> summary;
    // The loss of this arbiter's responses, and the socket's counter at the previous request.
    LossMeter response_loss;
    uint32_t retransmissions = 0;
    // How long the pending probe has gone unanswered, or nullopt if no probe is pending.
    std::optional<int64_t> probe_age_us;
    // The number of requests whose response has not been queued on the stream.
    size_t pending_requests = 0;
    // The responses that are waiting for a disk write.
    std::vector<DeferredResponse> deferred;
    // The start of the current timeout. Before admission, this is when the connection was accepted.
    // Afterwards, it is the last time that the output queue made progress or was empty.
    int64_t since_us = 0;
    uint64_t bytes_written = 0;
};

Server::Server(Loop& loop, RecordStore& store, const net::Address& address,
               const ServerLimits& limits)
    : loop_(loop), store_(store), limits_(limits) {
    // Create a TLS session now, so that startup fails on a host that forbids TLS 1.3.
    (void)net::Tls(-1, net::TlsKey{"x", "x"});
    listener_ =
        std::make_unique<net::Listener>(loop, address, [this](Fd socket, const net::Address& from) {
            accept(std::move(socket), from);
        });
    loop_.add_fd(store_.event_fd(), Priority::high, EPOLLIN,
                 [this](uint32_t) { handle_write_completion(); });
    hook_ = loop_.on_batch_end([this] { finish_batch(); });
    tick_timer_ = loop_.timer_once(kTickUs, [this] { tick(); });
}

Server::~Server() {
    loop_.cancel(tick_timer_);
    loop_.remove_hook(hook_);
    loop_.del_fd(store_.event_fd());
    for (auto& [id, connection] : connections_) connection->stream->close();
}

// ---- Connections

void Server::accept(Fd socket, const net::Address& from) {
    if (unauthenticated_.size() >= limits_.max_unauthenticated)
        close_connection(*unauthenticated_.begin(),
                         "too many connections are waiting to authenticate");
    if (connections_.size() >= limits_.connections)
        return log_refused(from.with_port(0).text(),
                           "this arbiter has reached its connection limit");
    net::tune_tcp(socket.get());
    const Id id = ++last_connection_id_;
    auto connection = std::make_unique<Connection>();
    connection->remote_address = from.text();
    connection->since_us = raw_now_us();
    connection->stream = net::Stream::open(
        loop_, std::move(socket), Priority::medium,
        {.frame = wire::kMaxArbiterFrameBytes,
         .queue = kMaxQueuedBytes,
         .read_budget = kReadBudgetBytes},
        [this, id](std::string_view frame) { handle_frame(id, frame); },
        [this, id](const std::string& reason) { close_connection(id, reason); });
    const auto stream = connection->stream;
    connections_.emplace(id, std::move(connection));
    unauthenticated_.insert(id);
    const auto find = [this, id, from](const std::string& identity) -> std::optional<std::string> {
        if (const ClusterRecord* cluster = store_.find(identity)) {
            // GnuTLS next verifies that the peer has the secret, and ends the connection if it does
            // not.
            unauthenticated_.erase(id);
            awaiting_hello_.insert(id);
            update_accept_throttling();
            return cluster->key.secret;
        }
        if (const pb::ArbiterToken* token = store_.find_token(identity)) return token->secret();
        log_refused(from.with_port(0).text(),
                    "unknown key; add the cluster with 'assentctl arbiter add' and a new token");
        return std::nullopt;
    };
    if (!stream->start_tls(find)) close_connection(id, "cannot start TLS");
}

// Stops accepting while too many handshakes are in progress. After a restart all nodes connect at
// once, and leaving some in the backlog lets the others finish.
void Server::update_accept_throttling() {
    listener_->pause(awaiting_hello_.size() >= limits_.max_awaiting_hello);
}

void Server::log_refused(const std::string& source, const std::string& reason) {
    if (logged_refusals_.size() >= kMaxLoggedRefusals ||
        !logged_refusals_.insert(source + reason).second)
        return;
    ASSENT_WARNING("refused a connection from {}: {} (repeats are not logged for up to an hour)",
                   source, reason);
}

// Closes a connection and removes all references to it. Does nothing if it is already closed.
void Server::close_connection(Id id, const std::string& reason) {
    const auto node = connections_.extract(id);
    if (node.empty()) return;
    const Connection& connection = *node.mapped();
    connection.stream->close();
    unauthenticated_.erase(id);
    awaiting_hello_.erase(id);
    challengers_.erase(id);
    // Deferred responses can be dropped, because the node resends its requests after reconnecting.
    awaiting_disk_.erase(id);
    update_accept_throttling();
    if (!connection.cluster) return;
    connection.cluster->winner.forget_node(NodeId(connection.hello.node()));
    const auto cluster_entry = cluster_connections_.find(connection.cluster);
    cluster_entry->second.erase(id);
    if (cluster_entry->second.empty()) cluster_connections_.erase(cluster_entry);
    if (!connection.hello.is_refused_as_clone())
        holdoffs_[connection.cluster].since_us = raw_now_us();
    ASSENT_INFO("node {} of cluster {} at {} disconnected: {}", connection.hello.node(),
                connection.cluster->name, connection.remote_address, reason);
}

std::vector<Server::Id> Server::connections_of(const ClusterRecord& cluster) const {
    const auto found = cluster_connections_.find(&cluster);
    return found == cluster_connections_.end()
               ? std::vector<Id>()
               : std::vector<Id>(found->second.begin(), found->second.end());
}

void Server::disconnect_cluster(const ClusterRecord& cluster) {
    for (const Id id : connections_of(cluster)) close_connection(id, "the cluster was removed");
    refused_clones_.erase(&cluster);
    holdoffs_.erase(&cluster);
}

std::vector<Server::Node> Server::nodes(const ClusterRecord& cluster) const {
    std::vector<Node> nodes;
    for (const Id id : connections_of(cluster)) {
        const Connection& connection = *connections_.at(id);
        const bool has_contact =
            raw_now_us() - connection.report_received_us < limits_.contact_timeout_us;
        nodes.push_back({connection.hello.node(), connection.remote_address,
                         connection.hello.software(), connection.hello.arbiter_address(),
                         has_contact ? connection.summary : std::nullopt});
    }
    return nodes;
}

std::vector<std::string> Server::refused_clone_addresses(const ClusterRecord& cluster) const {
    std::vector<std::string> addresses;
    if (const auto found = refused_clones_.find(&cluster); found != refused_clones_.end()) {
        for (const auto& [ip, last_attempt_us] : found->second) addresses.push_back(ip);
    }
    return addresses;
}

// ---- Admission

void Server::handle_frame(Id id, std::string_view frame) {
    const auto found = connections_.find(id);
    if (found == connections_.end()) return;
    Connection& connection = *found->second;
    if (challengers_.contains(id))
        return close_connection(id, "the node sent a request before it was admitted");
    if (!connection.cluster && store_.find_token(connection.stream->identity()))
        return handle_cluster_key(id, connection, frame);
    if (connection.cluster)
        handle_request(id, connection, frame);
    else
        handle_hello(id, connection, frame);
}

// The holder of a token sends its cluster's key line, and receives an error message, or "ok" once
// the key is durable. The connection is never admitted, so the handshake timeout closes it.
void Server::handle_cluster_key(Id id, Connection& connection, std::string_view frame) {
    if (connection.pending_requests++) return close_connection(id, "the peer sent a second key");
    const Result<net::TlsKey> key = parse_key_line(std::string(frame));
    if (!key) return send_response(id, key.error());
    if (const auto added = store_.add_with_token(*key, connection.stream->identity()); !added)
        return send_response(id, added.error());
    ASSENT_NOTICE("added the cluster with key {} from {}", key->identity,
                  connection.remote_address);
    if (store_.latest_batch() <= store_.durable_batch()) return send_response(id, "ok");
    connection.deferred.push_back({store_.latest_batch(), "ok"});
    awaiting_disk_.insert(id);
}

void Server::handle_hello(Id id, Connection& connection, std::string_view frame) {
    pb::ArbiterHello hello;
    if (!hello.ParseFromArray(frame.data(), int(frame.size())) || hello.version() == 0 ||
        hello.cluster_name().size() > kMaxClusterNameBytes ||
        hello.software().size() > kMaxSoftwareBytes ||
        hello.arbiter_address().size() > wire::kMaxArbiterAddressBytes) {
        log_refused(connection.remote_address, "the peer sent an invalid hello message");
        return close_connection(id, "the peer sent an invalid hello message");
    }
    if (hello.version() < wire::kMinArbiterVersion) {
        const std::string reason = fmt::format(
            "the node supports only arbiter protocol version {}, but the arbiter requires at least "
            "version {}. Upgrade assent on the node",
            hello.version(), wire::kMinArbiterVersion);
        log_refused(connection.remote_address, reason);
        return refuse(connection, reason);
    }
    connection.hello = hello;
    admit(id);
}

// Admits or refuses a connection that has sent its hello. If another connection has the same node
// ID, the decision is deferred while that connection is probed. A restarted node can be
// distinguished from a clone of a running node only by whether the existing connection still
// responds.
void Server::admit(Id id) {
    Connection& connection = *connections_.at(id);
    const pb::ArbiterHello& hello = connection.hello;
    ClusterRecord* cluster = store_.find(connection.stream->identity());
    if (!cluster) return close_connection(id, "the cluster was removed");
    // A known clone must not take the place of a node that has failed or is restarting.
    if (hello.is_refused_as_clone()) {
        record_clone_attempt(*cluster);
        if (was_original_seen_recently(*cluster)) return refuse_clone(connection, *cluster);
    }

    for (const Id other_id : connections_of(*cluster)) {
        Connection& other = *connections_.at(other_id);
        if (other.hello.node() != hello.node()) continue;
        // The node has configured this arbiter under two addresses. The node detects this from the
        // arbiter's ID, and counts the arbiter only once.
        if (other.hello.process_id() == hello.process_id() &&
            other.hello.arbiter_address() != hello.arbiter_address())
            continue;
        challengers_[id] = other_id;
        if (!other.probe_age_us) other.probe_age_us = 0;
        return send_notice(other_id, id);
    }
    if (connections_of(*cluster).size() >= limits_.max_connections_per_cluster) {
        const std::string reason = "the cluster has reached its connection limit on this arbiter";
        log_refused(connection.remote_address, reason);
        return refuse(connection, reason);
    }

    awaiting_hello_.erase(id);
    update_accept_throttling();
    cluster_connections_[cluster].insert(id);
    connection.cluster = cluster;
    store_.record_contact(*cluster, hello.cluster_name());
    pb::ArbiterWelcome welcome;
    welcome.set_version(std::min(hello.version(), wire::kArbiterVersion));
    welcome.set_arbiter(cluster->id.value);
    welcome.set_software(software_version());
    connection.stream->push(welcome.SerializeAsString(), "");
    dirty_.push_back(id);
    if (refused_clones_.contains(cluster)) send_notice(id);
}

// Sends `reason` and closes the connection. `connection` may already have been destroyed when this
// function returns.
void Server::refuse(Connection& connection, const std::string& reason, bool is_clone) {
    pb::ArbiterWelcome welcome;
    welcome.set_version(wire::kArbiterVersion);
    welcome.set_refused(reason);
    welcome.set_is_clone(is_clone);
    const auto stream = connection.stream;
    stream->push(welcome.SerializeAsString(), "");
    stream->finish();
}

// ---- Cloned clusters

// Resumes admission for each challenger whose probed connection has been closed.
void Server::admit_challengers() {
    if (challengers_.empty()) return;
    for (const auto& [id, probed_id] : std::map(challengers_)) {
        if (!connections_.contains(probed_id) && challengers_.erase(id)) admit(id);
    }
}

// Restarts the holdoff if no clone has tried to connect for a while. In that case the arbiter may
// have been down or unreachable, so the original cluster also needs time to reconnect.
void Server::record_clone_attempt(const ClusterRecord& cluster) {
    const int64_t now_us = raw_now_us();
    Holdoff& holdoff = holdoffs_[&cluster];
    const std::optional<int64_t> previous_us = std::exchange(holdoff.last_attempt_us, now_us);
    if (!previous_us || now_us - *previous_us > limits_.clone_holdoff_us / 2)
        holdoff.since_us = now_us;
}

// Returns true if a node of the original cluster is connected, or may be about to reconnect.
bool Server::was_original_seen_recently(const ClusterRecord& cluster) const {
    for (const Id id : connections_of(cluster)) {
        if (!connections_.at(id)->hello.is_refused_as_clone()) return true;
    }
    return raw_now_us() - holdoffs_.at(&cluster).since_us < limits_.clone_holdoff_us;
}

// The probe carries the challenger's ID, so the reply proves that the connection was alive after
// the challenger arrived. Any other frame could have been sent before the node went down.
void Server::handle_probe_reply(Id id, Connection& connection, Id challenger) {
    connection.probe_age_us.reset();
    const auto found = challengers_.find(challenger);
    if (found == challengers_.end() || found->second != id) return;
    challengers_.erase(found);
    // From now on, treat the connected nodes as the original cluster, even if they were once
    // refused.
    for (const Id id : connections_of(*connection.cluster))
        connections_.at(id)->hello.set_is_refused_as_clone(false);
    refuse_clone(*connections_.at(challenger), *connection.cluster);
}

void Server::refuse_clone(Connection& connection, const ClusterRecord& cluster) {
    const std::string ip = ip_of(connection.remote_address);
    std::map<std::string, int64_t>& clones = refused_clones_[&cluster];
    const bool is_listed = clones.contains(ip);
    if (is_listed || clones.size() < kMaxReportedClones) {
        clones[ip] = raw_now_us();
        if (!is_listed) {
            ASSENT_WARNING(
                "refused node {} at {} because it belongs to a clone of cluster {}, and the "
                "original is already connected. Stop the clone, or disconnect it from this arbiter",
                connection.hello.node(), ip, cluster.name);
            for (const Id id : connections_of(cluster)) send_notice(id);
        }
    }
    refuse(
        connection,
        "this node appears to be a clone, because another cluster with the same key and node IDs "
        "is connected. See 'Clones of a cluster' in assent-arbiterd(8)",
        true);
}

// Sends the current list of refused clones. The notice also acts as a probe unless `probe` is 0.
void Server::send_notice(Id id, uint64_t probe) {
    const Connection& connection = *connections_.at(id);
    wire::ArbiterNotice notice{probe, {}};
    for (const std::string& ip : refused_clone_addresses(*connection.cluster))
        notice.refused_clones += (notice.refused_clones.empty() ? "" : ", ") + ip;
    wire::ArbiterResponseFrame frame;
    frame.notice = std::move(notice);
    // If the queue is full, the node is not reading, and tick() closes the connection.
    connection.stream->push(wire::encode(frame), "");
    dirty_.push_back(id);
}

// Closes the connections that have not replied to a probe in time. Time is measured in ticks rather
// than by the clock, so that a stall in the arbiter does not make a node time out.
void Server::expire_probes() {
    std::vector<Id> expired;
    for (auto& [id, connection] : connections_) {
        if (connection->probe_age_us &&
            (*connection->probe_age_us += kTickUs) > limits_.probe_timeout_us)
            expired.push_back(id);
    }
    for (const Id id : expired)
        close_connection(id, "the node did not respond when a new connection claimed its node ID");
}

void Server::expire_refused_clones(int64_t now_us) {
    const auto is_expired = [&](const auto& clone_entry) {
        return now_us - clone_entry.second > limits_.clone_report_duration_us;
    };
    for (auto& [cluster, clones] : refused_clones_) {
        if (std::erase_if(clones, is_expired) == 0) continue;
        for (const Id id : connections_of(*cluster)) send_notice(id);
    }
    std::erase_if(refused_clones_, [](const auto& entry) { return entry.second.empty(); });
}

// ---- Requests

void Server::handle_request(Id id, Connection& connection, std::string_view frame) {
    const Result<wire::ArbiterRequestFrame> request = wire::decode_arbiter_request(frame);
    if (!request) {
        log_refused(connection.remote_address, request.error());
        return close_connection(id, request.error());
    }
    if (request->probe_reply) return handle_probe_reply(id, connection, request->probe_reply);
    measure_response_loss(connection);
    RecordStore::RequestResult result;
    if (request->report) {
        connection.cluster->winner.record_report(NodeId(connection.hello.node()), *request->report,
                                                 raw_now_us(), request->loss_percent);
        store_.record_report(*connection.cluster, *request->report);
        record_contact(connection, *request);
        result.response.id = request->id;
        result.response.disk_problem = store_.describe_disk_problem();
        for (const Id other_id : connections_of(*connection.cluster)) {
            const Connection& other = *connections_.at(other_id);
            if (other.report &&
                connection.report_received_us - other.report_received_us < kNodeReportLifetimeUs &&
                result.response.running_nodes.size() < wire::kMaxArbiterVoters)
                result.response.running_nodes.push_back(other.hello.node());
        }
        const auto& groups = connection.cluster->groups;
        for (const GroupReadiness& reported : *request->report) {
            if (groups.contains(reported.cluster) &&
                groups.at(reported.cluster).record.is_retired())
                result.response.retired.push_back(reported.cluster);
        }
    } else {
        result = store_.handle_request(*connection.cluster, *request);
    }
    if (++connection.pending_requests >= limits_.max_pending_requests)
        connection.stream->pause(true);
    if (result.batch <= store_.durable_batch())
        return send_response(id, wire::encode(result.response));
    connection.deferred.push_back({result.batch, wire::encode(result.response)});
    awaiting_disk_.insert(id);
}

// A node does not notice a lost response if this host retransmits that response before the node
// retransmits its request (rule R26).
void Server::measure_response_loss(Connection& connection) {
    const uint32_t count = net::count_retransmissions(connection.stream->fd());
    const bool was_lost = std::exchange(connection.retransmissions, count) < count;
    connection.response_loss.record_exchange({}, was_lost, raw_now_us());
    connection.cluster->winner.record_response_loss(NodeId(connection.hello.node()),
                                                    connection.response_loss.percent());
}

void Server::record_contact(Connection& connection, const wire::ArbiterRequestFrame& request) {
    connection.report = request.report;
    connection.report_received_us = raw_now_us();
    if (request.summary)
        connection.summary = request.summary->names.empty() ? std::nullopt : request.summary;
    store_.record_contact(*connection.cluster, connection.cluster->name);
}

void Server::send_response(Id id, const std::string& response) {
    const auto found = connections_.find(id);
    if (found == connections_.end()) return;
    Connection& connection = *found->second;
    if (!connection.stream->push(response, ""))
        return close_connection(id, "the node is not reading its responses");
    if (connection.pending_requests-- == limits_.max_pending_requests)
        connection.stream->pause(false);
    dirty_.push_back(id);
}

// ---- Disk completions and timers

void Server::handle_write_completion() {
    store_.poll_writer();
    for (const Id id : std::vector<Id>(awaiting_disk_.begin(), awaiting_disk_.end())) {
        std::vector<DeferredResponse>& deferred = connections_.at(id)->deferred;
        const auto is_durable = [this](const auto& entry) {
            return entry.batch <= store_.durable_batch();
        };
        const auto first_pending = std::ranges::stable_partition(deferred, is_durable).begin();
        const std::vector<DeferredResponse> durable(std::make_move_iterator(deferred.begin()),
                                                    std::make_move_iterator(first_pending));
        deferred.erase(deferred.begin(), first_pending);
        if (deferred.empty()) awaiting_disk_.erase(id);
        // send_response() may close the connection, so iterate over the local copy.
        for (const DeferredResponse& entry : durable) send_response(id, entry.response);
    }
}

size_t Server::deferred_response_count() const {
    size_t count = 0;
    for (const Id id : awaiting_disk_) count += connections_.at(id)->deferred.size();
    return count;
}

void Server::finish_batch() {
    admit_challengers();
    store_.flush();
    for (const Id id : std::exchange(dirty_, {})) {
        if (const auto found = connections_.find(id); found != connections_.end()) {
            const auto stream = found->second->stream;
            stream->flush();
        }
    }
}

void Server::tick() {
    tick_timer_ = loop_.timer_once(kTickUs, [this] { tick(); });
    const int64_t now = raw_now_us();
    if (now - refusal_log_reset_us_ > kRefusalLogResetUs) {
        logged_refusals_.clear();
        refusal_log_reset_us_ = now;
    }
    if (now - confirmed_saved_us_ >= kConfirmedSaveIntervalUs) {
        confirmed_saved_us_ = now;
        store_.save_confirmed_entries();
    }
    expire_probes();
    expire_refused_clones(now);
    const bool is_at_limit = awaiting_hello_.size() >= limits_.max_awaiting_hello;
    for (std::set<Id>* handshakes : {&unauthenticated_, &awaiting_hello_}) {
        const int64_t limit = is_at_limit && handshakes == &awaiting_hello_
                                  ? limits_.handshake_timeout_us / 5
                                  : limits_.handshake_timeout_us;
        while (!handshakes->empty() &&
               now - connections_.at(*handshakes->begin())->since_us > limit)
            close_connection(*handshakes->begin(), "the handshake timed out");
    }
    std::vector<Id> stalled;
    for (auto& [id, connection] : connections_) {
        const net::OutQueue& out = connection->stream->out();
        if (out.empty() || out.written() != connection->bytes_written)
            connection->since_us = connection->cluster ? now : connection->since_us;
        connection->bytes_written = out.written();
        if (connection->cluster && now - connection->since_us > limits_.stall_timeout_us)
            stalled.push_back(id);
    }
    for (const Id id : stalled) close_connection(id, "the node is not reading its responses");
}

}  // namespace assent::arbiter
