// Bug: a node with an empty ledger and a nodelist that contained only itself bootstrapped a new
// cluster, although other nodes in its view already had a ledger.
// Fix: a node does not bootstrap while any node in the view has a ledger, regardless of the
// nodelist.
#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

class BootstrapWithUnlistedPeerTest : public testing::TestWithParam<bool> {};

TEST_P(BootstrapWithUnlistedPeerTest, BootstrapsOnlyIfPeerLedgerIsEmpty) {
    Bench bench(1);
    bench.deliver(
        event::View{RingId{NodeId(1), 8}, {NodeId(1), NodeId(2)}, {NodeId(1), NodeId(2)}});
    bench.deliver(event::Quorum{true});
    bench.sleep(400'000);
    bench.sync();
    EXPECT_FALSE(bench.cluster()) << "node 2 has not reported its ledger yet";
    Status other = bench.peer_status();
    other.ledger_empty = GetParam();
    bench.receive(2, other);
    bench.sleep(400'000);
    bench.sync();
    EXPECT_EQ(bool(bench.cluster()), GetParam());
    if (!GetParam()) {
        const std::string reason = describe(bench.replica().availability().reason);
        EXPECT_NE(reason.find("missing from the local corosync nodelist"), std::string::npos)
            << reason;
    }
}

INSTANTIATE_TEST_SUITE_P(, BootstrapWithUnlistedPeerTest, testing::Bool());

}  // namespace
}  // namespace assent
