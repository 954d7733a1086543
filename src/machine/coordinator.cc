#include "machine/coordinator.h"

#include <algorithm>

#include "machine/handle_helpers.h"
#include "machine/protocol.h"

namespace assent::machine {

namespace {

using std::chrono::microseconds;
using std::chrono::milliseconds;

// The master's keepalives also drive the search for silent members, so they are more frequent.
constexpr milliseconds kMasterKeepaliveInterval{250};
constexpr milliseconds kRequestRetryDelay{250};
// A cancelled write occupies the ledger, and the cause is unlikely to disappear soon.
constexpr milliseconds kCancelledRetryDelay{5'000};
// While a timer is set, the elapsed time is recorded in the ledger at least this often, because a
// master that has restarted does not know how much time passed before its start.
constexpr microseconds kMaxUnrecordedTime = std::chrono::seconds(30);
// A replica's join can reach the master before the report of that replica's version does.
constexpr milliseconds kUpgradeWriteDelay{250};

}  // namespace

Coordinator::Coordinator(const assent_replica_options_t& options, assent_handle_t handle,
                         const StateMachine& machine, const Logger& logger)
    : handle_(handle), machine_(machine), logger_(logger), client_id_(generate_client_id()),
      member_timeout_(options.member_timeout_ms ? options.member_timeout_ms
                                                : kDefaultMemberTimeoutMs),
      wants_fencing_number_(options.mastership != nullptr) {}

// A new master knows nothing about earlier keepalives, so every member gets its full timeout.
void Coordinator::set_role(bool is_master, uint64_t epoch) {
    master_epoch_ = is_master ? epoch : 0;
    own_fencing_number_ = 0;
    last_heard_.clear();
    last_contact_ = lib::Clock::now();
    upgrade_write_time_ = last_contact_ + kUpgradeWriteDelay;
    if (is_master) keepalive_.not_before = lead_.not_before = timer_.not_before = last_contact_;
}

void Coordinator::observe_write(const pb::MachineWrite& write, uint64_t epoch) {
    last_write_time_ = lib::Clock::now();
    // A member that was removed and has joined again must get its full timeout.
    if (write.has_join()) last_heard_.erase(write.client());
    if (write.has_join() || write.has_leave()) report_longest_timeout();
    if (write.has_program()) upgrade_write_time_ = last_write_time_ + kUpgradeWriteDelay;
    const bool has_won = write.has_lead() && write.client() == client_id_ &&
                         write.lead().epoch() == master_epoch_ && epoch == master_epoch_;
    if (has_won) own_fencing_number_ = machine_.fencing_number();
}

void Coordinator::handle_state_replaced() {
    report_longest_timeout();
    is_member_ = false;
}

void Coordinator::report_longest_timeout() {
    auto timeout_ms = uint32_t(member_timeout_.count());
    for (const auto& [client, member] : machine_.members())
        timeout_ms = std::max(timeout_ms, member.timeout_ms());
    require_ok(assent_longest_lease_set(handle_, timeout_ms));
}

uint64_t Coordinator::fencing_number() const {
    return own_fencing_number_ == machine_.fencing_number() ? own_fencing_number_ : 0;
}

lib::Time Coordinator::tick(lib::Time now) {
    next_tick_ = lib::kNever;
    if (!is_attached_) return next_tick_;
    if (!is_member_ && is_ready(join_, now)) {
        pb::MachineWrite write;
        write.mutable_join()->set_replica(true);
        write.mutable_join()->set_timeout_ms(uint32_t(member_timeout_.count()));
        *write.mutable_program() = machine_.versions().describe_program();
        submit_write(join_, std::move(write));
    }
    if (is_ready(keepalive_, now)) submit_keepalive(now);
    if (master_epoch_) run_master_duties(now);
    return next_tick_;
}

void Coordinator::start_leaving() {
    set_role(false, 0);
    if (!std::exchange(is_attached_, false)) return;
    pb::MachineWrite write;
    write.mutable_leave();
    submit_write(leave_, std::move(write));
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

void Coordinator::submit_keepalive(lib::Time now) {
    pb::MachineQuery query;
    query.set_format(kFormat);
    query.set_client(client_id_);
    query.set_keepalive(true);
    const std::string bytes = query.SerializeAsString();
    const milliseconds interval = member_timeout_ / 4;
    keepalive_.not_before =
        now + (master_epoch_ ? std::min(interval, kMasterKeepaliveInterval) : interval);
    // The short timeout replaces a keepalive that is stuck on its way to a failed master.
    const auto timeout_ms = uint32_t(interval.count());
    mark_submitted(keepalive_, assent_read(handle_, ASSENT_READ_MASTER, 0, bytes.data(),
                                           bytes.size(), timeout_ms, on_reply, &keepalive_));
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
    if (reply->error != CS_OK) {
        slot.owner->handle_failure(slot, *reply);
    } else if (slot.on_success) {
        (slot.owner->*slot.on_success)(*reply);
    }
}

void Coordinator::handle_failure(RequestSlot& slot, const assent_reply_t& reply) {
    // A missing master or majority is temporary, and the daemon already reports it.
    const bool is_temporary = reply.error == CS_ERR_TIMEOUT || reply.error == CS_ERR_NOT_EXIST ||
                              reply.cause == ASSENT_CAUSE_RESTORE_IN_PROGRESS;
    if (&slot != &keepalive_) {
        slot.not_before =
            lib::Clock::now() + (is_temporary ? kRequestRetryDelay : kCancelledRetryDelay);
    }
    if (is_temporary || std::exchange(logged_failure_, reply.reason) == reply.reason) return;
    logger_.write(LOG_WARNING,
                  "a request of the replica failed, so timers and member events may be delayed: {}",
                  reply.reason);
}

void Coordinator::handle_join_reply(const assent_reply_t&) { is_member_ = true; }

void Coordinator::handle_keepalive_reply(const assent_reply_t& reply) {
    pb::MachineReply response;
    if (!response.ParseFromArray(reply.data, int(reply.length))) return;
    // A keepalive may predate the join. The second join that follows has no effect.
    if (!response.is_member()) is_member_ = false;
    last_contact_ = lib::Clock::now();
    // The members' keepalives that were queued during a pause of this process have been handled.
    is_member_check_due_ = true;
}

// ---- The master's duties

void Coordinator::run_master_duties(lib::Time now) {
    if (std::exchange(is_member_check_due_, false)) remove_silent_members();
    schedule_timer_write(now);
    schedule_upgrade_write(now);
    if (!wants_fencing_number_) return;
    // A daemon that hangs cannot report the loss of mastership, so its silence ends the task too.
    const lib::Time contact_deadline = last_contact_ + member_timeout_;
    if (now >= contact_deadline) {
        own_fencing_number_ = 0;
        return;
    }
    next_tick_ = std::min(next_tick_, contact_deadline);
    if (fencing_number() || !is_ready(lead_, now)) return;
    pb::MachineWrite write;
    write.mutable_lead()->set_epoch(master_epoch_);
    lead_.not_before = now + kRequestRetryDelay;
    submit_write(lead_, std::move(write));
}

void Coordinator::schedule_timer_write(lib::Time now) {
    const Timer* timer = machine_.first_timer();
    if (!timer) return;
    const uint64_t remaining_us =
        std::min<uint64_t>(timer->due_us - machine_.timer_clock_us(), kMaxUnrecordedTime.count());
    const lib::Time due = last_write_time_ + microseconds(remaining_us);
    if (now < due) {
        next_tick_ = std::min(next_tick_, due);
    } else if (is_ready(timer_, now)) {
        submit_write(timer_, {});
    }
}

// Any write switches the version, so this one matters only in an idle group.
void Coordinator::schedule_upgrade_write(lib::Time now) {
    if (!machine_.versions().is_upgrade_pending()) return;
    if (now < upgrade_write_time_) {
        next_tick_ = std::min(next_tick_, upgrade_write_time_);
    } else if (is_ready(timer_, now)) {
        upgrade_write_time_ = lib::kNever;
        submit_write(timer_, {});
    }
}

microseconds Coordinator::read_lease_clock() const {
    uint64_t time_us = 0;
    require_ok(assent_lease_clock_get(handle_, &time_us));
    return microseconds(time_us);
}

bool Coordinator::handle_keepalive(uint64_t client, uint64_t cluster) {
    if (!machine_.is_current_member(client, cluster)) return false;
    last_heard_[client] = read_lease_clock();
    return true;
}

void Coordinator::remove_silent_members() {
    const microseconds now = read_lease_clock();
    const StateMachine::Members& members = machine_.members();
    std::erase_if(last_heard_, [&](const auto& item) { return !members.contains(item.first); });
    for (const auto& [client, member] : members) {
        auto& last_heard = last_heard_.try_emplace(client, now).first->second;
        if (now - last_heard <= milliseconds(member.timeout_ms())) continue;
        pb::MachineWrite write;
        write.set_format(kFormat);
        write.set_client(client);
        write.mutable_leave()->set_epoch(master_epoch_);
        write.mutable_leave()->set_join_index(member.join_index());
        const std::string bytes = write.SerializeAsString();
        // The reply is ignored, because a later pass retries the removal if it fails.
        if (assent_write(handle_, bytes.data(), bytes.size(), 0, nullptr, nullptr) != CS_OK) return;
        last_heard += kMasterKeepaliveInterval;
    }
}

}  // namespace assent::machine
