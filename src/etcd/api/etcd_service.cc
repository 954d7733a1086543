#include "etcd/api/etcd_service.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <array>

#include "base/clock.h"
#include "base/log.h"
#include "etcd/api/call_runner.h"
#include "etcd/api/fair_share.h"
#include "etcd/api/lock_service.h"
#include "etcd/api/metrics.h"
#include "etcd/api/watch_service.h"
#include "etcd/rpc/worker.h"

namespace assent::etcd {

namespace {

// Kubernetes requests watch progress, and so serves consistent reads from its cache, only from etcd
// 3.5.13 on.
constexpr const char* kEtcdVersion = "3.5.30";
constexpr const char* kEtcdClusterVersion = "3.5.0";

// Range responses that are larger than this are encoded on a worker thread.
constexpr uint64_t kInlineRangeBytes = 256 << 10;
constexpr uint64_t kMaxRangeResponseBytes = 512 << 20;
constexpr size_t kMaxQueuedRanges = 256;
constexpr size_t kMaxQueuedHashes = 4;
constexpr size_t kMaxQueuedPasswords = 32;
// This limit is below WriteBatcher::kMaxCalls, so that the master can always add lease expiries.
constexpr size_t kMaxPendingRenewals = 32'000;
constexpr size_t kMaxHealthChecks = 256;

// A call that requires a leader fails once no master has been known for this long. A normal
// failover is shorter.
constexpr int64_t kMasterlessGraceUs = 3'000'000;
// The maximum delay before a "no leader" error is returned. The error is delayed because clients
// retry immediately.
constexpr int64_t kNoLeaderDelayUs = 200'000;
constexpr size_t kMaxDelayedCalls = 4096;
constexpr int64_t kRefusalLogIntervalUs = 10'000'000;

// Checks both branches, so that the outcome does not reveal the result of a comparison.
Status check_txn_access(const User& user, const pb::TxnRequest& txn) {
    for (const pb::Compare& compare : txn.compare()) {
        if (Status status = user.check_access(compare.key(), compare.range_end(), false);
            !status.is_ok())
            return status;
    }
    for (const auto* branch : {&txn.success(), &txn.failure()}) {
        for (const pb::RequestOp& operation : *branch) {
            Status status;
            if (operation.has_request_range()) {
                const pb::RangeRequest& range = operation.request_range();
                status = user.check_access(range.key(), range.range_end(), false);
            } else if (operation.has_request_put()) {
                status = user.check_access(operation.request_put().key(), {}, true);
            } else if (operation.has_request_delete_range()) {
                const pb::DeleteRangeRequest& range = operation.request_delete_range();
                status = user.check_access(range.key(), range.range_end(), true);
            } else if (operation.has_request_txn()) {
                status = check_txn_access(user, operation.request_txn());
            }
            if (!status.is_ok()) return status;
        }
    }
    return {};
}

// The store itself checks who owns a lease.
Status check_command_access(const User& user, const pb::Command& command) {
    if (user.can_write && user.prefix.empty()) return {};
    switch (command.kind_case()) {
        case pb::Command::kPut: return user.check_access(command.put().key(), {}, true);
        case pb::Command::kDeleteRange:
            return user.check_access(command.delete_range().key(),
                                     command.delete_range().range_end(), true);
        case pb::Command::kTxn: return check_txn_access(user, command.txn());
        case pb::Command::kGrant:
        case pb::Command::kRevoke:
        case pb::Command::kKeepAlive: return user.can_write ? Status{} : kPermissionDenied;
        default: return kPermissionDenied;
    }
}

bool may_see_lease(const std::string& user, const pb::Lease& lease) {
    return user.empty() || user == lease.holder().user();
}

// Returns an upper bound for the size of the encoded response.
uint64_t estimate_response_bytes(const RangeResult& result) {
    constexpr uint64_t kOverheadPerKey = 64;
    uint64_t bytes = 0;
    for (const RecordPtr& record : result.records)
        bytes +=
            kOverheadPerKey + record->key.size() + (result.is_keys_only ? 0 : record->value.size());
    return bytes;
}

bool is_loopback_peer(const Peer& peer) {
    return peer.address.starts_with("127.") || peer.address == "::1" ||
           peer.address.starts_with("::ffff:127.");
}

std::string get_member_host_name() {
    std::array<char, 256> name{};
    return gethostname(name.data(), name.size() - 1) == 0 ? name.data() : "localhost";
}

// `problem` is null for a healthy node.
Page make_health_page(const char* problem) {
    if (!problem) return {200, "application/json", R"({"health":"true"})"};
    return {503, "application/json", fmt::format(R"({{"health":"false","reason":"{}"}})", problem)};
}

class ReplicaService final : public EtcdService {
  public:
    ReplicaService(Loop& loop, Replica& replica, ServiceOptions options, Accounts accounts);
    ~ReplicaService() override { loop_.cancel(no_leader_timer_); }

