// Bug: the node with the lowest ID bootstrapped the cluster even if its quorum_votes was 0. It
// could not start an election and the other nodes had empty ledgers, so no master was ever elected.
// Fix: the lowest node that has votes bootstraps the cluster.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

TEST(AutomaticBootstrap, LowestNodeWithoutVotesDoesNotBlockCluster) {
    Bench bench(3);
    bench.set_nodelist({{NodeId(1), 0}, {NodeId(2), 1}, {NodeId(3), 1}});
    bench.connect_all_nodes();
    bench.receive(2, bench.peer_status());
    bench.receive(3, bench.peer_status());
    bench.sync();
    bench.sleep(3'000'000);
    bench.sync();
    // The node must either leave the bootstrap to another node or start an election.
    EXPECT_TRUE(!bench.cluster() || bench.view().role != Role::follower)
        << describe(bench.availability().reason);
}

}  // namespace
}  // namespace assent
