// The object behind an assent_handle_t. It combines the client role, the application role and the
// callback queue under one lock. Its public methods are thread-safe; assent.h documents their
// contracts.
#pragma once

#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <thread>

#include "client/libassent/application_role.h"
#include "client/libassent/borrowed_reactor.h"
#include "client/libassent/client.h"
#include "client/libassent/dispatcher.h"
#include "client/libassent/locks.h"
#include "client/libassent/sentinel_file.h"
#include "client/libassent/store_requests.h"

namespace assent::lib {

// The maximum payload of a request in bytes. The daemon accepts frames that are 64 KiB larger.
constexpr uint32_t kMaxRequest = 2u << 20;

// The C representation of a reply. It points into the message.
class ReplyView : public assent_reply_t {
  public:
    ReplyView(const pb::Reply& reply, pb::Request::WhatCase request_type);
    ReplyView(const ReplyView&) = delete;

  private:
    const std::vector<assent_receipt_t> receipts_;
};

assent_lock_state_t view_of(const ClaimState& state);

class Handle {
  public:
    // `model` must have been validated and must not contain null strings. Throws Failure if the
    // process has run out of file descriptors.
    Handle(assent_handle_t handle, const assent_model_v1_data_t& model, void* context);

    void finalize();
    // Handlers for fork(). The child closes its copy of the handle without sending anything,
    // because it shares the sockets with its parent.
    void before_fork() { mutex_.lock(); }
    void after_fork(bool in_child);
    int fd() const { return user_reactor_.fd(); }
    // Implements borrow_reactor().
    static BorrowedReactor lend_reactor(const std::shared_ptr<Handle>& handle);
    cs_error_t dispatch(cs_dispatch_flags_t flags);
    std::atomic<void*>& context() { return owner_.context; }
    void state(assent_state_t& state);
    void set_disk_reserve(bool is_allowed) { may_use_disk_reserve_ = is_allowed; }

    // Whether a request is subject to the queue limits. Use `exempt` only if the number of such
    // requests is limited in another way.
    enum class Admission : uint8_t { bounded, exempt };
    // Queues a request. A `timeout_ms` of 0 selects the handle's default.
    cs_error_t submit(pb::Request&& request, uint32_t timeout_ms, assent_reply_fn_t done,
                      void* user, const Exchange& exchange = nullptr,
                      Admission admission = Admission::bounded);
    // Submits a request and waits for its reply. Any error other than CS_ERR_BAD_HANDLE means that
    // the request was not submitted.
    cs_error_t call(pb::Request&& request, uint32_t timeout_ms, pb::Reply& reply,
                    const Exchange& exchange = nullptr);
    // Implements assent_wait_check().
    cs_error_t check_wait();
    cs_error_t watch(const WatchStart& start, assent_watch_fn_t fn, void* user, uint64_t& watch);
    cs_error_t watch_keys(std::string prefix, const WatchPosition& start, assent_ready_fn_t fn,
                          void* user, uint64_t& watch);
    // Waits up to `wait_ms` until the watch has a change or has ended.
    cs_error_t take_change(uint64_t watch, uint32_t wait_ms, TakenChange& taken);
    cs_error_t unwatch(uint64_t watch);

    cs_error_t join(pb::GroupMember member, uint32_t timeout_ms, assent_member_fn_t fn,
                    assent_ring_fn_t on_ring, void* user);
    cs_error_t leave(uint32_t timeout_ms);
    cs_error_t acknowledge(uint64_t index, std::string_view result);

    // Starts acquiring a lock. Without `no_wait` in `terms`, a `timeout_ms` of 0 sets no limit.
    cs_error_t add_lock(pb::KvOpen&& terms, uint32_t timeout_ms, assent_lock_fn_t fn, void* user,
                        uint64_t& id);
    // Gets the state of a lock. First waits until its stage is not `known`, but not past `until`.
    cs_error_t check_lock(uint64_t id, assent_lock_stage_t known, Time until, ClaimState& state);
    // See Locks::remove().
    std::optional<pb::Request> remove_lock(uint64_t id);
    // Returns an exchange that retries a release after its deadline, unless the queue is full.
    Exchange make_release_exchange();

