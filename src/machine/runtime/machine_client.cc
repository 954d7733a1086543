#include "machine/runtime/machine_client.h"

#include <poll.h>

#include "common/status/causes.h"

namespace assent::machine {

namespace {

constexpr size_t kMaxOutstandingCalls = 65'536;
constexpr size_t kMaxOutstandingBytes = 64 << 20;
constexpr uint32_t kDefaultCallTimeoutMs = 5'000;
constexpr const char* kTaskIsCancelled = "the master's task has been cancelled";

void deliver_result(const PendingCall& call, assent_result_fn_t done, void* user) {
    assent_result_t result = view_result(call.result, call.index);
    if (call.daemon_code) result.exit_code = call.daemon_code;
    if (call.daemon_code) result.cause = status::select_cause(call.daemon_code, call.daemon_cause);
    done(&result, user);
}

void deliver_change(const ClientWatches::Change& change, assent_result_fn_t done, void* user) {
    assent_result_t result = view_result(change.result, change.index);
    if (change.daemon_code) result.exit_code = change.daemon_code;
    if (change.daemon_code)
        result.cause = status::select_cause(change.daemon_code, change.daemon_cause);
    result.watch = change.watch;
    result.flags |= change.flags;
    done(&result, user);
}

CallPtr make_call(const assent_call_t& call) {
    auto pending = std::make_shared<PendingCall>();
    pending->kind = call.kind;
    pending->level = call.level;
    pending->flags = call.flags;
    pending->call = encode_call(call);
    return pending;
}

}  // namespace

pb::MachineCall encode_call(const assent_call_t& call) {
    pb::MachineCall encoded;
    encoded.set_method(call.method);
    encoded.set_arguments(std::string(view_bytes(call.arguments, call.length)));
    encoded.set_version(call.version);
    if (call.idempotency_key) encoded.set_idempotency_key(call.idempotency_key);
    if (call.on_behalf_of) encoded.set_on_behalf_of(call.on_behalf_of);
    return encoded;
}

MachineClient::MachineClient(const assent_client_options_t& options, Replica* replica)
    : replica_(replica), group_(options.group ? options.group : replica->group()),
      address_(options.address ? options.address
               : replica       ? replica->address()
                               : ""),
      key_file_(options.key_file ? options.key_file : ""),
      timeout_(options.timeout_ms ? options.timeout_ms : kDefaultCallTimeoutMs),
      ack_nodes_(options.acks ? std::vector(options.acks->nodes,
                                            options.acks->nodes + options.acks->node_count)
                              : std::vector<uint32_t>()),
      acks_{options.acks ? options.acks->scope : ASSENT_ACKS_MAJORITY, ack_nodes_.data(),
            ack_nodes_.size()},
      handle_(open_handle(make_model(), nullptr)),
      batcher_({handle_.get(), id_, options.fencing_number, timeout_ / 10,
                options.acks ? &acks_ : nullptr},
               mutex_, [this](CallPtr call) { handle_finished(std::move(call)); }),
      watches_(handle_.get(), id_, mutex_) {}

MachineClient::~MachineClient() {
    if (member_thread_) member_thread_->leave();
}

assent_model_v1_data_t MachineClient::make_model() const {
    assent_model_v1_data_t model{};
    model.group = group_.c_str();
    model.address = address_.c_str();
    model.key_file = key_file_.c_str();
    model.timeout_ms = uint32_t(timeout_.count());
    model.max_outstanding = 4'096;
    return model;
}

void MachineClient::cancel() {
    const Lock lock(mutex_);
    is_cancelled_ = true;
    batcher_.cancel(kTaskIsCancelled);
    announce_changes();
}

void MachineClient::require_uncancelled() const {
    if (is_cancelled_) throw FatalError(kTaskIsCancelled, CS_ERR_INTERRUPT);
}

// A client with a replica keeps dispatching that replica while it waits.
void MachineClient::require_ability_to_wait() const {
    require_outside_callback();
    if (replica_ || assent_wait_check(handle_.get()) == CS_OK) return;
    throw FatalError(
        "this blocking call could wait for its own thread, because that thread runs a replica of "
        "the group. Create the client with that replica, or call from another thread",
        CS_ERR_BAD_OPERATION);
}

// ---- Calls

bool MachineClient::try_local_query(PendingCall& call) {
    require_uncancelled();
    const bool is_local = replica_ && call.level == ASSENT_READ_LOCAL;
    uint64_t min_index = 0;
    if (call.kind == ASSENT_METHOD_UNSPECIFIED || is_local) {
        const Lock lock(mutex_);
        batcher_.resolve_method(call);
        if (is_local) min_index = batcher_.find_own_index();
    }
    if (!is_local || call.kind != ASSENT_METHOD_QUERY) return false;
    const std::optional<uint64_t> index =
        replica_->try_query(call.call, min_index, id_, call.result);
    call.index = index.value_or(0);
    return index.has_value();
}

void MachineClient::enqueue(CallPtr call) {
    require_uncancelled();
    call->deadline = lib::Clock::now() + timeout_;
    batcher_.add(std::move(call));
}

void MachineClient::handle_finished(CallPtr call) {
    call->is_finished = true;
    if (call->done) finished_calls_.push_back(std::move(call));
}

void MachineClient::start_call(const assent_call_t& call, assent_result_fn_t done, void* user) {
    require_outside_callback();
    CallPtr pending = make_call(call);
    pending->done = done;
    pending->user = user;
    const bool has_result = try_local_query(*pending);

    const Lock lock(mutex_);
    if (outstanding_calls_ >= kMaxOutstandingCalls || outstanding_bytes_ >= kMaxOutstandingBytes)
        throw FatalError("too many calls are outstanding; dispatch the client and try again",
                         CS_ERR_TRY_AGAIN);
    const size_t size = pending->size();
    if (has_result) {
        handle_finished(std::move(pending));
    } else {
        enqueue(std::move(pending));
    }
    ++outstanding_calls_;
    outstanding_bytes_ += size;
    announce_changes();
}

void MachineClient::call_and_wait(const assent_call_t& call, assent_result_fn_t done, void* user) {
    require_ability_to_wait();
    const CallPtr pending = make_call(call);
    if (!try_local_query(*pending)) {
        Lock lock(mutex_);
        enqueue(pending);
        // The wait needs no limit of its own, because every request has a timeout.
        wait(lock, lib::kNever, [&pending] { return pending->is_finished; });
    }
    deliver_result(*pending, done, user);
}

uint64_t MachineClient::add_ticket(Ticket&& ticket) {
    if (tickets_.size() >= kMaxOutstandingCalls)
        throw FatalError("the client has too many tickets; finish or abandon some",
                         CS_ERR_TRY_AGAIN);
    tickets_.emplace(++last_ticket_, std::move(ticket));
    return last_ticket_;
}

uint64_t MachineClient::begin_call(const assent_call_t& call) {
    require_ability_to_wait();
    const CallPtr pending = make_call(call);
    pending->is_finished = try_local_query(*pending);
    const Lock lock(mutex_);
    const uint64_t ticket = add_ticket({pending});
    if (!pending->is_finished) enqueue(pending);
    return ticket;
}

uint64_t MachineClient::begin_join(uint32_t timeout_ms) {
    require_uncancelled();
    require_ability_to_wait();
    const auto pending = std::make_shared<PendingCall>();
    const auto listener = [this, pending](assent_handle_t handle,
                                          const assent_member_event_t& event) {
        PendingCall& call = *pending;
        const assent_cluster_id_t cluster = read_cluster(handle);
        const Lock lock(mutex_);
        if (event.kind == ASSENT_EVENT_JOINED) {
            batcher_.mark_joined(call.index = event.index, cluster);
            membership_ = pending;
            expulsion_.clear();
        } else if (call.is_finished) {
            if (pending != membership_ || event.error == CS_OK) return;
            expulsion_ = event.reason;
        } else {
            set_failure(call.result, ASSENT_CALL_NOT_DONE, event.reason);
            call.daemon_code = event.exit_code;
            call.daemon_cause = event.cause;
        }
        call.is_finished = true;
        report_membership();
    };
    Ticket ticket{pending};
    const Lock lock(mutex_);
    ticket.member_thread = std::make_unique<MemberThread>(make_model(), id_, timeout_ms, listener);
    const uint64_t number = add_ticket(std::move(ticket));
    last_join_ = pending;
    return number;
}

// A member that joins again ends the session of its previous join, but remains a member.
void MachineClient::report_membership() {
    if (last_join_ && last_join_->is_finished) watches_.set_expulsion(expulsion_);
    announce_changes();
}

void MachineClient::finish(uint64_t ticket, lib::Time until, assent_result_fn_t done, void* user) {
    require_outside_callback();
    Lock lock(mutex_);
    const auto found = tickets_.find(ticket);
    if (found == tickets_.end()) throw FatalError("the ticket is unknown", CS_ERR_NOT_EXIST);
    const CallPtr call = found->second.call;
    if (!call->is_finished) wait(lock, until, [&call] { return call->is_finished; });
    if (!call->is_finished) require_uncancelled();
    if (!call->is_finished) throw FatalError("the call has no result yet", CS_ERR_TIMEOUT);
    lock.unlock();
    abandon(ticket);
    deliver_result(*call, done, user);
}

// A join that has already succeeded stays in effect.
void MachineClient::abandon(uint64_t number) {
    Ticket ticket;
    const Lock lock(mutex_);
    if (auto node = tickets_.extract(number)) ticket = std::move(node.mapped());
    if (ticket.member_thread && ticket.call->is_finished &&
        ticket.call->result.status() == ASSENT_CALL_OK)
        member_thread_.swap(ticket.member_thread);
    if (ticket.member_thread && !std::exchange(ticket.call->is_finished, true)) report_membership();
}

// ---- Watches

uint64_t MachineClient::watch(const assent_call_t& call, assent_result_fn_t changed, void* user) {
    require_outside_callback();
    const Lock lock(mutex_);
    require_uncancelled();
    const uint64_t id = watches_.add(encode_call(call), changed, user);
    announce_changes();
    return id;
}

void MachineClient::wait_for_change(uint64_t watch, lib::Time until, assent_result_fn_t done,
                                    void* user) {
    require_ability_to_wait();
    Lock lock(mutex_);
    wait(lock, until, [&] { return watches_.request_change(watch) || !watches_.is_active(watch); });
    require_uncancelled();
    if (!watches_.is_active(watch)) throw FatalError("the watch has ended", CS_ERR_NOT_EXIST);
    const std::optional<ClientWatches::Change> change =
        watches_.request_change(watch) ? watches_.take_change(watch) : std::nullopt;
    if (!change) {
        const std::string outage = watches_.describe_outage(watch);
        throw FatalError("the query had no new result in time" +
                             (outage.empty() ? "" : ": " + outage),
                         CS_ERR_TIMEOUT);
    }
    lock.unlock();
    deliver_change(*change, done, user);
}

void MachineClient::request_change(uint64_t watch, assent_result_fn_t done, void* user) {
    const Lock lock(mutex_);
    watches_.request_callback(watch, done, user);
    announce_changes();
}

void MachineClient::unwatch(uint64_t watch) {
    const Lock lock(mutex_);
    watches_.remove(watch);
    announce_changes();
}

// Watches that become due during these callbacks are left for the next dispatch.
void MachineClient::deliver_changes(Lock& lock) {
    std::deque<uint64_t>& due = watches_.due_callbacks();
    for (size_t count = due.size(); count > 0 && !is_cancelled_; --count) {
        const uint64_t id = due.front();
        due.pop_front();
        if (!watches_.has_callback(id) || !watches_.request_change(id)) continue;
        const std::optional<ClientWatches::Change> change = watches_.take_change(id);
        lock.unlock();
        deliver_change(*change, change->callback, change->user);
        lock.lock();
        if (watches_.has_callback(id)) watches_.request_change(id);
    }
}

// ---- Waiting and dispatching

template <typename Predicate>
void MachineClient::wait(Lock& lock, lib::Time until, Predicate is_done) {
    while (!is_done() && !is_cancelled_) {
        if (batcher_.can_send()) {
            batcher_.send();
            announce_changes();
        } else if (!is_polling_) {
            poll(lock, until);
        } else if (replica_ && replica_->needs_this_thread()) {
            // This thread cannot wait for both the replica's descriptor and the condition.
            changed_.wait_for(lock, std::chrono::milliseconds(1));
            lock.unlock();
            replica_->process();
            lock.lock();
        } else {
            changed_.wait_until(lock, until);
        }
        if (until != lib::kNever && lib::Clock::now() >= until) break;
    }
}

void MachineClient::poll(Lock& lock, lib::Time until) {
    const int replica_fd = replica_ && replica_->needs_this_thread() ? replica_->fd() : -1;
    pollfd fds[] = {{borrowed_.dispatch_fd, POLLIN, 0},
                    {poller_wakeup_.fd(), POLLIN, 0},
                    {replica_fd, POLLIN, 0}};
    is_polling_ = true;
    lock.unlock();
    // Dispatching the handle does not block, so a caller that will not wait needs no poll().
    const int timeout_ms = lib::milliseconds_until(until);
    if (timeout_ms == 0 && replica_fd < 0) {
        fds[0].revents = POLLIN;
    } else {
        ::poll(fds, std::size(fds), timeout_ms);
    }
    if (fds[1].revents) poller_wakeup_.drain();
    if (fds[2].revents) replica_->process();
    const cs_error_t error =
        fds[0].revents ? assent_dispatch(handle_.get(), CS_DISPATCH_ALL) : CS_OK;
    lock.lock();
    is_polling_ = false;
    announce_changes();
    require_ok(error);
}

void MachineClient::announce_changes() {
    changed_.notify_all();
    if (is_polling_) poller_wakeup_.signal();
    // A dispatch updates the descriptor once, when it ends.
    if (is_descriptor_used_ && !is_dispatching_)
        borrowed_.reactor->set_readable(is_cancelled_ || !finished_calls_.empty() ||
                                        !watches_.due_callbacks().empty() || batcher_.can_send());
}

void MachineClient::dispatch(lib::Time until) {
    require_outside_callback();
    if (until == lib::kNever) require_ability_to_wait();
    Lock lock(mutex_);
    if (is_dispatching_) throw FatalError("the client is already being dispatched", CS_ERR_BUSY);
    struct DispatchScope {
        MachineClient& client;
        Lock& lock;
        ~DispatchScope() {
            if (!lock) lock.lock();
            client.is_dispatching_ = false;
            client.announce_changes();
        }
    } const scope{*this, lock};
    is_dispatching_ = true;

    const auto has_nothing_to_await = [this] {
        return !finished_calls_.empty() || !watches_.due_callbacks().empty() ||
               (outstanding_calls_ == 0 && !watches_.has_callbacks());
    };
    if (!has_nothing_to_await()) {
        wait(lock, until, has_nothing_to_await);
    } else if (!is_polling_) {
        poll(lock, lib::Time::min());
    }
    // Calls that finish during these callbacks are left for the next dispatch.
    for (size_t count = finished_calls_.size(); count > 0; --count) {
        const CallPtr call = std::move(finished_calls_.front());
        finished_calls_.pop_front();
        --outstanding_calls_;
        outstanding_bytes_ -= call->size();
        lock.unlock();
        deliver_result(*call, call->done, call->user);
        lock.lock();
    }
    deliver_changes(lock);
    // Sending only now lets the calls that the callbacks have started share one request.
    batcher_.send();
    if (finished_calls_.empty()) require_uncancelled();
}

int MachineClient::get_fd() {
    const Lock lock(mutex_);
    if (!std::exchange(is_descriptor_used_, true)) announce_changes();
    return handle_.fd();
}

}  // namespace assent::machine