    void start_call(const CallPtr& call, std::string_view request) override;
    void get_page(const Peer& peer, std::string_view path, std::function<void(Page)> done) override;
    Status check_credentials(const Peer& peer, std::string_view token) override {
        User user;
        return accounts_->identify(peer, token, user);
    }
    bool is_serving() const override {
        return replica_.state().is_serving || replica_.state().is_forwarding;
    }
    void set_accounts(Accounts accounts) override {
        accounts_ = std::make_shared<const Accounts>(std::move(accounts));
        watches_.recheck_access();
        locks_.recheck_access();
    }

  private:
    // The state of a LeaseKeepAlive stream.
    struct Renewals {
        CallPtr call;
        size_t pending = 0;
        bool has_all_requests = false;

        void finish_if_done() {
            if (has_all_requests && pending == 0) call->finish({});
        }
    };

    void dispatch_call(const CallPtr& call, std::string_view request, const User& user);
    Status check_access(const Call& call, std::string_view key, std::string_view range_end,
                        bool is_write);
    bool admit(Call& call, const Status& status);
    void note_refusal(const Peer& peer, const Status& status);
    void track_master();
    bool lacks_required_leader(const Call& call) const;
    void fail_without_leader(const CallPtr& call);

    void set_caller(const Call& call, const User& user, pb::Command& command);
    void write(const CallPtr& call, const User& user, pb::Command& command);
    void handle_range(const CallPtr& call, const User& user, pb::RangeRequest& request);
    void forward_range(const CallPtr& call, pb::RangeRequest& request);
    void answer_range(const CallPtr& call, const pb::RangeRequest& request);
    void handle_txn(const CallPtr& call, const User& user, pb::Command& command);
    void handle_keep_alive(const CallPtr& call, std::string_view request);
    void renew_lease(std::shared_ptr<Renewals> renewals, std::string_view request);
    bool can_queue_renewal(const Call& call) const;
    void finish_renewal(Renewals& renewals, const Status& status, pb::CommandResult& result);
    void handle_time_to_live(const CallPtr& call, const User& user,
                             const pb::LeaseTimeToLiveRequest& request);
    void handle_leases(const CallPtr& call, const User& user);
    void handle_status(const CallPtr& call);
    void handle_alarm(const CallPtr& call, const User& user, pb::Command& command);
    void handle_hash(const CallPtr& call, const User& user, int64_t revision);
    void handle_admin(const CallPtr& call, const User& user, pb::Command& command);
    void handle_member_list(Call& call);
    void handle_authenticate(const CallPtr& call, std::string_view request);
    void check_health(std::function<void(Page)> done);
    Page make_metrics_page(const Peer& peer);

