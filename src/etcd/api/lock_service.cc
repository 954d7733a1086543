#include "etcd/api/lock_service.h"

#include <fmt/format.h>

#include "common/base/failure.h"

namespace assent::etcd {

namespace {

constexpr size_t kMaxLockWaiters = 16'384;
// The time to live of the lease that a contender without a lease receives.
constexpr int64_t kImplicitLeaseTtlS = 60;

const Status kSessionExpired{Code::unknown, "mutex: session is expired"};
const Status kNotElected{Code::unknown, "election: not leader"};
const Status kNobodyElected{Code::unknown, "election: no leader"};
const Status kMissingLeaderKey{Code::unknown, "\"leader\" field must be provided"};

// Returns the end of the range of all keys that begin with NAME/.
std::string get_queue_end(std::string prefix) {
    ++prefix.back();
    return prefix;
}

// Returns a transaction that succeeds if `key` was created at `revision`, or is absent for 0.
pb::Command make_conditional_txn(const pb::Caller& caller, const std::string& key,
                                 int64_t revision) {
    pb::Command command;
    *command.mutable_caller() = caller;
    pb::Compare& compare = *command.mutable_txn()->add_compare();
    compare.set_target(pb::Compare::CREATE);
    compare.set_key(key);
    compare.set_create_revision(revision);
    return command;
}

}  // namespace

// A Lock, Campaign or Observe call.
struct LockService::Waiter {
    CallPtr call;
    std::string prefix;

    // The key of a contender.
    pb::Caller caller;
    int64_t lease = 0;
    std::string key;
    int64_t create_revision = 0;
    // The revision of this call's last write of the key.
    int64_t mod_revision = 0;
    // False while the key may represent a lock that an earlier call has acquired.
    bool may_delete_key = false;
    bool is_confirming = false;

    // The last version of a leader's key that a listener has received. It is a copy, because a
    // RecordPtr would keep obsolete values on the disk.
    std::optional<Record> reported;

