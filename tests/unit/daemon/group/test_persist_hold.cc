// Tests which persist requests are held for an attached application, and for how long.
#include "daemon/group/attached/persist_hold.h"

#include <gtest/gtest.h>

#include <set>

#include "fake_environment.h"

namespace assent::test {
namespace {

using attached::PersistHold;

class PersistHoldTest : public testing::Test {
  protected:
    std::vector<Persist> submitted_;
    PersistHold hold_{[this](Persist&& request) { submitted_.push_back(std::move(request)); }};
    int64_t now_us_ = 1;
    uint64_t seq_ = 0;
    uint64_t last_ = 0;
    Index confirmed_;

    void issue(Persist request) {
        request.seq = PersistSeq(++seq_);
        hold_.finish_step(std::move(request), confirmed_, now_us_);
    }
    // Appends `count` writes in one request, and returns whether the request is held.
    bool append(size_t count = 1) {
        Persist request;
        while (count--) request.append.push_back(write_at(++last_));
        issue(std::move(request));
        return is_holding();
    }
    void accept(uint64_t index) {
        hold_.record_results({{Index(index)}, {}}, now_us_);
        Persist request;
        request.accepted_index = Index(index);
        issue(std::move(request));
    }
    void advance(int64_t us) { hold_.on_timer(now_us_ += us); }
    // Appends a write that is accepted after `delay_us`, and returns whether it was held.
    bool append_and_accept(int64_t delay_us, size_t count = 1) {
        const bool is_held = append(count);
        advance(delay_us);
        accept(last_);
        return is_held;
    }
    bool is_holding() const { return submitted_.empty() || submitted_.back().seq.value != seq_; }
};

TEST_F(PersistHoldTest, SubmitsWritesTogetherWithTheirAcceptance) {
    append(2);
    accept(1);
    append();
    EXPECT_TRUE(submitted_.empty());
    accept(2);
    ASSERT_EQ(submitted_.size(), 1u) << "a later write must not extend the hold";
    EXPECT_EQ(submitted_[0].seq.value, seq_);
    ASSERT_EQ(submitted_[0].append.size(), 3u);
    EXPECT_EQ(submitted_[0].append.back()->index, Index(3));
    EXPECT_EQ(submitted_[0].accepted_index, Index(2));
}

TEST_F(PersistHoldTest, RejectionEndsHold) {
    EXPECT_TRUE(append());
    hold_.record_results({{}, {{Index(1), "no"}}}, now_us_);
    hold_.finish_step({}, confirmed_, now_us_);
    EXPECT_FALSE(is_holding());
}

TEST_F(PersistHoldTest, UrgentRequestIsSubmittedAfterHeldWrites) {
    std::vector<Persist> urgent(5);
    urgent[0].state = NodeState();
    urgent[1].truncate_from = Index(2);
    urgent[2].compaction_point = std::make_shared<CompactionPoint>();
    urgent[3].append = {other_at(9)};
    urgent[4].append = {write_at(9), cancel_at(10, 9, "no")};
    for (const Persist& request : urgent) {
        submitted_.clear();
        EXPECT_TRUE(append());
        issue(request);
        ASSERT_EQ(submitted_.size(), 2u);
        EXPECT_EQ(submitted_[0].seq.value, seq_ - 1);
        EXPECT_EQ(submitted_[1].seq.value, seq_);
    }
}

TEST_F(PersistHoldTest, SilentApplicationDelaysOnlyOneWrite) {
    EXPECT_TRUE(append());
    EXPECT_LE(hold_.deadline_us(), now_us_ + PersistHold::kMaxHoldUs);
    advance(PersistHold::kMaxHoldUs);
    EXPECT_FALSE(is_holding());
    EXPECT_EQ(hold_.deadline_us(), kNever);
    EXPECT_FALSE(append());
    accept(last_);
    EXPECT_TRUE(append());
}

TEST_F(PersistHoldTest, StopsHoldingWhileApplicationIsSlow) {
    for (size_t i = 0; i < 20; ++i)
        EXPECT_EQ(append_and_accept(2 * PersistHold::kResponseUs), i < PersistHold::kLateLimit);
    for (size_t i = 0; i < PersistHold::kHistoryLength; ++i) append_and_accept(100);
    EXPECT_TRUE(append());
}

TEST_F(PersistHoldTest, AllowsMoreTimeForLargeBatch) {
    for (size_t i = 0; i < 20; ++i)
        EXPECT_TRUE(append_and_accept(2 * PersistHold::kResponseUs, 256));
}

TEST_F(PersistHoldTest, DoesNotWaitForResponseToTruncatedWrite) {
    append(5);
    Persist truncation;
    truncation.truncate_from = Index(1);
    issue(truncation);
    last_ = 0;
    advance(PersistHold::kMaxHoldUs);
    EXPECT_TRUE(append());
}

TEST_F(PersistHoldTest, LateAcceptanceWaitsOnlyIfWriteIsDecided) {
    append(2);
    advance(PersistHold::kMaxHoldUs);
    confirmed_ = Index(1);
    accept(1);
    EXPECT_TRUE(is_holding());
    advance(PersistHold::kMaxHoldUs);
    EXPECT_FALSE(is_holding());
    accept(2);
    EXPECT_FALSE(is_holding());
}

TEST_F(PersistHoldTest, ConsecutiveWritesShareDeadline) {
    std::set<int64_t> deadlines;
    for (size_t i = 0; i < 100; ++i) {
        append_and_accept(200);
        deadlines.insert(hold_.deadline_us());
    }
    EXPECT_EQ(submitted_.size(), 100u);
    EXPECT_EQ(deadlines.size(), 3u);
}

}  // namespace
}  // namespace assent::test