    Loop& loop_;
    Replica& replica_;
    const ServiceOptions options_;
    // Shared with the jobs of password_worker_.
    std::shared_ptr<const Accounts> accounts_;
    CallRunner runner_;
    WatchService watches_;
    LockService locks_;
    ServiceMetrics metrics_;
    size_t health_checks_ = 0;
    // The number of lease renewals that are being replicated, in total and for each connection.
    size_t pending_renewals_ = 0;
    std::unordered_map<const Peer*, size_t> renewals_by_connection_;
    // The master's ID at the last notification, and the time since which no master has been known.
    uint32_t master_;
    int64_t masterless_since_us_ = raw_now_us();
    std::vector<CallPtr> leaderless_calls_;
    Loop::TimerId no_leader_timer_ = 0;
    // The earliest time at which the next refusal with each code is logged.
    std::map<Code, int64_t> next_refusal_log_us_;
    Worker range_worker_;
    Worker hash_worker_;
    // A client that guesses passwords occupies only this thread.
    Worker password_worker_;
};

ReplicaService::ReplicaService(Loop& loop, Replica& replica, ServiceOptions options,
                               Accounts accounts)
    : loop_(loop), replica_(replica), options_(std::move(options)),
      accounts_(std::make_shared<const Accounts>(std::move(accounts))),
      runner_(loop, replica, options_),
      watches_(loop, replica,
               {options_.json_timeout_us, options_.grpc_timeout_us,
                options_.watch_progress_interval_us},
               [this](const Call& call, std::string_view key, std::string_view range_end) {
                   return check_access(call, key, range_end, false);
               }),
      locks_(runner_, std::bind_front(&ReplicaService::check_access, this)),
      master_(replica.state().master), range_worker_(loop), hash_worker_(loop),
      password_worker_(loop) {
    replica_.observe([this] { track_master(); });
}

// ---- Admission

void ReplicaService::start_call(const CallPtr& call, std::string_view request) {
    if (request.size() > kMaxRequestBytes && call->method() != Method::admin_apply) {
        admit(*call, kTooLarge);
        return;
    }
    // Patroni lists the members before it authenticates.
    if (call->method() == Method::member_list) return handle_member_list(*call);
    if (call->method() == Method::authenticate) return handle_authenticate(call, request);
    User user;
    if (!admit(*call, accounts_->identify(call->peer(), call->token(), user))) return;
    if (lacks_required_leader(*call)) return fail_without_leader(call);
    dispatch_call(call, request, user);
}

void ReplicaService::dispatch_call(const CallPtr& call, std::string_view request,
                                   const User& user) {
    const auto parse = [&](auto* message) { return CallRunner::parse(*call, request, *message); };
    pb::Command command;
    switch (call->method()) {
        case Method::range:
            ++metrics_.range_total;
            if (pb::RangeRequest range; parse(&range)) handle_range(call, user, range);
            return;
        case Method::put:
            ++metrics_.put_total;
            if (parse(command.mutable_put())) write(call, user, command);
            return;
        case Method::delete_range:
            ++metrics_.delete_total;
            if (parse(command.mutable_delete_range())) write(call, user, command);
            return;
        case Method::txn:
            ++metrics_.txn_total;
            if (parse(command.mutable_txn())) handle_txn(call, user, command);
            return;
        case Method::compact:
            if (parse(command.mutable_compact())) write(call, user, command);
            return;
        case Method::watch: return watches_.start_call(call, request);
        case Method::lease_grant:
            if (!parse(command.mutable_grant())) return;
            if (command.grant().id() == 0) command.mutable_grant()->set_id(runner_.make_lease_id());
            return write(call, user, command);
        case Method::lease_revoke:
            if (parse(command.mutable_revoke())) write(call, user, command);
            return;
        case Method::lease_keep_alive: return handle_keep_alive(call, request);
        case Method::lease_time_to_live:
            if (pb::LeaseTimeToLiveRequest lease; parse(&lease))
                handle_time_to_live(call, user, lease);
            return;
        case Method::lease_leases: return handle_leases(call, user);
        case Method::lock:
        case Method::unlock:
        case Method::campaign:
        case Method::proclaim:
        case Method::leader:
        case Method::observe:
        case Method::resign: return locks_.start_call(call, request, user.name);
        case Method::status: return handle_status(call);
        case Method::alarm:
            if (parse(command.mutable_alarm())) handle_alarm(call, user, command);
            return;
        case Method::hash_kv:
            if (pb::HashKVRequest hash; parse(&hash)) handle_hash(call, user, hash.revision());
            return;
        case Method::admin_apply:
            if (parse(&command)) handle_admin(call, user, command);
            return;
        case Method::member_list:
        case Method::authenticate: return;  // These need no credentials; see start_call().
    }
}

Status ReplicaService::check_access(const Call& call, std::string_view key,
                                    std::string_view range_end, bool is_write) {
    User user;
    Status status = accounts_->identify(call.peer(), call.token(), user);
    if (status.is_ok()) status = user.check_access(key, range_end, is_write);
    if (!status.is_ok()) note_refusal(call.peer(), status);
    return status;
}

// Refuses the call and returns false if `status` is an error.
bool ReplicaService::admit(Call& call, const Status& status) {
    if (status.is_ok()) return true;
    note_refusal(call.peer(), status);
    call.finish(status);
    return false;
}

void ReplicaService::note_refusal(const Peer& peer, const Status& status) {
    ++metrics_.refusal_total;
    const int64_t now_us = raw_now_us();
    int64_t& next_log_us = next_refusal_log_us_[status.code];
    if (now_us < next_log_us) return;
    next_log_us = now_us + kRefusalLogIntervalUs;
    std::string client = peer.address;
    if (peer.uid) client += fmt::format(" (uid {})", *peer.uid);
    if (peer.certificate_name)
        client += fmt::format(" (certificate name '{}')", *peer.certificate_name);
    ASSENT_WARNING("refused a request from {}: {}", client, status.message);
}

void ReplicaService::track_master() {
    const uint32_t master = replica_.state().master;
    if (std::exchange(master_, master) == master) return;
    if (master != 0) ++metrics_.master_change_total;
    if (master == 0) masterless_since_us_ = raw_now_us();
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

// Only a local user is recorded as the holder of a lease, because other clients may be proxies.
void ReplicaService::set_caller(const Call& call, const User& user, pb::Command& command) {
    if (!user.name.empty()) command.mutable_caller()->set_user(user.name);
    if (!command.has_grant() && !command.has_keep_alive()) return;
    const std::optional<uid_t>& uid = call.peer().uid;
    if (!uid || !accounts_->local_uids.contains(*uid)) return;
    command.mutable_caller()->set_node(replica_.state().node);
    command.mutable_caller()->set_uid(*uid);
    if (options_.on_local_lease_holder) options_.on_local_lease_holder(*uid);
}

// Consumes `command`.
void ReplicaService::write(const CallPtr& call, const User& user, pb::Command& command) {
    if (!admit(*call, check_command_access(user, command))) return;
    set_caller(*call, user, command);
    ++metrics_.pending_writes;
    const auto respond = [this, call](const Status& status, pb::CommandResult& result) {
        --metrics_.pending_writes;
        if (status.code == Code::unavailable) ++metrics_.failed_write_total;
        if (!status.is_ok()) return call->finish(status);
        switch (result.kind_case()) {
            case pb::CommandResult::kPut: return runner_.respond(*call, *result.mutable_put());
            case pb::CommandResult::kDeleteRange:
                return runner_.respond(*call, *result.mutable_delete_range());
            case pb::CommandResult::kTxn: return runner_.respond(*call, *result.mutable_txn());
            case pb::CommandResult::kLease: return runner_.respond(*call, *result.mutable_lease());
            case pb::CommandResult::kAlarm: return runner_.respond(*call, *result.mutable_alarm());
            default: return runner_.respond(*call, *result.mutable_other());
        }
    };
    runner_.write_or_forward(*call, std::move(command), respond);
}

// Consumes `request`.
void ReplicaService::handle_range(const CallPtr& call, const User& user,
                                  pb::RangeRequest& request) {
    if (const Status status = validate_range(request); !status.is_ok()) return call->finish(status);
    if (!admit(*call, user.check_access(request.key(), request.range_end(), false))) return;
    // Patroni acts on what it reads, so a read over JSON is never stale. A node that is not serving
    // may have a store from before a restore.
    const bool may_be_stale =
        request.serializable() && !call->is_json() && replica_.state().is_serving;
    if (!may_be_stale && replica_.state().is_forwarding) return forward_range(call, request);
    const bool is_scan = !request.range_end().empty();
    auto answer = [this, request = std::move(request)](const CallPtr& reader) {
        answer_range(reader, request);
    };
    if (may_be_stale) return is_scan ? runner_.scan(call, std::move(answer)) : answer(call);
    if (is_scan) return runner_.scan_linearizably(call, std::move(answer));
    runner_.read_linearizably(call, std::move(answer));
}

// Consumes `request`.
void ReplicaService::forward_range(const CallPtr& call, pb::RangeRequest& request) {
    pb::Command command;
    *command.mutable_txn()->add_success()->mutable_request_range() = std::move(request);
    const auto respond = [this, call](const Status& status, pb::CommandResult& result) {
        if (!status.is_ok()) return call->finish(status);
        if (result.txn().responses_size() != 1)
            return call->finish({Code::internal, "assent-etcd: the forwarded read has no result"});
        runner_.respond(*call,
                        *result.mutable_txn()->mutable_responses(0)->mutable_response_range());
    };
    runner_.write_or_forward(*call, std::move(command), respond);
}

void ReplicaService::answer_range(const CallPtr& call, const pb::RangeRequest& request) {
    RangeResult result;
    if (const Status status = replica_.store().read_range(request, result); !status.is_ok())
        return call->finish(status);
    pb::RangeResponse response;
    const uint64_t bytes = estimate_response_bytes(result);
    if (bytes <= kInlineRangeBytes) {
        result.copy_to(response);
        return runner_.respond(*call, response);
    }
    if (bytes > kMaxRangeResponseBytes) {
        admit(*call, {Code::resource_exhausted,
                      "assent-etcd: the response would exceed 512 MiB: read the range in pages"});
        return;
    }
    if (!admit(*call, range_worker_.pending() < kMaxQueuedRanges ? Status{} : kTooManyRequests))
        return;
    fill_header(replica_, *response.mutable_header());
    const auto encoded = std::make_shared<std::string>();
    range_worker_.submit(
        [result = std::move(result), response, encoded]() mutable {
            result.copy_to(response);
            response.SerializeToString(encoded.get());
        },
        [call, encoded] {
            call->send(std::move(*encoded));
            call->finish({});
        });
}

// Consumes `command`.
void ReplicaService::handle_txn(const CallPtr& call, const User& user, pb::Command& command) {
    if (!is_read_only(command.txn()) || replica_.state().is_forwarding)
        return write(call, user, command);
    if (const Status status = validate_txn(command.txn()); !status.is_ok())
        return call->finish(status);
    if (!admit(*call, check_command_access(user, command))) return;
    runner_.scan_linearizably(call, [this, command = std::move(command)](const CallPtr& reader) {
        pb::TxnResponse response;
        const Status status = replica_.store().read_txn(command.txn(), response);
        status.is_ok() ? runner_.respond(*reader, response) : reader->finish(status);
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
void ReplicaService::renew_lease(std::shared_ptr<Renewals> renewals, std::string_view request) {
    Call& call = *renewals->call;
    pb::Command command;
    User user;
    if (!CallRunner::parse(call, request, *command.mutable_keep_alive()) ||
        !admit(call, accounts_->identify(call.peer(), call.token(), user)) ||
        !admit(call, check_command_access(user, command)) ||
        !admit(call, can_queue_renewal(call) ? Status{} : kTooManyRequests))
        return;
    if (lacks_required_leader(call)) return call.finish(kNoLeader);
    set_caller(call, user, command);
    ++renewals->pending;
    ++pending_renewals_;
    ++renewals_by_connection_[&call.peer()];
    runner_.write_or_forward(call, std::move(command),
                             [this, renewals](const Status& status, pb::CommandResult& result) {
                                 finish_renewal(*renewals, status, result);
                             });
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

void ReplicaService::handle_time_to_live(const CallPtr& call, const User& user,
                                         const pb::LeaseTimeToLiveRequest& request) {
    runner_.scan_linearizably(call, [this, user, request](const CallPtr& reader) {
        pb::LeaseTimeToLiveResponse response;
        response.set_id(request.id());
        response.set_ttl(-1);
        const auto& leases = replica_.store().leases();
        if (const auto entry = leases.find(request.id()); entry != leases.end()) {
            const auto& [lease, keys, key_bytes] = entry->second;
            if (!admit(*reader, may_see_lease(user.name, lease) ? Status{} : kPermissionDenied))
                return;
            response.set_ttl(replica_.lease_time_to_live(request.id()));
            response.set_grantedttl(lease.ttl_s());
            if (request.keys()) {
                for (const std::string& key : keys)
                    if (key.starts_with(user.prefix)) response.add_keys(key);
            }
        }
        runner_.respond(*reader, response);
    });
}

void ReplicaService::handle_leases(const CallPtr& call, const User& user) {
    runner_.scan_linearizably(call, [this, name = user.name](const CallPtr& reader) {
        pb::LeaseLeasesResponse response;
        for (const auto& [id, state] : replica_.store().leases())
            if (may_see_lease(name, state.lease)) response.add_leases()->set_id(id);
        runner_.respond(*reader, response);
    });
}

// ---- Maintenance, Cluster and Auth

void ReplicaService::handle_status(const CallPtr& call) {
    runner_.read_linearizably(call, [this](const CallPtr& reader) {
        const Store& store = replica_.store();
        pb::StatusResponse response;
        response.set_version(kEtcdVersion);
        // Some clients take a size of 0 as a sign of a broken member.
        response.set_dbsize(std::max<int64_t>(int64_t(store.size_bytes()), 1));
        response.set_dbsizeinuse(response.dbsize());
        response.set_leader(replica_.state().master);
        response.set_raftterm(kRaftTerm);
        response.set_raftindex(replica_.state().applied);
        response.set_raftappliedindex(replica_.state().applied);
        if (const uint64_t member = store.metadata().no_space_member())
            response.add_errors(fmt::format("memberID:{} alarm:NOSPACE ", member));
        runner_.respond(*reader, response);
    });
}

void ReplicaService::handle_alarm(const CallPtr& call, const User& user, pb::Command& command) {
    if (command.alarm().action() != pb::AlarmRequest::GET) return write(call, user, command);
    runner_.read_linearizably(call, [this, type = command.alarm().alarm()](const CallPtr& reader) {
        pb::AlarmResponse response;
        const uint64_t member = replica_.store().metadata().no_space_member();
        if (member != 0 && type != pb::CORRUPT) {
            pb::AlarmMember& alarm = *response.add_alarms();
            alarm.set_memberid(member);
            alarm.set_alarm(pb::NOSPACE);
        }
        runner_.respond(*reader, response);
    });
}

void ReplicaService::handle_hash(const CallPtr& call, const User& user, int64_t revision) {
    if (!admit(*call, user.prefix.empty() ? Status{} : kPermissionDenied)) return;
    runner_.scan_linearizably(call, [this, revision](const CallPtr& reader) {
        const Store& store = replica_.store();
        if (revision > store.revision()) return reader->finish(kFutureRevision);
        if (revision > 0 && revision < store.compact_revision()) return reader->finish(kCompacted);
        if (!admit(*reader,
                   hash_worker_.pending() < kMaxQueuedHashes ? Status{} : kTooManyRequests))
            return;
        const auto response = std::make_shared<pb::HashKVResponse>();
        response->mutable_header()->set_revision(store.revision());
        response->set_compact_revision(store.compact_revision() ? store.compact_revision() : -1);
        response->set_hash_revision(revision > 0 ? revision : store.revision());
        hash_worker_.submit(
            [response, image = store.make_image()] {
                response->set_hash(hash_history(image, response->hash_revision()));
            },
            [this, reader, response] { runner_.respond(*reader, *response); });
    });
}

void ReplicaService::handle_admin(const CallPtr& call, const User& user, pb::Command& command) {
    if (!command.has_import_keys() && !command.has_bump_revision()) {
        return call->finish({Code::invalid_argument,
                             "assent-etcd: this call only imports keys and raises the revision"});
    }
    // The client must not choose the caller.
    command.clear_caller();
    command.clear_serial();
    write(call, user, command);
}

// A client on loopback learns only about this node, because it cannot reach the others.
void ReplicaService::handle_member_list(Call& call) {
    pb::MemberListResponse response;
    fill_header(replica_, *response.mutable_header());
    const uint64_t own_id = response.header().member_id();
    const bool has_tls = call.peer().has_tls;
    const std::string own_url =
        fmt::format("{}://{}", has_tls ? "https" : "http",
                    call.authority().empty() ? "localhost" : call.authority());
    const std::vector<std::string> urls =
        has_tls && !options_.tls_urls.empty() ? options_.tls_urls : std::vector{own_url};
    // Member IDs are positions in the URL list, except that this node's position and its real ID
    // are swapped.
    const uint64_t own_number =
        urls.size() == 1 ? 1 : uint64_t(std::ranges::find(urls, own_url) - urls.begin()) + 1;
    for (uint64_t number = 1; number <= urls.size(); ++number) {
        pb::Member& member = *response.add_members();
        member.set_id(number);
        if (number == own_id && own_number <= urls.size()) member.set_id(own_number);
        if (number == own_number) member.set_id(own_id);
        member.set_name(urls.size() == 1 ? get_member_host_name() : urls[number - 1]);
        member.add_clienturls(urls[number - 1]);
    }
    runner_.respond(call, response);
}

void ReplicaService::handle_authenticate(const CallPtr& call, std::string_view request) {
    struct Attempt {
        pb::AuthenticateRequest request;
        pb::AuthenticateResponse response;
        Status status;
    };
    const auto attempt = std::make_shared<Attempt>();
    if (!CallRunner::parse(*call, request, attempt->request)) return;
    if (!admit(*call,
               password_worker_.pending() < kMaxQueuedPasswords ? Status{} : kTooManyRequests))
        return;
    password_worker_.submit(
        [attempt, accounts = accounts_] {
            attempt->status =
                accounts->authenticate(attempt->request.name(), attempt->request.password(),
                                       *attempt->response.mutable_token());
        },
        [this, attempt, call] {
            if (admit(*call, attempt->status)) runner_.respond(*call, attempt->response);
        });
}

// ---- Pages

void ReplicaService::get_page(const Peer& peer, std::string_view path,
                              std::function<void(Page)> done) {
    path = path.substr(0, path.find('?'));
    if (path == "/health") return check_health(std::move(done));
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

void ReplicaService::check_health(std::function<void(Page)> done) {
    if (!replica_.state().is_serving) return done(make_health_page("this node is not serving"));
    if (health_checks_ >= kMaxHealthChecks) return done(make_health_page("too many requests"));
    ++health_checks_;
    replica_.wait_until_current(options_.json_timeout_us,
                                [this, done = std::move(done)](const Status& status) {
                                    --health_checks_;
                                    if (!status.is_ok())
                                        return done(make_health_page("no master confirmed a read"));
                                    const bool is_full =
                                        replica_.store().metadata().no_space_member() != 0;
                                    done(make_health_page(is_full ? "ALARM NOSPACE" : nullptr));
                                });
}

Page ReplicaService::make_metrics_page(const Peer& peer) {
    if (!is_loopback_peer(peer)) {
        if (const Status status = check_credentials(peer, {}); !status.is_ok()) {
            note_refusal(peer, status);
            return {403, "text/plain",
                    "assent-etcd: /metrics needs a client certificate, except over loopback\n"};
        }
    }
    metrics_.watch_streams = watches_.stream_count();
    metrics_.watchers = watches_.watcher_count();
    metrics_.sent_event_total = watches_.sent_event_count();
    metrics_.lock_waiters = locks_.waiter_count();
    return {200, "text/plain; version=0.0.4", format_metrics(replica_, metrics_)};
}

}  // namespace

std::unique_ptr<EtcdService> EtcdService::create(Loop& loop, Replica& replica,
                                                 ServiceOptions options, Accounts accounts) {
    return std::make_unique<ReplicaService>(loop, replica, std::move(options), std::move(accounts));
}

}  // namespace assent::etcd
