// Bug: one of two nodes was legitimately running alone while the arbiter was unreachable. The other
// node returned briefly, and the master tried to add it to the in-sync set. The arbiter could not
// record the new set, but the master required that node from then on, so the cluster stopped when
// the node left again.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

TEST(InSyncSetRegression, ReturningNodeIsNotRequiredWhileArbiterIsUnreachable) {
    Bench bench{2, Bench::voter_state(1), Bench::ledger_with_arbiter(2, 1)};
    ArbiterRecord record{Epoch(1),
                         {},
                         {Epoch(1), 1, {{NodeId(1), LedgerId(101)}, {NodeId(2), LedgerId(102)}}}};
    bench.deliver(event::View{RingId{NodeId(1), 4}, {NodeId(1)}});
    bench.deliver(event::Quorum{true});
    bench.deliver(event::ArbitersConfigured{{"a"}, false});
    bench.deliver(event::ArbiterConnection{"a", ArbiterId(7)});
    bench.run_with_arbiters(1'000'000, record);
    ASSERT_EQ(record.in_sync.voter_ids.size(), 1u);
    bench.deliver(event::ArbiterConnection{"a", {}});
    bench.run_as_master(2'000'000, {});
    ASSERT_TRUE(bench.replica().is_master());

    bench.connect_all_nodes();
    bench.receive(2, bench.peer_status());
    bench.run_as_master(2'000'000, {2});
    bench.deliver(event::View{RingId{NodeId(1), 12}, {NodeId(1)}});
    bench.deliver(event::Connections{});
    bench.run_as_master(3'000'000, {});
    EXPECT_TRUE(bench.replica().is_master());
    EXPECT_EQ(bench.view().confirmed, bench.view().last.index);

    bench.connect_all_nodes();
    bench.receive(2, bench.peer_status());
    bench.run_as_master(1'000'000, {2});
    bench.deliver(event::ArbiterConnection{"a", ArbiterId(7)});
    for (int i = 0; i < 20; ++i) {
        bench.run_as_master(50'000, {2});
        bench.run_with_arbiters(10'000, record);
    }
    EXPECT_EQ(record.in_sync.voter_ids.size(), 2u)
        << "node 2 joins the set once the arbiter is reachable";
}

}  // namespace
}  // namespace assent
