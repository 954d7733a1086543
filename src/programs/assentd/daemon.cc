#include "programs/assentd/daemon.h"

#include <fmt/format.h>
#include <unistd.h>

#include <csignal>

#include "base/clock.h"
#include "base/descriptors.h"
#include "base/log.h"
#include "base/version.h"
#include "corosync/addresses.h"
#include "programs/assentd/conf_check.h"
#include "programs/assentd/quarantine.h"
#include "ledger/directory.h"
#include "net/address.h"
#include "net/handshake.h"
#include "proto/peer.pb.h"
#include "wire/message_codec.h"

namespace assent {

namespace {

constexpr int64_t kPublishIntervalUs = 1'000'000;
// The maximum time that shutdown waits for the master role to be handed over.
constexpr int64_t kHandoverTimeoutUs = 2'000'000;
// The CPG group for exchanging TLS keys. It cannot clash with a configured group, because their
// names cannot contain a dot.
constexpr char kKeyExchangeGroup[] = ".links";

void create_directory_or_throw(const std::string& path, mode_t mode) {
    const Result<void> result = ledger::make_durable_directory(ledger::posix_env(), path, mode);
    if (result) return;
    throw Failure(
        fmt::format("{}. Start assentd with its systemd unit or as root, or pass writable "
                    "directories with --state-dir and --run-dir",
                    result.error()));
}

}  // namespace

Daemon::Daemon(const DaemonOptions& options, Guard& guard)
    : options_(options), guard_(guard), descriptor_limit_(raise_descriptor_limit()),
      env_(ledger::posix_env()) {
    create_directory_or_throw(options_.state_dir, 0750);
    create_directory_or_throw(options_.run_dir, 0755);
    net::ClientServerOptions server;
    server.path = options_.run_dir + "/assentd.sock";
    server.quotas = net::QuotaLimits::for_descriptor_limit(descriptor_limit_);
    server_ = std::make_unique<net::ClientServer>(loop_, server, make_client_handlers());
    // Register the hook now, so that clients get replies before corosync is connected.
    register_flush_hook();

    CorosyncCallbacks callbacks;
    callbacks.on_config = [this](const Section& section) {
        run_or_stop([&] { on_config(section); });
    };
    callbacks.on_cluster = [this](const Cluster& cluster) {
        run_or_stop([&] { on_cluster(cluster); });
    };
    callbacks.on_connected = [] { ASSENT_NOTICE("connected to corosync"); };
    callbacks.on_unreachable = [this](const std::string& reason) { corosync_error_ = reason; };
    callbacks.on_lost = [] {
        ASSENT_WARNING("lost the connection to corosync; waiting for it to restart");
    };
    callbacks.on_quorum = [this](bool quorate, RingId) {
        quorate_ = quorate;
        for (auto& [name, group] : groups_) (*group)->on_event(event::Quorum{quorate});
    };
    callbacks.on_device = [this](const DeviceState& state) {
        if (!state.ring.sequence) no_master_since_us_ = 0;
        quorum_device_ = state;
        update_device_vote();
    };
    callbacks.on_shutdown = [this](std::function<void()> allow_shutdown) {
        leave_all_groups(std::move(allow_shutdown));
    };
    corosync_ = std::make_unique<Corosync>(loop_, std::move(callbacks));
}

Daemon::~Daemon() {
    corosync_->stop();
    for (auto& [name, group] : groups_) group->stop(*corosync_);
    groups_.clear();
    loop_.remove_hook(flush_hook_);
}

template <typename Fn> void Daemon::run_or_stop(const Fn& fn) {
    if (failure_) return;
    try {
        fn();
    } catch (const Failure& failure) {
        failure_ = failure;
        loop_.stop();
    }
}

void Daemon::run() {
    loop_.on_signal(SIGTERM, [this] { shut_down(); });
    loop_.on_signal(SIGINT, [this] { shut_down(); });
    loop_.on_signal(SIGHUP, [this] { run_or_stop([this] { reload_assent_conf(); }); });
    corosync_->start();
    send_heartbeat();
    loop_.run();
    guard_.pause();
    if (failure_) throw Failure(*failure_);
}

void Daemon::send_heartbeat() {
    guard_.send_heartbeat();
    loop_.timer_once(Guard::kHeartbeatIntervalUs, [this] { send_heartbeat(); });
}

// ---- Groups

HostedGroup* Daemon::find_group(const std::string& group) {
    auto found = groups_.find(group);
    return found == groups_.end() ? nullptr : found->second.get();
}

void Daemon::open_groups() {
    // Pause the watchdog, because reading large ledgers can take a long time.
    guard_.pause();
    for (const GroupConfig& group : config_->groups)
        refuse_older_ledger(stored_state_.directory + "/" + group.name);
    advance_generations();
    record_first_settings();
    net::PeerConnectionOptions connection;
    connection.node = cluster_->local;
    connection.listen = own_addresses();
    connection.tls = config_->tls;
    if (!config_->tls_keys.empty()) {
        Result<std::vector<net::TlsKey>> keys = net::read_keys(config_->tls_keys);
        if (!keys) throw Failure(fmt::format("assent.tls: {}", keys.error()), kExitConfig);
        if (keys->size() > net::kMaxFileKeys)
            throw Failure(fmt::format("assent.tls: {} has more than {} keys. Keep one key, or two "
                                      "during a key rotation",
                                      config_->tls_keys, net::kMaxFileKeys),
                          kExitConfig);
        connection.keys = std::move(*keys);
    }
    connections_ = std::make_unique<net::PeerConnections>(
        loop_, connection,
        [this](NodeId from, net::FrameKind kind, std::string_view bytes) {
            on_frame(from, kind, bytes);
        },
        [this](const std::vector<NodeId>& up) { on_connections(up); },
        [this](NodeId peer) {
            for (auto& [name, group] : groups_) (*group)->on_incoming_connection(peer);
        },
        [this](NodeId peer) {
            for (auto& [name, group] : groups_) (*group)->on_event(event::ConnectionClosed{peer});
        });
    exchange_keys();
    host_reports_ =
        std::make_unique<HostReports>(cluster_->local, options_.conf, options_.assent_conf,
                                      [this](NodeId to, const pb::Host& own) {
                                          send_host_report(to, own);
                                      });
    server_->require_keys(config_->client_port ? config_->client_keys : "");
    server_->set_world_accessible(permissions_.has_additional_local_users());
    if (const Result<void> result = listen_for_clients(); !result)
        ASSENT_WARNING("client_port: {}; retrying", result.error());
    arbiters_ = std::make_unique<ArbiterConnections>(
        loop_, cluster_->local, cluster_->name, [this] { return make_node_report(); },
        [this](const std::string& group, Event event) {
            if (HostedGroup* g = find_group(group)) (*g)->on_event(std::move(event));
        });
    has_bootstrap_file_ = ::access(bootstrap_file().c_str(), F_OK) == 0;
    open_initial_groups();
    announce_arbiters_to_groups();
    guard_.send_heartbeat();
}

// ---- Arbiters and the quorum device

// A group keeps the arbiters that are recorded in its ledger until it receives a new list. If the
// settings contain no arbiter_N key, no list is sent, so that a new node with incomplete settings
// cannot remove the arbiters.
void Daemon::announce_arbiters_to_groups() {
    has_announced_arbiters_ = mentions_arbiters(settings_);
    if (!has_announced_arbiters_) return;
    check_arbiter_placement();
    for (auto& [name, group] : groups_)
        (*group)->on_event(
            event::ArbitersConfigured{config_->arbiters, config_->last_man_standing});
}

void Daemon::check_arbiter_placement() {
    std::map<std::string, std::string> problems;
    for (const Node& node : cluster_->nodes) {
        if (node.id == cluster_->local) continue;
        std::vector<std::string> addresses{node.name};
        for (const auto& [link, address] : node.configured) addresses.push_back(address);
        for (const auto& [link, address] : node.addresses) addresses.push_back(address);
        for (const std::string& arbiter : list_critical_arbiters(config_->arbiters, addresses))
            problems[arbiter] = fmt::format("it would fail together with node {}", node.id.value);
    }
    arbiters_->set_placement_problems(problems);
}

NodeReport Daemon::make_node_report() const {
    NodeReport report;
    for (const auto& [name, group] : groups_) report.push_back((*group)->replica().readiness());
    return report;
}

// Tells each group which nodes could take over all groups (rule R21). Groups without a known
// in-sync set do not count.
void Daemon::update_nodes_serving_all_groups() {
    std::optional<std::vector<NodeId>> common;
    for (const auto& [name, group] : groups_) {
        const std::vector<NodeId> serving = (*group)->replica().list_serving_nodes();
        if (serving.empty()) continue;
        if (!common) common = serving;
        std::erase_if(*common, [&](NodeId node) { return std::ranges::count(serving, node) == 0; });
    }
    for (auto& [name, group] : groups_) (*group)->set_nodes_serving_all_groups(common);
}

// All groups use the arbiter key that is stored in the ledger of the quorum group.
void Daemon::update_arbiter_key() {
    if (HostedGroup* hosted = find_group(config_->quorum_group))
        arbiters_->set_key((*hosted)->arbiter_key());
}

// Votes yes if this node is in contact with the quorum group's master in the current ring, or no
// once it has been without a master for two master timeouts. corosync delays a new ring until the
// vote is cast.
//
// Time spent without a master before the ring change counts too. Otherwise, a partition that had
// already lost its master would keep quorum for two more timeouts, and would keep running
// Pacemaker's resources while the other partition takes them over.
void Daemon::update_device_vote() {
    HostedGroup* hosted = config_ ? find_group(config_->quorum_group) : nullptr;
    if ((!hosted && !groups_open_) || !quorum_device_.ring.sequence) return;
    // A group that is closed, for example because of damage, has no master.
    const Replica* replica = hosted ? &(*hosted)->replica() : nullptr;
    if (replica && replica->ring() == quorum_device_.ring && replica->has_established_master()) {
        no_master_since_us_ = 0;
        return corosync_->vote(quorum_device_.ring, DeviceVote::yes);
    }
    if (!no_master_since_us_) no_master_since_us_ = raw_now_us();
    if (raw_now_us() - no_master_since_us_ >= 2 * config_->master_timeout_ms * 1000)
        corosync_->vote(quorum_device_.ring, DeviceVote::no);
}

// Registers the flush hook after the groups' hooks, so that any output that the groups produce at
// the end of a batch is sent without waiting for the next batch.
void Daemon::register_flush_hook() {
    loop_.remove_hook(flush_hook_);
    flush_hook_ = loop_.on_batch_end([this] {
        if (connections_) connections_->flush();
        server_->flush();
        if (quorum_device_.registered) update_device_vote();
        if (has_bootstrap_file_) maybe_remove_bootstrap_file();
    });
}

// Listens for remote clients on this host's first address, which may have changed since the last
// call.
Result<void> Daemon::listen_for_clients() {
    const std::vector<std::string> ips = own_addresses().ips;
    if (!config_->client_port || ips.empty()) return {};
    const Result<net::Address> address = net::Address::parse(ips.front(), config_->client_port);
    return address ? server_->listen({*address}) : Error{address.error()};
}

// Joins the CPG group in which nodes exchange TLS keys. This node multicasts its key after every
// view change, and whenever it receives a key from an incarnation that it has not seen before.
void Daemon::exchange_keys() {
    CpgCallbacks callbacks;
    const auto send_key = [this] {
        if (describe_encryption_problem(*config_, cluster_->encrypted).empty())
            key_exchange_->send(connections_->key_announcement());
    };
    callbacks.on_view = [send_key](const CpgView&) { send_key(); };
    callbacks.on_message = [this, send_key](NodeId from, std::string_view key) {
        if (connections_->add_peer_key(from, key)) send_key();
    };
    // Established peer connections do not depend on corosync, so they stay open.
    callbacks.on_lost = [] {};
    key_exchange_ = &corosync_->join(kKeyExchangeGroup, std::move(callbacks));
}

// Returns the addresses to listen on, ordered by link number. Link priorities do not apply, because
// remote clients use the first address.
net::NodeAddresses Daemon::own_addresses() const {
    if (!config_->listen.empty()) return {{config_->listen}, config_->port};
    net::NodeAddresses own{{}, config_->port};
    if (const Node* local = cluster_->find(cluster_->local)) {
        for (const auto& [link, address] : local->addresses) own.ips.push_back(address);
    }
    return own;
}

// Returns the local and remote address of each corosync link to `peer`, in corosync's order of
// preference.
net::NodeAddresses Daemon::peer_addresses(const Node& peer) const {
    const Node* local = cluster_->find(cluster_->local);
    net::NodeAddresses addresses{{}, config_->port};
    for (const uint32_t link : rank_links(*cluster_, peer)) {
        const std::string& ip = peer.addresses.at(link);
        addresses.ips.push_back(ip);
        if (local && local->addresses.contains(link))
            addresses.sources.emplace(ip, local->addresses.at(link));
    }
    return addresses;
}

// Passes the current addresses to `connections_` if they have changed.
void Daemon::set_peers() {
    std::map<NodeId, net::NodeAddresses> addresses_by_node;
    for (const Node& node : cluster_->nodes) addresses_by_node[node.id] = peer_addresses(node);
    const net::NodeAddresses& own = addresses_by_node[cluster_->local] = own_addresses();
    if (addresses_by_node == peer_addresses_) return;
    connections_->listen(own);
    connections_->set_peers(addresses_by_node);
    peer_addresses_ = std::move(addresses_by_node);
}

// ---- Peers

void Daemon::on_frame(NodeId from, net::FrameKind kind, std::string_view payload) {
    if (kind == net::FrameKind::forward) {
        pb::Forwarded forwarded;
        if (!forwarded.ParseFromArray(payload.data(), static_cast<int>(payload.size()))) {
            ASSENT_WARNING("dropped a malformed forwarded message from node {}", from.value);
        } else if (forwarded.group().empty()) {
            host_reports_->on_report(from, forwarded.reply());
        } else if (forwarded.has_ledger_repair()) {
            repairs_.on_message(from, forwarded.group(), forwarded.ledger_repair());
        } else if (HostedGroup* hosted = find_group(forwarded.group())) {
            (*hosted)->on_forwarded(from, forwarded);
        }
        return;
    }
    Result<wire::Envelope> envelope = wire::decode_message(payload);
    if (!envelope || envelope->header.from != from) {
        ASSENT_WARNING("dropped a message from node {}: {}", from.value,
                       envelope ? "the sender in the header does not match"
                                : envelope.error().c_str());
    } else if (HostedGroup* hosted = find_group(envelope->group)) {
        (*hosted)->on_message(std::move(*envelope), false);
    }
}

void Daemon::on_connections(const std::vector<NodeId>& up) {
    for (auto& [name, group] : groups_) (*group)->on_connections(up);
    host_reports_->on_connections(up);
}

void Daemon::send_host_report(NodeId to, const pb::Host& report) {
    pb::Forwarded forwarded;
    forwarded.set_reply(report.SerializeAsString());
    connections_->send(to, net::FrameKind::forward, forwarded.SerializeAsString());
}

// ---- Status and shutdown

void Daemon::report_groups() {
    // Only every fifth report includes the full status.
    constexpr uint64_t kReportsPerStatus = 5;
    const bool with_status = report_count_++ % kReportsPerStatus == 0;
    std::vector<pb::GroupReport> reports;
    for (auto& [name, group] : groups_) {
        reports.push_back((*group)->report(with_status));
        reports.back().set_status_ms(uint64_t(wall_now_ms()));
    }
    const bool was_in_file = host_reports_->is_in_conf_file();
    host_reports_->refresh(std::move(reports));
    if (host_reports_->is_in_conf_file() != was_in_file) announce_nodelist_to_groups();
}

void Daemon::run_periodic_tasks() {
    report_groups();
    check_config_files();
    recorder_->update(stored_state_);
    refresh_permissions();
    // The local address may have changed.
    set_peers();
    (void)listen_for_clients();
    update_arbiter_key();
    update_nodes_serving_all_groups();
    const pb::Hosts hosts = host_reports_->current_reports();
    const std::string ledger_damage = describe_ledger_damage();
    StatusKeys keys;
    for (auto& [name, group] : groups_) {
        (*group)->set_config_problem(config_problem());
        (*group)->set_ledger_damage(ledger_damage);
        (*group)->set_hosts(hosts);
        (*group)->set_session_count(server_->sessions());
        keys.merge((*group)->keys());
    }
    keys["pid"] = static_cast<uint32_t>(getpid());
    keys["version"] = std::string(software_version());
    keys["config_problem"] = config_problem();
    if (quorum_device_.registered || !quorum_device_.problem.empty()) {
        keys["device.cast"] = static_cast<uint8_t>(quorum_device_.has_voted_yes);
        keys["device.counted"] = static_cast<uint8_t>(quorum_device_.is_counted);
        keys["device.votes"] = quorum_device_.device_votes;
        keys["device.quorum"] = quorum_device_.quorum;
        keys["device.total_votes"] = quorum_device_.total_votes;
        keys["device.problem"] = quorum_device_.problem;
    }
    keys["updated_ms"] = static_cast<uint64_t>(wall_now_ms());
    corosync_->publish(std::move(keys));
    loop_.timer_once(kPublishIntervalUs, [this] { run_periodic_tasks(); });
}

void Daemon::leave_all_groups(std::function<void()> done) {
    auto remaining = std::make_shared<size_t>(groups_.size() + 1);
    auto on_group_left = [remaining, done = std::move(done)] {
        if (--*remaining == 0) done();
    };
    for (auto& [name, group] : groups_) (*group)->leave(on_group_left);
    on_group_left();
}

void Daemon::shut_down() {
    if (shutting_down_) return;
    shutting_down_ = true;
    ASSENT_NOTICE("shutting down; handing over any master roles");
    loop_.timer_once(kHandoverTimeoutUs, [this] { loop_.stop(); });
    leave_all_groups([this] { loop_.stop(); });
}

}  // namespace assent
