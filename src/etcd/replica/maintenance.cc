#include "etcd/replica/maintenance.h"

#include "common/base/log.h"
#include "etcd/replica/entries.h"

namespace assent::etcd {

namespace {

constexpr int64_t kMaintenanceTimeoutUs = 2'000'000;
constexpr int64_t kSettingsCheckIntervalUs = 1'000'000;
constexpr int64_t kMinStampDelayUs = 50'000;
constexpr int64_t kMaxStampDelayUs = 2'000'000;
constexpr size_t kMaxExpiriesInFlight = 256;
constexpr int64_t kSamplesPerRetention = 20;

}  // namespace

void Maintenance::run_due_tasks(StateMachine& machine, int64_t now_us) {
    const bool is_master = replica_.state().is_master;
    const bool is_lease_stamp_due = machine.is_lease_stamp_due();
    if (is_lease_stamp_due) next_stamp_us_ = 0;
    if (is_master && (is_lease_stamp_due || machine.needs_stamp()))
        propose_stamp(now_us);
    else
        next_stamp_us_ = stamp_delay_us_ = 0;
    if (is_master) expire_leases(machine);
    log_alarm_change(machine.store());

    // A new master checks immediately, so that its quota applies to the first writes of clients.
    const bool can_change_settings = is_master && !machine.is_awaiting_bump();
    if (!std::exchange(could_change_settings_, can_change_settings) && can_change_settings)
        next_settings_check_us_ = 0;
    if (now_us < next_settings_check_us_) return;
    next_settings_check_us_ = now_us + kSettingsCheckIntervalUs;
    if (can_change_settings && machine.store().metadata().quota_bytes() != options_.quota_bytes) {
        pb::Command command;
        command.set_set_quota_bytes(options_.quota_bytes);
        propose_setting(std::move(command));
    }
    limit_history(machine, now_us);
}

void Maintenance::raise_revision(int64_t minimum) {
    pb::Command command;
    command.mutable_bump_revision()->set_minimum(minimum);
    propose_setting(std::move(command));
}

void Maintenance::log_alarm_change(const Store& store) {
    const bool has_alarm = store.metadata().no_space_member() != 0;
    if (std::exchange(had_alarm_, has_alarm) == has_alarm) return;
    if (has_alarm) {
        ASSENT_ERROR(
            "the NOSPACE alarm is active, so puts and new leases fail. The store uses {} of {} "
            "bytes. To recover, see STORAGE in assent-etcd(8)",
            store.size_bytes(), store.metadata().quota_bytes());
    } else {
        ASSENT_NOTICE("the NOSPACE alarm has been cleared");
    }
}

void Maintenance::expire_leases(StateMachine& machine) {
    const size_t limit = kMaxExpiriesInFlight - expiries_in_flight_;
    for (pb::ExpireLease& expiry : machine.take_expiries(limit)) {
        const int64_t id = expiry.id();
        pb::Command command;
        *command.mutable_expire() = std::move(expiry);
        ++expiries_in_flight_;
        replica_.write(std::move(command), kMaintenanceTimeoutUs,
                       [this, id](const Status& status, pb::CommandResult&) {
                           --expiries_in_flight_;
                           if (status.is_ok())
                               ASSENT_INFO("lease {} expired: it was not renewed in time", id);
                       });
    }
}

// The stamp tells all replicas the time and the lowest version of the voters.
void Maintenance::propose_stamp(int64_t now_us) {
    if (is_stamp_in_flight_ || now_us < next_stamp_us_) return;
    stamp_delay_us_ = std::clamp(stamp_delay_us_ * 2, kMinStampDelayUs, kMaxStampDelayUs);
    next_stamp_us_ = now_us + stamp_delay_us_;
    is_stamp_in_flight_ = true;
    stamped_handle_.write(encode_no_op_entry(), kMaintenanceTimeoutUs,
                          [this](const assent_reply_t&) { is_stamp_in_flight_ = false; });
}

void Maintenance::limit_history(StateMachine& machine, int64_t now_us) {
    const int64_t retention_s = options_.history_retention_s;
    if (!retention_s) return;
    const int64_t retention_us = retention_s * 1'000'000;
    if (sampled_generation_ != replica_.state().generation) samples_.clear();
    sampled_generation_ = replica_.state().generation;
    if (samples_.empty() || now_us - samples_.back().time_us >= retention_us / kSamplesPerRetention)
        samples_.push_back({now_us, machine.store().revision()});

    const int64_t cutoff_us = now_us - retention_us;
    while (samples_.size() > 1 && samples_[1].time_us <= cutoff_us) samples_.pop_front();
    const Sample& oldest = samples_.front();
    if (oldest.time_us > cutoff_us ||
        oldest.revision <= std::max<int64_t>(machine.store().compact_revision(), 1))
        return;
    if (!replica_.state().is_master) return;
    pb::Command command;
    command.mutable_compact()->set_revision(oldest.revision);
    propose_setting(std::move(command));
}

// A failure needs no handling, because the next check proposes the command again.
void Maintenance::propose_setting(pb::Command command) {
    if (std::exchange(is_setting_in_flight_, true)) return;
    command.mutable_caller()->set_is_server(true);
    replica_.write(std::move(command), kMaintenanceTimeoutUs,
                   [this](const Status&, pb::CommandResult&) { is_setting_in_flight_ = false; });
}

}  // namespace assent::etcd
