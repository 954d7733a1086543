// Runs ledger reads on a separate thread, so that a request for old entries never blocks the event
// loop or delays the master.
#pragma once

#include <condition_variable>
#include <deque>
#include <functional>
#include <mutex>
#include <thread>
#include <utility>

#include "base/lifetime.h"

namespace assent {

// All public methods must be called on the event loop thread.
class ReaderThread {
  public:
    // A job runs on the reader thread and returns a callback, which then runs on the event loop.
    using Job = std::function<std::function<void()>()>;
    // Schedules a function on the event loop. It must be callable from any thread.
    using PostFn = std::function<void(std::function<void()>)>;

    explicit ReaderThread(PostFn post) : post_(std::move(post)) {}
    // Waits for the running job. Callbacks that have not run yet are discarded.
    ~ReaderThread();
    ReaderThread(const ReaderThread&) = delete;
    ReaderThread& operator=(const ReaderThread&) = delete;

    // Queues a job. Jobs run one at a time, in the order in which their requesters were queued. If
    // `requester` already has a job that has not started, the new job replaces it, so the queue
    // holds at most one job per requester.
    void submit(uint64_t requester, Job job);

  private:
    void run();

    const PostFn post_;
    Lifetime lifetime_;

    std::mutex mutex_;
    std::condition_variable wake_;
    // Pending jobs and their requesters. Guarded by mutex_.
    std::deque<std::pair<uint64_t, Job>> jobs_;
    // Guarded by mutex_.
    bool stop_ = false;
    // Started when the first job is submitted.
    std::thread thread_;
};

}  // namespace assent
