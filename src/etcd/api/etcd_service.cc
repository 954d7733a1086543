#include "etcd/api/etcd_service.h"

#include <fmt/format.h>

#include <unordered_set>

#include "common/base/clock.h"
#include "common/base/failure.h"
#include "etcd/api/auth_service.h"
#include "etcd/api/call_runner.h"
#include "etcd/api/fair_share.h"
#include "etcd/api/health.h"
#include "etcd/api/lock_service.h"
#include "etcd/api/maintenance_service.h"
#include "etcd/api/metrics.h"
#include "etcd/api/range_response.h"
#include "etcd/api/watch_service.h"

namespace assent::etcd {

namespace {

// A read-only transaction that needs more work than this runs on a worker thread.
constexpr uint64_t kMaxInlineTxnUnits = 4096;
// This limit is below WriteBatcher::kMaxCalls, so that the master can always add lease expiries.
constexpr size_t kMaxPendingRenewals = 32'000;

// A call that requires a leader fails once no master has been known for this long. A normal
// failover is shorter.
constexpr int64_t kMasterlessGraceUs = 3'000'000;
// The maximum delay before a "no leader" error is returned. The error is delayed because clients
// retry immediately.
constexpr int64_t kNoLeaderDelayUs = 200'000;
constexpr size_t kMaxDelayedCalls = 4096;
constexpr int64_t kMasterlessCheckIntervalUs = 100'000;

class ReplicaService final : public EtcdService {
  public:
    ReplicaService(Loop& loop, Replica& replica, LocalNode& node, ServiceOptions options,
                   AccessPolicy policy);
    ~ReplicaService() override {
        loop_.cancel(no_leader_timer_);
        loop_.cancel(masterless_timer_);
    }

    void start_call(const CallPtr& call, std::string_view request) override;
    void get_page(const Peer& peer, std::string_view path, std::function<void(Page)> done) override;
    Status check_credentials(const Peer& peer, std::string_view token) override {
        pb::Caller caller;
        return access_.is_trusted(peer) ? Status{} : access_.identify(peer, token, caller);
    }
    bool is_serving() const override {
        return replica_.state().is_serving || replica_.state().is_forwarding;
    }
    void set_access_policy(AccessPolicy policy) override {
        if (policy == access_.policy()) return;
        access_.set_policy(std::move(policy));
        watches_.recheck_access();
        locks_.recheck_access();
    }

  private:
    // The state of a LeaseKeepAlive stream.
    struct Renewals {
        CallPtr call;
        size_t pending = 0;
        // How long the pending renewals may wait while no master is known, and the time since which
        // none of them has been answered.
        int64_t max_wait_us = 0;
        int64_t waiting_since_us = 0;
        bool has_all_requests = false;
        // Whether a request waits until this node knows the latest users.
        bool is_catching_up = false;

        void finish_if_done() {
            if (has_all_requests && pending == 0) call->finish({});
        }
    };

    void start_unidentified_call(const CallPtr& call, std::string_view request);
    void dispatch_call(const CallPtr& call, std::string_view request, const pb::Caller& caller);
    Status check_watch_access(const Call& call, KeyRange range);
    void track_master();
    void check_masterless_calls();
    bool lacks_required_leader(const Call& call) const;
    void fail_without_leader(const CallPtr& call);

    void write(const CallPtr& call, const pb::Caller& caller, pb::Command& command);
    bool allows_stale_read(const Call& call) const;
    void handle_range(const CallPtr& call, const pb::Caller& caller, pb::RangeRequest& request);
    void read_without_lag(const CallPtr& call, const pb::Caller& caller,
                          const pb::RangeRequest& request);
    void forward_range(const CallPtr& call, const pb::Caller& caller, pb::RangeRequest& request);
    void answer_range(const CallPtr& call, const pb::RangeRequest& request);
    void handle_txn(const CallPtr& call, const pb::Caller& caller, pb::Command& command);
    void answer_txn(const CallPtr& call, const pb::Command& command);
    void handle_keep_alive(const CallPtr& call, std::string_view request);
    void renew_lease(std::shared_ptr<Renewals> renewals, std::string_view request);
    void submit_renewal(const std::shared_ptr<Renewals>& renewals, const pb::Caller& caller,
                        pb::Command& command);
    bool can_queue_renewal(const Call& call) const;
    void finish_renewal(Renewals& renewals, const Status& status, pb::CommandResult& result);
    void handle_time_to_live(const CallPtr& call, const pb::Caller& caller,
                             const pb::LeaseTimeToLiveRequest& request);
    void answer_time_to_live(const CallPtr& call, const pb::Caller& caller,
                             const pb::LeaseTimeToLiveRequest& request, int64_t ttl_s);
    void handle_leases(const CallPtr& call, const pb::Caller& caller);
    void handle_health(const CallPtr& call, std::string_view request);
    Page make_metrics_page(const Peer& peer);

