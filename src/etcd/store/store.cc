#include "etcd/store/store.h"

#include <algorithm>
#include <unordered_map>

#include "etcd/store/store_data.h"
#include "etcd/store/executor.h"
#include "etcd/store/query.h"
#include "etcd/store/validation.h"

namespace assent::etcd {
namespace {

constexpr int64_t kMinLeaseTtlSeconds = 2;
// The member for which the NOSPACE alarm is reported if no request has named one.
constexpr uint64_t kUnknownAlarmMember = 1;

StoreImage make_empty_image() {
    StoreImage image;
    image.metadata.set_revision(1);
    image.metadata.set_version(kInitialStoreVersion);
    return image;
}

// Rolls back any uncommitted changes when a command finishes.
class RollbackGuard {
  public:
    explicit RollbackGuard(StoreData& data) : data_(data) {}
    RollbackGuard(const RollbackGuard&) = delete;
    RollbackGuard& operator=(const RollbackGuard&) = delete;
    ~RollbackGuard() { data_.roll_back(); }

  private:
    StoreData& data_;
};

}  // namespace

// Applies valid commands to the data.
class Store::State {
  public:
    explicit State(StoreImage image) : data(std::move(image)) {}

    Status apply(const pb::Command& command, const EntryContext& context, WorkMeter& work,
                 pb::CommandResult* result) {
        switch (command.kind_case()) {
            case pb::Command::kPut:
            case pb::Command::kDeleteRange:
            case pb::Command::kTxn: return change_keys(command, context, work, result);
            case pb::Command::kGrant:
                return grant_lease(command.grant(), command.caller(), context.index, result);
            case pb::Command::kKeepAlive:
                return renew_lease(command.keep_alive().id(), command.caller(), context.index,
                                   result);
            case pb::Command::kAlarm: change_alarm(command.alarm(), result); return {};
            default:
                Status status = apply_other(command, context, work);
                if (result) result->mutable_other()->mutable_header()->set_revision(revision());
                return status;
        }
    }

    StoreData data;

  private:
    int64_t revision() const { return data.metadata().revision(); }
    bool has_alarm() const { return data.metadata().no_space_member() != 0; }

    // Applies a command whose result is only a header.
    Status apply_other(const pb::Command& command, const EntryContext& context, WorkMeter& work) {
        switch (command.kind_case()) {
            case pb::Command::kCompact: return compact(command.compact().revision());
            case pb::Command::kRevoke:
                return revoke_lease(command.revoke().id(), command.caller(), work);
            case pb::Command::kExpire:
                return expire_lease(command.expire(), command.caller(), work);
            case pb::Command::kSetQuotaBytes:
                data.metadata().set_quota_bytes(command.set_quota_bytes() != 0
                                                    ? command.set_quota_bytes()
                                                    : kDefaultQuotaBytes);
                return {};
            case pb::Command::kBumpRevision:
                data.jump_to_revision(std::max(
                    {revision() + 1, command.bump_revision().minimum(),
                     static_cast<int64_t>(std::min<uint64_t>(context.time_us, kMaxRevision))}));
                return {};
            default: return import_keys(command.import_keys(), command.caller());
        }
    }

    // Fails if the alarm is active, and activates it if `size_bytes` exceeds the quota.
    Status check_quota(uint64_t size_bytes) {
        if (!has_alarm() && size_bytes > data.metadata().quota_bytes()) {
            data.metadata().set_no_space_member(kUnknownAlarmMember);
        }
        return has_alarm() ? kNoSpace : Status{};
    }

    Status change_keys(const pb::Command& command, const EntryContext& context, WorkMeter& work,
                       pb::CommandResult* result) {
        if (has_alarm() && (command.has_put() || contains_put(command.txn()))) return kNoSpace;
        const RollbackGuard guard(data);
        Executor executor(data, work, command.caller(), context.max_result_bytes);
        Status status;
        if (command.has_put()) {
            status = executor.run(command.put(), result ? result->mutable_put() : nullptr);
        } else if (command.has_txn()) {
            status = executor.run(command.txn(), result ? result->mutable_txn() : nullptr);
        } else {
            status = executor.run(command.delete_range(),
                                  result ? result->mutable_delete_range() : nullptr);
        }
        if (status.is_ok() && executor.has_put()) status = check_quota(data.size_bytes());
        if (status.is_ok()) data.commit();
        return status;
    }

