// A master that was the only member of its in-sync set refused writes after it lost the arbiter, if
// it had more than one vote. The availability check compared voters including their number of
// votes, which the members of an in-sync set do not record.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

TEST(WeightedVotes, OnlyInSyncNodeAcceptsWritesAfterLosingArbiter) {
    std::vector<EntryPtr> ledger = Bench::ledger_with_arbiter(2, 1);
    auto config = std::make_shared<Config>(*ledger.front()->config);
    for (Voter& voter : config->voters) voter.votes = 2;
    auto config_entry = std::make_shared<Entry>(*ledger.front());
    config_entry->config = config;
    ledger.front() = config_entry;

    Bench bench{2, Bench::voter_state(1), ledger, Bench::default_options()};
    event::NodeList nodelist;
    nodelist.nodes = {{NodeId(1), 2}, {NodeId(2), 2}};
    bench.deliver(nodelist);
    event::View view;
    view.ring = RingId{NodeId(1), 4};
    view.online_nodes = {NodeId(1)};
    bench.deliver(view);
    bench.deliver(event::ArbiterConnection{"a", ArbiterId(7)});
    ArbiterRecord record;
    record.in_sync = InSyncSet{Epoch(1), 1, {kVoter1, kVoter2}};
    bench.run_with_arbiters(1'000'000, record);
    ASSERT_EQ(bench.view().role, Role::master);
    ASSERT_EQ(record.in_sync.voter_ids, std::vector<VoterId>{kVoter1});

    bench.deliver(event::ArbiterConnection{"a", ArbiterId()});
    bench.run_as_master(3'000'000, {});
    ASSERT_EQ(bench.view().role, Role::master);
    const WriteAvailability availability = bench.availability();
    EXPECT_FALSE(availability.blocked) << describe(availability.reason);
    EXPECT_FALSE(availability.reason) << describe(availability.reason);
}

}  // namespace
}  // namespace assent
