// Runs work in threads of its own, and its completion in the owner's thread. Not thread-safe.
#pragma once

#include <atomic>
#include <exception>
#include <functional>
#include <list>
#include <thread>

#include "common/base/event_fd.h"
#include "common/base/scoped_signal_block.h"

namespace assent::storage {

class Jobs {
  public:
    // Receives the exception that the work has thrown, or null.
    using CompletionFn = std::function<void(const std::exception_ptr& error)>;

    // `work` is destroyed in its thread, before the completion runs.
    void start(std::function<void()> work, CompletionFn complete) {
        const ScopedSignalBlock signal_block;
        Job& job = jobs_.emplace_back(std::move(complete));
        job.thread = std::jthread([this, &job, work = std::move(work)]() mutable {
            try {
                work();
            } catch (...) {
                job.error = std::current_exception();
            }
            work = nullptr;
            job.is_finished = true;
            finished_.signal();
        });
    }
    bool is_idle() const { return jobs_.empty(); }
    // Returns a descriptor that is readable when run_completions() must be called.
    int fd() const { return finished_.fd(); }
    void run_completions() {
        finished_.drain();
        for (auto job = jobs_.begin(); job != jobs_.end();) {
            if (!job->is_finished) {
                ++job;
                continue;
            }
            const auto completion = std::bind_front(std::move(job->complete), job->error);
            job = jobs_.erase(job);
            completion();
        }
    }
    // Waits for the running work, and omits its completions.
    void abandon() { jobs_.clear(); }

  private:
    struct Job {
        CompletionFn complete;
        std::exception_ptr error{};
        std::atomic<bool> is_finished = false;
        std::jthread thread{};
    };

    EventFd finished_;
    std::list<Job> jobs_;
};

}  // namespace assent::storage
