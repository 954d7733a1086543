// Bug (seed 1072547, at the time): a sector of the master's ledger became unreadable. The master
// could not answer FETCH requests for those entries, which no other node had, but it stayed master,
// so the followers waited forever.
// Fix: the ledger reports that the entry is damaged, and the daemon closes the group for a repair.
#include <poll.h>

#include "consensus/ledger/ledger.h"
#include "ledger_helpers.h"

namespace assent::ledger {
namespace {

class UnreadableLedger : public ::testing::Test {
  protected:
    UnreadableLedger() {
        RecoveryInfo opened;
        ledger_ = Ledger::open(env_, test_options(), opened);
        Persist unit = make_append_unit(1, 3, 1, 3000);
        unit.seq = PersistSeq(1);
        ledger_->submit(std::move(unit));
        while (ledger_->completed() < PersistSeq(1)) {
            pollfd poll_fd{ledger_->event_fd(), POLLIN, 0};
            if (::poll(&poll_fd, 1, 60'000) <= 0)
                throw Failure("timed out waiting for the ledger thread");
        }
    }

    FaultEnv env_;
    std::unique_ptr<Ledger> ledger_;
    bool is_damaged_ = false;
};

TEST_F(UnreadableLedger, ReadErrorIsReportedAsDamage) {
    env_.lose_sector(segment_path(1), kFirstRecordOffset + 3000, true);
    EXPECT_FALSE(ledger_->read(Index(1), Index(3), 1 << 20, &is_damaged_));
    EXPECT_TRUE(is_damaged_);
}

TEST_F(UnreadableLedger, ReadBeyondLastEntryIsNotDamage) {
    EXPECT_FALSE(ledger_->read(Index(4), Index(9), 1 << 20, &is_damaged_));
    EXPECT_TRUE(ledger_->read(Index(2), Index(9), 1 << 20, &is_damaged_));
    EXPECT_FALSE(is_damaged_);
}

}  // namespace
}  // namespace assent::ledger
