#include "client/cpg/participation.h"

#include <assent/runtime.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <span>
#include <utility>

#include "common/base/scoped_signal_block.h"

namespace assent::cpg {

namespace {

using Audience = CpgError::Audience;

constexpr std::chrono::seconds kDrainTimeout{5};
constexpr std::chrono::milliseconds kRejoinDelay{200};
// A message has no deadline of its own. The member's timeout ends the wait instead.
constexpr uint32_t kMessageTimeoutMs = 3'600'000;

// The sum of Participation::unsent_count_ in this process.
std::atomic<size_t> total_unsent_count = 0;

CpgError explain_failed_join(const std::string& group, const assent_member_event_t& event) {
    const std::string text = fmt::format("cannot join group '{}': {}", group, event.reason);
    if (event.cause == ASSENT_CAUSE_UNKNOWN_GROUP) {
        return {CS_ERR_NOT_EXIST,
                fmt::format("cannot join group '{0}', because it does not exist. Create it with "
                            "'assentctl group add {0} application=subscribers'",
                            group),
                Audience::administrator};
    }
    // The delay is only logged. Programs such as pmxcfs would repeat a failed join in a loop, and
    // would do nothing else for as long as their node is in a minority.
    if (event.error == CS_ERR_TIMEOUT)
        return {CS_OK, text + ". The join continues in the background", Audience::administrator};
    return {event.error, text, Audience::administrator};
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
    if (name.length > CPG_MAX_NAME_LENGTH)
        throw CpgError(CS_ERR_NAME_TOO_LONG, "the name of the group exceeds 128 bytes");
    std::string group(name.value, name.length);
    group.erase(group.find_last_not_of('\0') + 1);
    for (char& byte : group) {
        if (byte >= 'A' && byte <= 'Z') byte = char(byte - 'A' + 'a');
        if ((byte < 'a' || byte > 'z') && (byte < '0' || byte > '9') && byte != '_') byte = '-';
    }
    if (group.empty() || group.size() > 32 || group[0] < 'a') {
        throw CpgError(CS_ERR_INVALID_PARAM,
                       fmt::format("cannot use the group '{}', because a group's name must start "
                                   "with a letter and have at most 32 characters",
                                   group),
                       Audience::administrator);
    }
    return group;
}

void wait_for_unsent_messages() {
    const auto deadline = std::chrono::steady_clock::now() + kDrainTimeout;
    while (total_unsent_count > 0 && std::chrono::steady_clock::now() < deadline)
        std::this_thread::sleep_for(std::chrono::milliseconds(1));
}

void forget_unsent_messages() { total_unsent_count = 0; }

// ---- Calls from the program

Participation::Participation(const Settings& settings, const Receiver& receiver,
                             DeliveryQueue& queue, uint64_t last_number)
    : settings_(settings), cpg_handle_(receiver.handle), group_(to_group_name(receiver.group)),
      queue_(queue), translator_(receiver, queue, last_number) {
    open_handle();
    const ScopedSignalBlock blocked_signals;
    thread_ = std::thread(&Participation::run, this);
}

// libassent limits the wait for the join. With redelivery, the list of the members may follow more
// messages than the daemon sends before the program dispatches.
void Participation::wait_until_joined() {
    Lock lock(mutex_);
    changed_.wait(lock, [this] { return stage_ != Stage::joining; });
    if (join_error_) throw CpgError(*join_error_);
    changed_.wait_for(lock, settings_.subscriber.empty() ? kDrainTimeout : kRejoinDelay,
                      [this] { return !translator_.members().empty(); });
}

cs_error_t Participation::send(std::string_view message, const AckedCall* acked) {
    const Lock lock(mutex_);
    if (stage_ == Stage::rejoining) return CS_ERR_TRY_AGAIN;
    if (stage_ != Stage::member) throw CpgError(CS_ERR_NOT_EXIST, "the handle has left its group");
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
              : assent_write(handle_, message.data(), message.size(), kMessageTimeoutMs, on_sent,
                             this);
    is_queue_full_ = error == CS_ERR_TRY_AGAIN;
    if (error == CS_OK) {
        ++unsent_count_, ++total_unsent_count;
        return CS_OK;
    }
    if (acked) pending_acks_.pop_back();
    if (is_queue_full_) return error;
    throw CpgError(error, assent_error_detail());
}

void Participation::start_leaving() {
    const Lock lock(mutex_);
    if (stage_ == Stage::member && assent_leave(handle_, 0) == CS_OK) {
        stage_ = Stage::leaving;
    } else {
        translator_.report_leave();
        stage_ = Stage::ended;
        close_handle();
    }
}

void Participation::stop() {
    Lock lock(mutex_);
    if (!thread_.joinable()) return;
    std::thread thread = std::move(thread_);
    changed_.wait_for(lock, kDrainTimeout, [this] { return !unsent_count_; });
    if (stage_ == Stage::leaving) {
        changed_.wait_for(lock, kRejoinDelay, [this] { return translator_.has_departed(); });
        translator_.report_departure(CPG_REASON_LEAVE);
    }
    stage_ = Stage::ended;
    close_handle();
    lock.unlock();
    thread.join();
}

bool Participation::is_joined() {
    const Lock lock(mutex_);
    return stage_ != Stage::leaving && stage_ != Stage::ended;
}

bool Participation::can_send() {
    const Lock lock(mutex_);
    return stage_ == Stage::member && !is_queue_full_;
}

std::vector<cpg_address> Participation::list_members() {
    const Lock lock(mutex_);
    return translator_.members();
}

uint64_t Participation::last_number() {
    const Lock lock(mutex_);
    return translator_.last_number();
}

uint32_t Participation::max_message_bytes() {
    const Lock lock(mutex_);
    return uint32_t(max_write_bytes_);
}

// ---- The libassent handle

// A name makes a new membership replace an earlier one of this process at once.
void Participation::open_handle() {
    const bool keeps_position = !settings_.subscriber.empty();
    const std::string name = keeps_position ? settings_.subscriber : name_this_process();
    assent_join_options_t options{};
    options.size = sizeof options;
    options.flags = ASSENT_JOIN_SUBSCRIBE | ASSENT_JOIN_OWN_FORMAT |
                    (keeps_position ? 0 : ASSENT_JOIN_START_NOW);
    options.name = name.c_str();
    options.member_timeout_ms = settings_.member_timeout_ms;
    cs_error_t error = assent_initialize(&handle_, settings_.address.c_str(), group_.c_str());
    if (error == CS_OK) error = assent_join(handle_, &options, on_event, this);
    if (error == CS_OK) return;
    const std::string detail = assent_error_detail();
    close_handle();
    throw CpgError(error, detail, Audience::administrator);
}

void Participation::close_handle() {
    if (handle_) (void)assent_finalize(std::exchange(handle_, 0));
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

// The dispatch returns when the handle is closed, or after an error.
void Participation::run() {
    Lock lock(mutex_);
    try {
        while (stage_ != Stage::ended) {
            if (!handle_) open_handle();
            const assent_handle_t handle = handle_;
            lock.unlock();
            const cs_error_t error = assent_dispatch(handle, CS_DISPATCH_BLOCKING);
            lock.lock();
            if (handle_) throw CpgError(error, assent_error_detail(), Audience::administrator);
            pending_acks_.clear();
            changed_.wait_for(lock, kRejoinDelay, [this] { return stage_ == Stage::ended; });
        }
    } catch (const CpgError& error) {
        const bool is_first_join = stage_ == Stage::joining;
        abandon_membership();
        is_first_join ? void(join_error_ = error) : queue_error(error);
        stage_ = Stage::ended;
    }
}

// ---- Callbacks from libassent, which run in the background thread

void Participation::on_event(assent_handle_t handle, const assent_member_event_t* event,
                             void* user) {
    Participation& self = *static_cast<Participation*>(user);
    const Lock lock(self.mutex_);
    if (handle == self.handle_) self.handle_event(*event);
}

void Participation::handle_event(const assent_member_event_t& event) {
    switch (event.kind) {
        case ASSENT_EVENT_JOINED:
            translator_.start(event.process);
            max_write_bytes_ = event.max_write_bytes;
            has_reported_error_ = false;
            stage_ = Stage::member;
            break;
        case ASSENT_EVENT_CUT_OFF:
        case ASSENT_EVENT_ENDED: handle_loss(event); break;
        case ASSENT_EVENT_RECONNECTED: break;
        default:
            translator_.add(handle_, event);
            if (translator_.hides_changes(event)) abandon_membership();
            if (translator_.has_departed() && stage_ == Stage::member) stage_ = Stage::rejoining;
    }
    if (event.kind != ASSENT_EVENT_MESSAGE) changed_.notify_all();
}

void Participation::handle_loss(const assent_member_event_t& event) {
    // The waits for acknowledgements outlast a departure, so stop() closes the handle.
    if (stage_ == Stage::leaving && event.error == CS_OK && !pending_acks_.empty())
        return translator_.report_departure(CPG_REASON_LEAVE);
    if (stage_ == Stage::joining) join_error_ = explain_failed_join(group_, event);
    if (stage_ == Stage::joining && event.error == CS_ERR_TIMEOUT) stage_ = Stage::rejoining;
    const bool is_temporary = event.error == CS_ERR_TIMEOUT || event.error == CS_OK ||
                              event.cause == ASSENT_CAUSE_MEMBERSHIP_ENDED ||
                              event.cause == ASSENT_CAUSE_NAME_IN_USE;
    abandon_membership();
    if (stage_ == Stage::rejoining && !is_temporary && !std::exchange(has_reported_error_, true))
        queue_error(explain_failed_join(group_, event));
}

void Participation::abandon_membership() {
    translator_.report_departure(stage_ == Stage::leaving ? CPG_REASON_LEAVE : CPG_REASON_NODEDOWN);
    stage_ =
        stage_ == Stage::member || stage_ == Stage::rejoining ? Stage::rejoining : Stage::ended;
    close_handle();
}

// libcpg loses no message of a member, so a failed message ends the membership.
void Participation::on_sent(assent_handle_t handle, const assent_reply_t* reply, void* user) {
    Participation& self = *static_cast<Participation*>(user);
    const Lock lock(self.mutex_);
    if (handle != self.handle_) return;
    self.finish_message();
    if (reply->outcome == ASSENT_CONFIRMED || reply->cause == ASSENT_CAUSE_MEMBERSHIP_ENDED) return;
    self.abandon_membership();
    self.queue_error(
        {CS_ERR_FAILED_OPERATION,
         fmt::format("a message to group '{}' has failed: {}", self.group_, reply->reason),
         Audience::administrator});
}

void Participation::on_acked(assent_handle_t handle, const assent_reply_t* reply, void* user) {
    const PendingAck* finished = static_cast<PendingAck*>(user);
    Participation& self = *finished->owner;
    const Lock lock(self.mutex_);
    if (handle != self.handle_) return;
    self.finish_message();
    self.queue_reply(finished->call, *reply);
    self.pending_acks_.erase(
        std::ranges::find_if(self.pending_acks_, [finished](const PendingAck& pending) {
            return &pending == finished;
        }));
}

void Participation::finish_message() {
    is_queue_full_ = false;
    --total_unsent_count;
    if (--unsent_count_ == 0) changed_.notify_all();
}

void Participation::queue_reply(const AckedCall& call, const assent_reply_t& reply) {
    queue_.push({[call, handle = cpg_handle_, copy = std::make_shared<OwnedReply>(reply)] {
        call.done(handle, &copy->view, call.user);
    }});
}

void Participation::queue_error(const CpgError& error) {
    queue_.push({[error] { throw error; }});
}

}  // namespace assent::cpg
