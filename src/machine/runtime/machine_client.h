// A client of a state machine. The public functions implement the assent_client_* functions of
// machine.h and throw FatalError where those return an error.
//
// The client has no thread for its I/O. One of the threads that are waiting for a result polls the
// handle on behalf of all of them.
#pragma once

#include <condition_variable>
#include <deque>
#include <map>
#include <mutex>
#include <string>

#include "common/base/event_fd.h"
#include "machine/runtime/call_batcher.h"
#include "machine/runtime/client_watches.h"
#include "machine/runtime/handle_helpers.h"
#include "machine/runtime/member_thread.h"
#include "machine/runtime/replica.h"

namespace assent::machine {

// Returns the message for `call`, whose pointers must be valid.
pb::MachineCall encode_call(const assent_call_t& call);

class MachineClient {
  public:
    // `replica` is the replica of `options`, or null.
    MachineClient(const assent_client_options_t& options, Replica* replica);
    ~MachineClient();

    uint64_t id() const { return id_; }
    int get_fd();
    void start_call(const assent_call_t& call, assent_result_fn_t done, void* user);
    void call_and_wait(const assent_call_t& call, assent_result_fn_t done, void* user);
    void dispatch(lib::Time until);
    uint64_t begin_call(const assent_call_t& call);
    uint64_t begin_join(uint32_t timeout_ms);
    void finish(uint64_t ticket, lib::Time until, assent_result_fn_t done, void* user);
    void abandon(uint64_t ticket);
    uint64_t watch(const assent_call_t& call, assent_result_fn_t changed, void* user);
    void wait_for_change(uint64_t watch, lib::Time until, assent_result_fn_t done, void* user);
    void request_change(uint64_t watch, assent_result_fn_t done, void* user);
    void unwatch(uint64_t watch);
    void cancel();

  private:
    using Lock = std::unique_lock<std::mutex>;
    struct Ticket {
        CallPtr call;
        // Exists for a join. It must be destroyed without the lock, which its listener takes.
        std::unique_ptr<MemberThread> member_thread{};
    };

    // Throws FatalError with CS_ERR_INTERRUPT after cancel().
    void require_uncancelled() const;
    void require_ability_to_wait() const;
    // Stores a ticket and returns its number. The caller holds the lock.
    uint64_t add_ticket(Ticket&& ticket);
    assent_model_v1_data_t make_model() const;
    // Fills in the kind and the flags of `call` if they are known, and runs a query on the replica
    // in this process if that is possible. Returns whether the call has its result.
    bool try_local_query(PendingCall& call);
    void enqueue(CallPtr call);
    void handle_finished(CallPtr call);
    // Passes `expulsion_` to the watches, unless a join is in progress.
    void report_membership();

    // Sends calls and receives replies until `is_done` returns true, the time `until` has come or
    // the client is cancelled.
    template <typename Predicate> void wait(Lock& lock, lib::Time until, Predicate is_done);
    // Waits until `until` for I/O and performs it. No other thread may be polling.
    void poll(Lock& lock, lib::Time until);
    void deliver_changes(Lock& lock);
    // Wakes the waiting threads and updates the descriptor, after calls have started or finished.
    void announce_changes();

    Replica* const replica_;
    const std::string group_;
    const std::string address_;
    const std::string key_file_;
    const std::chrono::milliseconds timeout_;
    // A copy of the option `acks`, which points into `ack_nodes_`.
    const std::vector<uint32_t> ack_nodes_;
    const assent_acks_t acks_;
    const uint64_t id_ = generate_client_id();
    const OwnedHandle handle_;
    const lib::BorrowedReactor borrowed_ = lib::borrow_reactor(handle_.get());

    // Protects the fields below.
    std::mutex mutex_;
    CallBatcher batcher_;
    ClientWatches watches_;
    // The asynchronous calls whose results have not been delivered yet.
    std::deque<CallPtr> finished_calls_;
    // The number and size of the asynchronous calls, including those in `finished_calls_`.
    size_t outstanding_calls_ = 0;
    size_t outstanding_bytes_ = 0;
    // This flag may also be read without the lock.
    std::atomic<bool> is_cancelled_ = false;
    bool is_dispatching_ = false;
    bool is_polling_ = false;
    // `poller_wakeup_` wakes the thread that is polling, and `changed_` wakes the others.
    EventFd poller_wakeup_;
    std::condition_variable changed_;
    // The descriptor is updated only after get_fd(), because that costs system calls.
    bool is_descriptor_used_ = false;
    // The last join that has begun, the last that has succeeded, and why its membership has ended.
    CallPtr last_join_;
    CallPtr membership_;
    std::string expulsion_;
    // Exists once the client has joined.
    std::unique_ptr<MemberThread> member_thread_;
    std::map<uint64_t, Ticket> tickets_;
    uint64_t last_ticket_ = 0;
};

}  // namespace assent::machine
