#include "client/libassent/reactor.h"

#include <fmt/format.h>
#include <sys/epoll.h>
#include <sys/timerfd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "common/base/failure.h"

namespace assent::lib {

namespace {

constexpr int kMaxEventsPerWait = 512;

Fd adopt_fd_or_throw(int fd) {
    if (fd < 0)
        throw Failure(fmt::format("cannot create a file descriptor: {}", std::strerror(errno)));
    return Fd(fd);
}

}  // namespace

int milliseconds_until(Time time) {
    if (time == kNever) return -1;
    const Time now = Clock::now();
    if (time <= now) return 0;
    return int(std::min<int64_t>(std::chrono::ceil<std::chrono::milliseconds>(time - now).count(),
                                 INT32_MAX));
}

Reactor::Reactor(const Reactor* outer)
    : outer_(outer), epoll_(adopt_fd_or_throw(::epoll_create1(EPOLL_CLOEXEC))),
      timer_(adopt_fd_or_throw(::timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC | TFD_NONBLOCK))) {
    add_without_source(timer_.get());
    add_without_source(readable_event_.fd());
}

void Reactor::close_in_child() {
    epoll_.reset();
    timer_.reset();
}

void Reactor::abandon() {
    (void)epoll_.release();
    (void)timer_.release();
    readable_event_.abandon();
}

bool Reactor::change_sets(int operation, int fd, uint32_t events, Source* source) const {
    epoll_event event{};
    event.events = events;
    event.data.ptr = source;
    return ::epoll_ctl(epoll_.get(), operation, fd, &event) == 0 &&
           (!outer_ || outer_->change_sets(operation, fd, events, nullptr));
}

void Reactor::add_without_source(int fd) {
    if (!change_sets(EPOLL_CTL_ADD, fd, EPOLLIN, nullptr))
        throw Failure(fmt::format("epoll_ctl() failed: {}", std::strerror(errno)));
}

bool Reactor::add(int fd, uint32_t events, Source& source) {
    return change_sets(EPOLL_CTL_ADD, fd, events, &source);
}

void Reactor::modify(int fd, uint32_t events, Source& source) {
    (void)change_sets(EPOLL_CTL_MOD, fd, events, &source);
}

void Reactor::remove(int fd) { (void)change_sets(EPOLL_CTL_DEL, fd, 0, nullptr); }

// The timer is only ever moved to an earlier time. An early wakeup costs one empty dispatch,
// whereas rearming the timer would cost a system call for every request.
void Reactor::wake_at(Time time) {
    if (time >= timer_deadline_) return;
    timer_deadline_ = time;
    const auto ns =
        std::chrono::duration_cast<std::chrono::nanoseconds>(time.time_since_epoch()).count();
    itimerspec spec{};
    spec.it_value.tv_sec = std::max<int64_t>(ns, 1) / 1'000'000'000;
    spec.it_value.tv_nsec = std::max<int64_t>(ns, 1) % 1'000'000'000;
    ::timerfd_settime(timer_.get(), TFD_TIMER_ABSTIME, &spec, nullptr);
}

void Reactor::set_readable(bool readable) {
    if (readable == is_readable_) return;
    is_readable_ = readable;
    if (readable)
        readable_event_.signal();
    else
        readable_event_.drain();
}

void Reactor::run_ready(Time until) {
    epoll_event events[kMaxEventsPerWait];
    int n = ::epoll_wait(fd(), events, kMaxEventsPerWait, milliseconds_until(until));
    // A process that was stopped must read the replies that arrived before it checks its deadlines.
    if (n < 0 && errno == EINTR) n = ::epoll_wait(fd(), events, kMaxEventsPerWait, 0);
    if (timer_deadline_ <= Clock::now()) {
        uint64_t expiration_count;
        (void)!::read(timer_.get(), &expiration_count, sizeof expiration_count);
        timer_deadline_ = kNever;
    }
    for (int i = 0; i < n; ++i)
        if (auto* source = static_cast<Source*>(events[i].data.ptr))
            source->ready(events[i].events);
}

}  // namespace assent::lib
