// Tests how the steps of a writeback adapt to the disk.
#include <gtest/gtest.h>

#include "common/base/writeback.h"

namespace assent {
namespace {

// Returns the size of a step, in KiB, after many steps on the given disk.
uint64_t settle_on_disk(StepSizer& sizer, uint64_t latency_us, uint64_t bytes_per_us) {
    for (int i = 0; i < 20; ++i) {
        sizer.finish_step(
            std::chrono::microseconds(latency_us + sizer.step_bytes() / bytes_per_us));
    }
    return sizer.step_bytes() >> 10;
}

TEST(StepSizer, StepsStaySmallOnMemoryCard) {
    StepSizer sizer;
    EXPECT_EQ(settle_on_disk(sizer, 100, 10), 64u);
}

TEST(StepSizer, StepsGrowOnDistantStorage) {
    StepSizer sizer;
    EXPECT_EQ(settle_on_disk(sizer, 10'000, 100), 1024u);
}

TEST(StepSizer, StepsShrinkWhenDiskSlowsDown) {
    StepSizer sizer;
    EXPECT_EQ(settle_on_disk(sizer, 100, 500), 1024u);
    EXPECT_EQ(settle_on_disk(sizer, 100, 10), 32u);
}

TEST(Writeback, ReportsErrorOfCompleteStep) {
    Writeback writeback;
    EXPECT_TRUE(writeback.advance(-1, writeback.step_bytes() - 1));
    EXPECT_FALSE(writeback.advance(-1, writeback.step_bytes()));
}

}  // namespace
}  // namespace assent