    Status compact(int64_t target) {
        if (target <= data.metadata().compact_revision()) return kCompacted;
        if (target > revision()) return kFutureRevision;
        data.compact(target);
        return {};
    }

    void report_lease(int64_t id, int64_t ttl_s, pb::CommandResult* result) const {
        if (!result) return;
        pb::LeaseResponse& response = *result->mutable_lease();
        response.mutable_header()->set_revision(revision());
        response.set_id(id);
        response.set_ttl(ttl_s);
    }

    Status grant_lease(const pb::LeaseGrantRequest& request, const pb::Caller& caller,
                       uint64_t index, pb::CommandResult* result) {
        if (has_alarm()) return kNoSpace;
        Status access = data.leases().check_access(request.id(), caller);
        if (access.code == Code::permission_denied) return access;
        // The proposer picks the ID if the client has not, so 0 is never available.
        if (access.is_ok() || request.id() == 0) {
            return {Code::failed_precondition, "etcdserver: lease already exists"};
        }
        if (Status status = check_quota(data.size_bytes() + kLeaseBytes); !status.is_ok()) {
            return status;
        }
        pb::Lease lease;
        lease.set_id(request.id());
        lease.set_ttl_s(std::max(request.ttl(), kMinLeaseTtlSeconds));
        lease.set_renewed(index);
        *lease.mutable_holder() = caller;
        report_lease(lease.id(), lease.ttl_s(), result);
        data.leases().put(std::move(lease));
        return {};
    }

    Status renew_lease(int64_t id, const pb::Caller& caller, uint64_t index,
                       pb::CommandResult* result) {
        const LeaseState* state = data.leases().find(id);
        if (!state) {
            report_lease(id, 0, result);
            return {};
        }
        if (Status status = data.leases().check_access(id, caller); !status.is_ok()) {
            return status;
        }
        pb::Lease lease = state->lease;
        lease.set_renewed(index);
        if (lease.holder().node() != caller.node() || lease.holder().uid() != caller.uid()) {
            lease.mutable_holder()->set_node(0);
        }
        report_lease(id, lease.ttl_s(), result);
        data.leases().put(std::move(lease));
        return {};
    }

    Status revoke_lease(int64_t id, const pb::Caller& caller, WorkMeter& work) {
        if (Status status = data.leases().check_access(id, caller); !status.is_ok()) {
            return status;
        }
        // A lease must be able to end, so the limit was checked when its keys were attached.
        work.record(data.leases().find(id)->measure_revocation());
        // Each deletion detaches its key from the lease.
        const std::set<std::string>& keys = data.leases().find(id)->keys;
        while (!keys.empty()) data.stage_deletion(*keys.begin());
        data.commit();
        data.leases().remove(id);
        return {};
    }

    Status expire_lease(const pb::ExpireLease& request, const pb::Caller& caller, WorkMeter& work) {
        if (Status status = data.leases().check_access(request.id(), caller); !status.is_ok()) {
            return status;
        }
        if (data.leases().find(request.id())->lease.renewed() != request.renewed()) {
            return {Code::failed_precondition, "assent-etcd: the lease was renewed meanwhile"};
        }
        return revoke_lease(request.id(), caller, work);
    }

    // There is one alarm for the whole store, so any member ID deactivates it.
    void change_alarm(const pb::AlarmRequest& request, pb::CommandResult* result) {
        pb::StoreMetadata& metadata = data.metadata();
        const bool is_activation = request.action() == pb::AlarmRequest::ACTIVATE;
        // Except in an activation, the type NONE selects all alarms.
        const bool is_selected =
            request.alarm() == pb::NOSPACE || (request.alarm() == pb::NONE && !is_activation);
        if (is_selected && is_activation && !has_alarm()) {
            metadata.set_no_space_member(request.memberid() != 0 ? request.memberid()
                                                                 : kUnknownAlarmMember);
        }
        if (result) {
            pb::AlarmResponse& response = *result->mutable_alarm();
            response.mutable_header()->set_revision(revision());
            if (is_selected && has_alarm()) {
                pb::AlarmMember& alarm = *response.add_alarms();
                alarm.set_memberid(metadata.no_space_member());
                alarm.set_alarm(pb::NOSPACE);
            }
        }
        if (is_selected && request.action() == pb::AlarmRequest::DEACTIVATE) {
            metadata.set_no_space_member(0);
        }
    }

