// Decides whether the master's task in this process has a fault. Unlike the faults in faults.h,
// this fault is not replicated, and ends by itself. The class is thread-safe.
#pragma once

#include <mutex>
#include <string>

#include "client/libassent/reactor.h"
#include "machine/runtime/output.h"

namespace assent::machine {

class TaskMonitor {
  public:
    // Records the replica's new fencing number, which is 0 unless the replica is master.
    void set_fencing_number(uint64_t number, lib::Time now) {
        const std::lock_guard lock(mutex_);
        if (!running_number_ || running_number_ == current_number_) cancellation_time_ = now;
        current_number_ = number;
        failure_.clear();
    }

    void begin_run(uint64_t number, lib::Time now) {
        const std::lock_guard lock(mutex_);
        running_number_ = number;
        start_time_ = now;
    }

    // `error` is null if the task has returned or was cancelled.
    void end_run(const char* error, lib::Time now) {
        const std::lock_guard lock(mutex_);
        if (std::exchange(running_number_, 0) != current_number_ || !error) return failure_.clear();
        // A task that keeps failing after a long timeout must not count as recovered in between.
        recovery_time_ = kMinRecoveryTime;
        if (!failure_.empty())
            recovery_time_ = std::min(kMinRecoveryTime + 2 * (now - start_time_), kMaxRecoveryTime);
        failure_ = "it ended with the error: " + truncate_text(error, kMaxErrorBytes);
    }

    // Returns the message of the fault, or an empty string.
    std::string describe_fault(lib::Time now) const {
        const std::lock_guard lock(mutex_);
        if (!running_number_) return failure_;
        if (running_number_ == current_number_)
            return now - start_time_ < recovery_time_ ? failure_ : "";
        if (now - cancellation_time_ < kMaxExitTime) return "";
        return "it was cancelled but has not returned, so it cannot start again on this node";
    }

  private:
    static constexpr size_t kMaxErrorBytes = 512;
    static constexpr lib::Clock::duration kMinRecoveryTime = std::chrono::seconds(5);
    static constexpr lib::Clock::duration kMaxRecoveryTime = std::chrono::minutes(5);
    static constexpr lib::Clock::duration kMaxExitTime = std::chrono::seconds(10);

    mutable std::mutex mutex_;
    uint64_t current_number_ = 0;
    // The fencing number of the run that is in progress, or 0.
    uint64_t running_number_ = 0;
    lib::Time start_time_;
    lib::Time cancellation_time_;
    // The last failure with `current_number_`, and how long a run must last to end the fault.
    std::string failure_;
    lib::Clock::duration recovery_time_{};
};

}  // namespace assent::machine