    bool is_listener() const { return call->method() == Method::observe; }
    bool is_contender() const {
        return call->method() == Method::lock || call->method() == Method::campaign;
    }
};

LockService::LockService(CallRunner& runner)
    : runner_(runner), seen_revision_(runner.store().revision()),
      seen_generation_(runner.replica().state().generation), seen_auth_(runner.store().auth()) {
    runner_.replica().add_change_hook([this] { handle_changes(); });
}

void LockService::start_call(const CallPtr& call, std::string_view request,
                             const pb::Caller& caller) {
    const auto parse = [&](auto& message) { return runner_.parse(*call, request, message); };
    switch (call->method()) {
        case Method::lock:
            if (pb::LockRequest lock; parse(lock)) {
                pb::CampaignRequest campaign;
                campaign.set_name(lock.name());
                campaign.set_lease(lock.lease());
                contend(call, caller, campaign);
            }
            return;
        case Method::unlock:
            if (pb::UnlockRequest unlock; parse(unlock)) {
                pb::Command command;
                *command.mutable_caller() = caller;
                command.mutable_delete_range()->set_key(unlock.key());
                write_and_respond(call, std::move(command));
            }
            return;
        case Method::campaign:
            if (pb::CampaignRequest campaign; parse(campaign)) contend(call, caller, campaign);
            return;
        case Method::proclaim:
        case Method::resign:
            // A ResignRequest is encoded like a ProclaimRequest without a value.
            if (pb::ProclaimRequest change; parse(change)) change_leader_key(call, caller, change);
            return;
        case Method::leader:
            if (pb::LeaderRequest leader; parse(leader)) read_leader(call, leader.name());
            return;
        default:
            if (pb::LeaderRequest leader; parse(leader)) observe_leader(call, leader.name());
    }
}

void LockService::recheck_access() {
    for (const WaiterPtr& waiter : list_waiters()) {
        const Status status = check_access(*waiter);
        if (status.is_ok()) continue;
        runner_.access().note_refusal(waiter->call->peer(), status);
        // Authentication has just been enabled. A client that logs in and retries keeps its place,
        // and any other client can no longer renew the lease of its key.
        if (status.code == kUserEmpty.code) waiter->may_delete_key = false;
        // The client can no longer delete its own key.
        waiter->caller.set_is_server(true);
        withdraw(waiter, status);
    }
}

void LockService::fail_listeners_without_leader() {
    for (const WaiterPtr& waiter : list_waiters()) {
        if (waiter->is_listener() && waiter->call->requires_leader()) withdraw(waiter, kNoLeader);
    }
}

Status LockService::check_access(const Waiter& waiter) const {
    const std::string end = get_queue_end(waiter.prefix);
    const AccessControl& access = runner_.access();
    Status status = access.check_range(*waiter.call, {waiter.prefix, end}, Access::read);
    if (!status.is_ok() || !waiter.is_contender()) return status;
    return access.check_range(*waiter.call, {waiter.prefix, end}, Access::write);
}

// Calls `proceed` if the call may wait, and otherwise finishes the call.
void LockService::admit(const WaiterPtr& waiter, const std::function<void()>& proceed) {
    if (waiter_count_ >= kMaxLockWaiters) return waiter->call->finish(kTooManyRequests);
    if (check_access(*waiter).is_ok()) return proceed();
    runner_.catch_up(waiter->call, [this, waiter, proceed] {
        if (runner_.access().admit(*waiter->call, check_access(*waiter))) proceed();
    });
}

// ---- Contenders

void LockService::contend(const CallPtr& call, const pb::Caller& caller,
                          const pb::CampaignRequest& request) {
    const auto waiter = std::make_shared<Waiter>();
    waiter->call = call;
    waiter->prefix = request.name() + "/";
    waiter->caller = caller;
    waiter->lease = request.lease();
    admit(waiter, [this, waiter, value = request.value()] {
        if (waiter->lease != 0) {
            create_key(waiter, value);
        } else {
            create_lease(waiter, value);
        }
    });
}

void LockService::create_lease(const WaiterPtr& waiter, const std::string& value) {
    waiter->lease = runner_.make_lease_id();
    pb::Command command;
    *command.mutable_caller() = waiter->caller;
    command.mutable_grant()->set_id(waiter->lease);
    command.mutable_grant()->set_ttl(kImplicitLeaseTtlS);
    runner_.write(waiter->call, std::move(command),
                  [this, waiter, value](const Status& status, auto&) {
                      if (!status.is_ok()) return waiter->call->finish(status);
                      if (waiter->call->is_open()) create_key(waiter, value);
                  });
}

// A contender that already has a key keeps its place in the queue.
void LockService::create_key(const WaiterPtr& waiter, const std::string& value) {
    waiter->key = fmt::format("{}{:x}", waiter->prefix, waiter->lease);
    pb::Command command = make_conditional_txn(waiter->caller, waiter->key, 0);
    pb::TxnRequest& txn = *command.mutable_txn();
    pb::PutRequest& put = *txn.add_success()->mutable_request_put();
    put.set_key(waiter->key);
    put.set_value(value);
    put.set_lease(waiter->lease);
    txn.add_failure()->mutable_request_range()->set_key(waiter->key);
    *txn.add_failure()->mutable_request_put() = put;
    runner_.write(waiter->call, std::move(command),
                  [this, waiter](const Status& status, pb::CommandResult& result) {
                      // etcd's lock and election services keep the message but not the code.
                      if (status == kLeaseNotFound)
                          return waiter->call->finish({Code::unknown, status.message});
                      if (!status.is_ok()) return waiter->call->finish(status);
                      const pb::TxnResponse& response = result.txn();
                      waiter->may_delete_key = response.succeeded();
                      waiter->create_revision =
                          response.succeeded()
                              ? response.header().revision()
                              : response.responses(0).response_range().kvs(0).create_revision();
                      waiter->mod_revision = response.header().revision();
                      enqueue(waiter);
                  });
}

// Confirms that the waiter owns the lock, because a stale local store may still contain an expired
// key. It is enough to check that the key still exists, because no older key can appear.
void LockService::confirm_ownership(const WaiterPtr& waiter) {
    waiter->is_confirming = true;
    runner_.wait_until_current(*waiter->call, [this, waiter](const Status& status) {
        // withdraw() clears the flag.
        if (!std::exchange(waiter->is_confirming, false)) return;
        if (!status.is_ok()) return withdraw(waiter, status);
        const RecordPtr owner = find_owner(waiter->prefix);
        if (!owner || owner->key != waiter->key ||
            owner->create_revision != waiter->create_revision)
            return update_waiter(waiter, owner);
        if (owner->mod_revision == waiter->mod_revision) {
            grant(waiter);
        } else {
            adopt_key(waiter);
        }
    });
}

// Writes the key of a waiter that owns the lock again, because another call has written it since
// and could otherwise still delete it.
void LockService::adopt_key(const WaiterPtr& waiter) {
    waiter->is_confirming = true;
    waiter->may_delete_key = false;
    pb::Command command =
        make_conditional_txn(waiter->caller, waiter->key, waiter->create_revision);
    pb::PutRequest& put = *command.mutable_txn()->add_success()->mutable_request_put();
    put.set_key(waiter->key);
    put.set_ignore_value(true);
    put.set_ignore_lease(true);
    runner_.write(waiter->call, std::move(command),
                  [this, waiter](const Status& status, pb::CommandResult& result) {
                      if (!std::exchange(waiter->is_confirming, false)) return;
                      if (!status.is_ok()) return withdraw(waiter, status);
                      if (result.txn().succeeded()) return grant(waiter);
                      update_waiter(waiter, find_owner(waiter->prefix));
                  });
}

void LockService::grant(const WaiterPtr& waiter) {
    dequeue(waiter);
    if (waiter->call->method() == Method::lock) {
        pb::LockResponse response;
        response.set_key(waiter->key);
        return runner_.respond(*waiter->call, response);
    }
    pb::CampaignResponse response;
    pb::LeaderKey& leader = *response.mutable_leader();
    leader.set_name(waiter->prefix.substr(0, waiter->prefix.size() - 1));
    leader.set_key(waiter->key);
    leader.set_rev(waiter->create_revision);
    leader.set_lease(waiter->lease);
    runner_.respond(*waiter->call, response);
}

// Deletes a contender's key and then finishes the call, so that the deletion precedes a retry. If
// the deletion fails, the key remains until its lease ends.
void LockService::withdraw(const WaiterPtr& waiter, const Status& reason) {
    dequeue(waiter);
    if (!std::exchange(waiter->may_delete_key, false)) return waiter->call->finish(reason);
    pb::Command command =
        make_conditional_txn(waiter->caller, waiter->key, waiter->create_revision);
    pb::Compare& is_latest = *command.mutable_txn()->add_compare();
    is_latest.set_target(pb::Compare::MOD);
    is_latest.set_key(waiter->key);
    is_latest.set_mod_revision(waiter->mod_revision);
    command.mutable_txn()->add_success()->mutable_request_delete_range()->set_key(waiter->key);
    runner_.write(waiter->call, std::move(command),
                  [call = waiter->call, reason](const Status&, auto&) { call->finish(reason); });
}

void LockService::change_leader_key(const CallPtr& call, const pb::Caller& caller,
                                    const pb::ProclaimRequest& request) {
    if (!request.has_leader()) return call->finish(kMissingLeaderKey);
    const pb::LeaderKey& leader = request.leader();
    pb::Command command = make_conditional_txn(caller, leader.key(), leader.rev());
    pb::RequestOp& operation = *command.mutable_txn()->add_success();
    if (call->method() == Method::resign) {
        operation.mutable_request_delete_range()->set_key(leader.key());
    } else {
        pb::PutRequest& put = *operation.mutable_request_put();
        put.set_key(leader.key());
        put.set_value(request.value());
        put.set_lease(leader.lease());
    }
    write_and_respond(call, std::move(command));
}

void LockService::write_and_respond(const CallPtr& call, pb::Command command) {
    runner_.write(call, std::move(command),
                  [this, call](const Status& status, pb::CommandResult& result) {
                      if (!status.is_ok()) return call->finish(status);
                      if (call->method() == Method::proclaim && !result.txn().succeeded())
                          return call->finish(kNotElected);
                      pb::HeaderResponse response;
                      *response.mutable_header() =
                          result.has_txn() ? result.txn().header() : result.delete_range().header();
                      runner_.respond(*call, response);
                  });
}

// ---- Listeners, which are the clients of the method Observe

void LockService::read_leader(const CallPtr& call, const std::string& name) {
    const std::string prefix = name + "/";
    runner_.scan_linearizably(call, [this, prefix](const CallPtr& reader) {
        AccessControl& access = runner_.access();
        const std::string end = get_queue_end(prefix);
        if (!access.admit(*reader, access.check_range(*reader, {prefix, end}, Access::read)))
            return;
        const RecordPtr owner = find_owner(prefix);
        if (!owner) return reader->finish(kNobodyElected);
        reader->finish(send_leader(*reader, *owner) ? Status{} : kTimedOut);
    });
}

void LockService::observe_leader(const CallPtr& call, const std::string& name) {
    const auto waiter = std::make_shared<Waiter>();
    waiter->call = call;
    waiter->prefix = name + "/";
    runner_.scan_linearizably(call, [this, waiter](const CallPtr&) {
        admit(waiter, [this, waiter] { enqueue(waiter); });
    });
}

// Returns false if the disk has failed, after which the replica exits. The value is read on the
// loop, because it stays in the cache while clients ask for it.
bool LockService::send_leader(Call& call, const Record& leader) {
    pb::LeaderResponse response;
    leader.copy_to(*response.mutable_kv());
    try {
        response.mutable_kv()->set_value(*runner_.store().values().read_and_cache(leader));
    } catch (const Failure&) {
        return false;
    }
    runner_.send(call, response);
    return true;
}

// A listener that reads too slowly skips to the latest value.
void LockService::report_leader(Waiter& listener, const RecordPtr& leader) {
    const std::optional<Record>& last = listener.reported;
    if (last && last->key == leader->key && last->mod_revision >= leader->mod_revision) return;
    if (!listener.call->is_writable()) return;
    if (send_leader(*listener.call, *leader)) listener.reported = *leader;
}

// ---- Queues

void LockService::enqueue(const WaiterPtr& waiter) {
    // Other calls may have arrived since admit().
    if (!waiter->call->is_open() || waiter_count_ >= kMaxLockWaiters)
        return withdraw(waiter, kTooManyRequests);
    queues_[waiter->prefix].insert(waiter);
    ++waiter_count_;
    Call::Handlers handlers;
    handlers.on_cancel = [this, waiter] { withdraw(WaiterPtr(waiter), {Code::cancelled, {}}); };
    if (waiter->is_listener())
        handlers.on_writable = [this, waiter] {
            update_waiter(waiter, find_owner(waiter->prefix));
        };
    waiter->call->set_handlers(std::move(handlers));
    update_waiter(waiter, find_owner(waiter->prefix));
}

void LockService::dequeue(const WaiterPtr& waiter) {
    waiter->is_confirming = false;
    const auto queue = queues_.find(waiter->prefix);
    if (queue == queues_.end()) return;
    waiter_count_ -= queue->second.erase(waiter);
    if (queue->second.empty()) queues_.erase(queue);
}

std::vector<LockService::WaiterPtr> LockService::list_waiters() const {
    std::vector<WaiterPtr> waiters;
    for (const auto& [prefix, queue] : queues_) waiters.append_range(queue);
    return waiters;
}

RecordPtr LockService::find_owner(const std::string& prefix) const {
    RecordPtr owner;
    runner_.store().peek().keys.visit({prefix, get_queue_end(prefix)}, KeyView::kNewest,
                                      KeyView::Direction::ascending, [&](const RecordPtr& record) {
                                          if (!owner ||
                                              record->create_revision < owner->create_revision)
                                              owner = record;
                                          return true;
                                      });
    return owner;
}

void LockService::handle_changes() {
    const Replica::State& state = runner_.replica().state();
    const Store& store = runner_.store();
    if (std::exchange(seen_auth_, store.auth()) != store.auth()) recheck_access();
    std::set<std::string> changed_prefixes;
    if (!state.is_serving) {
        // The keys remain, so a client that retries on another node keeps its place.
        for (const WaiterPtr& waiter : list_waiters()) {
            dequeue(waiter);
            waiter->call->finish(kNoLeader);
        }
    } else if (state.generation != seen_generation_ || store.compact_revision() > seen_revision_) {
        for (const auto& [prefix, queue] : queues_) changed_prefixes.insert(prefix);
    } else if (!queues_.empty() && store.revision() > seen_revision_) {
        changed_prefixes = scan_events();
    }
    seen_generation_ = state.generation;
    seen_revision_ = store.revision();
    for (const std::string& prefix : changed_prefixes) update_queue(prefix);
}

// Returns the prefixes of the queues whose keys have changed. Reports each new value of a known
// leader on the way, because one batch may contain several.
std::set<std::string> LockService::scan_events() {
    std::set<std::string> prefixes;
    const Store& store = runner_.store();
    const auto end = store.events().end();
    for (auto event = store.find_event(seen_revision_ + 1); event != end; ++event) {
        const RecordPtr& record = event->record;
        const std::string_view key = record->key;
        for (size_t slash = key.find('/'); slash != key.npos; slash = key.find('/', slash + 1)) {
            const auto queue = queues_.find(key.substr(0, slash + 1));
            if (queue == queues_.end()) continue;
            prefixes.insert(queue->first);
            if (record->version < 2) continue;
            for (const WaiterPtr& waiter : queue->second) {
                const std::optional<Record>& last = waiter->reported;
                if (last && last->key == key && last->create_revision == record->create_revision)
                    report_leader(*waiter, record);
            }
        }
    }
    return prefixes;
}

void LockService::update_queue(const std::string& prefix) {
    const auto queue = queues_.find(prefix);
    if (queue == queues_.end()) return;
    const RecordPtr owner = find_owner(prefix);
    const std::vector<WaiterPtr> waiters(queue->second.begin(), queue->second.end());
    for (const WaiterPtr& waiter : waiters) update_waiter(waiter, owner);
}

void LockService::update_waiter(const WaiterPtr& waiter, const RecordPtr& owner) {
    if (waiter->is_listener()) {
        if (owner) report_leader(*waiter, owner);
        return;
    }
    if (waiter->is_confirming) return;
    const RecordPtr record = runner_.store().find(waiter->key);
    if (!record || record->create_revision != waiter->create_revision) {
        dequeue(waiter);
        const bool is_lock = waiter->call->method() == Method::lock;
        return waiter->call->finish(is_lock ? kSessionExpired : kNotElected);
    }
    if (owner && owner->key == waiter->key) return confirm_ownership(waiter);
    waiter->may_delete_key = true;
}

}  // namespace assent::etcd