    cs_error_t attach(uint64_t applied, const assent_cluster_id_t& cluster);
    // The result may be used without the lock.
    ProgressWriter& progress() { return application_.progress(); }
    // Calls `fn` with the application role while holding the lock, then flushes its output.
    template <typename Fn> cs_error_t with_application(Fn&& fn) {
        const Lock lock(mutex_);
        if (is_closed()) return CS_ERR_BAD_HANDLE;
        const cs_error_t error = fn(application_);
        if (application_.is_attach_requested()) flush_unless_dispatching();
        forget_ended_role();
        return error;
    }

  private:
    using Lock = std::unique_lock<std::mutex>;
    struct Waiter {
        EventFd wakeup;
        std::optional<pb::Reply> reply;
    };

    // Removes a waiter from waiters_ on destruction, even if the thread is cancelled.
    struct WaiterScope {
        Handle& handle;
        Lock& lock;
        Waiter* waiter;
        ~WaiterScope() {
            if (!lock.owns_lock()) lock.lock();
            handle.waiters_.erase(waiter);
        }
    };

    void process_io();
    void process_io_until(Lock& lock, Waiter& waiter, Time until,
                          const std::function<bool()>& done);
    cs_error_t wait_until(Time until, const std::function<bool()>& done);
    void start_renewal_thread();
    void renew_locks(Waiter& waiter);
    bool detect_closed_descriptors();
    bool is_closed() const;
    void flush_output();
    // Makes the program's descriptor readable if callbacks are queued or the handle is finalized.
    void update_readable();
    // Returns whether the calling thread is inside dispatch().
    bool is_dispatching_thread() const;
    void flush_unless_dispatching();
    void begin_role(Dispatcher::Role role);
    void forget_ended_role();
    // Returns an error if the calling thread dispatches a handle that has `role` in this group.
    cs_error_t refuse_own_thread(Dispatcher::Role role) const;
    bool run_next_callback(Lock& lock);
    void wait(Lock& lock, int fd, const EventFd* other, Time until);
    void wake_waiters();
    cs_error_t wait_for_room(Lock& lock, Waiter& waiter, const pb::Request& request, Time deadline);
    void set_write_options(pb::Request& request) const;
    Time deadline(uint32_t timeout_ms) const;
    void report_connection(bool connected, const std::string& reason);

    std::mutex mutex_;
    const std::string address_, group_;
    // Identifies the local daemon, however `address_` spells its socket.
    const std::string resolved_socket_;
    const assent_model_v1_data_t model_;
    std::atomic<bool> may_use_disk_reserve_ = (model_.flags & ASSENT_USE_DISK_RESERVE) != 0;
    // Declared before the other descriptors so that it is closed last.
    SentinelFile sentinel_;
    // The reactor whose descriptor assent_fd_get() returns. It is readable when io_reactor_ is
    // readable or when callbacks are pending.
    Reactor user_reactor_;
    // Watches the sockets and timers. Blocking calls poll this reactor.
    Reactor io_reactor_{&user_reactor_};
    // The reactor that signals pending callbacks. It is io_reactor_ after lend_reactor().
    Reactor* callback_reactor_ = &user_reactor_;
    Client client_;
    Events& events_ = client_.events;
    Owner& owner_ = events_.owner;
    ApplicationRole application_;
    std::optional<Dispatcher> dispatcher_;
    Locks locks_{client_};
    std::set<Waiter*> waiters_;
    // Performs the handle's I/O while it has locks. finalize() joins it.
    std::thread renewal_thread_;
    bool is_renewing_ = false;
    bool closed_ = false;
    // True if the program has closed the library's descriptors.
    bool descriptors_lost_ = false;
    bool dispatching_ = false;
    std::thread::id dispatching_thread_;
    std::thread::id finalizing_thread_;
    // The connection state that was last reported to the callback.
    bool connected_ = false;
    std::string reported_reason_;
};

}  // namespace assent::lib
