// Tests when an attached application is asked for a checkpoint, and how a missing one is reported.
#include "attached_support.h"

namespace assent::test {
namespace {

// The application has applied ten writes, none of which is durable. The ledger has just exceeded
// its retention, and its compaction point is at index 4.
class CheckpointTest : public AttachedTest {
  protected:
    static constexpr int64_t kTimeoutUs = attached::CheckpointSchedule::kTimeoutUs;

    void SetUp() override {
        AttachedTest::SetUp();
        for (uint64_t index = 1; index <= 10; ++index) append(write_at(index));
        decide(10);
        start_application(true);
    }
    void start_application(bool supports_checkpoints) {
        pb::Attach message = store(0);
        message.set_checkpoints(supports_checkpoints);
        app_ = &attach(message);
        send_applied(*app_, 10, 0);
    }
    ports::LedgerStats stats() const override { return stats_; }
    // Advances the time and returns the index that the driver then requests, or 0.
    uint64_t request_after(int64_t us, bool is_ledger_held = false) {
        app_->messages.clear();
        driver_->maybe_request_checkpoint(is_ledger_held, now_us += us);
        return app_->messages.empty() ? 0 : app_->messages.back().checkpoint().index();
    }
    // Completes a checkpoint that takes two seconds, after which the next one would free space.
    void complete_slow_checkpoint() {
        ASSERT_EQ(request_after(0), 4u);
        send_applied(*app_, 10, 5);
        stats_.compaction_point = Index(8);
        ASSERT_EQ(request_after(2'000'000), 0u);
        ASSERT_EQ(request_after(1), 0u);
    }

    FakeApplication* app_ = nullptr;
    ports::LedgerStats stats_{.kept_bytes = 1'100,
                              .retain_bytes = 1'000,
                              .quota_bytes = 9'000,
                              .free_bytes = 100'000,
                              .compaction_point = Index(4),
                              .exceeds_retention = true};
};

TEST_F(CheckpointTest, IsRequestedOnceIfItWouldFreeSpace) {
    stats_.exceeds_retention = false;
    EXPECT_EQ(request_after(1), 0u);
    stats_.exceeds_retention = true;
    EXPECT_EQ(request_after(1, /*is_ledger_held=*/true), 0u);
    EXPECT_EQ(request_after(1), 4u);
    stats_.is_space_low = true;
    EXPECT_EQ(request_after(kTimeoutUs - 1), 0u);
    send_applied(*app_, 10, 4);
    for (int i = 0; i < 20; ++i) EXPECT_EQ(request_after(1'000'000), 0u);
}

TEST_F(CheckpointTest, ApplicationThatCannotSaveIsReportedWithoutFurtherWrites) {
    stats_.exceeds_retention = false;
    EXPECT_EQ(request_after(1), 0u);
    EXPECT_EQ(request_after(attached::CheckpointSchedule::kMaxUnsavedUs - 1), 0u);
    EXPECT_EQ(request_after(1), 10u);
    EXPECT_EQ(request_after(kTimeoutUs), 10u);
    EXPECT_TRUE(driver_->status().is_checkpoint_overdue);
    send_applied(*app_, 10, 10);
    for (int i = 0; i < 200; ++i) EXPECT_EQ(request_after(kTimeoutUs), 0u);
    EXPECT_FALSE(driver_->status().is_checkpoint_overdue);
}

TEST_F(CheckpointTest, FailedCheckpointDoesNotDelayTheNextRoutineOne) {
    stats_.exceeds_retention = false;
    EXPECT_EQ(request_after(1), 0u);
    EXPECT_EQ(request_after(kTimeoutUs), 10u);
    send_applied(*app_, 10, 10);
    EXPECT_EQ(request_after(kTimeoutUs - 1), 0u);
    append(write_at(11));
    decide(11);
    EXPECT_EQ(request_after(attached::CheckpointSchedule::kMaxUnsavedUs), 11u);
}

TEST_F(CheckpointTest, RequestedIndexIsNeverAboveTheLastWrite) {
    append(other_at(11));
    decide(11);
    stats_.compaction_point = Index(11);
    EXPECT_EQ(request_after(1), 10u);
}

TEST_F(CheckpointTest, SlowCheckpointDelaysTheNextOne) {
    complete_slow_checkpoint();
    EXPECT_EQ(request_after(19'000'000), 0u);
    EXPECT_EQ(request_after(1'000'000), 8u);
}

TEST_F(CheckpointTest, DelayEndsAtAQuarterOfTheRoomBelowTheQuota) {
    complete_slow_checkpoint();
    stats_.kept_bytes = 2'999;
    EXPECT_EQ(request_after(1), 0u);
    stats_.kept_bytes = 3'000;
    EXPECT_EQ(request_after(1), 8u);
}

TEST_F(CheckpointTest, DelayEndsEarlierOnASmallDisk) {
    complete_slow_checkpoint();
    stats_.free_bytes = 300;
    EXPECT_EQ(request_after(1), 8u);
}

TEST_F(CheckpointTest, IsRepeatedAfterAReattachIfSupported) {
    EXPECT_EQ(request_after(1), 4u);
    crash(*app_);
    start_application(true);
    EXPECT_EQ(request_after(1), 4u);
    crash(*app_);
    start_application(false);
    EXPECT_EQ(request_after(kTimeoutUs), 0u);
}

TEST_F(CheckpointTest, IsReportedAndRepeatedUntilTheDurableIndexAdvances) {
    EXPECT_EQ(request_after(1), 4u);
    EXPECT_EQ(request_after(kTimeoutUs - 1), 0u);
    EXPECT_FALSE(driver_->status().is_checkpoint_overdue);
    EXPECT_EQ(request_after(1), 4u);
    EXPECT_EQ(request_after(1), 0u);
    EXPECT_TRUE(driver_->status().is_checkpoint_overdue);
    EXPECT_EQ(driver_->status().state, AppState::healthy);
    EXPECT_NE(driver_->status().reason.find("requested checkpoint"), std::string::npos);
    send_applied(*app_, 10, 1);
    EXPECT_EQ(request_after(1), 0u);
    EXPECT_FALSE(driver_->status().is_checkpoint_overdue);
    EXPECT_EQ(driver_->status().reason.find("requested checkpoint"), std::string::npos);
}

}  // namespace
}  // namespace assent::test
