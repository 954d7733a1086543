// Bug: a peer requested an entry that was being truncated. When the ledger checked whether the
// failed read should have succeeded, a new entry had already been written at that index. The daemon
// concluded that its disk was broken and exited.
#include <poll.h>

#include <atomic>
#include <thread>

#include "ledger_helpers.h"

namespace assent::ledger {
namespace {

TEST(ConcurrentLedgerRead, TruncationAndRewriteAreNotReportedAsFailure) {
    FaultEnv env;
    RecoveryInfo opened;
    const auto ledger = Ledger::open(env, test_options(1 << 20), opened);
    std::atomic<bool> failed = false, done = false;
    ledger->on_failure([&](const std::string&) { failed = true; });
    uint64_t seq = 0;
    const auto write = [&](Persist unit) {
        unit.seq = PersistSeq(++seq);
        ledger->submit(std::move(unit));
        while (ledger->completed() < PersistSeq(seq)) {
            pollfd poll_fd{ledger->event_fd(), POLLIN, 0};
            if (::poll(&poll_fd, 1, 60'000) <= 0)
                throw Failure("timed out waiting for the ledger thread");
        }
    };
    write(make_append_unit(1, 20));
    std::thread peer([&] {
        while (!done) (void)ledger->read(Index(20), Index(20), 1000);
    });
    for (uint64_t epoch = 2; epoch < 10'000 && !failed; ++epoch) {
        write(make_truncate_unit(20));
        write(make_append_unit(20, 1, epoch));
    }
    done = true;
    peer.join();
    EXPECT_FALSE(failed);
}

}  // namespace
}  // namespace assent::ledger
