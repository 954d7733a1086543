#include "programs/etcd/serve.h"

#include <signal.h>

#include <charconv>
#include <future>
#include <list>

#include "base/log.h"
#include "base/service_manager.h"
#include "base/users.h"
#include "base/version.h"
#include "etcd/api/etcd_service.h"
#include "etcd/http/server.h"
#include "programs/etcd/fencer.h"

namespace assent::etcd {
namespace {

constexpr int64_t kReloadIntervalUs = 2'000'000;
constexpr int64_t kWatchdogIntervalUs = 2'000'000;
constexpr int64_t kStopTimeoutUs = 5'000'000;

// Unknown users are skipped, because PostgreSQL may be installed later.
std::set<uid_t> look_up_local_users(const Config& config) {
    std::set<uid_t> uids;
    for (const std::string& name : config.local_users) {
        uid_t number = 0;
        const auto [end, error] = std::from_chars(name.data(), name.data() + name.size(), number);
        if (const auto uid = error == std::errc() && !*end ? number : uid_of(name))
            uids.insert(*uid);
    }
    return uids;
}

Accounts load_accounts(const Config& config) {
    Accounts accounts;
    accounts.users = read_users(config.users);
    accounts.local_uids = look_up_local_users(config);
    if (!config.tls_client_ca.empty())
        accounts.certificate_names.insert(config.tls_client_names.begin(),
                                          config.tls_client_names.end());
    return accounts;
}

TlsFiles select_tls_files(const Config& config, const Accounts& accounts) {
    if (config.tls_listen.empty()) return {};
    if (accounts.users.empty() && accounts.certificate_names.empty())
        throw Failure(
            fmt::format("no client could use tls_listen; set both tls_client_ca and "
                        "tls_client_names, or add a user to {} with 'assent-etcd add-user'",
                        config.users),
            kExitConfig);
    TlsFiles files;
    files.certificate = config.tls_certificate;
    files.key = config.tls_key;
    files.client_ca = config.tls_client_ca;
    check_tls_files(files);
    return files;
}

// Reloads the users file and the local users regularly.
class AccountReloader {
  public:
    AccountReloader(Loop& loop, const Config& config, EtcdService& service, Accounts accounts)
        : loop_(loop), config_(config), service_(service), accounts_(std::move(accounts)),
          worker_(loop) {
        schedule_reload();
    }

  private:
    void schedule_reload() {
        loop_.timer_once(kReloadIntervalUs, [this] {
            worker_.submit([this] { reload(); },
                           [this] {
                               service_.set_accounts(accounts_);
                               schedule_reload();
                           });
        });
    }

    void reload() {
        accounts_.local_uids = look_up_local_users(config_);
        try {
            accounts_.users = read_users(config_.users);
            logged_error_.clear();
        } catch (const Failure& failure) {
            if (std::exchange(logged_error_, failure.what()) != failure.what())
                ASSENT_ERROR("keeping the previous users: {}", failure.what());
        }
    }

    Loop& loop_;
    const Config& config_;
    EtcdService& service_;
    // The worker's thread owns these two members while a job is pending.
    Accounts accounts_;
    std::string logged_error_;
    Worker worker_;
};

// Keeps systemd from timing out the start of the service during the object's lifetime.
class StartTimeoutExtension {
  public:
    StartTimeoutExtension() {
        const ScopedSignalBlock blocked_signals;
        thread_ = std::thread([finished = finished_.get_future()] {
            while (finished.wait_for(std::chrono::seconds(2)) == std::future_status::timeout)
                notify_service_manager("EXTEND_TIMEOUT_USEC=30000000");
        });
    }
    ~StartTimeoutExtension() {
        finished_.set_value();
        thread_.join();
    }

  private:
    std::promise<void> finished_;
    std::thread thread_;
};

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
    const StartTimeoutExtension extension;
    return AttachedReplica::create(loop, options, std::move(on_fatal));
}

ServiceOptions make_service_options(const Config& config, AbandonedLeases& abandoned_leases) {
    ServiceOptions options;
    options.json_timeout_us = config.timeout_ms * 1000;
    options.grpc_timeout_us = config.grpc_timeout_ms * 1000;
    options.watch_progress_interval_us = config.watch_progress_ms * 1000;
    options.tls_urls = config.tls_urls;
    options.on_local_lease_holder = [&abandoned_leases](uid_t uid) {
        abandoned_leases.note_holder(uid);
    };
    return options;
}

void feed_watchdog(Loop& loop) {
    notify_service_manager("WATCHDOG=1");
    loop.timer_once(kWatchdogIntervalUs, [&loop] { feed_watchdog(loop); });
}

}  // namespace

void check_referenced_files(const Config& config) {
    select_tls_files(config, load_accounts(config));
}

void serve(const Config& config, std::vector<Fd> inherited_sockets) {
    const Accounts accounts = load_accounts(config);
    const TlsFiles tls_files = select_tls_files(config, accounts);
    std::vector<Endpoint> endpoints = config.listen;
    endpoints.insert(endpoints.end(), config.tls_listen.begin(), config.tls_listen.end());
    std::vector<Fd> listeners = open_listeners(endpoints, std::move(inherited_sockets));

    Loop loop;
    std::optional<Failure> fatal_error;
    const auto replica = load_replica(loop, config, [&](const Failure& failure) {
        if (!fatal_error) fatal_error = failure;
        loop.stop();
    });
    const int64_t timeout_us = config.timeout_ms * 1000;
    LeaderKeys leaders(loop, *replica, config.leader_keys);
    AbandonedLeases abandoned_leases(loop, *replica, timeout_us);
    // Outside corosync, only another node's daemon can accept the write.
    if (!config.other_daemons.empty()) abandoned_leases.watch_membership();
    std::list<Fencer> fencers;
    for (const FenceConfig& fence : config.fences)
        fencers.emplace_back(loop, *replica, leaders, fence, config.fence_delay_ms * 1000,
                             timeout_us);

    const auto service =
        EtcdService::create(loop, *replica, make_service_options(config, abandoned_leases),
                            accounts);
    AccountReloader reloader(loop, config, *service, accounts);
    Server server(loop, *service, tls_files);
    std::string addresses;
    for (size_t i = 0; i < endpoints.size(); ++i) {
        server.listen(std::move(listeners[i]), i >= config.listen.size());
        addresses.append(" ").append(endpoints[i].to_string());
    }

    bool is_stopping = false;
    for (const int signal_number : {SIGTERM, SIGINT}) {
        loop.on_signal(signal_number, [&] {
            if (std::exchange(is_stopping, true)) return;
            notify_service_manager("STOPPING=1");
            loop.timer_once(kStopTimeoutUs, [&loop] { loop.stop(); });
            abandoned_leases.expire("assent-etcd is stopping", [&loop] { loop.stop(); });
        });
    }
    ASSENT_INFO("version {} is listening on{} for the group {}", software_version(), addresses,
                config.group);
    notify_service_manager("READY=1");
    feed_watchdog(loop);
    loop.run();
    if (fatal_error) throw *fatal_error;
}

}  // namespace assent::etcd
