// Work that runs in a child process. The child sees the state at the moment of fork(), so the
// replica can continue to apply commands while the child saves or hashes that state.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <functional>
#include <initializer_list>
#include <optional>
#include <string>

#include "common/base/failure.h"
#include "common/base/fd.h"

namespace assent::machine {

class ForkedJob {
  public:
    // The size of the state that a job has saved or hashed, and its digest if there is one.
    struct Summary {
        uint64_t bytes = 0;
        uint64_t digest = 0;
        // A flaw of the state that did not prevent the work, or empty.
        std::string warning{};
    };
    // Does the work, or throws an exception whose message describes the failure.
    using Work = std::function<Summary()>;
    using Outcome = Result<Summary>;
    enum class Priority { low, normal };

    // Starts `work` in a child that has only the standard descriptors and `kept_fds`. The child is
    // killed if the calling thread exits. `fork` replaces fork(2) unless it is null. A failure to
    // start is reported by poll().
    ForkedJob(int (*fork)(), std::initializer_list<int> kept_fds, const Work& work,
              Priority priority = Priority::low);
    ForkedJob(const ForkedJob&) = delete;
    // Kills the child if it is still running, and waits until it has exited.
    ~ForkedJob();

    // Returns the outcome once the child has exited. The function does not block. It kills a child
    // that has used no processor time for `max_stall`, because that child may be waiting for a lock
    // that another thread held at the moment of fork().
    std::optional<Outcome> poll(std::chrono::milliseconds max_stall = std::chrono::minutes(1));

  private:
    void kill_if_stalled(std::chrono::milliseconds max_stall);

    pid_t pid_ = 0;
    // The pipe through which the child reports its outcome.
    Fd pipe_;
    Result<void> start_;
    // The child's processor time, and when poll() last saw it change.
    std::chrono::nanoseconds processor_time_{};
    std::chrono::steady_clock::time_point last_progress_ = std::chrono::steady_clock::now();
    bool has_stalled_ = false;
};

}  // namespace assent::machine
