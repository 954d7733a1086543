// An epoll set that combines sockets, a timer and an eventfd into one pollable descriptor.
#pragma once

#include <chrono>
#include <cstdint>

#include "common/base/event_fd.h"
#include "common/base/fd.h"

namespace assent::lib {

using Clock = std::chrono::steady_clock;
using Time = Clock::time_point;
constexpr Time kNever = Time::max();

// Returns the poll() timeout for `time`, rounded up: 0 if it has passed, and -1 for kNever.
int milliseconds_until(Time time);

class Reactor {
  public:
    class Source {
      public:
        virtual void ready(uint32_t events) = 0;

      protected:
        ~Source() = default;
    };

    // Throws Failure when the process has no file descriptors left.
    Reactor() : Reactor(nullptr) {}
    // Also makes `outer`, which must outlive this reactor, readable whenever this reactor is. Each
    // descriptor is registered in both sets, because polling nested epoll sets is much slower.
    explicit Reactor(const Reactor* outer);
    int fd() const { return epoll_.get(); }
    // Closes the epoll set in a child process after fork(). The child shares the set with its
    // parent, so removing a socket from it would affect both processes.
    void close_in_child();

    // Registers `fd`. Returns false if epoll_ctl() fails.
    bool add(int fd, uint32_t events, Source& source);
    // Registers a descriptor that has no Source, such as the descriptor of another reactor. Its
    // only effect is to make fd() readable.
    void add_without_source(int fd);
    void modify(int fd, uint32_t events, Source& source);
    void remove(int fd);

    // Makes fd() readable no later than `time`. It stays readable until run_ready() is called.
    void wake_at(Time time);
    // Keeps fd() readable for as long as `readable` is true.
    void set_readable(bool readable);
    // Calls the sources that are ready. If none is ready, waits for one, but not past `until`. A
    // source may be called for a socket that it has just removed.
    void run_ready(Time until = Time::min());
    // Forgets the descriptors without closing them, because the program has closed them and their
    // numbers may have been reused.
    void abandon();

  private:
    // Calls epoll_ctl() for this set and the outer one. Returns whether both calls have succeeded.
    bool change_sets(int operation, int fd, uint32_t events, Source* source) const;

    const Reactor* outer_;
    Fd epoll_, timer_;
    EventFd readable_event_;
    Time timer_deadline_ = kNever;
    bool is_readable_ = false;
};

}  // namespace assent::lib
