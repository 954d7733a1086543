// Bug: a crash left the bootstrapping node with a cluster ID but without the first CONFIG entry,
// and the node never bootstrapped again.
// Fix: the node adopts the cluster ID only when the CONFIG entry is durable, or when it finds that
// entry at startup.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

void connect_to_empty_peers(Bench& bench) {
    bench.connect_all_nodes();
    bench.receive(2, bench.peer_status());
    bench.receive(3, bench.peer_status());
}

TEST(BootstrapCrash, BootstrapsAgainIfConfigEntryWasLost) {
    Bench bench(3);
    connect_to_empty_peers(bench);
    ASSERT_EQ(bench.view().last.index, Index(1));
    // Only the node state reached the disk before the crash.
    NodeState state = bench.view().state;
    Bench restarted(3, state);
    connect_to_empty_peers(restarted);
    restarted.sync();
    EXPECT_EQ(restarted.view().last.index, Index(1));
    EXPECT_TRUE(restarted.cluster());
}

TEST(BootstrapCrash, ResumesFromConfigEntryFoundAtStartup) {
    Bench bench(3, Bench::empty_state(), Bench::bootstrapped_ledger(3));
    connect_to_empty_peers(bench);
    bench.sync();
    EXPECT_EQ(bench.cluster(), (ClusterId{7, 7}));
    EXPECT_EQ(bench.take_sent<VoteRequest>().size(), 1u);
}

}  // namespace
}  // namespace assent
