// Bug: a new master that inherited a joint CONFIG reverted to the old voters if the new voters did
// not respond yet. The previous master might already have completed the change, so two disjoint
// sets of voters could make decisions. With a single old voter, as after 'repair recover', this
// happened at every election.
// Fix: only the master that created a joint CONFIG may revert it.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

EntryPtr config_at(uint64_t index, uint64_t epoch, const std::vector<uint32_t>& voters,
                   const std::vector<uint32_t>& outgoing) {
    auto config = std::make_shared<Config>();
    config->cluster = ClusterId{7, 7};
    for (uint32_t n : voters) config->voters.push_back({NodeId(n), LedgerId(100 + n), 1});
    for (uint32_t n : outgoing) config->outgoing.push_back({NodeId(n), LedgerId(100 + n), 1});
    auto entry = entry_at(index, epoch, EntryKind::config);
    entry->config = config;
    return entry;
}

TEST(InheritedJointConfig, IsNotRevertedToOldVoters) {
    NodeState state = Bench::voter_state(1);
    Bench bench(3, state, {config_at(1, 0, {1}, {}), config_at(2, 1, {1, 2, 3}, {1})});
    const Epoch epoch = bench.start_election();
    bench.receive(2, Vote{epoch, true, epoch, Position()});
    bench.sync();
    ASSERT_EQ(bench.view().role, Role::master);
    bench.run_as_master(500'000, {});
    EXPECT_EQ(bench.view().config.outgoing.size(), 1u);
    EXPECT_LT(bench.view().stored, Index(3)) << "node 1 alone is not a majority of the new voters";
    bench.connect_all_nodes();
    bench.run_as_master(1'000'000, {2, 3});
    EXPECT_TRUE(bench.view().config.outgoing.empty());
    EXPECT_EQ(bench.view().config.voters.size(), 3u);
}

}  // namespace
}  // namespace assent
