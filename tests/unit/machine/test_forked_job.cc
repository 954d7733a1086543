// Tests the child processes that write the checkpoints of a state machine.
#include <gtest/gtest.h>
#include <unistd.h>

#include <thread>

#include "machine/runtime/checkpoint_pacer.h"
#include "machine/runtime/forked_job.h"

namespace {

using assent::machine::CheckpointPacer;
using assent::machine::ForkedJob;
using namespace std::chrono_literals;

ForkedJob::Outcome wait_for_outcome(ForkedJob& job, std::chrono::milliseconds max_stall) {
    const auto deadline = std::chrono::steady_clock::now() + 60s;
    while (std::chrono::steady_clock::now() < deadline) {
        if (const auto outcome = job.poll(max_stall)) return *outcome;
        std::this_thread::sleep_for(5ms);
    }
    return assent::Error{"the job is still running"};
}

TEST(ForkedJob, ReportsValueOrException) {
    ForkedJob working(nullptr, {}, [] { return ForkedJob::Summary{7, 8}; });
    const ForkedJob::Summary summary = *wait_for_outcome(working, 60s);
    EXPECT_EQ(summary.bytes, 7u);
    EXPECT_EQ(summary.digest, 8u);
    ForkedJob failing(nullptr, {},
                      []() -> ForkedJob::Summary { throw std::runtime_error("disk full"); });
    EXPECT_EQ(wait_for_outcome(failing, 60s).error(), "disk full");
}

TEST(ForkedJob, StalledChildIsKilled) {
    ForkedJob job(nullptr, {}, [] { return ForkedJob::Summary{uint64_t(::pause())}; });
    const std::string error = wait_for_outcome(job, 50ms).error();
    EXPECT_NE(error.find("made no progress"), std::string::npos) << error;
}

TEST(CheckpointPacer, WritesOfParentLetChildContinue) {
    // At the base rate alone, the child would need more than eight hours.
    constexpr uint64_t kStateBytes = uint64_t(1) << 40;
    CheckpointPacer pacer;
    const auto start = std::chrono::steady_clock::now();
    pacer.start(start);
    EXPECT_EQ(pacer.compute_allowance(start + 2s), 2 * CheckpointPacer::kBaseBytesPerSecond);
    ForkedJob job(nullptr, {}, [&pacer, start] {
        pacer.wait_for_allowance(kStateBytes);
        return ForkedJob::Summary{pacer.compute_allowance(start)};
    });
    pacer.record_write(kStateBytes / CheckpointPacer::kBytesPerLedgerByte);
    EXPECT_EQ(wait_for_outcome(job, 60s)->bytes, kStateBytes);
}

}  // namespace
