// Bug: after 'repair recover --yes', other nodes could join only if the whole ledger arrived in
// one message. The first message contains the CONFIG entry of the old cluster, and the joining node
// adopted that cluster ID.
// Fix: a node adopts the cluster ID of a CONFIG entry only if it created that cluster itself, or
// resumes doing so after a crash.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

constexpr ClusterId kRecovered{8, 8};

// Lets the node join the recovered cluster of node 2 and receive only the first entry, which is the
// CONFIG entry of the old cluster. Returns that entry.
EntryPtr join_recovered_cluster(Bench& bench) {
    uint64_t sequence = 0;
    const auto receive_from_master = [&](Message message) {
        Header header;
        header.from = NodeId(2);
        header.ledger = LedgerId(102);
        header.incarnation = Incarnation(502);
        header.cluster = kRecovered;
        header.sequence = ++sequence;
        bench.deliver(event::MessageReceived{header, std::move(message), true});
        bench.sync();
    };
    bench.connect_all_nodes();
    receive_from_master(Heartbeat{Epoch(3), 1, {Epoch(3), Index(100)}, {}, {}, {}});
    EXPECT_EQ(bench.cluster(), kRecovered);
    EntryPtr first = Bench::bootstrapped_ledger(3)[0];
    EXPECT_NE(first->config->cluster, kRecovered);
    receive_from_master(Entries{Epoch(3), 0, {}, {first}, {Epoch(3), Index(100)}, {}});
    return first;
}

TEST(JoinRecoveredCluster, OldConfigEntryDoesNotChangeClusterId) {
    Bench bench(3);
    join_recovered_cluster(bench);
    ASSERT_EQ(bench.view().last.index, Index(1));
    EXPECT_EQ(bench.cluster(), kRecovered);
}

// Bug: the joining node then became the only survivor and was recovered. The new CONFIG entry named
// only the joined cluster as its ancestor, but the application state belonged to the cluster before
// that, so the kv application refused it permanently.
// Fix: both clusters are recorded as ancestors.
TEST(JoinRecoveredCluster, SecondRecoveryKeepsBothClustersInLineage) {
    Bench bench(3);
    const EntryPtr first = join_recovered_cluster(bench);
    bench.deliver(event::View{RingId{NodeId(1), 40}, {NodeId(1)}});
    bench.deliver(event::Quorum{true});
    bench.sleep(3'000'000);
    bench.take_responses();
    bench.deliver(event::Recover{Token(1), false});
    const auto plan = bench.take_responses();
    ASSERT_EQ(plan.size(), 1u);
    EXPECT_NE(reason_of(plan[0]).find("only the first part of it"), std::string::npos)
        << reason_of(plan[0]);
    bench.deliver(event::Recover{Token(2), true});
    bench.sync();
    bench.sleep(2'000'000);
    bench.sync();
    EXPECT_EQ(bench.view().role, Role::master);
    EXPECT_NE(bench.cluster(), kRecovered);
    EXPECT_TRUE(is_state_in_lineage(bench.replica().configs(), kRecovered, Index()));
    EXPECT_TRUE(is_state_in_lineage(bench.replica().configs(), first->config->cluster, Index()));
}

// Bug: such a recovery writes two CONFIG entries, and the node was killed when only the first was
// durable. The node then belonged to neither cluster, and another recovery was refused because a
// majority of the voters was present.
// Fix: that check applies only to the cluster that the node belongs to.
TEST(JoinRecoveredCluster, RecoveryCanBeRepeatedAfterCrashBetweenConfigEntries) {
    NodeState state = Bench::voter_state(3);
    state.cluster = kRecovered;
    const EntryPtr first = Bench::bootstrapped_ledger(3)[0];
    auto config = std::make_shared<Config>();
    config->cluster = {9, 9};
    config->voters = {{NodeId(1), LedgerId(101), 1}};
    config->ancestor = {first->config->cluster, Index()};
    auto second = entry_at(2, 3, EntryKind::config);
    second->config = config;
    Bench bench(3, state, {first, second});
    bench.deliver(event::View{RingId{NodeId(1), 40}, {NodeId(1)}});
    bench.deliver(event::Quorum{true});
    bench.sleep(3'000'000);
    bench.deliver(event::Recover{Token(2), true});
    bench.sync();
    bench.sleep(2'000'000);
    bench.sync();
    EXPECT_EQ(bench.view().role, Role::master);
    EXPECT_TRUE(is_state_in_lineage(bench.replica().configs(), first->config->cluster, Index()));
}

}  // namespace
}  // namespace assent
