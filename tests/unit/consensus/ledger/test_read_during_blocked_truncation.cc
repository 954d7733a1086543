// Bug: while a full disk delayed a truncation, confirmed entries far below it were unreadable,
// because an earlier, completed truncation had started there. The application could not advance, so
// the ledger could not free space either.
#include <poll.h>

#include <future>

#include "ledger_helpers.h"

namespace assent::ledger {
namespace {

class BlockedTruncationTest : public ::testing::Test {
  protected:
    BlockedTruncationTest() {
        RecoveryInfo opened;
        ledger_ = Ledger::open(env_, test_options(), opened);
        submit(make_append_unit(1, 20));
        wait_until([this] { return ledger_->completed() == PersistSeq(seq_); });
    }

    void submit(Persist unit) {
        unit.seq = PersistSeq(++seq_);
        ledger_->submit(std::move(unit));
    }
    template <typename Condition> void wait_until(const Condition& condition) {
        while (!condition()) {
            pollfd poll_fd{ledger_->event_fd(), POLLIN, 0};
            if (::poll(&poll_fd, 1, 60'000) <= 0)
                throw Failure("timed out waiting for the ledger thread");
            (void)ledger_->completed();
        }
    }
    void rewrite_from_index_10() {
        Persist unit = make_append_unit(10, 20, 2);
        unit.truncate_from = Index(10);
        submit(std::move(unit));
        rewrite_seq_ = seq_;
    }
    // Appends more than fits on the disk, and then truncates the end of the appended entries.
    void fill_disk() {
        submit(make_append_unit(30, 300, 2, 1000));
        submit(make_truncate_unit(320));
    }
    void expect_readable() {
        wait_until([this] {
            // The ledger's thread can report the full disk before this thread has seen the rewrite.
            return ledger_->completed() >= PersistSeq(rewrite_seq_) &&
                   ledger_->space().space == DiskSpace::exhausted;
        });
        const auto entries = ledger_->read(Index(10), Index(29), 1 << 20);
        ASSERT_TRUE(entries) << entries.error();
        EXPECT_EQ(entries->size(), 20u);
        EXPECT_FALSE(ledger_->read(Index(320), Index(320), 1));
    }

    FaultEnv env_;
    std::unique_ptr<Ledger> ledger_;
    uint64_t seq_ = 0, rewrite_seq_ = 0;
};

TEST_F(BlockedTruncationTest, EntriesStayReadableAfterEarlierTruncationCompleted) {
    rewrite_from_index_10();
    wait_until([this] { return ledger_->completed() == PersistSeq(seq_); });
    env_.set_free_bytes(0);
    fill_disk();
    expect_readable();
}

TEST_F(BlockedTruncationTest, EntriesStayReadableWhenTruncationsOverlap) {
    env_.set_free_bytes(0);
    // This write ends any preallocation, whose sync would otherwise be the one that is blocked.
    submit(make_append_unit(21, 1));
    wait_until([this] { return ledger_->completed() == PersistSeq(seq_); });
    std::promise<void> sync_started, resume_sync;
    env_.on_operation([&, has_blocked = false](FaultEnv::Op op, const std::string&) mutable {
        if (op != FaultEnv::Op::sync || std::exchange(has_blocked, true)) return;
        sync_started.set_value();
        resume_sync.get_future().wait();
    });
    rewrite_from_index_10();
    sync_started.get_future().wait();
    fill_disk();
    resume_sync.set_value();
    expect_readable();
}

}  // namespace
}  // namespace assent::ledger
