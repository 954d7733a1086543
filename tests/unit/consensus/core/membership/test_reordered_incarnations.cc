// Bug (found by the simulator): after a stall, a node had two pending messages from a peer: one
// from an earlier incarnation on CPG, and one from the current incarnation on the peer connection.
// It read them in the wrong order, considered the current incarnation replaced, and ignored the
// peer until the peer restarted.
// Fix: incarnation numbers on the same ledger increase with each start.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

TEST(IncarnationOrder, LateMessageOfEarlierIncarnationIsDropped) {
    Bench bench(3, Bench::empty_state(), Bench::bootstrapped_ledger(3));
    bench.connect_all_nodes();
    bench.receive(2, bench.peer_status(), 1'003);
    const uint64_t dropped = bench.view().messages_dropped;
    // A delayed message arrives from an incarnation that this node has never seen.
    bench.receive(2, bench.peer_status(), 1'002);
    EXPECT_EQ(bench.view().messages_dropped, dropped + 1);
    bench.receive(2, bench.peer_status(), 1'003);
    EXPECT_EQ(bench.view().messages_dropped, dropped + 1);
    bench.receive(2, bench.peer_status(), 1'004);
    EXPECT_EQ(bench.view().messages_dropped, dropped + 1);
}

// Incarnation numbers of different ledgers are not comparable, but CPG delivers the incarnations of
// a node in order.
TEST(IncarnationOrder, LateMessageFromReplacedDiskDoesNotDisplaceNewDisk) {
    Bench bench(3, Bench::empty_state(), Bench::bootstrapped_ledger(3));
    bench.connect_all_nodes();
    auto is_accepted = [&](uint64_t ledger, uint64_t incarnation, bool by_cpg) {
        const uint64_t before = bench.view().messages_dropped;
        bench.receive_from_incarnation(2, LedgerId(ledger), incarnation, bench.peer_status(),
                                       by_cpg);
        return bench.view().messages_dropped == before;
    };
    EXPECT_TRUE(is_accepted(7'002, 1, false));
    // A delayed message arrives from a ledger that this node has never seen.
    is_accepted(7'001, 9, true);
    EXPECT_TRUE(is_accepted(7'002, 1, true));
    EXPECT_TRUE(is_accepted(7'002, 1, false));
    EXPECT_FALSE(is_accepted(7'001, 9, false));
}

}  // namespace
}  // namespace assent
