// Bug (simulator seed 5069263): an application was killed three times while it processed the same
// write, and the write then counted as rejected forever. With another node down, the write could be
// neither confirmed nor cancelled.
#include <gtest/gtest.h>

#include "daemon/group/attached/crash_tracker.h"

namespace assent::attached {
namespace {

TEST(CrashTrackerRegression, RejectionExpiresAfterGrowingDelay) {
    const Position write{Epoch(1), Index(5)};
    CrashTracker tracker;
    for (int64_t s = 1; s <= 3; ++s) tracker.record_crash(write, s * 1'000'000);
    EXPECT_TRUE(tracker.is_rejected(write, 4'000'000));
    EXPECT_FALSE(tracker.is_rejected(write, 13'000'000));
    tracker.record_crash(write, 14'000'000);
    EXPECT_TRUE(tracker.is_rejected(write, 33'000'000))
        << "another crash on the same write doubles the delay";
    EXPECT_FALSE(tracker.is_rejected(write, 34'000'000));
}

}  // namespace
}  // namespace assent::attached
