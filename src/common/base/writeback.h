// Writes a large file to the disk in small steps. A ledger on the same disk then waits for at most
// one step, instead of for everything that the page cache has collected.
#pragma once

#include <fcntl.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <cstdint>

namespace assent {

// Chooses the size of background writes from their durations. This class is not thread-safe.
class StepSizer {
  public:
    using Clock = std::chrono::steady_clock;

    // A memory card needs about 3 ms for the smallest step.
    static constexpr uint64_t kMinStepBytes = 32 << 10, kMaxStepBytes = 1 << 20;

    // Chooses the size of the next step. A step may take a few milliseconds. If even the smallest
    // step takes longer, as on network storage, the size grows while that adds little time.
    void finish_step(Clock::duration duration) {
        shortest_ = std::min(shortest_, duration);
        const Clock::duration target = std::max<Clock::duration>(kTarget, shortest_ * 3 / 2);
        if (duration < target) step_bytes_ = std::min(step_bytes_ * 2, kMaxStepBytes);
        if (duration > 2 * target) step_bytes_ = std::max(step_bytes_ / 2, kMinStepBytes);
    }
    uint64_t step_bytes() const { return step_bytes_; }

  private:
    static constexpr std::chrono::milliseconds kTarget{3};

    uint64_t step_bytes_ = kMinStepBytes;
    Clock::duration shortest_ = Clock::duration::max();
};

// Serves one file that is written sequentially. This class is not thread-safe.
class Writeback {
  public:
    // Writes the complete steps among the first `size` bytes of `fd`, and waits for each. The file
    // still needs a sync. Returns false and sets errno on failure. The caller must treat that like a
    // failed sync, because the kernel reports a lost page only once.
    [[nodiscard]] bool advance(int fd, uint64_t size) {
        while (offset_ + sizer_.step_bytes() <= size) {
            const auto start = StepSizer::Clock::now();
            const unsigned flags = SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER;
            if (::sync_file_range(fd, off_t(offset_), off_t(sizer_.step_bytes()), flags) != 0)
                return errno == ENOSYS;
            offset_ += sizer_.step_bytes();
            sizer_.finish_step(StepSizer::Clock::now() - start);
        }
        return true;
    }
    uint64_t step_bytes() const { return sizer_.step_bytes(); }

  private:
    uint64_t offset_ = 0;
    StepSizer sizer_;
};

}  // namespace assent
