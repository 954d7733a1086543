#include "client/cpg/participation.h"

#include <assent/runtime.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <utility>

#include "client/cpg/daemon_queries.h"
#include "common/base/scoped_signal_block.h"
#include "common/codec/cpg_name.h"

namespace assent::cpg {

namespace {

using Audience = CpgError::Audience;

constexpr std::chrono::seconds kDrainTimeout{5};
constexpr std::chrono::seconds kJoinTimeout{5};
// How long a call waits for a view that may follow more messages than the daemon sends before the
// program dispatches.
constexpr std::chrono::milliseconds kViewTimeout{200};

// The sum of Participation::unsent_count_ in this process.
std::atomic<size_t> total_unsent_count = 0;

CpgError explain_failed_join(const std::string& group, const assent_member_event_t& event) {
    if (event.cause == ASSENT_CAUSE_UNKNOWN_GROUP) {
        return {CS_ERR_NOT_EXIST,
                fmt::format("cannot join group '{0}', because it does not exist. Create it with "
                            "'assentctl group add {0} application=subscribers'",
                            group),
                Audience::administrator};
    }
    return {event.error, fmt::format("cannot join group '{}': {}", group, event.reason),
            Audience::administrator};
}

// Makes every further cpg_dispatch() fail, as libcpg does once it has lost its connection.
void queue_permanent_error(DeliveryQueue& queue, const CpgError& error) {
    queue.push({[&queue, error] {
        queue_permanent_error(queue, error);
        throw error;
    }});
}

// Processes in different containers can have the same ID.
std::string name_this_process() {
    struct stat pid_namespace {};
    ::stat("/proc/self/ns/pid", &pid_namespace);
    return fmt::format("(process {} in {:x})", ::getpid(), pid_namespace.st_ino);
}

// A copy of a reply that owns its data.
struct OwnedReply {
    explicit OwnedReply(const assent_reply_t& source)
        : view(source), receipts(source.receipts, source.receipts + source.receipt_count) {
        view.reason = texts.emplace_back(source.reason).c_str();
        view.data = copy_bytes(source.data, source.length);
        view.receipts = receipts.data();
        for (assent_receipt_t& receipt : receipts) {
            receipt.name = texts.emplace_back(receipt.name).c_str();
            receipt.result = copy_bytes(receipt.result, receipt.result_length);
        }
    }
    const void* copy_bytes(const void* data, size_t length) {
        return length ? texts.emplace_back(static_cast<const char*>(data), length).data() : nullptr;
    }

