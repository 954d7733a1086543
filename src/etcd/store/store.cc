#include "etcd/store/store.h"

#include <algorithm>

#include "etcd/store/executor.h"
#include "etcd/store/permissions.h"
#include "etcd/store/revisions.h"
#include "etcd/store/store_data.h"
#include "etcd/store/validation.h"

namespace assent::etcd {
namespace {

constexpr int64_t kMinLeaseTtlSeconds = 2;
// The most by which one entry advances the lease time. It is part of the replicated format.
constexpr int64_t kMaxStampGapUs = kStampIntervalUs + 500'000;
// The member for which the NOSPACE alarm is reported if no request has named one.
constexpr uint64_t kUnknownAlarmMember = 1;
// The limits for the commands whose last fragment has not arrived.
constexpr size_t kMaxFragmentBytes = 128 << 20;
constexpr int kMaxFragmentedCommands = 256;
constexpr uint64_t kFragmentLifetimeUs = 120'000'000;

StoreImage make_empty_image() {
    StoreImage image;
    image.metadata.set_revision(1);
    image.metadata.set_version(kInitialStoreVersion);
    return image;
}

// Rolls back any uncommitted changes when a command finishes.
class RollbackScope {
  public:
    explicit RollbackScope(StoreData& data) : data_(data) {}
    RollbackScope(const RollbackScope&) = delete;
    RollbackScope& operator=(const RollbackScope&) = delete;
    ~RollbackScope() { data_.roll_back(); }

  private:
    StoreData& data_;
};

}  // namespace

int64_t get_ttl_us(const pb::Lease& lease) {
    constexpr int64_t kMaxSeconds = 1'000'000'000'000;
    return std::clamp<int64_t>(lease.ttl_s(), 0, kMaxSeconds) * 1'000'000;
}

// Applies commands to the data.
class Store::State {
  public:
    explicit State(StoreImage image) : data(std::move(image)) {}

    Status apply(const pb::Command& command, const EntryContext& context, WorkMeter& work,
                 pb::CommandResult* result) {
        if (Status status = validate_contents(command); !status.is_ok()) return status;
        if (Status status = check(command.caller(), work).check_command(command); !status.is_ok())
            return status;
        switch (command.kind_case()) {
            case pb::Command::kFragment:
                return add_fragment(command.fragment(), context, work, result);
            case pb::Command::kPut:
            case pb::Command::kDeleteRange:
            case pb::Command::kTxn: return change_keys(command, context, work, result);
            case pb::Command::kGrant: return grant_lease(command.grant(), context.index, result);
            case pb::Command::kKeepAlive:
                return renew_lease(command.keep_alive().id(), context.index, result);
            case pb::Command::kAlarm: change_alarm(command.alarm(), result); return {};
            default:
                Status status = apply_other(command, context, work);
                if (result) result->mutable_other()->mutable_header()->set_revision(revision());
                return status;
        }
    }

    PermissionCheck check(const pb::Caller& caller, WorkMeter& work) const {
        return {*data.auth(), data.leases(), caller, work};
    }

    // Discards the fragments of proposers that have failed.
    void expire_fragments() {
        auto& fragments = *data.metadata().mutable_fragments();
        size_t bytes = 0;
        for (const pb::Fragment& fragment : fragments) bytes += fragment.data().size();
        while (!fragments.empty() &&
               (bytes > kMaxFragmentBytes || fragments.size() > kMaxFragmentedCommands ||
                fragments[0].time_us() + kFragmentLifetimeUs < data.metadata().time_us())) {
            bytes -= fragments[0].data().size();
            fragments.erase(fragments.begin());
        }
    }

    int64_t lease_time_us() const { return data.metadata().lease_time().now_us(); }

    StoreData data;
    std::function<void(int64_t)> on_compaction;

  private:
    int64_t revision() const { return data.metadata().revision(); }
    bool has_alarm() const { return data.metadata().no_space_member() != 0; }