    Status import_keys(const pb::ImportKeys& request, const pb::Caller& caller) {
        int64_t last_revision = revision();
        // If a key occurs more than once, its last occurrence counts.
        std::unordered_map<std::string_view, const pb::KeyValue*> imported;
        for (const pb::KeyValue& kv : request.kvs()) {
            if (kv.lease() != 0) {
                Status status = data.leases().check_access(kv.lease(), caller);
                if (!status.is_ok()) return status;
            }
            last_revision = std::max(last_revision, kv.mod_revision());
            imported[kv.key()] = &kv;
        }
        // The import compacts the whole history.
        uint64_t size_bytes = data.size_bytes() - data.log().size_bytes();
        for (const auto& [key, kv] : imported) {
            size_bytes += kRecordOverheadBytes + key.size() + kv->value().size();
            if (const RecordPtr old = data.keys().find(key)) size_bytes -= measure_record(*old);
        }
        if (Status status = check_quota(size_bytes); !status.is_ok()) return status;

        data.jump_to_revision(last_revision + 1);
        for (const pb::KeyValue& kv : request.kvs()) {
            data.import_record({kv.key(), kv.value(), kv.create_revision(), kv.mod_revision(),
                                kv.version(), kv.lease()});
        }
        return {};
    }
};

Store::Store() : Store(make_empty_image()) {}

Store::Store(StoreImage image) : state_(std::make_unique<State>(std::move(image))) {}

Store::~Store() = default;

Status Store::apply(const pb::Command& command, const EntryContext& context,
                    pb::CommandResult* result) {
    WorkMeter work;
    return apply(command, context, work, result);
}

Status Store::apply(const pb::Command& command, const EntryContext& context, WorkMeter& work,
                    pb::CommandResult* result) {
    if (result) result->Clear();
    Status status = validate_contents(command);
    if (status.is_ok()) status = state_->apply(command, context, work, result);
    if (result && !status.is_ok()) result->Clear();
    return status;
}

void Store::set_version(uint32_t version) { state_->data.metadata().set_version(version); }

void Store::set_cluster(uint64_t high, uint64_t low) {
    state_->data.metadata().set_cluster_high(high);
    state_->data.metadata().set_cluster_low(low);
}

bool Store::collect_garbage(size_t max_records) {
    return state_->data.collect_garbage(max_records);
}

const pb::StoreMetadata& Store::metadata() const { return state_->data.metadata(); }

uint64_t Store::size_bytes() const { return state_->data.size_bytes(); }

size_t Store::key_count() const { return state_->data.keys().live_count(); }

uint64_t Store::digest() const { return state_->data.digest(); }

RecordPtr Store::find(std::string_view key) const { return state_->data.keys().find(key); }

Status Store::read_range(const pb::RangeRequest& request, RangeResult& result) const {
    if (Status status = validate_range(request); !status.is_ok()) return status;
    // A single range visits each key at most once, runs on one node, and is never replayed.
    WorkMeter unlimited(UINT64_MAX);
    return query_range(state_->data, request, unlimited, result);
}

Status Store::read_txn(const pb::TxnRequest& request, pb::TxnResponse& response) const {
    response.Clear();
    if (Status status = validate_txn(request); !status.is_ok()) return status;
    if (!is_read_only(request)) {
        return {Code::internal, "assent-etcd: a transaction that writes cannot run as a read"};
    }
    WorkMeter work;
    Status status = Executor(state_->data, work).run(request, &response);
    if (!status.is_ok()) response.Clear();
    return status;
}

const std::map<int64_t, LeaseState>& Store::leases() const {
    return state_->data.leases().leases();
}

const std::deque<Event>& Store::events() const { return state_->data.log().events(); }

std::deque<Event>::const_iterator Store::find_event(int64_t revision) const {
    return events().begin() + static_cast<ptrdiff_t>(state_->data.log().find(revision));
}

StoreImage Store::make_image() const { return state_->data.make_image(); }

StoreChanges Store::take_changes() { return state_->data.take_changes(); }

}  // namespace assent::etcd