    assent_reply_t view;
    std::vector<assent_receipt_t> receipts;
    std::list<std::string> texts;
};

}  // namespace

std::string to_group_name(const cpg_name& name) {
    if (!name.length) throw CpgError(CS_ERR_INVALID_PARAM, "the name of the group is empty");
    return wire::map_cpg_name(std::string(view_name(name)));
}

bool wait_for_unsent_messages() {
    const auto deadline = std::chrono::steady_clock::now() + kDrainTimeout;
    while (total_unsent_count > 0 && std::chrono::steady_clock::now() < deadline)
        std::this_thread::sleep_for(std::chrono::milliseconds(1));
    return total_unsent_count == 0;
}

void forget_unsent_messages() { total_unsent_count = 0; }

// ---- Calls from the program

Participation::Participation(const Settings& settings, const Receiver& receiver,
                             DeliveryQueue& queue, const Carryover& carryover)
    : settings_(settings), cpg_handle_(receiver.handle), cpg_name_(receiver.group),
      group_(to_group_name(receiver.group)), queue_(queue),
      translator_(receiver, queue, carryover.received),
      has_unreported_loss_(carryover.has_unreported_loss) {
    cs_error_t error = assent_initialize(&handle_, settings_.address.c_str(), group_.c_str());
    if (error == CS_OK) error = join_group();
    if (error != CS_OK) {
        fail({error, assent_error_detail(), Audience::administrator});
        return;
    }
    const ScopedSignalBlock blocked_signals;
    thread_ = std::thread(&Participation::run, this, handle_);
}

// A delay is only logged. Programs such as pmxcfs would repeat a failed join in a loop, and would
// do nothing else for as long as their node is in a minority.
void Participation::wait_until_joined() {
    Lock lock(mutex_);
    if (!changed_.wait_for(lock, kJoinTimeout, [this] { return stage_ != Stage::joining; })) {
        stage_ = Stage::rejoining;
        throw CpgError(CS_OK,
                       fmt::format("the join of group '{0}' is delayed, and continues in the "
                                   "background. See 'assentctl -g {0} status'",
                                   group_),
                       Audience::administrator);
    }
    if (join_error_) throw CpgError(*join_error_);
    changed_.wait_for(lock, settings_.subscriber.empty() ? kJoinTimeout : kViewTimeout,
                      [this] { return !translator_.members().empty(); });
}

cs_error_t Participation::send(std::string_view message, const AckedCall* acked) {
    const Lock lock(mutex_);
    if (stage_ == Stage::failed) throw CpgError(*join_error_);
    if (stage_ == Stage::leaving || stage_ == Stage::ended)
        throw CpgError(CS_ERR_NOT_EXIST, "the handle has left its group");
    if (std::exchange(has_unreported_loss_, false)) {
        throw CpgError(
            CS_ERR_FAILED_OPERATION,
            fmt::format("the last messages to group '{}' may be lost, because the "
                        "process was cut off or removed. This message was not sent either. "
                        "Send again those that are still needed",
                        group_),
            Audience::administrator);
    }
    if (stage_ != Stage::member || is_cut_off_)
        throw CpgError(CS_ERR_TRY_AGAIN, "the process is cut off, or is still joining the group");
    if (message.size() > max_write_bytes_) {
        throw CpgError(CS_ERR_TOO_BIG,
                       fmt::format("the message has {} bytes, but the group accepts at most {}. "
                                   "See max_write_bytes in assent.conf(5)",
                                   message.size(), max_write_bytes_),
                       Audience::administrator);
    }
    const cs_error_t error =
        acked ? assent_write_acked(handle_, message.data(), message.size(), acked->acks,
                                   acked->timeout_ms, on_acked,
                                   &pending_acks_.emplace_back(PendingAck{this, *acked}))
              : assent_write(handle_, message.data(), message.size(), 0, on_sent, this);
    if (error == CS_OK) {
        ++unsent_count_, ++total_unsent_count, ++undelivered_count_;
        return CS_OK;
    }
    if (acked) pending_acks_.pop_back();
    if (error == CS_ERR_TRY_AGAIN) return error;
    throw CpgError(error, assent_error_detail());
}

void Participation::start_leaving() {
    const Lock lock(mutex_);
    if (stage_ != Stage::member || is_cut_off_ || assent_leave(handle_, 0) != CS_OK)
        return finish_leaving();
    stage_ = Stage::leaving;
}

bool Participation::drain() {
    Lock lock(mutex_);
    return changed_.wait_for(lock, kDrainTimeout, [this] { return !unsent_count_; }) ||
           !undelivered_count_;
}

Participation::Carryover Participation::stop() {
    Lock lock(mutex_);
    if (stage_ == Stage::leaving) {
        changed_.wait_for(lock, kViewTimeout, [this] { return translator_.has_left(); });
        translator_.report_leave();
    }
    close_handle(Stage::ended);
    const Carryover carryover{translator_.received(), has_unreported_loss_};
    std::thread thread = std::move(thread_);
    lock.unlock();
    if (thread.joinable()) thread.join();
    return carryover;
}

bool Participation::is_joined() {
    const Lock lock(mutex_);
    return stage_ != Stage::leaving && stage_ != Stage::ended;
}

std::vector<cpg_address> Participation::list_members() {
    const Lock lock(mutex_);
    return translator_.members();
}

uint32_t Participation::max_message_bytes() {
    const Lock lock(mutex_);
    return uint32_t(max_write_bytes_);
}

// ---- The libassent handle

// A name makes a new membership replace an earlier one of this process at once.
cs_error_t Participation::join_group() {
    const bool keeps_position = !settings_.subscriber.empty();
    const std::string name = keeps_position ? settings_.subscriber : name_this_process();
    assent_join_options_t options{};
    options.size = sizeof options;
    options.flags = ASSENT_JOIN_SUBSCRIBE | ASSENT_JOIN_OWN_FORMAT |
                    (keeps_position ? 0 : ASSENT_JOIN_START_NOW) |
                    (translator_.is_cut_off() ? ASSENT_JOIN_RETURNING : 0);
    options.name = name.c_str();
    return assent_ring_join(handle_, &options, cpg_name_.value, cpg_name_.length, on_event, on_ring,
                            this);
}

void Participation::close_handle(Stage last_stage) {
    stage_ = last_stage;
    if (!handle_) return;
    queue_.acknowledgements().send();
    queue_.acknowledgements().set_member(0, 0);
    has_unreported_loss_ |= unsent_count_ && undelivered_count_;
    (void)assent_finalize(std::exchange(handle_, 0));
    assent_reply_t reply{};
    reply.size = sizeof reply;
    reply.outcome = ASSENT_UNKNOWN;
    reply.error = CS_ERR_TIMEOUT;
    reply.exit_code = 112;
    reply.cause = ASSENT_CAUSE_MEMBERSHIP_ENDED;
    reply.reason = "the sender's membership has ended, so the message may or may not be delivered";
    // The entries stay, because a callback that has already started may still refer to one.
    for (PendingAck& pending : pending_acks_) {
        if (pending.call.done) queue_reply(pending.call, reply);
        pending.call.done = nullptr;
    }
    total_unsent_count -= std::exchange(unsent_count_, 0);
    changed_.notify_all();
}

void Participation::finish_leaving() {
    translator_.report_leave();
    close_handle(Stage::ended);
}

void Participation::fail(const CpgError& error) {
    join_error_ = error;
    if (stage_ == Stage::joining) return close_handle(Stage::ended);
    close_handle(Stage::failed);
    join_error_->error = CS_ERR_LIBRARY;
    queue_permanent_error(queue_, *join_error_);
}

// The dispatch returns when the handle is closed, or after an error.
void Participation::run(assent_handle_t handle) {
    const cs_error_t error = assent_dispatch(handle, CS_DISPATCH_BLOCKING);
    const Lock lock(mutex_);
    if (handle_) fail({error, assent_error_detail(), Audience::administrator});
}

// ---- Callbacks from libassent, which run in the background thread

void Participation::on_event(assent_handle_t handle, const assent_member_event_t* event,
                             void* user) {
    Participation& self = *static_cast<Participation*>(user);
    const Lock lock(self.mutex_);
    if (handle == self.handle_) self.handle_event(*event);
}

void Participation::on_ring(assent_handle_t handle, const assent_ring_t* ring, void* user) {
    Participation& self = *static_cast<Participation*>(user);
    const Lock lock(self.mutex_);
    if (handle != self.handle_) return;
    self.is_cut_off_ = ring->is_cut_off;
    self.translator_.add_ring(*ring);
    if (self.is_cut_off_ && self.stage_ == Stage::leaving) self.finish_leaving();
}

void Participation::handle_event(const assent_member_event_t& event) {
    if (event.kind == ASSENT_EVENT_JOINED) {
        translator_.start(event.process);
        queue_.acknowledgements().set_member(handle_, member_id_ = event.process.id);
        max_write_bytes_ = event.max_write_bytes;
        is_cut_off_ = false;
        stage_ = Stage::member;
    } else if (event.kind == ASSENT_EVENT_ENDED) {
        handle_end(event);
    } else {
        translator_.add(event);
        if (event.process.id == member_id_ && undelivered_count_) --undelivered_count_;
    }
    if (event.kind != ASSENT_EVENT_MESSAGE) changed_.notify_all();
}

void Participation::handle_end(const assent_member_event_t& event) {
    queue_.acknowledgements().set_member(0, 0);
    has_unreported_loss_ |= std::exchange(undelivered_count_, 0) > 0;
    // The waits for acknowledgements outlast a departure, and stop() then closes the handle.
    if (stage_ == Stage::leaving) {
        if (pending_acks_.empty()) return finish_leaving();
        return translator_.report_leave();
    }
    if (event.cause != ASSENT_CAUSE_MEMBERSHIP_ENDED)
        return fail(explain_failed_join(group_, event));
    translator_.report_removal();
    stage_ = Stage::rejoining;
    if (const cs_error_t error = join_group(); error != CS_OK)
        fail({error, assent_error_detail(), Audience::administrator});
}

// The next send reports the messages that the end of a membership has discarded. Any other failure
// is an error of the dispatch, because later messages are already queued.
void Participation::on_sent(assent_handle_t handle, const assent_reply_t* reply, void* user) {
    Participation& self = *static_cast<Participation*>(user);
    const Lock lock(self.mutex_);
    if (handle != self.handle_) return;
    self.finish_message(*reply);
    if (reply->outcome == ASSENT_CONFIRMED || reply->cause == ASSENT_CAUSE_MEMBERSHIP_ENDED) return;
    const CpgError error(CS_ERR_FAILED_OPERATION,
                         fmt::format("a message to group '{}' has failed: {}", self.group_,
                                     reply->reason),
                         Audience::administrator);
    self.queue_.push({[error] { throw CpgError(error); }});
}

void Participation::on_acked(assent_handle_t handle, const assent_reply_t* reply, void* user) {
    const PendingAck* finished = static_cast<PendingAck*>(user);
    Participation& self = *finished->owner;
    const Lock lock(self.mutex_);
    if (handle != self.handle_) return;
    self.finish_message(*reply);
    self.queue_reply(finished->call, *reply);
    self.pending_acks_.erase(
        std::ranges::find_if(self.pending_acks_, [finished](const PendingAck& pending) {
            return &pending == finished;
        }));
}

// A program that is behind receives its cut and its removal only after its backlog, but must learn
// of a discarded message at once.
void Participation::finish_message(const assent_reply_t& reply) {
    has_unreported_loss_ |=
        reply.cause == ASSENT_CAUSE_MEMBERSHIP_ENDED && !is_cut_off_ && !translator_.is_cut_off();
    --total_unsent_count;
    if (--unsent_count_ == 0) changed_.notify_all();
}

void Participation::queue_reply(const AckedCall& call, const assent_reply_t& reply) {
    queue_.push({[call, handle = cpg_handle_, copy = std::make_shared<OwnedReply>(reply)] {
        call.done(handle, &copy->view, call.user);
    }});
}

}  // namespace assent::cpg
