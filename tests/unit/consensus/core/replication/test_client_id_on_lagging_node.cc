// Bug: a node that was catching up based new client IDs on the end of its own ledger. The master
// had already evicted newer clients and therefore treated these IDs as expired, so no write
// succeeded through this node until it had caught up.
// Fix: a client ID is based on the confirmed index that the master announces.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

TEST(LaggingFollower, KnowsConfirmedIndexAnnouncedByMaster) {
    Bench bench(3, Bench::voter_state(1), Bench::bootstrapped_ledger(3));
    bench.connect_all_nodes();
    bench.receive(2,
                  Heartbeat{Epoch(3), 1, {Epoch(3), Index(100)}, {Index(90), Index(95)}, {}, {}});
    bench.sync();
    ASSERT_EQ(bench.replica().last().index, Index(1));
    EXPECT_EQ(bench.replica().highest_known_confirmed(), Index(90));
}

}  // namespace
}  // namespace assent
