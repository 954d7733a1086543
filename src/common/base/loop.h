// The daemon's event loop: an epoll instance and a timerfd, nested in a libqb loop as a single
// high-priority descriptor.
//
// qb_loop is not used directly, because it handles only four items per priority in each iteration,
// has millisecond timers and offers no end-of-iteration hook. This class handles everything that is
// ready in one batch, in this order:
// 1. file descriptors, by priority;
// 2. expired timers;
// 3. deferred and posted calls;
// 4. the batch-end hooks, in which the protocol core flushes its output.
//
// qb_loop still handles signals.
//
// A process can have only one Loop at a time, because libqb's signal pipe is global. All methods
// except post() and stop() must be called on the loop's thread. Handlers may add and remove any
// handler, including themselves. A removed handler is never called again, even if its event has
// already been fetched. Handlers must not throw.
#pragma once

#include <sys/epoll.h>

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <unordered_map>
#include <utility>
#include <vector>

#include "common/base/event_fd.h"
#include "common/base/fd.h"
#include "common/base/lifetime.h"

struct qb_loop;

namespace assent {

// The order in which the ready descriptors of a batch are handled. Low-priority descriptors cannot
// be starved, because each batch handles the ready descriptors of all priorities.
enum class Priority : uint8_t { high, medium, low };

class Loop {
  public:
    // Receives the epoll event mask (EPOLLIN, EPOLLOUT, EPOLLHUP, EPOLLERR and so on).
    using FdFn = std::function<void(uint32_t revents)>;
    using Fn = std::function<void()>;
    using TimerId = uint64_t;  // A valid ID is never 0.
    using HookId = uint64_t;   // A valid ID is never 0.

    // Throws Failure if the process has run out of file descriptors.
    Loop();
    ~Loop();
    Loop(const Loop&) = delete;
    Loop& operator=(const Loop&) = delete;

    // Runs the loop until stop() is called.
    void run();
    // Makes run() return after the current batch. If it is called before run(), then run() handles
    // at most one batch. Thread-safe.
    void stop();

    // Calls `fn` whenever `fd` is ready for one of the epoll `events` (level-triggered). The caller
    // still owns `fd` and must call del_fd() before closing it. EPOLLHUP and EPOLLERR are always
    // reported, and the handler must then remove `fd`. Throws Failure if epoll_ctl() fails.
    void add_fd(int fd, Priority priority, uint32_t events, FdFn fn);
    // Replaces the event mask of a watched descriptor. Throws Failure if epoll_ctl() fails.
    void mod_fd(int fd, uint32_t events);
    // Stops watching `fd`. Does nothing if `fd` is not being watched.
    void del_fd(int fd);

    // Calls `fn` once after `delay_us` microseconds. With a delay of zero or less, `fn` runs in the
    // current batch or the next.
    TimerId timer_once(int64_t delay_us, Fn fn);
    // Cancels a timer. Does nothing if the timer has already fired or if `id` is 0.
    void cancel(TimerId id);

    // Calls `fn` on the loop's thread each time the signal is delivered.
    void on_signal(int signal_number, Fn fn);

    // Calls `fn` once at the end of the current batch. If a deferred call defers another call, that
    // call runs in the next batch, which starts immediately.
    void defer(Fn fn);
    // Thread-safe version of defer().
    void post(Fn fn);

    // Calls `fn` at the end of every batch, in order of registration.
    HookId on_batch_end(Fn fn);
    void remove_hook(HookId id);

  private:
    struct Watch {
        Priority priority;
        std::shared_ptr<FdFn> fn;
    };
    struct Signal {
        Loop* loop;
        Fn fn;
    };
    // A timer's deadline (CLOCK_MONOTONIC, in microseconds) and its ID.
    using TimerKey = std::pair<int64_t, TimerId>;

    void run_batch();
    void run_fds();
    void run_timers();
    void finish_batch();
    void arm_timer();
    static int32_t on_epoll_ready(int32_t fd, int32_t revents, void* data);
    static int32_t on_signal_raised(int32_t signal_number, void* data);

    struct qb_loop* qb_loop_ = nullptr;
    Fd epoll_;
    Fd timer_fd_;
    EventFd wakeup_;
    // The last ID that was assigned to a watch, timer or hook.
    uint64_t last_id_ = 0;
    std::unordered_map<uint64_t, Watch> watches_;
    std::unordered_map<int, uint64_t> watch_id_by_fd_;
    std::map<TimerKey, Fn> timers_;
    std::unordered_map<TimerId, int64_t> deadline_by_timer_;
    // The deadline to which timer_fd_ is set, or 0 if it is disarmed.
    int64_t armed_deadline_us_ = 0;
    bool in_batch_ = false;
    std::vector<Fn> deferred_calls_;
    std::map<HookId, std::shared_ptr<Fn>> hooks_;
    std::vector<std::unique_ptr<Signal>> signals_;
    std::mutex mutex_;
    std::vector<Fn> posted_calls_;  // Guarded by mutex_.
    bool stop_requested_ = false;   // Guarded by mutex_.
};

// A call that runs once at the end of the batch, however often it has been scheduled. The
// destructor cancels the call. If the function schedules itself, it runs again in the next batch.
class DeferredCall {
  public:
    DeferredCall(Loop& loop, Loop::Fn fn) : loop_(loop), fn_(std::move(fn)) {}

    bool is_scheduled() const { return is_scheduled_; }
    void schedule() {
        if (std::exchange(is_scheduled_, true)) return;
        loop_.defer(lifetime_.wrap([this] {
            is_scheduled_ = false;
            fn_();
        }));
    }

  private:
    Loop& loop_;
    const Loop::Fn fn_;
    bool is_scheduled_ = false;
    Lifetime lifetime_;
};

}  // namespace assent
