#include "client/libassent/handle.h"

#include <fmt/format.h>
#include <poll.h>

#include <algorithm>
#include <filesystem>
#include <stdexcept>

#include "client/libassent/addresses.h"
#include "client/libassent/errors.h"
#include "client/libassent/member_views.h"
#include "common/base/scoped_signal_block.h"
#include "common/status/causes.h"

namespace assent::lib {

namespace {

constexpr size_t kCallbacksPerIoPass = 64;

// Resolves the symbolic links in the part of `path` that exists.
std::string resolve_path(const std::string& path) {
    std::error_code error;
    const std::filesystem::path resolved = std::filesystem::weakly_canonical(path, error);
    return error ? path : resolved.string();
}

}  // namespace

Handle::Handle(assent_handle_t handle, const assent_model_v1_data_t& model, void* context)
    : address_(model.address), group_(model.group),
      resolved_socket_(resolve_path(first_socket_path(address_))), model_(model),
      client_(io_reactor_, {address_,
                            group_,
                            model.program,
                            {model.max_outstanding, model.max_queued_bytes, false,
                             (model.flags & ASSENT_FAIL_FAST) != 0, true},
                            key_file(model.key_file)}),
      application_(model_, io_reactor_, events_, first_socket_path(address_), model.program,
                   model.spool) {
    owner_.handle = handle;
    owner_.context = context;
    client_.on_changed = [this](bool up) {
        report_connection(up, up ? "" : client_.session.reason());
    };
    client_.requests.on_request_finished = [this] { wake_waiters(); };
    client_.on_writable = [this] {
        if (model_.writable)
            events_.push([this] { model_.writable(owner_.handle, owner_.context); });
    };
    // A handle with application callbacks connects its client session only on first use, because it
    // might never send a request.
    if (!model.prepare) client_.session.start(Clock::now());
    // Arm the timer now, because a program that only polls the descriptor would otherwise never
    // connect.
    flush_output();
}

BorrowedReactor Handle::lend_reactor(const std::shared_ptr<Handle>& handle) {
    const Lock lock(handle->mutex_);
    std::exchange(handle->callback_reactor_, &handle->io_reactor_)->set_readable(false);
    handle->update_readable();
    return {{handle, &handle->user_reactor_}, handle->io_reactor_.fd()};
}

// ---- I/O

// Returns whether the program has closed the library's descriptors, as daemons often do at startup.
// The handle is then permanently unusable. It never reads, writes or closes those descriptors
// again, because their numbers may refer to the program's own files.
bool Handle::detect_closed_descriptors() {
    if (descriptors_lost_ || sentinel_.is_open()) return descriptors_lost_;
    descriptors_lost_ = true;
    client_.session.abandon();
    (void)client_.membership.take_lock().release();
    application_.abandon();
    for (Waiter* w : waiters_) w->wakeup.abandon();
    io_reactor_.abandon();
    user_reactor_.abandon();
    sentinel_.abandon();
    return true;
}

// Returns whether the handle has been finalized. Throws if the program has closed its descriptors.
bool Handle::is_closed() const {
    if (descriptors_lost_)
        throw std::runtime_error(
            "the program has closed file descriptors that belong to libassent; finalize the "
            "handle");
    return closed_;
}

void Handle::process_io() {
    // Replies must not be processed after finalize(), because their callers may have returned.
    if (closed_) return;
    if (detect_closed_descriptors()) return;
    io_reactor_.run_ready();
    const Time now = Clock::now();
    client_.tick(now);
    locks_.tick(now);
    application_.tick(now);
    forget_ended_role();
    flush_output();
}

void Handle::flush_output() {
    client_.flush(Clock::now());
    application_.flush();
    io_reactor_.wake_at(
        std::min({client_.next_tick(), locks_.next_tick(), application_.next_tick()}));
    // dispatch() usually runs all queued callbacks before it returns, so signalling them would only
    // waste two system calls.
    if (events_.empty() || !is_dispatching_thread()) update_readable();
}

void Handle::update_readable() { callback_reactor_->set_readable(!events_.empty() || closed_); }

bool Handle::is_dispatching_thread() const {
    return dispatching_ && dispatching_thread_ == std::this_thread::get_id();
}

// Flushes new output. Output from callbacks is left for dispatch(), which sends it in batches.
void Handle::flush_unless_dispatching() {
    if (is_dispatching_thread()) return;
    if (!detect_closed_descriptors()) flush_output();
}

void Handle::wait(Lock& lock, int fd, const EventFd* other, Time until) {
    pollfd poll_fds[2] = {{fd, POLLIN, 0}, {other ? other->fd() : -1, POLLIN, 0}};
    const int ms = milliseconds_until(until);
    lock.unlock();
    (void)::poll(poll_fds, 2, ms);
    lock.lock();
}

// ---- Dispatching

void Handle::begin_role(Dispatcher::Role role) {
    dispatcher_.emplace(role, group_, resolved_socket_);
    if (is_dispatching_thread()) dispatcher_->adopt_calling_thread();
}

void Handle::forget_ended_role() {
    if (dispatcher_ && dispatcher_->role() == Dispatcher::Role::application &&
        !application_.is_attach_requested())
        dispatcher_.reset();
}

// The call is refused even if this node is not the master, because the mistake would otherwise stay
// hidden until a failover.
cs_error_t Handle::refuse_own_thread(Dispatcher::Role role) const {
    if (!Dispatcher::is_calling_thread(role, group_, resolved_socket_)) return CS_OK;
    return calls::set_error(
        CS_ERR_BAD_OPERATION,
        fmt::format("this blocking call could wait for its own thread, because that thread "
                    "dispatches {} of group '{}'. Use the variant with a callback, or call from "
                    "another thread",
                    role == Dispatcher::Role::application ? "the application" : "a subscriber",
                    group_));
}

cs_error_t Handle::check_wait() {
    const Lock lock(mutex_);
    return refuse_own_thread(Dispatcher::Role::application);
}

bool Handle::run_next_callback(Lock& lock) {
    while (!events_.empty()) {
        const Event event = events_.pop();
        if (event.begin && !event.begin()) continue;
        lock.unlock();
        event.run();
        lock.lock();
        return true;
    }
    return false;
}

cs_error_t Handle::dispatch(cs_dispatch_flags_t flags) {
    Lock lock(mutex_);
    if (is_closed()) return CS_ERR_BAD_HANDLE;
    if (dispatching_) return CS_ERR_BUSY;
    // Clears dispatching_ and signals the remaining callbacks, even if a C++ callback throws.
    struct DispatchScope {
        Handle& handle;
        Lock& lock;
        ~DispatchScope() {
            if (!lock.owns_lock()) lock.lock();
            handle.dispatching_ = false;
            if (!handle.closed_ && !handle.descriptors_lost_) handle.update_readable();
        }
    } const dispatching{*this, lock};
    dispatching_ = true;
    dispatching_thread_ = std::this_thread::get_id();
    if (dispatcher_) dispatcher_->adopt_calling_thread();
    const auto process_io_or_throw = [this] {
        process_io();
        (void)is_closed();
    };
    process_io_or_throw();
    cs_error_t error = CS_OK;
    size_t initially_pending = events_.size();
    for (size_t calls = 1;; ++calls) {
        const bool ran_callback = run_next_callback(lock);
        if (closed_) {
            error = finalizing_thread_ == dispatching_thread_ ? CS_OK : CS_ERR_BAD_HANDLE;
            break;
        }
        if (flags == CS_DISPATCH_ALL && (!ran_callback || calls >= initially_pending)) break;
        if (ran_callback && (flags == CS_DISPATCH_ONE || flags == CS_DISPATCH_ONE_NONBLOCKING))
            break;
        if (!ran_callback && flags == CS_DISPATCH_ONE_NONBLOCKING) {
            error = CS_ERR_TRY_AGAIN;
            break;
        }
        if (!ran_callback) {
            (void)is_closed();
            flush_output();
            update_readable();
            wait(lock, fd(), nullptr, kNever);
        }
        if (!ran_callback || calls % kCallbacksPerIoPass == 0) process_io_or_throw();
    }
    if (!closed_) flush_output();
    return error;
}

void Handle::after_fork(bool in_child) {
    if (in_child && !closed_ && !detect_closed_descriptors()) {
        closed_ = true;
        dispatcher_.reset();
        io_reactor_.close_in_child();
        user_reactor_.close_in_child();
        client_.membership.take_lock().reset();
        client_.session.stop();
        application_.session().stop();
    }
    mutex_.unlock();
}

void Handle::finalize() {
    Lock lock(mutex_);
    closed_ = true;
    (void)detect_closed_descriptors();
    finalizing_thread_ = std::this_thread::get_id();
    const bool in_callback = dispatching_ && dispatching_thread_ == finalizing_thread_;
    (void)application_.detach(!in_callback);
    dispatcher_.reset();
    client_.membership.take_lock().reset();
    client_.session.stop();
    events_.clear();
    wake_waiters();
    callback_reactor_->set_readable(true);
    lock.unlock();
    if (renewal_thread_.joinable()) renewal_thread_.join();
}

// ---- Client role

// Marks a write as ordered, unless the caller chose its ID with assent_write_as(), and applies the
// handle's settings.
void Handle::set_write_options(pb::Request& request) const {
    request.set_stamp(request.has_write() && (model_.flags & ASSENT_STAMP_WRITES));
    if ((model_.flags & ASSENT_IDENTIFY_CALLER) && (request.has_write() || request.has_read()))
        request.mutable_caller();
    request.set_may_use_disk_reserve(request.has_write() && may_use_disk_reserve_);
    request.set_ordered(request.has_write() && request.sequence() == 0);
    if (request.ordered()) request.set_member(client_.membership.writer_id());
}

Time Handle::deadline(uint32_t timeout_ms) const {
    return Clock::now() + std::chrono::milliseconds(timeout_ms ? timeout_ms : model_.timeout_ms);
}

cs_error_t Handle::submit(pb::Request&& request, uint32_t timeout_ms, assent_reply_fn_t fn,
                          void* user, const Exchange& exchange, Admission admission) {
    const Lock lock(mutex_);
    if (is_closed()) return CS_ERR_BAD_HANDLE;
    if (admission == Admission::bounded && !client_.requests.admit(request))
        return CS_ERR_TRY_AGAIN;
    const bool is_kept = request.has_write() && client_.membership.follows_ring();
    if (is_kept && !client_.membership.is_member()) return CS_ERR_TRY_AGAIN;
    const Time until =
        is_kept && !timeout_ms && !request.has_awaited_acks() ? kNever : deadline(timeout_ms);
    client_.session.start(Clock::now());
    const pb::Request::WhatCase request_type = request.what_case();
    set_write_options(request);
    const auto done = [this, request_type, fn, user](pb::Reply&& reply) {
        if (!fn) return;
        client_.requests.reserve_slot();
        const auto release_slot = [this] {
            client_.requests.release_slot();
            return true;
        };
        events_.push({release_slot,
                      [this, request_type, fn, user, r = std::move(reply)] {
                          const ReplyView view(r, request_type);
                          fn(owner_.handle, &view, user);
                      },
                      0});
    };
    if (exchange) {
        exchange(client_.requests, std::move(request), until, done);
    } else {
        client_.requests.submit(std::move(request), until, done,
                                is_kept ? ClientRequests::AllowRetry::beyond_deadline
                                        : ClientRequests::AllowRetry::yes);
    }
    flush_unless_dispatching();
    return CS_OK;
}

cs_error_t Handle::wait_for_room(Lock& lock, Waiter& waiter, const pb::Request& request,
                                 Time deadline) {
    while (!client_.requests.admit(request, true)) {
        if (Clock::now() >= deadline) return CS_ERR_TRY_AGAIN;
        wait(lock, io_reactor_.fd(), &waiter.wakeup, deadline);
        if (!detect_closed_descriptors()) waiter.wakeup.drain();
        if (is_closed()) return CS_ERR_BAD_HANDLE;
        process_io();
    }
    return CS_OK;
}

cs_error_t Handle::call(pb::Request&& request, uint32_t timeout_ms, pb::Reply& reply,
                        const Exchange& exchange) {
    Lock lock(mutex_);
    (void)detect_closed_descriptors();
    if (is_closed()) return CS_ERR_BAD_HANDLE;
    const bool needs_application =
        request.has_write() || request.has_read() || request.has_outcome();
    if ((needs_application && refuse_own_thread(Dispatcher::Role::application) != CS_OK) ||
        (request.has_awaited_acks() && refuse_own_thread(Dispatcher::Role::subscriber) != CS_OK))
        return CS_ERR_BAD_OPERATION;
    // The waiter is shared with the reply callback, because this thread may be cancelled while it
    // waits.
    const auto shared_waiter = std::make_shared<Waiter>();
    Waiter& waiter = *shared_waiter;
    const Time until = deadline(timeout_ms);
    client_.session.start(Clock::now());
    const WaiterScope waiting{*this, lock, &waiter};
    waiters_.insert(&waiter);
    if (const cs_error_t error = wait_for_room(lock, waiter, request, until); error != CS_OK)
        return error;
    set_write_options(request);
    const auto done = [shared_waiter](pb::Reply&& r) {
        shared_waiter->reply = std::move(r);
        shared_waiter->wakeup.signal();
    };
    if (exchange) {
        exchange(client_.requests, std::move(request), until, done);
    } else {
        client_.requests.submit(std::move(request), until, done);
    }
    process_io_until(lock, waiter, kNever, [&waiter] { return waiter.reply.has_value(); });
    if (!waiter.reply) return CS_ERR_BAD_HANDLE;
    reply = std::move(*waiter.reply);
    return CS_OK;
}

void Handle::process_io_until(Lock& lock, Waiter& waiter, Time until,
                              const std::function<bool()>& done) {
    flush_output();
    while (!done() && !closed_ && !descriptors_lost_ && Clock::now() < until) {
        // Pass the timeout to poll() as well, because the program may have closed the timer
        // descriptor.
        wait(lock, io_reactor_.fd(), &waiter.wakeup,
             std::min({until, client_.next_tick(), application_.next_tick()}));
        if (detect_closed_descriptors()) break;
        waiter.wakeup.drain();
        if (!closed_) process_io();
    }
}

// Performs I/O until `done` returns true or `until` is reached. `done` runs under the lock.
cs_error_t Handle::wait_until(Time until, const std::function<bool()>& done) {
    Lock lock(mutex_);
    process_io();
    if (is_closed()) return CS_ERR_BAD_HANDLE;
    if (done() || Clock::now() >= until) return CS_OK;
    Waiter waiter;
    const WaiterScope waiting{*this, lock, &waiter};
    waiters_.insert(&waiter);
    process_io_until(lock, waiter, until, [&] { return closed_ || done(); });
    return is_closed() ? CS_ERR_BAD_HANDLE : CS_OK;
}

void Handle::wake_waiters() {
    for (Waiter* w : waiters_) w->wakeup.signal();
}

cs_error_t Handle::watch(const WatchStart& start, assent_watch_fn_t fn, void* user,
                         uint64_t& watch) {
    const Lock lock(mutex_);
    if (is_closed()) return CS_ERR_BAD_HANDLE;
    client_.session.start(Clock::now());
    watch = client_.watches.add(start, fn, user);
    flush_unless_dispatching();
    return watch ? CS_OK : CS_ERR_TRY_AGAIN;
}

cs_error_t Handle::watch_keys(std::string prefix, const WatchPosition& start, assent_ready_fn_t fn,
                              void* user, uint64_t& watch) {
    const Lock lock(mutex_);
    if (is_closed()) return CS_ERR_BAD_HANDLE;
    client_.session.start(Clock::now());
    struct Notice {
        uint64_t watch = 0;
        bool is_queued = false;
    };
    const auto notice = std::make_shared<Notice>();
    const auto on_ready = [this, notice, fn, user] {
        wake_waiters();
        if (!fn || std::exchange(notice->is_queued, true)) return;
        events_.push({[this, notice] {
                          notice->is_queued = false;
                          return client_.watches.contains(notice->watch);
                      },
                      [this, fn, user, id = notice->watch] { fn(owner_.handle, id, user); }});
    };
    watch = notice->watch = client_.watches.add_key_watch(std::move(prefix), start, on_ready);
    flush_unless_dispatching();
    return watch ? CS_OK : CS_ERR_TRY_AGAIN;
}

cs_error_t Handle::take_change(uint64_t watch, uint32_t wait_ms, TakenChange& taken) {
    std::optional<TakenChange> found;
    const cs_error_t error = wait_until(Clock::now() + std::chrono::milliseconds(wait_ms), [&] {
        found = client_.watches.take_change(watch);
        // The daemon may be waiting for the acknowledgement that take_change() has queued.
        flush_output();
        return !found || found->change || found->end;
    });
    if (error != CS_OK || !found) return CS_ERR_BAD_HANDLE;
    taken = std::move(*found);
    return CS_OK;
}

cs_error_t Handle::unwatch(uint64_t watch) {
    const Lock lock(mutex_);
    if (closed_) return CS_ERR_BAD_HANDLE;
    const bool existed = client_.watches.remove(watch);
    wake_waiters();
    flush_unless_dispatching();
    return existed ? CS_OK : CS_ERR_NOT_EXIST;
}

// A member that may change its daemon or connect over TCP cannot rely on its session.
cs_error_t Handle::join(pb::GroupMember member, uint32_t timeout_ms, assent_member_fn_t fn,
                        assent_ring_fn_t on_ring, void* user) {
    const Lock lock(mutex_);
    if (is_closed()) return CS_ERR_BAD_HANDLE;
    if (split_addresses(address_).size() > 1 || !is_path(address_)) {
        if (member.is_subscriber()) return CS_ERR_NOT_SUPPORTED;
        member.set_needs_keepalives(true);
    }
    client_.session.start(Clock::now());
    const bool is_subscriber = member.is_subscriber();
    Membership::RingListener ring_listener;
    if (on_ring)
        ring_listener = [=, handle = owner_.handle](const auto& ring) {
            on_ring(handle, &ring, user);
        };
    const cs_error_t error = client_.membership.join(
        std::move(member), deadline(timeout_ms),
        [handle = owner_.handle, fn, user](const auto& event) { fn(handle, &event, user); },
        std::move(ring_listener));
    if (error == CS_OK && is_subscriber) begin_role(Dispatcher::Role::subscriber);
    flush_unless_dispatching();
    return error;
}

cs_error_t Handle::leave(uint32_t timeout_ms) {
    const Lock lock(mutex_);
    if (is_closed()) return CS_ERR_BAD_HANDLE;
    const cs_error_t error = client_.membership.leave(deadline(timeout_ms));
    if (dispatcher_ && dispatcher_->role() == Dispatcher::Role::subscriber) dispatcher_.reset();
    flush_unless_dispatching();
    return error;
}

// The acknowledgement is sent even from a callback, so that a crash in the next one repeats less.
cs_error_t Handle::acknowledge(uint64_t index, std::string_view result) {
    const Lock lock(mutex_);
    if (is_closed()) return CS_ERR_BAD_HANDLE;
    const cs_error_t error = client_.membership.acknowledge(index, result);
    if (!detect_closed_descriptors()) flush_output();
    return error;
}

// The callback receives the state at the time it runs, not the state at the time it was queued,
// because a late report of "held" would break the lock's guarantee.
cs_error_t Handle::add_lock(pb::KvOpen&& terms, uint32_t timeout_ms, assent_lock_fn_t fn,
                            void* user, uint64_t& id) {
    const Lock lock(mutex_);
    (void)detect_closed_descriptors();
    if (is_closed()) return CS_ERR_BAD_HANDLE;
    start_renewal_thread();
    const auto reported = std::make_shared<ClaimState>();
    const auto on_changed = [this, reported, fn, user](uint64_t changed) {
        wake_waiters();
        if (!fn) return;
        const auto refresh_stage = [this, reported, changed] {
            std::optional<ClaimState> current = locks_.check(changed);
            if (!current || current->stage == reported->stage) return false;
            *reported = std::move(*current);
            return true;
        };
        events_.push({refresh_stage, [this, reported, changed, fn, user] {
                          const assent_lock_state_t state = view_of(*reported);
                          fn(owner_.handle, changed, &state, user);
                      }});
    };
    const Time until = timeout_ms || terms.no_wait() ? deadline(timeout_ms) : kNever;
    id = locks_.add(std::move(terms), until, on_changed);
    client_.claims.tick(Clock::now());
    flush_output();
    return id ? CS_OK : CS_ERR_TRY_AGAIN;
}

cs_error_t Handle::check_lock(uint64_t id, assent_lock_stage_t known, Time until,
                              ClaimState& state) {
    std::optional<ClaimState> found;
    const cs_error_t error = wait_until(until, [&] {
        found = locks_.check(id);
        flush_output();
        return !found || view_of(*found).stage != known;
    });
    if (error != CS_OK) return error;
    if (!found) return CS_ERR_NOT_EXIST;
    state = std::move(*found);
    return CS_OK;
}

std::optional<pb::Request> Handle::remove_lock(uint64_t id) {
    const Lock lock(mutex_);
    wake_waiters();
    return locks_.remove(id);
}

Exchange Handle::make_release_exchange() {
    return [this](ClientRequests& requests, pb::Request&& request, Time until, auto done) {
        start_renewal_thread();
        submit_release(requests, std::move(request), until, std::move(done));
    };
}

// The thread blocks all signals, so that it does not receive those that the program expects.
void Handle::start_renewal_thread() {
    if (is_renewing_) return;
    // An earlier thread no longer needs the lock, because it has cleared is_renewing_.
    if (renewal_thread_.joinable()) renewal_thread_.join();
    auto waiter = std::make_unique<Waiter>();
    const ScopedSignalBlock blocked_signals;
    try {
        renewal_thread_ = std::thread([this, waiter = std::move(waiter)] { renew_locks(*waiter); });
    } catch (const std::system_error& error) {
        throw Failure(std::string("cannot start the thread that renews locks: ") + error.what());
    }
    is_renewing_ = true;
}

// The thread also completes the pending requests, which include the releases.
void Handle::renew_locks(Waiter& waiter) {
    Lock lock(mutex_);
    try {
        const WaiterScope waiting{*this, lock, &waiter};
        waiters_.insert(&waiter);
        if (!closed_ && !descriptors_lost_)
            process_io_until(lock, waiter, kNever,
                             [this] { return locks_.empty() && !client_.requests.has_pending(); });
    } catch (const std::exception&) {
        // The process is out of memory. Its locks report their loss when they are not renewed.
    }
    is_renewing_ = false;
}

void Handle::report_connection(bool connected, const std::string& reason) {
    if (connected == connected_ && reason == reported_reason_) return;
    connected_ = connected;
    reported_reason_ = reason;
    if (!model_.connection) return;
    events_.push([this, connected, reason] {
        model_.connection(owner_.handle, connected, reason.c_str(), owner_.context);
    });
}

// ---- Application role and state

cs_error_t Handle::attach(uint64_t applied, const assent_cluster_id_t& cluster) {
    const Lock lock(mutex_);
    if (is_closed()) return CS_ERR_BAD_HANDLE;
    if (!model_.prepare || !model_.confirm || !model_.query) return CS_ERR_INVALID_PARAM;
    if (first_socket_path(address_).empty()) return CS_ERR_NOT_SUPPORTED;
    const cs_error_t error = application_.attach(group_, applied, cluster, Clock::now());
    if (error == CS_OK) begin_role(Dispatcher::Role::application);
    flush_unless_dispatching();
    return error;
}

void Handle::state(assent_state_t& state) {
    const Lock lock(mutex_);
    const ClientRequests& requests = client_.requests;
    const bool knows_cluster = requests.cluster().high || requests.cluster().low;
    state.connected = client_.session.up();
    state.attached = application_.state();
    state.master = application_.is_master();
    state.node = requests.node();
    state.outstanding = uint32_t(requests.outstanding());
    state.max_outstanding = requests.rules().outstanding;
    state.queued_bytes = uint32_t(std::min<size_t>(requests.bytes(), UINT32_MAX));
    state.max_queued_bytes = uint32_t(requests.rules().bytes);
    state.max_request_bytes = kMaxRequest;
    state.cluster = knows_cluster ? requests.cluster() : application_.cluster();
    state.delivered = application_.delivered();
    state.applied = application_.applied_index();
    state.connects = requests.connect_count();
}

ReplyView::ReplyView(const pb::Reply& reply, pb::Request::WhatCase request_type)
    : assent_reply_t{}, receipts_(view_receipts(reply)) {
    const bool is_write = request_type == pb::Request::kWrite,
               is_outcome_request = request_type == pb::Request::kOutcome;
    assent_reply_t& view = *this;
    view.size = sizeof view;
    view.receipts = receipts_.data();
    view.receipt_count = receipts_.size();
    view.error = to_cs_error(reply.code());
    view.exit_code = reply.code();
    view.index = reply.index();
    view.epoch = reply.epoch();
    if (is_write || is_outcome_request)
        view.id = {reply.client().creation_index(), reply.client().random(), reply.sequence()};
    if (request_type == pb::Request::kIdentity && reply.code() == pb::DONE)
        view.id = {reply.client().creation_index(), reply.client().random(), 1};
    const bool status = request_type == pb::Request::kStatus && reply.code() == pb::DONE;
    if (status) view.exit_code = reply.write_availability();
    const std::string& data = status ? reply.json() : reply.result();
    view.data = data.empty() ? nullptr : data.data();
    view.length = data.size();
    view.reason = reply.reason().c_str();
    view.cause = status::select_cause(view.exit_code, reply.cause());
    if (reply.is_refusal() && reply.code() == pb::DONE) {
        view.error = CS_ERR_FAILED_OPERATION;
        view.exit_code = pb::COMPARE_FAILED;
        view.cause = ASSENT_CAUSE_COMPARE_FAILED;
        view.reason = data.c_str();
    }
    if (reply.is_refusal()) {
        view.data = nullptr;
        view.length = 0;
    }
    if (reply.no_result()) {
        view.error = CS_ERR_NOT_EXIST;
        view.cause = ASSENT_CAUSE_RESULT_UNAVAILABLE;
    }
    if (!is_write && !is_outcome_request)
        view.outcome = reply.code() == pb::DONE ? ASSENT_ANSWERED : ASSENT_NOT_DONE;
    else if (reply.code() == pb::DONE || reply.code() == pb::COMPARE_FAILED ||
             reply.code() == pb::NOT_ACKNOWLEDGED || reply.no_result())
        view.outcome = ASSENT_CONFIRMED;
    else
        view.outcome = reply.code() == pb::CANCELLED ? ASSENT_CANCELLED
                       : reply.code() == pb::UNKNOWN ? ASSENT_UNKNOWN
                                                     : ASSENT_NOT_DONE;
}

assent_lock_state_t view_of(const ClaimState& state) {
    assent_lock_state_t view{};
    view.size = sizeof view;
    view.stage = state.stage == Holder::Stage::waiting ? ASSENT_LOCK_WAITING
                 : state.stage == Holder::Stage::held  ? ASSENT_LOCK_HELD
                                                       : ASSENT_LOCK_ENDED;
    view.fencing_number = state.stage == Holder::Stage::waiting ? 0 : state.number;
    if (state.stage == Holder::Stage::held)
        view.valid_for_ms =
            uint32_t(std::max<int64_t>(state.good_until_us - boot_now_us(), 0) / 1000);
    view.error = state.stage == Holder::Stage::ended ? to_cs_error(state.code) : CS_OK;
    view.exit_code = state.code;
    view.reason = state.reason.c_str();
    return view;
}

}  // namespace assent::lib
