#include "common/base/loop.h"

#include <fmt/format.h>
#include <qb/qbdefs.h>
#include <qb/qbloop.h>
#include <sys/timerfd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <ctime>

#include "common/base/clock.h"
#include "common/base/failure.h"

namespace assent {

namespace {

constexpr size_t kMaxEventsPerBatch = 1024;
// The maximum number of timers that fire in one batch. It keeps a timer that re-arms itself with
// zero delay from starving the file descriptors.
constexpr size_t kMaxTimersPerBatch = 1024;

Failure errno_failure(const char* message) {
    return Failure(fmt::format("{}: {}", message, std::strerror(errno)));
}

}  // namespace

// The loop uses CLOCK_MONOTONIC, because timerfd does not support CLOCK_MONOTONIC_RAW. Timer delays
// are short, so NTP slewing has a negligible effect on them.
Loop::Loop()
    : epoll_(::epoll_create1(EPOLL_CLOEXEC)),
      timer_fd_(::timerfd_create(CLOCK_MONOTONIC, TFD_NONBLOCK | TFD_CLOEXEC)) {
    if (!epoll_) throw errno_failure("cannot create an epoll instance");
    if (!timer_fd_) throw errno_failure("cannot create a timerfd");
    // Wakeups from other threads have medium priority, so that input from corosync and from peers
    // is handled first.
    add_fd(wakeup_.fd(), Priority::medium, EPOLLIN, [this](uint32_t) { wakeup_.drain(); });
    add_fd(timer_fd_.get(), Priority::medium, EPOLLIN, [this](uint32_t) {
        uint64_t expirations = 0;
        if (::read(timer_fd_.get(), &expirations, sizeof expirations) > 0) armed_deadline_us_ = 0;
    });
    qb_loop_ = qb_loop_create();
    if (!qb_loop_) throw errno_failure("cannot create a libqb event loop");
    if (qb_loop_poll_add(qb_loop_, QB_LOOP_HIGH, epoll_.get(), POLLIN, this,
                         &Loop::on_epoll_ready) != 0) {
        qb_loop_destroy(qb_loop_);
        throw errno_failure("cannot add the epoll instance to the libqb event loop");
    }
}

Loop::~Loop() {
    qb_loop_poll_del(qb_loop_, epoll_.get());
    qb_loop_destroy(qb_loop_);
}

void Loop::run() {
    qb_loop_run(qb_loop_);
    std::lock_guard lock(mutex_);
    stop_requested_ = false;
}

// stop() and post() signal the descriptor while they hold the mutex, because the loop's thread may
// destroy the loop as soon as it has seen the request.
void Loop::stop() {
    std::lock_guard lock(mutex_);
    stop_requested_ = true;
    wakeup_.signal();
}

void Loop::add_fd(int fd, Priority priority, uint32_t events, FdFn fn) {
    const uint64_t id = ++last_id_;
    epoll_event event{};
    event.events = events;
    // Events carry a unique ID instead of the descriptor, so that an event for a closed descriptor
    // is not delivered to a new file with the same number.
    event.data.u64 = id;
    if (::epoll_ctl(epoll_.get(), EPOLL_CTL_ADD, fd, &event) != 0)
        throw errno_failure("cannot add a file descriptor to the event loop");
    watches_.emplace(id, Watch{priority, std::make_shared<FdFn>(std::move(fn))});
    watch_id_by_fd_[fd] = id;
}

void Loop::mod_fd(int fd, uint32_t events) {
    auto it = watch_id_by_fd_.find(fd);
    if (it == watch_id_by_fd_.end()) return;
    epoll_event event{};
    event.events = events;
    event.data.u64 = it->second;
    if (::epoll_ctl(epoll_.get(), EPOLL_CTL_MOD, fd, &event) != 0)
        throw errno_failure("cannot change the epoll events of a file descriptor");
}

void Loop::del_fd(int fd) {
    auto it = watch_id_by_fd_.find(fd);
    if (it == watch_id_by_fd_.end()) return;
    ::epoll_ctl(epoll_.get(), EPOLL_CTL_DEL, fd, nullptr);
    watches_.erase(it->second);
    watch_id_by_fd_.erase(it);
}

Loop::TimerId Loop::timer_once(int64_t delay_us, Fn fn) {
    const TimerId id = ++last_id_;
    const int64_t deadline_us = monotonic_us() + std::max<int64_t>(delay_us, 0);
    timers_.emplace(TimerKey{deadline_us, id}, std::move(fn));
    deadline_by_timer_.emplace(id, deadline_us);
    if (!in_batch_) arm_timer();
    return id;
}

void Loop::cancel(TimerId id) {
    auto it = deadline_by_timer_.find(id);
    if (it == deadline_by_timer_.end()) return;
    timers_.erase(TimerKey{it->second, id});
    deadline_by_timer_.erase(it);
}

// Sets the timerfd to the earliest deadline. This runs after every batch, even if the deadline only
// moved later, because a spurious wakeup for a cancelled timer costs several times as much as this
// system call.
void Loop::arm_timer() {
    const int64_t deadline_us = timers_.empty() ? 0 : timers_.begin()->first.first;
    if (armed_deadline_us_ == deadline_us) return;
    itimerspec spec{};
    spec.it_value.tv_sec = deadline_us / 1'000'000;
    spec.it_value.tv_nsec = deadline_us % 1'000'000 * 1000;
    ::timerfd_settime(timer_fd_.get(), TFD_TIMER_ABSTIME, &spec, nullptr);
    armed_deadline_us_ = deadline_us;
}

void Loop::on_signal(int signal_number, Fn fn) {
    auto signal = std::make_unique<Signal>(Signal{this, std::move(fn)});
    qb_loop_signal_handle handle{};
    if (qb_loop_signal_add(qb_loop_, QB_LOOP_HIGH, signal_number, signal.get(),
                           &Loop::on_signal_raised, &handle) != 0)
        throw Failure(
            fmt::format("cannot install a handler for the signal '{}'", strsignal(signal_number)));
    signals_.push_back(std::move(signal));
}

void Loop::defer(Fn fn) {
    if (deferred_calls_.empty() && !in_batch_) wakeup_.signal();
    deferred_calls_.push_back(std::move(fn));
}

void Loop::post(Fn fn) {
    std::lock_guard lock(mutex_);
    posted_calls_.push_back(std::move(fn));
    if (posted_calls_.size() == 1) wakeup_.signal();
}

Loop::HookId Loop::on_batch_end(Fn fn) {
    const HookId id = ++last_id_;
    hooks_.emplace(id, std::make_shared<Fn>(std::move(fn)));
    return id;
}

void Loop::remove_hook(HookId id) { hooks_.erase(id); }

void Loop::run_batch() {
    in_batch_ = true;
    run_fds();
    run_timers();
    finish_batch();
}

void Loop::run_fds() {
    epoll_event events[kMaxEventsPerBatch];
    const int ready_count = ::epoll_wait(epoll_.get(), events, kMaxEventsPerBatch, 0);
    for (Priority priority : {Priority::high, Priority::medium, Priority::low}) {
        for (int i = 0; i < ready_count; ++i) {
            // Copy the ID, because a reference cannot bind to a member of the packed epoll_event.
            const uint64_t id = events[i].data.u64;
            auto it = watches_.find(id);
            if (it == watches_.end() || it->second.priority != priority) continue;
            // Keep the handler alive during the call, because it may remove its own watch.
            const std::shared_ptr<FdFn> fn = it->second.fn;
            (*fn)(events[i].events);
        }
    }
}

void Loop::run_timers() {
    const int64_t now = timers_.empty() ? 0 : monotonic_us();
    for (size_t fired_count = 0; fired_count < kMaxTimersPerBatch && !timers_.empty() &&
                                 timers_.begin()->first.first <= now;
         ++fired_count) {
        auto node = timers_.extract(timers_.begin());
        deadline_by_timer_.erase(node.key().second);
        node.mapped()();
    }
}

void Loop::finish_batch() {
    in_batch_ = true;
    std::vector<Fn> calls;
    calls.swap(deferred_calls_);
    {
        std::lock_guard lock(mutex_);
        calls.insert(calls.end(), std::make_move_iterator(posted_calls_.begin()),
                     std::make_move_iterator(posted_calls_.end()));
        posted_calls_.clear();
        if (stop_requested_) qb_loop_stop(qb_loop_);
    }
    for (Fn& call : calls) call();
    for (auto it = hooks_.begin(); it != hooks_.end();) {
        const HookId id = it->first;
        const std::shared_ptr<Fn> fn = it->second;
        (*fn)();
        it = hooks_.upper_bound(id);
    }
    in_batch_ = false;
    if (!deferred_calls_.empty()) wakeup_.signal();
    arm_timer();
}

int32_t Loop::on_epoll_ready(int32_t, int32_t, void* data) {
    static_cast<Loop*>(data)->run_batch();
    return 0;
}

int32_t Loop::on_signal_raised(int32_t, void* data) {
    auto* signal = static_cast<Signal*>(data);
    signal->fn();
    signal->loop->finish_batch();
    return 0;
}

}  // namespace assent