    Loop& loop_;
    Replica& replica_;
    LocalNode& node_;
    const ServiceOptions options_;
    AccessControl access_;
    CallRunner runner_;
    WatchService watches_;
    LockService locks_;
    AuthService auth_;
    MaintenanceService maintenance_;
    HealthPages health_;
    ServiceMetrics metrics_;
    Page metrics_page_;
    // The time up to which the budget for formatting that page has been spent.
    int64_t metrics_budget_end_us_ = 0;
    // The number of lease renewals that are pending, in total and for each connection.
    size_t pending_renewals_ = 0;
    std::unordered_map<const Peer*, size_t> renewals_by_connection_;
    std::unordered_set<std::shared_ptr<Renewals>> waiting_streams_;
    // The master's ID at the last notification, and the time since which no master has been known.
    uint32_t master_;
    int64_t masterless_since_us_ = raw_now_us();
    std::vector<CallPtr> leaderless_calls_;
    Loop::TimerId no_leader_timer_ = 0;
    Loop::TimerId masterless_timer_ = 0;
    // Reads that only need values from the disk do not wait behind those that visit many keys.
    ResponseStreamer short_reads_{
        loop_, {.max_active = 4096, .max_active_per_connection = 64, .max_jobs = 32}};
    ResponseStreamer long_reads_{loop_,
                                 {.max_active = 64, .max_active_per_connection = 4, .max_jobs = 2}};
};

ReplicaService::ReplicaService(Loop& loop, Replica& replica, LocalNode& node,
                               ServiceOptions options, AccessPolicy policy)
    : loop_(loop), replica_(replica), node_(node), options_(std::move(options)),
      access_(replica, std::move(policy)), runner_(loop, replica, access_, options_),
      watches_(loop, replica,
               {options_.json_timeout_us, options_.grpc_timeout_us,
                options_.watch_progress_interval_us},
               std::bind_front(&ReplicaService::check_watch_access, this)),
      locks_(runner_), auth_(loop, runner_),
      maintenance_(loop, runner_, node, options_.has_configured_urls),
      health_(replica, options_.json_timeout_us), master_(replica.state().master) {
    replica_.add_change_hook([this] { track_master(); });
    check_masterless_calls();
}

// ---- Admission

void ReplicaService::start_call(const CallPtr& call, std::string_view request) {
    if (request.size() > options_.limits.max_bytes) {
        access_.admit(*call, kTooLarge);
        return;
    }
    switch (call->method()) {
        // RabbitMQ checks for a leader before it authenticates, and never sends a token with
        // Status.
        case Method::status:
            if (!access_.auth().is_enabled() || !call->token().empty()) break;
            [[fallthrough]];
        // Patroni lists the members before it authenticates.
        case Method::member_list:
            if (access_.admit(*call, access_.check_connection(call->peer())))
                maintenance_.start_call(call, request, {});
            return;
        case Method::authenticate: return auth_.authenticate(call, request);
        case Method::health_check:
        case Method::health_watch: return handle_health(call, request);
        default: break;
    }
    pb::Caller caller;
    if (!access_.identify(call->peer(), call->token(), caller).is_ok())
        return start_unidentified_call(call, request);
    if (lacks_required_leader(*call)) return fail_without_leader(call);
    dispatch_call(call, request, caller);
}

void ReplicaService::start_unidentified_call(const CallPtr& call, std::string_view request) {
    // A stream cannot wait here, because it would miss its further requests. It checks each request
    // itself, and etcd's clients expect a watch to report a refusal in a response.
    if (call->method() == Method::lease_keep_alive) return handle_keep_alive(call, request);
    const bool is_watch = call->method() == Method::watch;
    if (is_watch && access_.auth().is_enabled() && access_.check_connection(call->peer()).is_ok())
        return watches_.start_call(call, request);
    const auto retry = [this, call, request = std::string(request)] {
        pb::Caller caller;
        if (access_.admit(*call, access_.identify(call->peer(), call->token(), caller)))
            dispatch_call(call, request, caller);
    };
    if (is_watch || !access_.may_have_credentials(*call)) return retry();
    runner_.catch_up(call, retry);
}

void ReplicaService::dispatch_call(const CallPtr& call, std::string_view request,
                                   const pb::Caller& caller) {
    const auto parse = [&](auto* message) { return runner_.parse(*call, request, *message); };
    pb::Command command;
    switch (call->method()) {
        case Method::range:
            if (pb::RangeRequest range; parse(&range)) handle_range(call, caller, range);
            return;
        case Method::put:
            if (parse(command.mutable_put())) write(call, caller, command);
            return;
        case Method::delete_range:
            if (parse(command.mutable_delete_range())) write(call, caller, command);
            return;
        case Method::txn:
            if (parse(command.mutable_txn())) handle_txn(call, caller, command);
            return;
        case Method::compact:
            if (parse(command.mutable_compact())) write(call, caller, command);
            return;
        case Method::watch: return watches_.start_call(call, request);
        case Method::lease_grant:
            if (!parse(command.mutable_grant())) return;
            if (command.grant().id() == 0) command.mutable_grant()->set_id(runner_.make_lease_id());
            return write(call, caller, command);
        case Method::lease_revoke:
            if (parse(command.mutable_revoke())) write(call, caller, command);
            return;
        case Method::lease_keep_alive: return handle_keep_alive(call, request);
        case Method::lease_time_to_live:
            if (pb::LeaseTimeToLiveRequest lease; parse(&lease))
                handle_time_to_live(call, caller, lease);
            return;
        case Method::lease_leases: return handle_leases(call, caller);
        case Method::lock:
        case Method::unlock:
        case Method::campaign:
        case Method::proclaim:
        case Method::leader:
        case Method::observe:
        case Method::resign: return locks_.start_call(call, request, caller);
        case Method::status:
        case Method::alarm:
        case Method::hash_kv:
        case Method::hash:
        case Method::snapshot:
        case Method::defragment:
        case Method::move_leader: return maintenance_.start_call(call, request, caller);
        default: return auth_.start_call(call, request, caller);
    }
}

Status ReplicaService::check_watch_access(const Call& call, KeyRange range) {
    Status status = access_.check_range(call, range, Access::read);
    if (!status.is_ok()) access_.note_refusal(call.peer(), status);
    return status;
}

void ReplicaService::track_master() {
    const uint32_t master = replica_.state().master;
    if (std::exchange(master_, master) == master) return;
    if (master != 0) ++metrics_.master_change_total;
    if (master == 0) masterless_since_us_ = raw_now_us();
    check_masterless_calls();
}

// This node may be cut off while the others count down the leases, so the clients must try another
// node in time. Renewals do not fail with kNoLeader, on which Go's client can give up its leases.
void ReplicaService::check_masterless_calls() {
    loop_.cancel(std::exchange(masterless_timer_, 0));
    if (master_ != 0) return;
    masterless_timer_ =
        loop_.timer_once(kMasterlessCheckIntervalUs, [this] { check_masterless_calls(); });
    const int64_t now_us = raw_now_us();
    if (now_us - masterless_since_us_ > kMasterlessGraceUs) locks_.fail_listeners_without_leader();
    if (replica_.state().is_forwarding) return;
    for (const auto& renewals : waiting_streams_) {
        if (now_us - renewals->waiting_since_us >= renewals->max_wait_us)
            renewals->call->finish(kTimedOut);
    }
}

bool ReplicaService::lacks_required_leader(const Call& call) const {
    return master_ == 0 && replica_.state().master == 0 && call.requires_leader() &&
           raw_now_us() - masterless_since_us_ > kMasterlessGraceUs;
}

void ReplicaService::fail_without_leader(const CallPtr& call) {
    if (leaderless_calls_.size() >= kMaxDelayedCalls) return call->finish(kNoLeader);
    leaderless_calls_.push_back(call);
    if (no_leader_timer_ != 0) return;
    no_leader_timer_ = loop_.timer_once(kNoLeaderDelayUs, [this] {
        no_leader_timer_ = 0;
        for (const CallPtr& delayed : std::exchange(leaderless_calls_, {}))
            delayed->finish(kNoLeader);
    });
}

// ---- KV

void set_caller(const pb::Caller& caller, pb::Command& command) {
    if (!caller.user().empty()) *command.mutable_caller() = caller;
}

// Consumes `command`.
void ReplicaService::write(const CallPtr& call, const pb::Caller& caller, pb::Command& command) {
    set_caller(caller, command);
    runner_.write_and_respond(call, std::move(command));
}

// Patroni acts on what it reads, so a read over JSON is never stale. A node that is not serving may
// have a store from before a restore.
bool ReplicaService::allows_stale_read(const Call& call) const {
    return !call.is_json() && replica_.state().is_serving;
}

// Consumes `request`.
void ReplicaService::handle_range(const CallPtr& call, const pb::Caller& caller,
                                  pb::RangeRequest& request) {
    if (!access_.admit(*call, validate_range(request))) return;
    const bool may_be_stale = request.serializable() && allows_stale_read(*call);
    if (!may_be_stale && replica_.state().is_forwarding)
        return forward_range(call, caller, request);
    if (request.serializable() && call->is_json()) return read_without_lag(call, caller, request);
    const bool is_scan = !request.range_end().empty();
    auto answer = [this, request = std::move(request)](const CallPtr& reader) {
        answer_range(reader, request);
    };
    if (may_be_stale && is_scan) return runner_.scan(call, std::move(answer));
    if (may_be_stale) return answer(call);
    if (is_scan) return runner_.scan_linearizably(call, std::move(answer));
    runner_.read_linearizably(call, std::move(answer));
}

// etcd answers a serializable read even if its disk is slow, and Patroni depends on that. The read
// must not be stale here, so the master answers it if this node does not catch up quickly.
void ReplicaService::read_without_lag(const CallPtr& call, const pb::Caller& caller,
                                      const pb::RangeRequest& request) {
    const auto read = [this, call, caller, request](const Status& status) {
        if (status.is_ok())
            return runner_.scan(call, [this, request](const CallPtr& reader) {
                answer_range(reader, request);
            });
        if (status != kTimedOut || master_ == 0 || !call->is_open()) return call->finish(status);
        pb::RangeRequest forwarded = request;
        forward_range(call, caller, forwarded);
    };
    replica_.wait_until_current(options_.json_timeout_us / (master_ ? 4 : 1), read);
}

// Consumes `request`.
void ReplicaService::forward_range(const CallPtr& call, const pb::Caller& caller,
                                   pb::RangeRequest& request) {
    pb::Command command;
    *command.mutable_txn()->add_success()->mutable_request_range() = std::move(request);
    set_caller(caller, command);
    const auto respond = [this, call](const Status& status, pb::CommandResult& result) {
        if (!status.is_ok()) return call->finish(status);
        if (result.txn().responses_size() != 1)
            return call->finish({Code::internal, "assent-etcd: the forwarded read has no result"});
        runner_.respond(*call,
                        *result.mutable_txn()->mutable_responses(0)->mutable_response_range());
    };
    runner_.write(call, std::move(command), respond, CallRunner::Forwarding::always);
}

void ReplicaService::answer_range(const CallPtr& call, const pb::RangeRequest& request) {
    const KeyRange range{request.key(), request.range_end()};
    if (!access_.admit(*call, access_.check_range(*call, range, Access::read))) return;
    pb::ResponseHeader header;
    fill_header(replica_, header);
    const StoreView view = replica_.store().peek();
    if (!view.is_quick(request)) {
        return long_reads_.submit(call, make_range_producer(header, request,
                                                            replica_.store().make_view()));
    }
    WorkMeter unlimited(UINT64_MAX);
    RangeResult result;
    if (const Status status = view.read_range(request, unlimited, result); !status.is_ok())
        return call->finish(status);
    std::optional<std::string> response;
    if (call->is_writable()) response = encode_small_range(header, result, *view.values);
    if (!response)
        return short_reads_.submit(call,
                                   make_range_producer(header, std::move(result), view.values));
    call->send(std::move(*response));
    call->finish({});
}

// Returns whether the transaction consists of serializable ranges. Unlike in etcd, a transaction
// without operations does not count, because its client has not asked for a stale result.
bool is_serializable(const pb::TxnRequest& txn) {
    const auto accepts_stale = [](const pb::RequestOp& operation) {
        return operation.request_range().serializable();
    };
    return txn.success_size() + txn.failure_size() > 0 &&
           std::ranges::all_of(txn.success(), accepts_stale) &&
           std::ranges::all_of(txn.failure(), accepts_stale);
}

// Consumes `command`.
void ReplicaService::handle_txn(const CallPtr& call, const pb::Caller& caller,
                                pb::Command& command) {
    if (!is_read_only(command.txn()) || replica_.state().is_forwarding)
        return write(call, caller, command);
    if (!access_.admit(*call, validate_command(command, options_.limits))) return;
    set_caller(caller, command);
    const bool may_be_stale = is_serializable(command.txn()) && allows_stale_read(*call);
    auto answer = [this, command = std::move(command)](const CallPtr& reader) {
        answer_txn(reader, command);
    };
    if (may_be_stale) return runner_.scan(call, std::move(answer));
    runner_.scan_linearizably(call, std::move(answer));
}

void ReplicaService::answer_txn(const CallPtr& call, const pb::Command& command) {
    const Store& store = replica_.store();
    if (!access_.admit(*call, store.check_permission(command))) return;
    pb::TxnResponse response;
    WorkMeter short_work(kMaxInlineTxnUnits);
    MissingValues missing;
    Status status;
    try {
        status = store.peek().read_txn(command.txn(), short_work, response, &missing);
    } catch (const Failure&) {
        // The replica reports the error of the disk and exits.
        status = kTimedOut;
    }
    const bool is_long = status.code == Code::resource_exhausted;
    if (!is_long && !status.is_ok()) return call->finish(status);
    if (!is_long && missing.targets.empty()) return runner_.respond(*call, response);

    pb::ResponseHeader header;
    fill_header(replica_, header);
    (is_long ? long_reads_ : short_reads_)
        .submit(call, [header, txn = command.txn(), view = store.make_view()] {
            pb::TxnResponse complete;
            WorkMeter work;
            const Status outcome = view.read_txn(txn, work, complete);
            if (!outcome.is_ok()) return ResponsePart::fail(outcome);
            *complete.mutable_header() = header;
            return ResponsePart{complete.SerializeAsString()};
        });
}

// ---- Lease

void ReplicaService::handle_keep_alive(const CallPtr& call, std::string_view request) {
    const auto renewals = std::make_shared<Renewals>();
    renewals->call = call;
    Call::Handlers handlers;
    handlers.on_request = [this, renewals](std::string_view next) { renew_lease(renewals, next); };
    handlers.on_requests_end = [renewals] {
        renewals->has_all_requests = true;
        std::shared_ptr(renewals)->finish_if_done();
    };
    call->set_handlers(std::move(handlers));
    renew_lease(renewals, request);
}

// The credentials are checked for each request, because a stream can outlive them. `renewals` is a
// copy, because finishing the call destroys the handlers.
// NOLINTNEXTLINE(performance-unnecessary-value-param)
void ReplicaService::renew_lease(std::shared_ptr<Renewals> renewals, std::string_view request) {
    const CallPtr& call = renewals->call;
    pb::Command command;
    if (!runner_.parse(*call, request, *command.mutable_keep_alive())) return;
    pb::Caller caller;
    const Status status = access_.identify(call->peer(), call->token(), caller);
    if (status.is_ok()) return submit_renewal(renewals, caller, command);
    // The credentials may have been created through another node. Only one request of a stream
    // waits for that, and it takes no place among the pending renewals.
    if (renewals->is_catching_up || !access_.may_have_credentials(*call)) {
        access_.admit(*call, status);
        return;
    }
    renewals->is_catching_up = true;
    ++renewals->pending;
    runner_.catch_up(call, [this, renewals, command]() mutable {
        renewals->is_catching_up = false;
        --renewals->pending;
        Call& stream = *renewals->call;
        pb::Caller user;
        if (access_.admit(stream, access_.identify(stream.peer(), stream.token(), user)))
            submit_renewal(renewals, user, command);
    });
}

void ReplicaService::submit_renewal(const std::shared_ptr<Renewals>& renewals,
                                    const pb::Caller& caller, pb::Command& command) {
    const CallPtr& call = renewals->call;
    if (!access_.admit(*call, can_queue_renewal(*call) ? Status{} : kTooManyRequests)) return;
    if (lacks_required_leader(*call)) return call->finish(kNoLeader);
    ++renewals->pending;
    ++pending_renewals_;
    if (waiting_streams_.insert(renewals).second) {
        renewals->waiting_since_us = raw_now_us();
        renewals->max_wait_us = kMasterlessGraceUs;
    }
    const auto& leases = replica_.store().leases();
    if (const auto found = leases.find(command.keep_alive().id()); found != leases.end())
        renewals->max_wait_us =
            std::min(renewals->max_wait_us, get_ttl_us(found->second.lease) / 4);
    ++renewals_by_connection_[&call->peer()];
    set_caller(caller, command);
    const auto finish = [this, renewals](const Status& status, pb::CommandResult& result) {
        finish_renewal(*renewals, status, result);
        renewals->waiting_since_us = raw_now_us();
        if (renewals->pending == size_t(renewals->is_catching_up)) waiting_streams_.erase(renewals);
    };
    runner_.write(call, std::move(command), finish, CallRunner::Forwarding::if_needed);
}

bool ReplicaService::can_queue_renewal(const Call& call) const {
    const auto found = renewals_by_connection_.find(&call.peer());
    const size_t own_count = found == renewals_by_connection_.end() ? 0 : found->second;
    return is_within_fair_share(own_count, pending_renewals_, kMaxPendingRenewals) &&
           call.is_writable();
}

void ReplicaService::finish_renewal(Renewals& renewals, const Status& status,
                                    pb::CommandResult& result) {
    Call& call = *renewals.call;
    --renewals.pending;
    --pending_renewals_;
    if (--renewals_by_connection_.at(&call.peer()) == 0)
        renewals_by_connection_.erase(&call.peer());
    if (!status.is_ok()) return call.finish(status);
    runner_.send(call, *result.mutable_lease());
    renewals.finish_if_done();
}

void ReplicaService::handle_time_to_live(const CallPtr& call, const pb::Caller& caller,
                                         const pb::LeaseTimeToLiveRequest& request) {
    // The time is read last, because it would be outdated after the wait of a node that lags.
    runner_.read_linearizably(call, [this, caller, request](const CallPtr& reader) {
        runner_.read_time_to_live(*reader, request.id(),
                                  [=, this](const Status& status, int64_t ttl_s) {
                                      if (!status.is_ok()) return reader->finish(status);
                                      answer_time_to_live(reader, caller, request, ttl_s);
                                  });
    });
}

void ReplicaService::answer_time_to_live(const CallPtr& call, const pb::Caller& caller,
                                         const pb::LeaseTimeToLiveRequest& request, int64_t ttl_s) {
    runner_.scan(call, [this, caller, request, ttl_s](const CallPtr& reader) {
        const Store& store = replica_.store();
        if (!access_.admit(*reader,
                           store.check_lease_readable(caller, request.keys() ? request.id() : 0)))
            return;
        pb::LeaseTimeToLiveResponse response;
        response.set_id(request.id());
        response.set_ttl(-1);
        if (const auto entry = store.leases().find(request.id());
            ttl_s >= 0 && entry != store.leases().end()) {
            const auto& [lease, keys, key_bytes] = entry->second;
            response.set_ttl(ttl_s);
            response.set_grantedttl(lease.ttl_s());
            if (request.keys()) response.mutable_keys()->Add(keys.begin(), keys.end());
        }
        runner_.respond(*reader, response);
    });
}

void ReplicaService::handle_leases(const CallPtr& call, const pb::Caller& caller) {
    runner_.scan_linearizably(call, [this, caller](const CallPtr& reader) {
        pb::LeaseLeasesResponse response;
        for (const auto& [id, state] : replica_.store().leases()) {
            if (!access_.admit(*reader, replica_.store().check_lease_readable(caller, id))) return;
            response.add_leases()->set_id(id);
        }
        runner_.respond(*reader, response);
    });
}

// ---- Other calls and pages

// A node that is not serving closes its connections, so the status never changes during a call.
void ReplicaService::handle_health(const CallPtr& call, std::string_view request) {
    pb::NameRequest service;
    if (!runner_.parse(*call, request, service)) return;
    if (!service.name().empty()) return call->finish({Code::not_found, "unknown service"});
    if (access_.is_locked_out(call->peer()))
        return call->finish(access_.check_connection(call->peer()));
    pb::HealthResponse response;
    response.set_status(pb::HealthResponse::SERVING);
    call->send(response.SerializeAsString());
    if (call->method() == Method::health_check) call->finish({});
}

void ReplicaService::get_page(const Peer& peer, std::string_view path,
                              std::function<void(Page)> done) {
    const size_t mark = path.find('?');
    const std::string_view query = mark == path.npos ? "" : path.substr(mark + 1);
    path = path.substr(0, mark);
    if (health_.get_page(path, query, access_.is_locked_out(peer), done)) return;
    if (path == "/metrics") return done(make_metrics_page(peer));
    if (path == "/version") {
        return done({200, "application/json",
                     fmt::format(R"({{"etcdserver":"{}","etcdcluster":"{}"}})", kEtcdVersion,
                                 kEtcdClusterVersion)});
    }
    constexpr const char* kText = "assent-etcd: no such path: see CALLS in assent-etcd(8)";
    done({404, "application/json",
          fmt::format(R"({{"error":"{0}","message":"{0}","code":{1}}})", kText,
                      int(Code::not_found))});
}

Page ReplicaService::make_metrics_page(const Peer& peer) {
    if (!peer.is_loopback() && !peer.is_monitor) {
        if (const Status status = check_credentials(peer, {}); !status.is_ok()) {
            access_.note_refusal(peer, status);
            return {403, "text/plain",
                    "assent-etcd: /metrics needs a client certificate, except over loopback and on "
                    "metrics_listen\n"};
        }
    }
    // A page takes long to format, so clients that ask very often get the previous one.
    constexpr int64_t kPageCostUs = 10'000, kPageBurstUs = 1'000'000;
    const int64_t now_us = raw_now_us();
    if (metrics_budget_end_us_ > now_us + kPageBurstUs) return metrics_page_;
    metrics_budget_end_us_ = std::max(metrics_budget_end_us_, now_us) + kPageCostUs;
    metrics_.pending_writes = runner_.pending_write_count();
    metrics_.failed_write_total = runner_.failed_write_count();
    metrics_.refusal_total = access_.refusal_count();
    metrics_.watch_streams = watches_.stream_count();
    metrics_.watchers = watches_.watcher_count();
    metrics_.sent_event_total = watches_.sent_event_count();
    metrics_.lock_waiters = locks_.waiter_count();
    metrics_page_ = {200, "text/plain; version=0.0.4",
                     format_metrics(replica_, node_, *options_.statistics, metrics_)};
    return metrics_page_;
}

}  // namespace

std::unique_ptr<EtcdService> EtcdService::create(Loop& loop, Replica& replica, LocalNode& node,
                                                 ServiceOptions options, AccessPolicy policy) {
    return std::make_unique<ReplicaService>(loop, replica, node, std::move(options),
                                            std::move(policy));
}

}  // namespace assent::etcd
