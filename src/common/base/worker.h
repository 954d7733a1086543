// Runs blocking work on a thread that exists only while there is work.
#pragma once

#include <chrono>
#include <condition_variable>
#include <functional>
#include <memory>
#include <mutex>
#include <thread>

namespace assent {

// Calls one function on request. The calls never overlap, but can run on different threads. A call
// that blocks does not block any other worker.
class Worker {
  public:
    using Clock = std::chrono::steady_clock;
    // The unit of the intervals of poll_every().
    static constexpr std::chrono::milliseconds kPollTick{500};

    // `name` is a literal that names the thread. `work` must not throw. The thread exits when it
    // has been idle for `linger`.
    Worker(const char* name, std::function<void()> work,
           Clock::duration linger = std::chrono::seconds(3))
        : name_(name), work_(std::move(work)), linger_(linger) {}
    ~Worker() { stop(); }

    // Ensures that a call starts between now and the end of `delay`, or as soon as the running call
    // has returned. Thread-safe. Returns false if no thread can be created. The work then waits for
    // the next call of wake(), or for a periodic call.
    bool wake(Clock::duration delay = {});
    // Adds a call per `interval`, which is omitted if a call is running. All workers share the
    // threads and the wakeups for these calls. Call this at most once.
    void poll_every(Clock::duration interval);
    // Waits for the running call, and prevents further ones. The work itself must not call this.
    void stop();

  private:
    class Poller;
    static constexpr Clock::time_point kNotDue = Clock::time_point::max();

    bool start_thread();
    void run();

    const char* const name_;
    const std::function<void()> work_;
    const Clock::duration linger_;
    std::shared_ptr<Poller> poller_;
    // Held during each call.
    std::mutex call_mutex_;

    // Guards the following fields.
    std::mutex mutex_;
    std::condition_variable changed_;
    Clock::time_point due_ = kNotDue;
    bool is_stopped_ = false;
    // False if thread_ has not been started, or is about to exit.
    bool has_thread_ = false;
    bool has_logged_failure_ = false;
    std::thread thread_;
};

}  // namespace assent
