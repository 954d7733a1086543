// Bug: 'assentctl repair recover' directed the administrator to nodes without application state,
// allowed a second recovery next to an already recovered cluster, and told a node that had been
// removed from the voters to wait for an election.
// Fix: before it counts voters, it checks which nodes lack the application state, belong to another
// cluster or have a more recent ledger.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

std::vector<EntryPtr> ledger_with_writes(uint32_t nodes, uint64_t last_index) {
    std::vector<EntryPtr> entries = Bench::bootstrapped_ledger(nodes);
    for (uint64_t i = 2; i <= last_index; ++i) entries.push_back(steady_state_write(i));
    return entries;
}
void set_quorate_view(Bench& bench, std::vector<NodeId> members) {
    bench.deliver(event::View{RingId{NodeId(1), 40}, std::move(members)});
    bench.deliver(event::Quorum{true});
}
Response request_recovery_plan(Bench& bench) {
    bench.take_responses();
    bench.deliver(event::Recover{Token(9), false});
    const auto responses = bench.take_responses();
    EXPECT_EQ(responses.size(), 1u);
    return responses.empty() ? Response() : responses[0];
}

// Makes node 2 report that it now belongs to another cluster.
void move_node_2_to_other_cluster(Bench& bench) {
    bench.receive(2, bench.peer_status());
    bench.receive_from_other_cluster(2, bench.peer_status());
}

// Node 2 has a longer ledger but no application state, and nodes 3 to 5, which could supply the
// state, are lost.
TEST(RecoveryPlan, DoesNotRecommendPeerWithoutApplicationState) {
    Bench bench(5, Bench::voter_state(1), ledger_with_writes(5, 6));
    set_quorate_view(bench, {NodeId(1), NodeId(2)});
    Status status = bench.peer_status();
    status.last = {Epoch(1), Index(9)};
    status.application = AppState::loading;
    bench.receive(2, status);
    const Response plan = request_recovery_plan(bench);
    EXPECT_EQ(plan.kind, ResponseKind::needs_force) << reason_of(plan);
}

// Recovery used to be allowed on such a node without any mention of the missing state.
TEST(RecoveryPlan, ReportsMissingLocalApplicationState) {
    Bench bench(5, Bench::voter_state(3), ledger_with_writes(5, 6));
    bench.connect_all_nodes();
    bench.deliver(event::Connections{{NodeId(2), NodeId(3)}});
    bench.receive(2, Heartbeat{Epoch(3), 1, {Epoch(3), Index(101)}, {}, {}, {}});
    bench.sync();
    Entries response;
    response.epoch = Epoch(3);
    response.previous = {Epoch(2), Index(100)};
    response.compaction_point =
        compaction_point_at(response.previous, Bench::bootstrapped_ledger(5));
    response.last = {Epoch(3), Index(101)};
    bench.receive(2, response);
    bench.sync();
    ASSERT_EQ(bench.view().last.index, Index(100));
    bench.deliver(event::ApplicationStateChanged{AppState::loading});
    set_quorate_view(bench, {NodeId(1)});
    bench.sleep(3'000'000);
    const Response plan = request_recovery_plan(bench);
    EXPECT_NE(reason_of(plan).find("is missing the state"), std::string::npos) << reason_of(plan);
}

// The cluster has already been recovered on node 2.
TEST(RecoveryPlan, ReportsPeerThatBelongsToAnotherCluster) {
    Bench bench(5, Bench::voter_state(1), ledger_with_writes(5, 6));
    set_quorate_view(bench, {NodeId(1), NodeId(2)});
    move_node_2_to_other_cluster(bench);
    const Response plan = request_recovery_plan(bench);
    EXPECT_NE(reason_of(plan).find("unrelated history"), std::string::npos) << reason_of(plan);
}

// Nodes 1 and 2 would be a majority of three, but node 2 has already been recovered.
TEST(RecoveryPlan, DoesNotCountPeerOfAnotherClusterTowardsMajority) {
    Bench bench(3, Bench::voter_state(1), ledger_with_writes(3, 6));
    set_quorate_view(bench, {NodeId(1), NodeId(2)});
    move_node_2_to_other_cluster(bench);
    const Response plan = request_recovery_plan(bench);
    EXPECT_EQ(reason_of(plan).find("can elect a master without a recovery"), std::string::npos)
        << reason_of(plan);
}

// This node was removed from the voters while it was down, and does not know that. Node 2 knows, and the only other voter is lost. The recovery must run on node 2.
TEST(RecoveryPlan, DirectsRemovedVoterToPeerWithNewerLedger) {
    Bench bench(3, Bench::voter_state(1), ledger_with_writes(3, 6));
    set_quorate_view(bench, {NodeId(1), NodeId(2)});
    Status status = bench.peer_status();
    // Entries 8 and 9 removed this node from the voters.
    status.last = {Epoch(1), Index(9)};
    for (int i = 0; i < 100; ++i) {
        bench.receive(2, status);
        bench.sleep(100'000);
        bench.sync();
        for (const RoutedMessage& out : bench.take_sent<VoteRequest>())
            bench.receive(2, Vote{std::get<VoteRequest>(out.message).epoch, false, Epoch(1),
                                  status.last});
    }
    const Response plan = request_recovery_plan(bench);
    EXPECT_NE(reason_of(plan).find("node 2 has a more recent ledger"), std::string::npos)
        << reason_of(plan);
}

}  // namespace
}  // namespace assent
