#include "daemon/assentd/daemon.h"

#include <fmt/ranges.h>
#include <unistd.h>

#include <csignal>

#include "common/base/log.h"
#include "common/base/ticks.h"
#include "common/base/version.h"
#include "common/net/address.h"
#include "common/settings/document.h"
#include "consensus/core/text.h"
#include "consensus/ledger/directory.h"
#include "daemon/assentd/long_error.h"
#include "proto/peer.pb.h"

namespace assent {
namespace {

constexpr int64_t kPublishIntervalUs = 1'000'000;
// The maximum time that shutdown waits for the master role to be handed over.
constexpr int64_t kHandoverTimeoutUs = 2'000'000;
// For this long after startup, a missing connection to corosync is not reported as a problem.
constexpr int64_t kStartupGraceUs = 5'000'000;
constexpr char kRemovedMessage[] =
    "this host was removed from the cluster, so it keeps its data but serves no clients. Use "
    "another node, and run 'assentctl cluster join TOKEN' or 'assentctl cluster leave' here";

const DaemonOptions& create_directories(const DaemonOptions& options) {
    for (const auto& [path, mode] : {std::pair(options.state_dir, 0750), {options.run_dir, 0755}}) {
        if (const auto result = ledger::make_durable_directory(ledger::posix_env(), path, mode);
            !result)
            throw Failure(
                fmt::format("{}. Start assentd with its systemd unit or as root, or pass writable "
                            "directories with --state-dir and --run-dir",
                            result.error()));
    }
    return options;
}

// The agent owns these keys. assentd overwrites them only while they would be outdated.
StatusKeys make_unknown_health_keys() {
    return {{"health.status", "unknown"},
            {"health.summary", "assent-agent has not checked this node recently."},
            {"health.findings", "warning:agent-stopped"},
            {"health.details", "[]"}};
}

}  // namespace

bool is_unconfigured(const std::vector<Node>& nodes) {
    if (nodes.size() != 1) return false;
    const LinkAddresses& links =
        nodes.front().addresses.empty() ? nodes.front().configured : nodes.front().addresses;
    return std::ranges::all_of(links, [](const auto& link) {
        const std::string& address = link.second;
        return address.starts_with("127.") || address == "::1" || address == "localhost";
    });
}

Daemon::Daemon(const DaemonOptions& options, Watchdog& watchdog)
    : options_(create_directories(options)), watchdog_(watchdog),
      keeper_(loop_, ledger::posix_env(), options, [this] { apply_settings(); }),
      groups_(loop_, ledger::posix_env(), options, make_group_hooks()),
      clients_(loop_, options.run_dir + "/assentd.sock", keeper_, groups_, make_client_hooks()),
      voter_(options.run_dir, raw_now_us()) {
    apply_settings();
    // Register the hook now, so that clients get replies before corosync is connected.
    register_flush_hook();

    CorosyncCallbacks callbacks;
    callbacks.on_cluster = [this](const Cluster& cluster) { on_cluster(cluster); };
    callbacks.on_connected = [] { ASSENT_NOTICE("connected to corosync"); };
    callbacks.on_unreachable = [this](const std::string& reason) { corosync_error_ = reason; };
    callbacks.on_lost = [this] {
        if (host_reports_) host_reports_->begin_run();
        ASSENT_WARNING("lost the connection to corosync; waiting for it to restart");
    };
    callbacks.on_quorum = [this](bool quorate, RingId) {
        if (quorate != quorate_) ASSENT_NOTICE("corosync is {}quorate", quorate ? "" : "not ");
        quorate_ = quorate;
        announce_quorum();
    };
    callbacks.on_device = [this](const DeviceState& state) {
        if (!state.ring.sequence) voter_.forget_ring();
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
    groups_.discard_all();
    loop_.remove_hook(flush_hook_);
}

void Daemon::run() {
    loop_.on_signal(SIGTERM, [this] { shut_down(); });
    loop_.on_signal(SIGINT, [this] { shut_down(); });
    loop_.on_signal(SIGHUP, [this] {
        keeper_.reload();
        if (!cluster_ && reported_cluster_) on_cluster(Cluster(*reported_cluster_));
    });
    corosync_->start();
    send_heartbeat();
    sample_cpu_wait();
    loop_.run();
    watchdog_.pause();
    if (failure_) throw Failure(*failure_);
}

void Daemon::send_heartbeat() {
    watchdog_.send_heartbeat();
    loop_.timer_once(until_next_tick_us(Watchdog::kHeartbeatIntervalUs),
                     [this] { send_heartbeat(); });
}

// The groups learn of a significant wait at once, and otherwise from run_periodic_tasks().
void Daemon::sample_cpu_wait() {
    constexpr int64_t kSignificantWaitUs = 1'000;
    cpu_wait_probe_.sample(raw_now_us(), thread_cpu_time_us());
    if (cpu_wait_probe_.wait_us() >= kSignificantWaitUs) announce_cpu_wait();
    loop_.timer_once(cpu_wait_probe_.due_us() - raw_now_us(), [this] { sample_cpu_wait(); });
}

void Daemon::announce_cpu_wait() {
    if (const int64_t wait_us = cpu_wait_probe_.wait_us())
        for (auto& [name, group] : groups_) (*group)->on_event(event::CpuWait{wait_us});
}

// ---- The nodelist, the settings and the groups

void Daemon::on_cluster(const Cluster& cluster) try {
    if (!cluster_) close_if_removed();
    if (failure_ || is_closed_) return;
    reported_cluster_ = cluster;
    ring_.would_expose_writes =
        !cluster.encrypted && (peers_ ? peers_->is_encrypted() : keeper_.config().tls);
    const NodeId local_id = cluster.local;
    const bool is_listed = cluster.has_node(cluster.local);
    const bool is_first_nodelist = !cluster_;
    const std::string not_listed_error = fmt::format(
        "corosync is running as node {} on this host, but the nodelist in corosync.conf has no "
        "such node. Add the node, or restart corosync if the nodeid was changed",
        local_id.value);
    if (is_first_nodelist && !is_listed && !is_waiting_for_nodelist_)
        throw Failure(not_listed_error, kExitConfig);
    const Result<void> encryption = check_peer_encryption(keeper_.config(), cluster.encrypted);
    if (is_first_nodelist && !encryption && !is_waiting_for_nodelist_ &&
        !is_unconfigured(cluster.nodes))
        throw Failure(encryption.error(), kExitConfig);
    std::vector<std::string> problems;
    if (is_first_nodelist && !is_listed) {
        problems.push_back(not_listed_error);
    } else if (is_first_nodelist && is_unconfigured(cluster.nodes) &&
               ::access((options_.state_dir + "/" + kSettingsGroup).c_str(), F_OK) != 0) {
        is_waiting_for_nodelist_ = true;
        problems.push_back(
            "corosync still has its default configuration (a single node with a loopback address), "
            "so assentd is waiting. Write the nodelist into corosync.conf on all nodes and restart "
            "corosync");
    } else if (!is_first_nodelist && cluster.local != cluster_->local) {
        problems.push_back(
            fmt::format("corosync is now running as node {0} on this host, but assentd's data "
                        "belongs to node {1}. assentd will not join the cluster until you restore "
                        "nodeid {1} in corosync.conf and restart corosync",
                        local_id.value, cluster_->local.value));
    } else if (!is_listed) {
        problems.push_back(fmt::format(
            "this host (node {}) was removed from the nodelist in corosync.conf; assentd will keep "
            "using the previous nodelist. Wait until 'assentctl status' on the other nodes no "
            "longer shows this node, then stop assentd and corosync on this host. If you have "
            "since added the node back, run 'corosync-cfgtool -R' on this host instead",
            local_id.value));
        announce_settings_to_groups();
    }
    const bool should_apply = problems.empty() && (!is_first_nodelist || encryption);
    if (!encryption) problems.push_back(encryption.error());
    cluster_problems_ = std::move(problems);
    report_problems();
    if (!should_apply) return;
    cluster_ = cluster;
    status::Names names{cluster.name, {}};
    for (const Node& node : cluster.nodes) names.nodes.push_back({node.id.value, node.name});
    status::LocalNames::set(std::move(names));
    if (is_first_nodelist) open_groups();
    peers_->update_addresses();
    announce_settings_to_groups();
    if (is_first_nodelist) run_periodic_tasks();
} catch (const Failure& failure) {
    // The handlers of the loop must not throw.
    failure_ = failure;
    loop_.stop();
}

void Daemon::open_groups() {
    // Pause the watchdog, because reading large ledgers can take a long time.
    watchdog_.pause();
    const auto send_report = [this](NodeId to, const pb::Host& report) {
        pb::Forwarded forwarded;
        forwarded.set_reply(report.SerializeAsString());
        peers_->forward(to, forwarded.SerializeAsString());
    };
    host_reports_ = std::make_unique<HostReports>(cluster_->local, options_.conf,
                                                  options_.assent_conf, send_report);
    peers_ = std::make_unique<PeerNetwork>(loop_, *corosync_, *cluster_, keeper_.config(), groups_,
                                           *host_reports_);
    const auto report_readiness = [this] {
        NodeReport report;
        for (const auto& [name, group] : groups_) report.push_back((*group)->replica().readiness());
        return report;
    };
    const auto summarize = [this] {
        // A host may never learn that its removal was completed.
        const auto* intent =
            settings::find_intent(keeper_.settings().document, cluster_->local.value);
        if (is_closed_ || (intent && intent->state() >= pb::NodeIntent::LEAVING))
            return wire::NodeSummary();
        wire::NodeSummary summary{{}, host_reports_->verdict()};
        for (const Node& node : cluster_->nodes) summary.names[node.id.value] = node.name;
        return summary;
    };
    const auto get_cluster = [this](const std::string& group) {
        LocalGroup* local_group = groups_.find(group);
        return local_group ? (*local_group)->cluster() : ClusterId();
    };
    const auto deliver_event = [this](const std::string& group, Event event) {
        if (LocalGroup* local_group = groups_.find(group))
            (*local_group)->on_event(std::move(event));
    };
    arbiters_ =
        std::make_unique<ArbiterConnections>(loop_, cluster_->local, cluster_->name,
                                             ArbiterConnections::Hooks{report_readiness, summarize,
                                                                       get_cluster, deliver_event});
    groups_.open_all(cluster_->local, keeper_.settings());
    watchdog_.send_heartbeat();
}

void Daemon::close_if_removed() {
    if (is_closed_ || !settings::is_host_removed()) return;
    is_closed_ = true;
    cluster_problems_ = {kRemovedMessage};
    report_problems();
    voter_.end_forced_quorum();
    groups_.close_all(kRemovedMessage);
}

GroupSet::Hooks Daemon::make_group_hooks() {
    return {std::bind_front(&Daemon::start_group, this),
            [this](LocalGroup& group, const std::string& reason) {
                const std::string name = group->name();
                for (const net::SessionId session : std::exchange(group.sessions(), {}))
                    clients_.close(session, pb::BUSY, reason);
                group.stop(*corosync_);
                arbiters_->remove_group(name);
                announced_arbiters_.erase(name);
            },
            [this](const std::string& name, const std::string& key) {
                if (name == keeper_.config().quorum_group) arbiters_->set_key(key);
            },
            [this] { return peers_->sockets().connected_peers(); },
            [this](NodeId to, const pb::Forwarded& message) {
                peers_->forward(to, message.SerializeAsString());
            }};
}

ClientService::Hooks Daemon::make_client_hooks() {
    return {[this] { return explain_startup_delay(); },
            [this] { return report_count_ && !is_closed_ ? cluster_->local : NodeId(); },
            [this] {
                // A client that has just changed the files must not see the previous report.
                if (host_reports_->is_outdated()) report_groups();
                return host_reports_->report_with_history();
            },
            [this] {
                voter_.begin_recovery(raw_now_us());
                keeper_.prepare_recovery();
            }};
}

void Daemon::start_group(const std::string& name, LocalGroup& group) {
    group.start(*corosync_, ring_, clients_, *peers_, arbiters_->port(name));
    group->on_event(event::Quorum{is_quorate_for_groups_});
    if (const auto user = group.application_user()) clients_.server().trust(*user);
    register_flush_hook();
    if (!report_count_) return;
    // The group has missed the events that the other groups have received since the start.
    group->on_connections(peers_->sockets().connected_peers());
    announce_settings_to_groups();
}

void Daemon::apply_settings() {
    const int level =
        keeper_.config().log_level < 0 ? command_line_log_level_ : keeper_.config().log_level;
    if (level != log_level()) ASSENT_NOTICE("log level: {}", log_level_name(level));
    log_set_level(level);
    clients_.apply_settings();
    if (report_count_ && !is_closed_) {
        clients_.review_permissions(host_reports_->current_reports());
        groups_.update(keeper_.settings());
        announce_settings_to_groups();
        listen_for_clients();
        report_groups();
    }
    report_problems();
}

// The nodelist and the arbiters only state an intent. Each group changes its own CONFIG (rule R9).
void Daemon::announce_settings_to_groups() {
    const DaemonConfig& config = keeper_.config();
    // All groups use the arbiter key that is stored in the ledger of the quorum group.
    if (LocalGroup* local_group = groups_.find(config.quorum_group))
        arbiters_->set_key((*local_group)->arbiter_key());
    Cluster cluster = *cluster_;
    std::map<std::string, std::string> placement_problems;
    for (Node& node : cluster.nodes) {
        const pb::NodeIntent* intent =
            settings::find_intent(keeper_.settings().document, node.id.value);
        if (intent && intent->state() != pb::NodeIntent::ACTIVE) node.votes = 0;
        if (node.id == cluster.local) continue;
        std::vector<std::string> addresses{node.name};
        for (const auto& [link, address] : node.configured) addresses.push_back(address);
        for (const auto& [link, address] : node.addresses) addresses.push_back(address);
        for (const std::string& arbiter : list_critical_arbiters(config.arbiters, addresses))
            placement_problems[arbiter] =
                fmt::format("it would fail together with {:node}", node.id);
    }
    arbiters_->set_placement_problems(placement_problems);
    // Check the file as well as the running nodelist, because the other nodes may remove this node
    // before the corresponding reload reaches it.
    const bool is_removed =
        !reported_cluster_->has_node(reported_cluster_->local) || !host_reports_->is_in_conf_file();
    for (auto& [name, group] : groups_) {
        // A group keeps the arbiters in its ledger until it receives a list. A list that may be
        // outdated could undo a later change, so only a group without data receives it.
        const bool is_reliable =
            keeper_.is_current() || (!config.arbiters.empty() && !(*group)->cluster());
        const std::pair arbiters(config.arbiters, config.last_man_standing);
        if (is_reliable &&
            (!announced_arbiters_.contains(name) || announced_arbiters_[name] != arbiters)) {
            announced_arbiters_[name] = arbiters;
            (*group)->on_event(event::ArbitersConfigured{arbiters.first, arbiters.second});
        }
        (*group)->on_nodelist(cluster, is_removed);
    }
}

// Listens on this host's first address, which may have changed since the last call.
void Daemon::listen_for_clients() {
    const std::vector<std::string> ips = peers_->own_addresses().ips;
    std::vector<net::Address> addresses;
    if (const uint16_t port = keeper_.config().client_port; port && !ips.empty())
        if (const auto address = net::Address::parse(ips.front(), port)) addresses = {*address};
    const Result<void> result = clients_.server().listen(addresses);
    listen_problem_ = result ? "" : fmt::format("client_port: {}; retrying", result.error());
}

// Registers the flush hook after the groups' hooks, so that any output that the groups produce at
// the end of a batch is sent without waiting for the next batch.
void Daemon::register_flush_hook() {
    loop_.remove_hook(flush_hook_);
    flush_hook_ = loop_.on_batch_end([this] {
        if (LocalGroup* local_group = groups_.find(kSettingsGroup)) {
            keeper_.follow(**local_group, [this] { return host_reports_->current_reports(true); });
            if (!shutting_down_) follow_quorum_group(*local_group);
        }
        if (peers_) peers_->sockets().flush();
        clients_.server().flush();
        update_device_vote();
        groups_.maybe_remove_bootstrap_file();
    });
}

// ---- Arbiters and the quorum device

// Keeps both masters on one node, so that the settings do not compete with the applications for the
// arbiters' decision after a split (rule R21).
void Daemon::follow_quorum_group(LocalGroup& settings) {
    constexpr int64_t kRetryDelayUs = 10'000'000;
    // After a failure, the quorum group may name the lost master until its own timeout.
    if (!settings->replica().is_master())
        earliest_move_us_ = 0;
    else if (!earliest_move_us_)
        earliest_move_us_ = raw_now_us() + keeper_.config().master_timeout_ms * 1000;
    if (!earliest_move_us_ || raw_now_us() < earliest_move_us_ || !keeper_.is_current()) return;
    LocalGroup* leading = groups_.find(keeper_.config().quorum_group);
    if (!leading) return;
    const NodeId target = (*leading)->replica().master();
    if (target == cluster_->local) last_move_ = {};
    if (!target || target == cluster_->local || !(*leading)->replica().has_established_master() ||
        (target == last_move_.first && raw_now_us() - last_move_.second < kRetryDelayUs))
        return;
    last_move_ = {target, raw_now_us()};
    pb::Request request;
    request.mutable_move_master()->set_node(target.value);
    loop_.defer([] {});
    settings->on_request(SettingsKeeper::kSession, std::move(request));
}

// Gives each group the nodes that could take over all groups (rule R21). Groups without a known
// in-sync set do not count.
void Daemon::update_nodes_serving_all_groups() {
    std::optional<std::vector<NodeId>> common;
    for (const auto& [name, group] : groups_) {
        const std::vector<NodeId> serving = (*group)->replica().list_serving_nodes();
        if (serving.empty()) continue;
        if (!common) common = serving;
        std::erase_if(*common, [&](NodeId node) { return !std::ranges::contains(serving, node); });
    }
    for (auto& [name, group] : groups_) (*group)->reporter().set_nodes_serving_all_groups(common);
}

// corosync delays a new ring until the vote is cast.
void Daemon::update_device_vote() {
    if (!quorum_device_.ring.sequence) return;
    const DaemonConfig& config = keeper_.config();
    LocalGroup* local_group = groups_.find(config.quorum_group);
    const bool is_starting = !local_group && !report_count_ && !is_closed_;
    if (is_starting && !voter_.is_forced()) return;
    VoteFacts facts{.group = config.quorum_group,
                    .master_timeout_us = config.master_timeout_ms * 1000,
                    .is_removed = is_closed_};
    if (local_group) {
        const Replica& replica = (*local_group)->replica();
        if (replica.has_established_master()) facts.master_ring = replica.ring();
        facts.restore = (*local_group)->restore_involvement();
        facts.is_retired = arbiters_->is_retired(config.quorum_group);
    }
    if (voter_.is_forced() && peers_) {
        facts.running_nodes = peers_->sockets().connected_peers();
        for (const NodeId node : arbiters_->list_running_nodes())
            if (cluster_->has_node(node)) facts.running_nodes.push_back(node);
    }
    const DeviceVote vote = voter_.decide(quorum_device_, facts, raw_now_us());
    if (vote != DeviceVote::wait_for_events) corosync_->vote(quorum_device_.ring, vote);
}

void Daemon::announce_quorum() {
    is_quorate_for_groups_ = voter_.filter_quorum(quorate_, raw_now_us());
    for (auto& [name, group] : groups_) (*group)->on_event(event::Quorum{is_quorate_for_groups_});
}

// ---- Status and shutdown

std::string Daemon::report_problems() {
    std::vector<std::string> problems = cluster_problems_;
    for (std::string& text : keeper_.list_problems()) problems.push_back(std::move(text));
    if (!listen_problem_.empty()) problems.push_back(listen_problem_);
    for (const std::string& text : problems)
        if (!std::ranges::contains(logged_problems_, text)) log_long_error(text);
    if (problems.empty() && !logged_problems_.empty())
        ASSENT_NOTICE("a previously reported configuration problem has been resolved");
    logged_problems_ = problems;
    for (std::string& text : groups_.list_problems()) problems.push_back(std::move(text));
    return fmt::format("{}", fmt::join(problems, "; "));
}

std::string Daemon::explain_startup_delay() {
    if (failure_) return fmt::format("assentd cannot start on this node: {}", failure_->what());
    if (std::string problem = report_problems(); !problem.empty()) return problem;
    if (!corosync_error_.empty())
        return fmt::format(
            "assentd cannot reach corosync on this host ({}). Run 'systemctl start corosync'. If "
            "corosync is running, check its log and assentd's log",
            corosync_error_);
    if (raw_now_us() - started_at_us_ < kStartupGraceUs)
        return "assentd has just started and is connecting to corosync; try again";
    return "corosync on this host is not responding. Check its log and restart it";
}

pb::HostState Daemon::describe_host_state() {
    pb::HostState state;
    state.set_settings_version(keeper_.settings().document.version());
    state.set_settings_level(settings::kSupportedLevel);
    state.set_settings_digest(keeper_.digest());
    state.set_permissions_digest(keeper_.permissions_digest());
    state.set_has_applied_settings(keeper_.is_current() && !keeper_.is_in_doubt());
    std::map<std::string, uint32_t> counts;
    for (const net::SessionInfo* session : clients_.server().established_sessions())
        if (!session->identity.empty()) ++counts[session->identity];
    for (const auto& [identity, count] : counts) {
        pb::HostState::KeySessions& item = *state.add_key_sessions();
        item.set_identity(identity);
        item.set_sessions(count);
    }
    return state;
}

void Daemon::report_groups() {
    // Only every fifth report can include the full status.
    constexpr uint64_t kReportsPerStatus = 5;
    const bool with_status = report_count_++ % kReportsPerStatus == 0;
    std::vector<pb::GroupReport> reports;
    for (auto& [name, group] : groups_) {
        reports.push_back((*group)->reporter().report(with_status));
        reports.back().set_status_ms(uint64_t(wall_now_ms()));
    }
    const bool was_in_file = host_reports_->is_in_conf_file();
    host_reports_->set_needs_restart(groups_.needs_restart());
    host_reports_->refresh(std::move(reports), describe_host_state(),
                           keeper_.settings().document.reservation());
    if (host_reports_->is_in_conf_file() != was_in_file) announce_settings_to_groups();
}

void Daemon::run_periodic_tasks() {
    close_if_removed();
    voter_.read_forced_quorum();
    if (is_closed_ || corosync_->is_device_disabled()) voter_.end_forced_quorum();
    if (voter_.filter_quorum(quorate_, raw_now_us()) != is_quorate_for_groups_) announce_quorum();
    announce_cpu_wait();
    report_groups();
    keeper_.save_copy();
    clients_.follow_accounts();
    // The local address may have changed.
    peers_->update_addresses();
    listen_for_clients();
    if (LocalGroup* local_group = groups_.find(keeper_.config().quorum_group))
        arbiters_->set_key((*local_group)->arbiter_key());
    update_nodes_serving_all_groups();
    const pb::Hosts hosts = host_reports_->current_reports();
    clients_.review_permissions(hosts);
    const std::string problems = report_problems();
    const std::string ledger_damage = groups_.describe_ledger_damage();
    StatusKeys keys;
    for (auto& [name, group] : groups_) {
        (*group)->reporter().set_config_problem(problems);
        (*group)->reporter().set_ledger_damage(ledger_damage);
        (*group)->reporter().set_hosts(hosts);
        (*group)->reporter().set_session_count(clients_.server().sessions());
        keys.merge((*group)->reporter().keys());
    }
    keys["pid"] = static_cast<uint32_t>(getpid());
    keys["version"] = std::string(software_version());
    keys["config_problem"] = problems;
    if (quorum_device_.ring.sequence) {
        keys["device.cast"] = static_cast<uint8_t>(quorum_device_.has_voted_yes);
        keys["device.counted"] = static_cast<uint8_t>(quorum_device_.is_counted);
        keys["device.forced"] = static_cast<uint8_t>(voter_.is_forced());
        keys["device.votes"] = quorum_device_.device_votes;
        keys["device.quorum"] = quorum_device_.quorum;
        keys["device.total_votes"] = quorum_device_.total_votes;
        keys["device.problem"] = quorum_device_.problem;
    }
    if (!hosts.hosts(0).has_check()) keys.merge(make_unknown_health_keys());
    keys["updated_ms"] = static_cast<uint64_t>(wall_now_ms());
    corosync_->publish(std::move(keys));
    loop_.timer_once(kPublishIntervalUs, [this] { run_periodic_tasks(); });
}

void Daemon::leave_all_groups(std::function<void()> done) {
    auto remaining = std::make_shared<size_t>(std::ranges::distance(groups_) + 1);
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