    // Applies a command whose result is only a header.
    Status apply_other(const pb::Command& command, const EntryContext& context, WorkMeter& work) {
        switch (command.kind_case()) {
            case pb::Command::kCompact: return compact(command.compact().revision());
            case pb::Command::kRevoke: return revoke_lease(command.revoke().id(), work);
            case pb::Command::kExpire: return expire_lease(command.expire(), work);
            case pb::Command::kAuth: return change_auth(command.auth(), work);
            case pb::Command::kAnnounce: set_member(command.announce()); return {};
            case pb::Command::kSetQuotaBytes:
                data.metadata().set_quota_bytes(command.set_quota_bytes() != 0
                                                    ? command.set_quota_bytes()
                                                    : kDefaultQuotaBytes);
                return {};
            default: return bump_revision(command.bump_revision(), context.time_us);
        }
    }

    // Skips at least one revision, so that a watcher of the next revision finds it compacted.
    void jump_to_revision(int64_t minimum) {
        data.jump_to_revision(std::max(revision() + 2, minimum));
    }

    Status bump_revision(const pb::BumpRevision& request, uint64_t time_us) {
        if (!request.follows_clock()) {
            if (request.minimum() > revision()) jump_to_revision(request.minimum());
            return {};
        }
        if (!is_plausible_time(time_us)) {
            return {Code::failed_precondition,
                    "assent-etcd: cannot raise the revision, because the master's clock is not "
                    "between the years 2024 and 2081. Correct that clock"};
        }
        jump_to_revision(
            std::max(request.minimum(),
                     choose_first_revision(revision(), data.metadata().time_us(), time_us)));
        return {};
    }

    Status change_auth(const pb::AuthChange& change, WorkMeter& work) {
        constexpr uint64_t kAuthBytesPerUnit = 4;
        work.record(data.auth()->size_bytes() / kAuthBytesPerUnit);
        pb::AuthState next;
        Status status = data.auth()->make_next_state(change, next);
        if (status.is_ok()) data.set_auth(std::move(next));
        return status;
    }

    void set_member(const pb::Member& member) {
        auto& members = *data.metadata().mutable_members();
        const auto old = std::ranges::find(members, member.id(), &pb::Member::id);
        if (old != members.end()) members.erase(old);
        if (member.clienturls_size() > 0) *members.Add() = member;
        std::sort(members.pointer_begin(), members.pointer_end(),
                  [](const pb::Member* a, const pb::Member* b) { return a->id() < b->id(); });
    }

