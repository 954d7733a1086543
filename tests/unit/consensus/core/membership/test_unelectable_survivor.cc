// Bug: the other node was lost for good, and the survivor could not start an election, because its
// disk came from a backup or its application was waiting for a snapshot. 'assentctl repair recover'
// nevertheless assumed that the arbiters would elect it, and refused to run.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

struct UnelectableSurvivorTest : testing::Test {
    static void make_sole_survivor(Bench& bench) {
        bench.set_nodelist({{NodeId(1), 1}});
        bench.deliver(event::View{RingId{NodeId(1), 8}, {NodeId(1)}});
        bench.deliver(event::Quorum{true});
        bench.deliver(event::ArbitersConfigured{{"a"}, false});
        bench.deliver(event::ArbiterConnection{"a", ArbiterId(7)});
    }
    static Response recover(Bench& bench, bool force) {
        bench.take_responses();
        bench.deliver(event::Recover{Token(9), force});
        bench.sync();
        const std::vector<Response> responses = bench.take_responses();
        return responses.empty() ? Response() : responses.front();
    }
};

TEST_F(UnelectableSurvivorTest, RolledBackNodeCanBeRecovered) {
    Bench bench{2, Bench::voter_state(1), Bench::ledger_with_arbiter(2, 1)};
    ArbiterRecord record{Epoch(4), kVoter1, {Epoch(4), 1, {kVoter1}}};
    make_sole_survivor(bench);
    bench.run_with_arbiters(5'000'000, record);
    ASSERT_FALSE(bench.replica().is_master());
    EXPECT_NE(describe(bench.availability().reason).find("assentctl repair recover --dry-run"),
              std::string::npos)
        << describe(bench.availability().reason);
    const Response plan = recover(bench, false);
    EXPECT_EQ(plan.kind, ResponseKind::needs_force) << reason_of(plan);
    EXPECT_NE(reason_of(plan).find("rolled back"), std::string::npos) << reason_of(plan);
    EXPECT_EQ(recover(bench, true).kind, ResponseKind::done);
    ArbiterRecord empty_record;
    bench.run_with_arbiters(5'000'000, empty_record);
    EXPECT_TRUE(bench.replica().is_master())
        << "the arbiters' record of the old cluster must not matter";
}

TEST_F(UnelectableSurvivorTest, NodeWithoutApplicationStateCanBeRecovered) {
    Bench bench{2, Bench::voter_state(3), Bench::ledger_with_arbiter(2, 1)};
    bench.connect_all_nodes();
    bench.receive(2, Heartbeat{Epoch(3), 1, {Epoch(3), Index(101)}, {}, {}, {}});
    bench.sync();
    Entries response;
    response.epoch = Epoch(3);
    response.previous = {Epoch(2), Index(100)};
    response.compaction_point =
        compaction_point_at(response.previous, {Bench::ledger_with_arbiter(2, 1)[0]});
    response.last = {Epoch(3), Index(101)};
    bench.receive(2, response);
    bench.sync();
    bench.deliver(event::ApplicationStateChanged{AppState::loading});
    make_sole_survivor(bench);
    ArbiterRecord record{Epoch(3), kVoter2, {Epoch(3), 2, {kVoter1, kVoter2}}};
    bench.run_with_arbiters(5'000'000, record);
    const Response plan = recover(bench, false);
    EXPECT_EQ(plan.kind, ResponseKind::needs_force) << reason_of(plan);
    EXPECT_NE(reason_of(plan).find("is missing the state"), std::string::npos) << reason_of(plan);
}

}  // namespace
}  // namespace assent
