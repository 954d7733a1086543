// Bug: a snapshot was restored while the ledger thread was recording, on a slow disk, that it drops
// the entries after that snapshot. The entries still appeared to exist two ticks later, so the
// restore was reported as successful, and then the entries disappeared.
#include <poll.h>

#include <future>

#include "tests/unit/consensus/ledger/ledger_helpers.h"
#include "tests/unit/daemon/group/attached_support.h"

namespace assent::test {
namespace {

class RestoreDuringCompactionTest : public AttachedTest {
  protected:
    RestoreDuringCompactionTest() {
        ledger::RecoveryInfo opened;
        disk_ledger_ = ledger::Ledger::open(env_, ledger::test_options(), opened);
        for (uint64_t i = 1; i <= 20; ++i) write(ledger::make_append_unit(i, 1, 1, 20'000));
        write(ledger::make_compaction_unit({Epoch(1), Index(19)}));
        env_.on_operation([this](ledger::FaultEnv::Op op, const std::string& path) {
            if (op != ledger::FaultEnv::Op::sync || path.find("state-") == path.npos ||
                std::exchange(has_blocked_, true))
                return;
            sync_started_.set_value();
            resume_sync_.get_future().wait();
        });
    }

    void write(Persist unit) {
        unit.seq = PersistSeq(++seq_);
        disk_ledger_->submit(std::move(unit));
        while (disk_ledger_->completed() < PersistSeq(seq_)) {
            pollfd poll_fd{disk_ledger_->event_fd(), POLLIN, 0};
            if (::poll(&poll_fd, 1, 60'000) <= 0)
                throw Failure("timed out waiting for the ledger thread");
        }
    }
    Index first() const override { return disk_ledger_->first(); }
    void release(Index applied) override { disk_ledger_->release(applied); }
    // Performs the same steps as a tick of the group.
    void tick() {
        driver_->tick(now_us);
        release(driver_->status().durable);
        driver_->flush();
    }

    ledger::FaultEnv env_;
    // These pause the ledger thread while it syncs the state file that records the compaction.
    std::promise<void> sync_started_, resume_sync_;
    bool has_blocked_ = false;
    uint64_t seq_ = 0;
    std::unique_ptr<ledger::Ledger> disk_ledger_;
};

TEST_F(RestoreDuringCompactionTest, RestoreIsRefusedWhileFollowingEntriesAreBeingDropped) {
    pb::Attach store = AttachedTest::store(20);
    store.set_snapshots(true);
    FakeApplication& app = attach(store);
    ASSERT_EQ(first(), Index(1));
    tick();
    ASSERT_EQ(sync_started_.get_future().wait_for(std::chrono::seconds(60)),
              std::future_status::ready);
    driver_->restore_snapshot({50, 7, 1'000'000'000}, {Index(2), 5, {1, 2}});
    for (int i = 0; i < 3; ++i) tick();
    resume_sync_.set_value();
    EXPECT_EQ(app.take_messages(), Strings{})
        << "the ledger could not continue from the loaded snapshot";
    ASSERT_EQ(replies_.size(), 1u);
    EXPECT_NE(replies_[0].code(), pb::DONE);
}

TEST_F(RestoreDuringCompactionTest, AcceptedRestoreKeepsFollowingEntries) {
    resume_sync_.set_value();
    pb::Attach store = AttachedTest::store(20);
    store.set_snapshots(true);
    FakeApplication& app = attach(store);
    release(Index(20));
    driver_->restore_snapshot({50, 7, 1'000'000'000}, {Index(10), 5, {1, 2}});
    driver_->flush();
    // If the ledger thread dropped the entries first, there is nothing to check.
    if (app.take_messages() != Strings{"load 10"}) return;
    for (uint64_t i = 21; i <= 23; ++i) write(ledger::make_append_unit(i, 1));
    EXPECT_LE(first(), Index(11));
}

}  // namespace
}  // namespace assent::test