    // Runs the command when its last fragment arrives.
    Status add_fragment(const pb::Fragment& fragment, const EntryContext& context, WorkMeter& work,
                        pb::CommandResult* result) {
        auto& fragments = *data.metadata().mutable_fragments();
        const auto earlier = std::ranges::find(fragments, fragment.id(), &pb::Fragment::id);
        std::string bytes;
        if (earlier != fragments.end()) {
            bytes = std::move(*earlier->mutable_data());
            fragments.erase(earlier);
        }
        if (bytes.size() != fragment.offset())
            return {Code::unavailable, "assent-etcd: a part of the request was lost; retry it"};
        bytes += fragment.data();
        if (!fragment.is_last()) {
            pb::Fragment& stored = *fragments.Add();
            stored.set_id(fragment.id());
            stored.set_data(std::move(bytes));
            stored.set_time_us(data.metadata().time_us());
            expire_fragments();
            return {};
        }
        pb::Command command;
        if (!command.ParseFromString(bytes) || (!command.has_put() && !command.has_txn() &&
                                                !command.has_delete_range() && !command.has_auth()))
            return kTooLarge;
        return apply(command, context, work, result);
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
        const RollbackScope scope(data);
        Executor executor(data, work, context.missing, context.max_result_bytes);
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
        if (on_compaction) on_compaction(target);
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

    Status grant_lease(const pb::LeaseGrantRequest& request, uint64_t index,
                       pb::CommandResult* result) {
        if (has_alarm()) return kNoSpace;
        // The proposer picks the ID if the client has not, so 0 is never available.
        if (data.leases().find(request.id()) || request.id() == 0) {
            return {Code::failed_precondition, "etcdserver: lease already exists"};
        }
        if (Status status = check_quota(data.size_bytes() + kLeaseBytes); !status.is_ok()) {
            return status;
        }
        pb::Lease lease;
        lease.set_id(request.id());
        lease.set_ttl_s(std::max(request.ttl(), kMinLeaseTtlSeconds));
        lease.set_deadline_us(lease_time_us() + get_ttl_us(lease));
        lease.set_renewal_index(index);
        report_lease(lease.id(), lease.ttl_s(), result);
        data.leases().put(std::move(lease));
        return {};
    }

    Status renew_lease(int64_t id, uint64_t index, pb::CommandResult* result) {
        const LeaseState* state = data.leases().find(id);
        if (!state || !state->lease.renewal_index()) {
            report_lease(id, 0, result);
            return {};
        }
        pb::Lease lease = state->lease;
        lease.set_deadline_us(lease_time_us() + get_ttl_us(lease));
        lease.set_renewal_index(index);
        report_lease(id, lease.ttl_s(), result);
        data.leases().put(std::move(lease));
        return {};
    }

    Status revoke_lease(int64_t id, WorkMeter& work) {
        if (!data.leases().find(id)) return kLeaseNotFound;
        // A lease must be able to end, so the limit was checked when its keys were attached.
        work.record(data.leases().find(id)->measure_revocation());
        // Each deletion detaches its key from the lease.
        const std::set<std::string>& keys = data.leases().find(id)->keys;
        while (!keys.empty()) data.stage_deletion(*keys.begin());
        data.commit();
        data.leases().remove(id);
        return {};
    }

    Status expire_lease(const pb::ExpireLease& request, WorkMeter& work) {
        if (!data.leases().find(request.id())) return kLeaseNotFound;
        if (data.leases().find(request.id())->lease.renewal_index() != request.renewal_index()) {
            return {Code::failed_precondition, "assent-etcd: the lease was renewed meanwhile"};
        }
        return revoke_lease(request.id(), work);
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
    Status status = state_->apply(command, context, work, result);
    if (result && !status.is_ok()) result->Clear();
    if (context.missing && !status.is_ok()) context.missing->targets.clear();
    return status;
}

void Store::set_version(uint32_t version) { state_->data.metadata().set_version(version); }

void Store::set_cluster(uint64_t high, uint64_t low) {
    // After a restore or a forced recovery, a lease may have ended in the lost history. The renewal
    // index 0 marks a lease that can only expire. Its holder may also rely on a renewal in the lost
    // history, so the lease lasts for a whole TTL.
    const uint64_t previous = metadata().cluster_high();
    for (const auto& [id, state] : leases()) {
        pb::Lease lease = state.lease;
        if (previous && previous != high) lease.set_renewal_index(0);
        lease.set_deadline_us(state_->lease_time_us() + get_ttl_us(lease));
        state_->data.leases().put(std::move(lease));
    }
    state_->data.metadata().set_cluster_high(high);
    state_->data.metadata().set_cluster_low(low);
}

void Store::set_time(uint64_t time_us) {
    state_->data.metadata().set_time_us(time_us);
    state_->expire_fragments();
}

void Store::advance_lease_time(uint64_t epoch, uint64_t elapsed_us) {
    pb::LeaseTime& time = *state_->data.metadata().mutable_lease_time();
    const bool is_new_epoch = epoch != time.epoch();
    const uint64_t gap_us =
        elapsed_us - (is_new_epoch ? 0 : std::min(elapsed_us, time.elapsed_us()));
    time.set_now_us(time.now_us() + int64_t(std::min<uint64_t>(gap_us, kMaxStampGapUs)));
    time.set_epoch(epoch);
    time.set_elapsed_us(elapsed_us);
    if (!is_new_epoch) return;
    for (const auto& [id, state] : leases()) {
        const int64_t grace_end_us = time.now_us() + get_ttl_us(state.lease) / 2;
        if (is_short(state.lease) || state.lease.deadline_us() >= grace_end_us) continue;
        pb::Lease lease = state.lease;
        lease.set_deadline_us(grace_end_us);
        state_->data.leases().put(std::move(lease));
    }
}

int64_t Store::measure_remaining_us(const pb::Lease& lease, int64_t since_stamp_us) const {
    const int64_t now_us = state_->lease_time_us() + std::min(since_stamp_us, kMaxStampGapUs);
    return std::clamp(lease.deadline_us(), now_us, now_us + get_ttl_us(lease)) - now_us;
}

int64_t Store::longest_ttl_us() const { return state_->data.leases().longest_ttl_us(); }

bool Store::collect_garbage(size_t max_records) {
    return state_->data.collect_garbage(max_records);
}

const pb::StoreMetadata& Store::metadata() const { return state_->data.metadata(); }

uint64_t Store::size_bytes() const { return state_->data.size_bytes(); }

size_t Store::key_count() const { return state_->data.keys().live_count(); }

uint64_t Store::digest() const { return state_->data.digest(); }

RecordPtr Store::find(std::string_view key) const { return state_->data.keys().find(key); }

StoreView Store::peek() const { return state_->data.peek(); }

StoreView Store::make_view() const {
    StoreView view = peek();
    view.keys = state_->data.keys().freeze();
    return view;
}

const Values& Store::values() const { return *state_->data.values(); }

const std::shared_ptr<const AuthTable>& Store::auth() const { return state_->data.auth(); }

Status Store::check_permission(const pb::Command& command) const {
    WorkMeter work;
    return state_->check(command.caller(), work).check_command(command);
}

Status Store::check_lease_readable(const pb::Caller& caller, int64_t lease) const {
    WorkMeter work;
    return state_->check(caller, work).check_lease(lease, Access::read);
}

const std::map<int64_t, LeaseState>& Store::leases() const {
    return state_->data.leases().leases();
}

const std::deque<Event>& Store::events() const { return state_->data.log().events(); }

std::deque<Event>::const_iterator Store::find_event(int64_t revision) const {
    return events().begin() + static_cast<ptrdiff_t>(state_->data.log().find(revision));
}

FrozenStore Store::freeze() const {
    FrozenStore frozen{make_view(), auth(), {}};
    frozen.outline.metadata = metadata();
    for (const auto& [id, state] : leases()) frozen.outline.leases.push_back(state.lease);
    frozen.outline.next_id = values().next_id();
    frozen.outline.read_value = [values = frozen.view.values](const Record& record) {
        return *values->read(record);
    };
    return frozen;
}

StoreImage FrozenStore::make_image() const {
    // Sorting copies of the IDs avoids a cache miss in each comparison.
    std::vector<std::pair<uint64_t, const RecordPtr*>> order;
    view.keys.visit_versions([&](const KeyView::Version& version) {
        if (version.from >= view.compact_revision || version.until > view.compact_revision)
            order.emplace_back(version.record->id, &version.record);
    });
    std::sort(order.begin(), order.end());
    StoreImage image = outline;
    image.auth = auth->state();
    image.records.reserve(order.size());
    for (const auto& [id, record] : order) image.records.push_back(*record);
    return image;
}

void Store::set_progress_listener(std::function<void(size_t)> listener) {
    state_->data.set_progress_listener(std::move(listener));
}

void Store::set_compaction_listener(std::function<void(int64_t)> listener) {
    state_->on_compaction = std::move(listener);
}

bool Store::has_removable_records() const { return state_->data.has_removable_records(); }

StoreChanges Store::take_changes() { return state_->data.take_changes(); }

}  // namespace assent::etcd
