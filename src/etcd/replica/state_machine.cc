#include "etcd/replica/state_machine.h"

#include <algorithm>

#include "common/base/clock.h"
#include "common/base/failure.h"
#include "common/base/log.h"
#include "etcd/replica/entries.h"
#include "etcd/store/revisions.h"

namespace assent::etcd {

namespace {

// Returns the lease that a successful command has granted, renewed or ended, or 0.
int64_t get_affected_lease(const pb::Command& command, const pb::CommandResult& result) {
    if (command.has_grant()) return result.lease().id();
    if (command.has_keep_alive()) return command.keep_alive().id();
    if (command.has_revoke()) return command.revoke().id();
    return command.expire().id();
}

}  // namespace

StateMachine::StateMachine(StoreImage image, const Position& position, uint32_t program_version,
                           uint64_t max_work_units)
    : store_(std::move(image)), position_(position), program_version_(program_version),
      max_work_units_(max_work_units), stamped_at_us_(raw_now_us()) {}

// An earlier master may have renewed a short lease until it lost its quorum, which was before now.
void StateMachine::begin_mastership(uint64_t epoch, bool is_epoch_inherited) {
    master_epoch_ = epoch;
    is_grace_unstamped_ = true;
    expiring_leases_.clear();
    const int64_t now_us = read_lease_clock_();
    for (const auto& [id, state] : store_.leases()) {
        lease_deadlines_.set(id,
                             now_us + get_ttl_us(state.lease) / (is_short(state.lease) ? 1 : 2));
        if (is_epoch_inherited) expiring_leases_.insert(id);
    }
}

std::vector<pb::ExpireLease> StateMachine::take_expiries(size_t limit) {
    const int64_t now_us = read_lease_clock_();
    std::vector<pb::ExpireLease> expiries;
    for (const int64_t id : lease_deadlines_.take_expired(now_us, limit)) {
        const pb::Lease& lease = store_.leases().at(id).lease;
        if (const int64_t remaining_us = is_short(lease) ? 0 : measure_remaining_us(lease)) {
            lease_deadlines_.set(id, now_us + remaining_us);
            continue;
        }
        expiring_leases_.insert(id);
        pb::ExpireLease& expiry = expiries.emplace_back();
        expiry.set_id(id);
        expiry.set_renewal_index(lease.renewal_index());
        expiry.set_epoch(master_epoch_);
    }
    return expiries;
}

void StateMachine::note_prepared_entry(uint64_t index, const pb::Entry& entry) {
    std::erase_if(revocation_indexes_,
                  [this](const auto& item) { return item.second <= position_.applied; });
    for (const pb::Command& command : entry.commands()) {
        if (!command.has_revoke()) continue;
        uint64_t& highest_index = revocation_indexes_[command.revoke().id()];
        highest_index = std::max(highest_index, index);
    }
}

pb::LeaseAnswer StateMachine::answer_lease_query(const pb::LeaseQuery& query, bool may_renew) {
    pb::LeaseAnswer answer;
    answer.set_revision(store_.revision());
    const int64_t now_us = read_lease_clock_();
    for (const pb::LeaseQuery::Item& item : query.items()) {
        pb::LeaseAnswer::Item& result = *answer.add_items();
        const auto found = store_.leases().find(item.id());
        if (found == store_.leases().end()) {
            // A renewal may arrive before the grant has been applied here.
            result.set_needs_write(item.renews());
            result.set_ttl_s(item.renews() ? 0 : -1);
            continue;
        }
        const pb::Lease& lease = found->second.lease;
        if (!item.renews()) {
            result.set_ttl_s(measure_remaining_us(lease) / 1'000'000);
        } else if (may_renew && can_renew_in_memory(lease, item.caller())) {
            lease_deadlines_.set(lease.id(), now_us + get_ttl_us(lease));
            result.set_ttl_s(lease.ttl_s());
        } else {
            result.set_needs_write(true);
        }
    }
    return answer;
}

// A lease from another history can only expire. It has the renewal index 0 after the first entry of
// the new history.
bool StateMachine::can_renew_in_memory(const pb::Lease& lease, const pb::Caller& caller) const {
    if (!is_short(lease) || expiring_leases_.contains(lease.id())) return false;
    const auto revocation = revocation_indexes_.find(lease.id());
    if (revocation != revocation_indexes_.end() && revocation->second > position_.applied)
        return false;
    if (!lease.renewal_index() || !has_revision_of(history_)) return false;
    pb::Command command;
    *command.mutable_caller() = caller;
    command.mutable_keep_alive()->set_id(lease.id());
    return store_.check_permission(command).is_ok();
}

// For a long lease, the result is too high by the delay with which the last stamp was applied.
int64_t StateMachine::measure_remaining_us(const pb::Lease& lease) const {
    if (!is_short(lease)) return store_.measure_remaining_us(lease, raw_now_us() - stamped_at_us_);
    return std::max<int64_t>(lease_deadlines_.get(lease.id()) - read_lease_clock_(), 0);
}

bool StateMachine::is_lease_stamp_due() const {
    return store_.longest_ttl_us() > kMaxShortTtlUs &&
           (is_grace_unstamped_ || raw_now_us() - stamped_at_us_ >= kStampIntervalUs);
}

void StateMachine::set_cluster(const assent_cluster_id_t& cluster) {
    position_.cluster_high = cluster.high;
    position_.cluster_low = cluster.low;
}

bool StateMachine::is_new() const {
    return !store_.metadata().cluster_high() && !store_.metadata().cluster_low();
}

bool StateMachine::has_revision_of(const assent_cluster_id_t& history) const {
    const pb::StoreMetadata& metadata = store_.metadata();
    return metadata.cluster_high() == history.high && metadata.cluster_low() == history.low;
}

// An imported store must first receive its cluster.
bool StateMachine::is_awaiting_bump() const {
    return (!is_new() || is_freshly_imported()) && !has_revision_of(history_);
}

bool StateMachine::needs_stamp() const {
    return is_new() || is_awaiting_bump() || store_.metadata().version() < program_version_;
}

void StateMachine::enable_version(const assent_entry_t& entry) {
    if (entry.version > program_version_) {
        throw Failure(
            fmt::format("cannot apply the write at index {}: it enables store version {}, "
                        "but this program supports only version {}. Upgrade assent-etcd "
                        "on this node",
                        entry.index, entry.version, program_version_),
            kExitConfig);
    }
    store_.set_version(entry.version);
    ASSENT_INFO("enabled store version {}, because all voters support it", entry.version);
}

void StateMachine::apply_stamp(const assent_entry_t& entry) {
    if (entry.version > store_.metadata().version()) enable_version(entry);
    position_.applied = entry.index;
    if (entry.time_us != 0) {
        store_.advance_lease_time(entry.epoch, entry.elapsed_us);
        stamped_at_us_ = raw_now_us();
        is_grace_unstamped_ = false;
    }
    if (is_new()) store_.set_cluster(entry.history.high, entry.history.low);
    if (!has_revision_of(entry.history)) start_history(entry);
    if (is_plausible_time(entry.time_us)) store_.set_time(entry.time_us);
}

// The revision is raised at the first write of a new history that has a plausible time. That write
// is the same on all nodes, regardless of when a node attached or from which snapshot it started.
void StateMachine::start_history(const assent_entry_t& entry) {
    if (entry.time_us == 0) return;
    const bool is_clock_behind = entry.time_us < store_.metadata().time_us();
    pb::Command command;
    command.mutable_caller()->set_is_server(true);
    command.mutable_bump_revision()->set_follows_clock(true);
    const Status status = store_.apply(command, {entry.index, entry.time_us}, nullptr);
    if (!status.is_ok()) {
        if (!std::exchange(has_reported_clock_, true))
            ASSENT_ERROR("the store of the new history is not being served: {}", status.message);
        return;
    }
    has_reported_clock_ = false;
    store_.set_cluster(entry.history.high, entry.history.low);
    ASSENT_NOTICE("the group has started a new history, so the revision was raised to {}",
                  store_.revision());
    if (is_clock_behind) {
        ASSENT_WARNING(
            "the master's clock is behind the time of the stored data, so clients may have seen "
            "higher revisions. See REVISIONS in assent-etcd(8)");
    }
}

std::string StateMachine::apply_forwarded_entry(const assent_entry_t& entry,
                                                const pb::Entry& parsed) {
    apply_stamp(entry);
    const pb::Command& command = parsed.commands(0);
    pb::CommandResult result;
    WorkMeter work(max_work_units_);
    const Status status =
        apply_command(entry, 1, command, {entry.index, entry.time_us, kMaxForwardedResultBytes},
                      work, &result);
    if (status.is_ok()) update_lease_deadline(get_affected_lease(command, result), entry.index);
    return encode_forwarded_result(status, std::move(result));
}

void StateMachine::apply_entry(const assent_entry_t& entry, const pb::Entry& parsed,
                               const ResultFn& on_result) {
    apply_stamp(entry);
    pb::CommandResult result;
    MissingValues missing;
    const EntryContext context{entry.index, entry.time_us, kMaxResultBytes, &missing};
    uint32_t step = 0;
    uint64_t entry_units = 0;
    for (const pb::Command& command : parsed.commands()) {
        const bool needs_result = on_result || command.has_grant();
        result.Clear();
        missing.targets.clear();
        ++step;
        // Each command has the full limit, so that it never fails because of another client.
        WorkMeter work(max_work_units_);
        Status status = kPostponed;
        if (entry_units < max_work_units_ / 2)
            status = apply_command(entry, step, command, context, work,
                                   needs_result ? &result : nullptr);
        entry_units += work.units();
        if (status.is_ok()) update_lease_deadline(get_affected_lease(command, result), entry.index);
        if (on_result) on_result(command.serial(), status, result, missing);
    }
}

Status StateMachine::apply_command(const assent_entry_t& entry, uint32_t step,
                                   const pb::Command& command, const EntryContext& context,
                                   WorkMeter& work, pb::CommandResult* result) {
    if (std::count(entry.skipped_steps, entry.skipped_steps + entry.skipped_step_count, step)) {
        ASSENT_WARNING("skipping command {} of the write at index {} at the operator's request",
                       step, entry.index);
        return {Code::aborted, "assent-etcd: an operator has skipped this request"};
    }
    if (!has_revision_of(entry.history)) {
        return {Code::unavailable,
                "assent-etcd: not done: the store has been restored, and its revision has not been "
                "raised yet"};
    }
    if (command.has_expire() && command.expire().epoch() != entry.epoch)
        return {Code::failed_precondition, "assent-etcd: the master has changed meanwhile"};
    if (on_step_) on_step_(entry.index, step);
    return store_.apply(command, context, work, result);
}

void StateMachine::update_lease_deadline(int64_t id, uint64_t index) {
    if (!id) return;
    const auto found = store_.leases().find(id);
    if (found == store_.leases().end())
        lease_deadlines_.remove(id);
    else if (found->second.lease.renewal_index() == index)
        lease_deadlines_.set(id, read_lease_clock_() + get_ttl_us(found->second.lease));
    else
        return;
    expiring_leases_.erase(id);
}

}  // namespace assent::etcd
