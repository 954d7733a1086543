// Limits the speed of the child process that writes a checkpoint. At full speed, the child would
// compete with the ledger for the disk and with the replica for the processors, which multiplies
// the latency of commands.
//
// The child may write at a base rate, plus a multiple of what clients have written since it
// started. The ledger therefore grows by only a fraction of the state during a checkpoint.
#pragma once

#include <sys/mman.h>

#include <atomic>
#include <chrono>
#include <new>
#include <thread>

namespace assent::machine {

class CheckpointPacer {
  public:
    static constexpr uint64_t kBaseBytesPerSecond = 32 << 20;
    static constexpr uint64_t kBytesPerLedgerByte = 32;

    // Throws std::bad_alloc.
    CheckpointPacer() {
        void* const memory = ::mmap(nullptr, sizeof *ledger_bytes_, PROT_READ | PROT_WRITE,
                                    MAP_SHARED | MAP_ANONYMOUS, -1, 0);
        if (memory == MAP_FAILED) throw std::bad_alloc();
        ledger_bytes_ = new (memory) std::atomic<uint64_t>(0);
    }
    CheckpointPacer(const CheckpointPacer&) = delete;
    ~CheckpointPacer() { ::munmap(ledger_bytes_, sizeof *ledger_bytes_); }

    // The parent calls start() before it forks, and record_write() for each write that it applies.
    void start(std::chrono::steady_clock::time_point now) {
        start_ = now;
        *ledger_bytes_ = 0;
    }
    void record_write(size_t bytes) { ledger_bytes_->fetch_add(bytes, std::memory_order_relaxed); }

    // Returns how many bytes the child may have written at the time `now`.
    uint64_t compute_allowance(std::chrono::steady_clock::time_point now) const {
        const double seconds = std::chrono::duration<double>(now - start_).count();
        return uint64_t(seconds * kBaseBytesPerSecond) + *ledger_bytes_ * kBytesPerLedgerByte;
    }
    // In the child, waits until `bytes` more may be written.
    void wait_for_allowance(size_t bytes) {
        saved_bytes_ += bytes;
        while (saved_bytes_ > compute_allowance(std::chrono::steady_clock::now()))
            std::this_thread::sleep_for(std::chrono::milliseconds(2));
    }

  private:
    // The size of the writes since start(), in memory that the parent shares with the child.
    std::atomic<uint64_t>* ledger_bytes_;
    std::chrono::steady_clock::time_point start_;
    // The number of bytes that the child has saved. It is always 0 in the parent.
    uint64_t saved_bytes_ = 0;
};

}  // namespace assent::machine
