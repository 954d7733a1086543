// Tests of an application's preference for hosting the master, and of clusters with mixed
// application versions.
#include <gtest/gtest.h>

#include "replica_bench.h"

namespace assent {
namespace {

Status status_with_preference(const Bench& bench, uint32_t weight) {
    Status status = bench.peer_status();
    status.preference = weight;
    status.connections = {NodeId(1), NodeId(2), NodeId(3)};
    return status;
}

// Returns whether this node, with preference `own_weight`, is still the master 4.5 s after node 2
// reported a preference of 5. `change` modifies that report.
bool stays_master(
    uint32_t own_weight, const std::function<void(Status&)>& change = [](Status&) {}) {
    Bench bench(3);
    bench.become_master_of_three();
    bench.deliver(event::Preference{own_weight});
    Status report = status_with_preference(bench, 5);
    change(report);
    bench.receive(2, report);
    bench.run_as_master(2'500'000, {2, 3});
    EXPECT_EQ(bench.view().role, Role::master)
        << "a new master must not hand over in its first seconds";
    bench.run_as_master(2'000'000, {2, 3});
    return bench.view().role == Role::master;
}

TEST(Preference, MasterHandsOverToNodeWithHigherWeight) {
    EXPECT_FALSE(stays_master(4));
    EXPECT_TRUE(stays_master(5));
}

TEST(Preference, MasterDoesNotHandOverToUnhealthyNode) {
    EXPECT_TRUE(stays_master(0, [](Status& status) { status.application = AppState::hung; }));
    EXPECT_TRUE(stays_master(0, [](Status& status) { status.disk_low = true; }));
    EXPECT_TRUE(stays_master(0, [](Status& status) { status.connections.clear(); }));
}

// Returns the time from the loss of node 2, whose preference is `weight`, until this node starts an
// election.
int64_t election_delay_us(uint32_t weight) {
    Bench bench(2, Bench::voter_state(1), Bench::ledger_with_arbiter(2, 1));
    ArbiterRecord record;
    record.in_sync = {Epoch(1), 1, {kVoter1, kVoter2}};
    bench.deliver(event::ArbitersConfigured{{"a"}});
    bench.deliver(event::ArbiterConnection{"a", ArbiterId(7)});
    bench.connect_all_nodes();
    Status other = status_with_preference(bench, weight);
    other.ballot = other.master_epoch = Epoch(1);
    other.master = NodeId(2);
    bench.receive(2, other);
    bench.deliver(event::View{{NodeId(1), 8}, {NodeId(1)}});
    int64_t waited_us = 0;
    for (; bench.view().state.ballot == Epoch(1) && waited_us < 5'000'000; waited_us += 10'000)
        bench.run_with_arbiters(10'000, record);
    return waited_us;
}

TEST(Preference, ElectionIsDelayedSoThatPreferredNodeReachesArbitersFirst) {
    EXPECT_LT(election_delay_us(0), 400'000);
    EXPECT_GE(election_delay_us(1), 500'000);
    EXPECT_LT(election_delay_us(1), 900'000);
}

TEST(ApplicationVersion, NewFormatNeedsAReportFromEveryVoter) {
    Options options = Bench::default_options();
    options.application_version = 3;
    Bench bench(3, Bench::voter_state(1), Bench::bootstrapped_ledger(3), options);
    bench.connect_all_nodes();
    Status other = bench.peer_status();
    other.application_version = 3;
    bench.receive(2, other);
    EXPECT_FALSE(bench.replica().all_voters_support(3)) << "node 3 has not reported its version";
    other.application_version = 2;
    bench.receive(3, other);
    EXPECT_FALSE(bench.replica().all_voters_support(3));
    other.application_version = 3;
    bench.receive(3, other);
    EXPECT_TRUE(bench.replica().all_voters_support(3));
    EXPECT_FALSE(bench.replica().all_voters_support(4));
}

}  // namespace
}  // namespace assent
