#include "etcd/program/serve.h"

#include <signal.h>

#include <charconv>
#include <condition_variable>
#include <thread>

#include "client/services/local_settings.h"
#include "common/base/log.h"
#include "common/base/service_manager.h"
#include "common/base/user_lookup.h"
#include "common/base/version.h"
#include "common/settings/document.h"
#include "etcd/api/etcd_service.h"
#include "etcd/http/server.h"
#include "etcd/program/client_urls.h"
#include "etcd/replica/attached_replica.h"
#include "etcd/rpc/worker.h"

namespace assent::etcd {
namespace {

constexpr int64_t kReloadIntervalUs = 2'000'000;
constexpr int64_t kAnnouncementIntervalUs = 250'000;
constexpr int64_t kAnnouncementTimeoutUs = 2'000'000;
constexpr int64_t kWatchdogIntervalUs = 2'000'000;

// An access policy whose users have not been resolved.
struct AccessRules {
    std::vector<std::string> local_users;
    AccessPolicy policy;
};

AccessRules make_access_rules(const Config& config) {
    return {config.local_users,
            {{},
             {config.tls_client_names.begin(), config.tls_client_names.end()},
             config.trusted_networks}};
}

// Blocks. Returns nothing if assentd cannot provide the cluster's settings.
std::optional<AccessRules> fetch_access_rules(const Config& config) {
    if (!config.follows_cluster) return make_access_rules(config);
    const auto local = lib::fetch_local_settings(config.socket);
    if (!local || (local->is_provisional() && !local->has_outdated_permissions()))
        return std::nullopt;
    AccessRules rules =
        make_access_rules(convert_settings(settings::get_values(local->settings())));
    rules.policy.is_outdated = local->has_outdated_permissions();
    return rules;
}

// Unknown users are skipped, because PostgreSQL may be installed later.
AccessPolicy make_access_policy(const AccessRules& rules, UserLookup& lookup) {
    AccessPolicy policy = rules.policy;
    std::set<std::string> names;
    for (const std::string& name : rules.local_users) {
        uid_t number = 0;
        const auto [end, error] = std::from_chars(name.data(), name.data() + name.size(), number);
        if (error == std::errc() && !*end)
            policy.local_uids.insert(number);
        else if (!name.starts_with('@'))
            names.insert(name);
    }
    for (const auto& [name, uid] : lookup.resolve(names)) policy.local_uids.insert(uid);
    return policy;
}

TlsFiles select_tls_files(const Config& config) {
    if (config.tls_listen.empty()) return {};
    TlsFiles files;
    files.certificate = config.tls_certificate;
    files.key = config.tls_key;
    files.client_ca = config.tls_client_ca;
    files.allows_tls_1_2 = config.tls_min_version == "1.2";
    files.allows_tls_1_3 = config.tls_max_version == "1.3";
    check_tls_files(files);
    return files;
}

// Reads the access rules regularly, on `worker`, because assentd can block. Calls `apply` after it
// has replaced `rules`.
void keep_access_rules_current(Loop& loop, Worker& worker, const Config& config, AccessRules& rules,
                               const std::function<void()>& apply) {
    loop.timer_once(kReloadIntervalUs, [&] {
        worker.compute([&config] { return fetch_access_rules(config); },
                       [&](std::optional<AccessRules> fetched) {
                           if (fetched) rules = std::move(*fetched);
                           apply();
                           keep_access_rules_current(loop, worker, config, rules, apply);
                       });
    });
}

// Replicates this node's URLs whenever the store has others, as it does after a restore.
void keep_urls_announced(Loop& loop, AttachedReplica& replica, const Config& config) {
    const auto check_again = [&] {
        loop.timer_once(kAnnouncementIntervalUs,
                        [&] { keep_urls_announced(loop, replica, config); });
    };
    const ClusterStatus& cluster = replica.cluster();
    const std::vector<std::string> urls = choose_client_urls(config, cluster);
    const auto& members = replica.store().metadata().members();
    const auto stored = std::ranges::find(members, cluster.node, &pb::Member::id);
    const bool is_current =
        stored == members.end() ? urls.empty() : std::ranges::equal(stored->clienturls(), urls);
    if (is_current || !replica.state().is_serving || !cluster.find_member(cluster.node))
        return check_again();
    pb::Command command;
    command.mutable_announce()->set_id(cluster.node);
    command.mutable_announce()->mutable_clienturls()->Add(urls.begin(), urls.end());
    replica.write(std::move(command), kAnnouncementTimeoutUs,
                  [check_again](const Status&, pb::CommandResult&) { check_again(); });
}

// Keeps systemd from timing out the start of the service until the result is destroyed.
std::jthread extend_start_timeout() {
    const ScopedSignalBlock blocked_signals;
    return std::jthread([](const std::stop_token& stop) {
        std::mutex mutex;
        std::unique_lock lock(mutex);
        std::condition_variable_any sleep;
        while (!sleep.wait_for(lock, stop, std::chrono::seconds(2),
                               [&] { return stop.stop_requested(); }))
            notify_service_manager("EXTEND_TIMEOUT_USEC=30000000");
    });
}

std::unique_ptr<AttachedReplica> load_replica(Loop& loop, const Config& config,
                                              AttachedReplica::FatalFn on_fatal) {
    ReplicaOptions options;
    options.group = config.group;
    options.socket = config.socket;
    options.other_daemons = config.other_daemons;
    options.other_daemons_key = config.other_daemons_key;
    options.directory = config.directory;
    options.quota_bytes = uint64_t(config.quota_bytes);
    options.history_retention_s = config.history_retention_s;
    // A restart in the middle of a long replay would only make the replay start again.
    options.on_progress = [] { notify_service_manager("WATCHDOG=1"); };
    const std::jthread extension = extend_start_timeout();
    return AttachedReplica::create(loop, options, std::move(on_fatal));
}

ServiceOptions make_service_options(const Config& config) {
    ServiceOptions options;
    options.json_timeout_us = config.timeout_ms * 1000;
    options.grpc_timeout_us = config.grpc_timeout_ms * 1000;
    options.watch_progress_interval_us = config.watch_progress_ms * 1000;
    options.limits = {size_t(config.max_request_bytes), int(config.max_txn_ops)};
    options.has_configured_urls = !config.tls_urls.empty();
    return options;
}

void feed_watchdog(Loop& loop) {
    notify_service_manager("WATCHDOG=1");
    loop.timer_once(kWatchdogIntervalUs, [&loop] { feed_watchdog(loop); });
}

}  // namespace

void check_referenced_files(const Config& config) { select_tls_files(config); }

void serve(const Config& config, std::vector<Fd> inherited_sockets) {
    const TlsFiles tls_files = select_tls_files(config);
    std::vector<Endpoint> endpoints;
    std::vector<Transport> transports;
    for (const auto& [list, transport] : {std::pair(&config.listen, Transport::plain),
                                          std::pair(&config.tls_listen, Transport::tls),
                                          std::pair(&config.metrics_listen, Transport::monitor)}) {
        endpoints.insert(endpoints.end(), list->begin(), list->end());
        transports.resize(endpoints.size(), transport);
    }
    std::vector<Fd> listeners = open_listeners(endpoints, std::move(inherited_sockets));

    AccessRules rules = fetch_access_rules(config).value_or(make_access_rules(config));
    Loop loop;
    std::optional<Failure> fatal_error;
    const auto replica = load_replica(loop, config, [&](const Failure& failure) {
        if (!fatal_error) fatal_error = failure;
        loop.stop();
    });
    const ServiceOptions options = make_service_options(config);
    const auto service = EtcdService::create(loop, *replica, *replica, options, AccessPolicy());
    std::function<void()> apply_rules;
    UserLookup user_lookup(loop, [&apply_rules] { apply_rules(); });
    apply_rules = [&] { service->set_access_policy(make_access_policy(rules, user_lookup)); };
    apply_rules();
    Worker rules_worker(loop);
    keep_access_rules_current(loop, rules_worker, config, rules, apply_rules);
    keep_urls_announced(loop, *replica, config);
    Server server(loop, *service, tls_files, {options.limits, options.statistics});
    std::string addresses;
    for (size_t i = 0; i < endpoints.size(); ++i) {
        server.listen(std::move(listeners[i]), transports[i]);
        addresses.append(" ").append(endpoints[i].to_string());
    }

    for (const int signal_number : {SIGTERM, SIGINT}) {
        loop.on_signal(signal_number, [&loop] {
            notify_service_manager("STOPPING=1");
            loop.stop();
        });
    }
    ASSENT_INFO("version {} is listening on{} for the group {}", software_version(), addresses,
                config.group);
    notify_service_manager("READY=1");
    feed_watchdog(loop);
    loop.run();
    if (fatal_error) throw Failure(*fatal_error);
}

}  // namespace assent::etcd
