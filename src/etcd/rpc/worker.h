// A thread that runs blocking or lengthy jobs outside the event loop, one at a time and in order.
#pragma once

#include <condition_variable>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <thread>

#include "common/base/loop.h"
#include "common/base/scoped_signal_block.h"

namespace assent::etcd {

// Use the methods only on the loop's thread. The caller must bound the queue; see pending().
// The destructor waits for the running job and discards all others. No completion is called
// afterwards.
class Worker {
  public:
    using Fn = std::function<void()>;

    explicit Worker(Loop& loop) : loop_(loop) {
        const ScopedSignalBlock blocked_signals;
        thread_ = std::jthread([this](const std::stop_token& stop) { run_jobs(stop); });
    }

    // Runs `job` on the worker's thread and then `done` on the loop's thread. Neither may throw.
    // Each is destroyed on the thread that ran it.
    void submit(Fn job, Fn done) {
        completions_->push_back(std::move(done));
        {
            const std::lock_guard lock(mutex_);
            jobs_.push_back(std::move(job));
        }
        wakeup_.notify_one();
    }
    // Like submit(), but passes the result of `job` to `done`.
    template <typename Job, typename Done> void compute(Job job, Done done) {
        const auto result = std::make_shared<std::optional<decltype(job())>>();
        submit([result, job = std::move(job)]() mutable { result->emplace(job()); },
               [result, done = std::move(done)] { done(std::move(**result)); });
    }
    // Returns the number of jobs whose completion has not been called.
    size_t pending() const { return completions_->size(); }

  private:
    void run_jobs(const std::stop_token& stop) {
        while (Fn job = wait_for_job(stop)) {
            job();
            job = nullptr;
            loop_.post([weak = std::weak_ptr(completions_)] {
                const auto completions = weak.lock();
                if (!completions) return;
                const Fn done = std::move(completions->front());
                completions->pop_front();
                done();
            });
        }
    }

    Fn wait_for_job(const std::stop_token& stop) {
        std::unique_lock lock(mutex_);
        wakeup_.wait(lock, stop, [this] { return !jobs_.empty(); });
        if (stop.stop_requested()) return nullptr;
        Fn job = std::move(jobs_.front());
        jobs_.pop_front();
        return job;
    }

    Loop& loop_;
    const std::shared_ptr<std::deque<Fn>> completions_ = std::make_shared<std::deque<Fn>>();
    std::mutex mutex_;
    std::condition_variable_any wakeup_;
    std::deque<Fn> jobs_;  // Guarded by mutex_.
    // Declared last, so that the thread has exited before the other members are destroyed.
    std::jthread thread_;
};

}  // namespace assent::etcd
