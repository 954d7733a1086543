// Bug: a node returned with the data directory of another cluster, and later joined with an empty
// directory. Whenever there was no master, the status still reported that the node belonged to
// another cluster and advised moving its directory away.
#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

Header header_from_node_2(uint64_t incarnation, ClusterId cluster, uint64_t sequence) {
    Header header;
    header.from = NodeId(2);
    header.ledger = LedgerId(102);
    header.incarnation = Incarnation(incarnation);
    header.cluster = cluster;
    header.sequence = sequence;
    return header;
}

TEST(ForeignNodeWarning, IsClearedWhenNodeJoins) {
    Bench bench(3, Bench::voter_state(), Bench::bootstrapped_ledger(3));
    bench.connect_all_nodes();
    bench.deliver(
        event::MessageReceived{header_from_node_2(502, {9, 9}, 1), bench.peer_status(), true});
    EXPECT_EQ(bench.status().foreign_node, 2u);
    EXPECT_NE(describe(bench.availability().reason).find("node 2 has an unrelated history"),
              std::string::npos);
    bench.deliver(event::MessageReceived{header_from_node_2(503, Bench::voter_state().cluster, 1),
                                         bench.peer_status(), true});
    EXPECT_EQ(bench.status().foreign_node, 0u);
    EXPECT_EQ(describe(bench.availability().reason).find("unrelated history"), std::string::npos)
        << describe(bench.availability().reason);
}

}  // namespace
}  // namespace assent
