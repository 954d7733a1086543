// Bug (seed 1072547, at the time): a sector of the master's ledger became unreadable. The master
// could not answer FETCH requests for those entries, which no other node had, but it stayed master,
// so the followers waited forever.
// Fix: failing to read an existing entry is fatal, like a failed sync. The process exits, and the
// next start reports the damage.
#include <poll.h>

#include "../../unit/ledger/ledger_helpers.h"
#include "ledger/ledger.h"

namespace assent::ledger {
namespace {

class UnreadableLedger : public ::testing::Test {
  protected:
    UnreadableLedger() {
        RecoveryInfo opened;
        ledger_ = Ledger::open(env_, test_options(), opened);
        ledger_->on_failure([this](const std::string& message) { failure_ = message; });
        Persist unit = make_append_unit(1, 3, 1, 2000);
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
    std::string failure_;
};

TEST_F(UnreadableLedger, ReadErrorIsReportedAsLedgerFailure) {
    env_.lose_sector(segment_path(1), 512 + 3000, true);
    EXPECT_FALSE(ledger_->read(Index(1), Index(3), 1 << 20));
    EXPECT_NE(failure_.find("cannot read"), std::string::npos) << failure_;
}

TEST_F(UnreadableLedger, ReadBeyondLastEntryIsNotLedgerFailure) {
    EXPECT_FALSE(ledger_->read(Index(4), Index(9), 1 << 20));
    EXPECT_TRUE(ledger_->read(Index(2), Index(9), 1 << 20));
    EXPECT_EQ(failure_, "");
}

}  // namespace
}  // namespace assent::ledger
