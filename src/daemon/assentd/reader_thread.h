// Runs ledger reads on a separate thread, so that a request for old entries never blocks the event
// loop or delays the master.
#pragma once

#include <deque>
#include <functional>
#include <mutex>
#include <utility>

#include "common/base/lifetime.h"
#include "common/base/worker.h"

namespace assent {

// All public methods must be called on the event loop thread.
class ReaderThread {
  public:
    // A job runs on the reader thread and returns a callback, which then runs on the event loop.
    using Job = std::function<std::function<void()>()>;
    // Schedules a function on the event loop. It must be callable from any thread.
    using PostFn = std::function<void(std::function<void()>)>;

    explicit ReaderThread(PostFn post) : post_(std::move(post)) {
        // The periodic calls run the jobs if no thread can be created.
        worker_.poll_every(Worker::kPollTick);
    }
    // Waits for the running job. Callbacks that have not run yet are discarded.
    ~ReaderThread() = default;

    // Queues a job. Jobs run one at a time, in the order in which their requesters were queued. If
    // `requester` already has a job that has not started, the new job replaces it, so the queue
    // holds at most one job per requester.
    void submit(uint64_t requester, Job job);

  private:
    void run_next_job();

    const PostFn post_;
    Lifetime lifetime_;

    std::mutex mutex_;
    // Pending jobs and their requesters. Guarded by mutex_.
    std::deque<std::pair<uint64_t, Job>> jobs_;
    Worker worker_{"ledger-reader", [this] { run_next_job(); }};
};

}  // namespace assent
