#include "machine/runtime/coordinator.h"

#include <algorithm>

#include "machine/runtime/handle_helpers.h"
#include "machine/runtime/protocol.h"

namespace assent::machine {

namespace {

using std::chrono::microseconds;
using std::chrono::milliseconds;

constexpr milliseconds kRequestRetryDelay{250};
// A cancelled write occupies the ledger, and the cause is unlikely to disappear soon.
constexpr milliseconds kCancelledRetryDelay{5'000};
// While a timer is set, the elapsed time is recorded in the ledger at least this often, because a
// master that has restarted does not know how much time passed before its start.
constexpr microseconds kMaxUnrecordedTime = std::chrono::seconds(30);
constexpr milliseconds kSwitchPollInterval{1'000};

}  // namespace

Coordinator::Coordinator(const assent_replica_options_t& options, assent_handle_t handle,
                         const StateMachine& machine, const Logger& logger)
    : handle_(handle), machine_(machine), logger_(logger), client_id_(generate_client_id()),
      member_timeout_ms_(options.member_timeout_ms),
      wants_fencing_number_(options.mastership != nullptr) {}

void Coordinator::set_role(bool is_master, uint64_t epoch) {
    const lib::Time now = lib::Clock::now();
    master_epoch_ = is_master ? epoch : 0;
    own_fencing_number_ = 0;
    if (is_master) lead_.not_before = timer_.not_before = now;
}

void Coordinator::observe_write(const pb::MachineWrite& write, uint64_t epoch) {
    last_write_time_ = lib::Clock::now();
    const bool has_won = has_contact_ && write.has_lead() && write.client() == client_id_ &&
                         write.lead().epoch() == master_epoch_ && epoch == master_epoch_;
    if (has_won) own_fencing_number_ = machine_.fencing_number();
}

uint64_t Coordinator::fencing_number() const {
    return own_fencing_number_ == machine_.fencing_number() ? own_fencing_number_ : 0;
}

lib::Time Coordinator::tick(lib::Time now) {
    next_tick_ = lib::kNever;
    if (!is_attached_) return next_tick_;
    if (!has_announced_ && is_ready(announcement_, now)) {
        pb::MachineWrite write;
        *write.mutable_program() = machine_.versions().newest_class().describe();
        machine_.interfaces().describe_older_classes(write);
        submit_write(announcement_, std::move(write));
    }
    if (has_announced_ && is_ready(join_, now)) submit_join();
    if (has_announced_) submit_next_operation(now);
    if (master_epoch_) run_master_duties(now);
    return next_tick_;
}

void Coordinator::start_leaving() {
    set_role(false, 0);
    const bool was_attached = std::exchange(is_attached_, false);
    join_.is_outstanding = was_attached && assent_leave(handle_, 0) == CS_OK;
}

// ---- Requests

bool Coordinator::is_ready(const RequestSlot& slot, lib::Time now) {
    if (slot.is_outstanding) return false;
    if (now < slot.not_before) next_tick_ = std::min(next_tick_, slot.not_before);
    return now >= slot.not_before;
}

void Coordinator::submit_write(RequestSlot& slot, pb::MachineWrite write) {
    write.set_format(kFormat);
    write.set_client(client_id_);
    const std::string bytes = write.SerializeAsString();
    mark_submitted(slot, assent_write(handle_, bytes.data(), bytes.size(), 0, on_reply, &slot));
}

void Coordinator::submit_join() {
    assent_join_options_t options{};
    options.size = sizeof options;
    options.flags = ASSENT_JOIN_APPLICATION | ASSENT_JOIN_KEEPALIVE;
    options.id = client_id_;
    options.member_timeout_ms = member_timeout_ms_;
    mark_submitted(join_, assent_join(handle_, &options, on_member_event, this));
}

void Coordinator::submit_next_operation(lib::Time now) {
    const bool needs_retry = sent_operation_.control_case() != pb::MachineWrite::CONTROL_NOT_SET;
    if ((!needs_retry && operations_.empty()) || !is_ready(operation_, now)) return;
    if (!needs_retry) sent_operation_ = operations_.extract(operations_.begin()).mapped();
    submit_write(operation_, sent_operation_);
}

void Coordinator::mark_submitted(RequestSlot& slot, cs_error_t error) {
    if (error == CS_ERR_TRY_AGAIN) {
        slot.not_before = lib::Clock::now() + kRequestRetryDelay;
        next_tick_ = std::min(next_tick_, slot.not_before);
        return;
    }
    require_ok(error);
    slot.is_outstanding = true;
}

void Coordinator::on_reply(assent_handle_t, const assent_reply_t* reply, void* user) {
    RequestSlot& slot = *static_cast<RequestSlot*>(user);
    slot.is_outstanding = false;
    Coordinator& self = *slot.owner;
    if (&slot == &self.announcement_) {
        const bool must_repeat = std::exchange(self.must_repeat_announcement_, false);
        self.has_announced_ = reply->outcome == ASSENT_CONFIRMED && !must_repeat;
    }
    if (&slot == &self.operation_ && reply->outcome == ASSENT_CONFIRMED)
        self.sent_operation_.Clear();
    if (reply->error != CS_OK) self.handle_failure(slot, reply->error, reply->cause, reply->reason);
}

// A daemon that hangs cannot report the loss of mastership, so its silence ends the task too.
void Coordinator::on_member_event(assent_handle_t, const assent_member_event_t* event, void* user) {
    Coordinator& self = *static_cast<Coordinator*>(user);
    self.has_contact_ =
        event->kind == ASSENT_EVENT_JOINED || event->kind == ASSENT_EVENT_RECONNECTED;
    if (!self.has_contact_) self.own_fencing_number_ = 0;
    if (event->kind != ASSENT_EVENT_ENDED) return;
    self.join_.is_outstanding = false;
    // The announcement may have been lost together with the membership.
    if (event->cause == ASSENT_CAUSE_MEMBERSHIP_ENDED) self.has_announced_ = false;
    if (event->error != CS_OK && event->cause != ASSENT_CAUSE_MEMBERSHIP_ENDED)
        self.handle_failure(self.join_, event->error, event->cause, event->reason);
}

void Coordinator::handle_failure(RequestSlot& slot, cs_error_t error, assent_cause_t cause,
                                 const char* reason) {
    // A missing master or majority is temporary, and the daemon already reports it.
    const bool is_temporary = error == CS_ERR_TIMEOUT || error == CS_ERR_NOT_EXIST ||
                              cause == ASSENT_CAUSE_RESTORE_IN_PROGRESS;
    slot.not_before =
        lib::Clock::now() + (is_temporary ? kRequestRetryDelay : kCancelledRetryDelay);
    if (is_temporary || std::exchange(logged_failure_, reason) == reason) return;
    logger_.write(LOG_WARNING,
                  "a request of the replica failed, so timers and member events may be delayed: {}",
                  reason);
}

// ---- The master's duties

void Coordinator::run_master_duties(lib::Time now) {
    schedule_timer_write(now);
    schedule_upgrade_write(now);
    if (!wants_fencing_number_ || !has_contact_ || fencing_number() || !is_ready(lead_, now))
        return;
    pb::MachineWrite write;
    write.mutable_lead()->set_epoch(master_epoch_);
    lead_.not_before = now + kRequestRetryDelay;
    submit_write(lead_, std::move(write));
}

void Coordinator::schedule_timer_write(lib::Time now) {
    const Timer* timer = machine_.first_timer();
    if (!timer || machine_.is_paused()) return;
    const uint64_t remaining_us =
        std::min<uint64_t>(timer->due_us - machine_.timer_clock_us(), kMaxUnrecordedTime.count());
    const lib::Time due = last_write_time_ + microseconds(remaining_us);
    if (now < due) {
        next_tick_ = std::min(next_tick_, due);
    } else if (is_ready(timer_, now)) {
        submit_write(timer_, {});
    }
}

// The writes during an attempt let the replicas notice that a vote is overdue.
void Coordinator::schedule_upgrade_write(lib::Time now) {
    const SwitchAttempt& attempt = machine_.switch_attempt();
    const bool can_resume = machine_.is_paused() && !attempt.pauses_commands();
    if (!can_resume && !attempt.is_active()) return;
    if (!can_resume && now < upgrade_write_time_) {
        next_tick_ = std::min(next_tick_, upgrade_write_time_);
    } else if (is_ready(timer_, now)) {
        upgrade_write_time_ = now + kSwitchPollInterval;
        pb::MachineWrite write;
        if (can_resume) write.set_resume(true);
        submit_write(timer_, std::move(write));
    }
}

}  // namespace assent::machine
