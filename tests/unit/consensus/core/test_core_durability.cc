// Tests the estimate of the typical sync duration, by which a disk is rated as slow.
#include <gtest/gtest.h>

#include "consensus/core/storage/durability.h"

namespace assent {
namespace {

class TypicalSyncTest : public testing::Test {
  protected:
    static constexpr int64_t kFastUs = 2'000;
    static constexpr int64_t kSlowUs = 300'000;

    // Issues a persist and completes it after `duration_us`.
    void sync(int64_t duration_us) {
        const PersistSeq seq = durability_.issue(Index(1), Index(1), now_us_);
        now_us_ += duration_us;
        durability_.complete(seq, now_us_);
    }

    int64_t now_us_ = 1'000'000;
    core::Durability durability_{Index(1), Index(1)};
};

// If a cluster is bootstrapped on a busy machine and then stays idle, the slow initial syncs must
// not mark the disk as slow permanently.
TEST_F(TypicalSyncTest, IgnoresSlowSyncsDuringStartup) {
    for (int i = 0; i < 3; ++i) sync(kSlowUs);
    EXPECT_EQ(durability_.typical_sync_us(), 0)
        << "there are too few samples to detect a slow disk";
    for (int i = 0; i < 5; ++i) sync(kFastUs);
    EXPECT_EQ(durability_.typical_sync_us(), kFastUs);
}

TEST_F(TypicalSyncTest, DetectsSlowDiskAfterEightSyncs) {
    for (int i = 0; i < 8; ++i) sync(kSlowUs);
    EXPECT_EQ(durability_.typical_sync_us(), kSlowUs);
}

}  // namespace
}  // namespace assent
