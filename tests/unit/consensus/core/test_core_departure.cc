// Tests of rule R26: handovers, the orderly stop of the last node, and packet loss.
#include <gtest/gtest.h>

#include "consensus/core/arbiters/loss_meter.h"
#include "replica_bench.h"

namespace assent {
namespace {

// Node 1 is the master of three idle nodes.
struct HandoverTest : testing::Test {
    void SetUp() override {
        bench.become_master_of_three();
        bench.run_as_master(300'000, {2, 3});
        ASSERT_EQ(bench.view().role, Role::master);
        bench.take_all_sent();
    }
    // Returns the target of the TRANSFER that follows if only `node` responds, or 0.
    NodeId run_until_transfer(uint32_t node) {
        for (int step = 0; step < 30; ++step) {
            bench.sleep(50'000);
            const auto heartbeats = bench.take_sent<Heartbeat>();
            if (heartbeats.empty()) continue;
            const Heartbeat& heartbeat = std::get<Heartbeat>(heartbeats.back().message);
            bench.receive(node, HeartbeatResponse{heartbeat.epoch, heartbeat.id});
            for (const RoutedMessage& sent : bench.take_all_sent()) {
                if (const auto* transfer = std::get_if<Transfer>(&sent.message))
                    return transfer->target;
            }
        }
        return {};
    }
    void receive_heartbeat_of_next_master(uint32_t node) {
        Heartbeat heartbeat;
        heartbeat.epoch = next(bench.view().state.ballot);
        heartbeat.id = 1;
        heartbeat.last = bench.view().last;
        bench.receive(node, heartbeat);
    }
    std::vector<ResponseKind> take_results() {
        std::vector<ResponseKind> results;
        for (const Response& response : bench.take_responses()) results.push_back(response.kind);
        return results;
    }

    Bench bench{3};
};

TEST_F(HandoverTest, SkipsSilentNodeAndSucceedsOnceSuccessorIsMaster) {
    bench.run_as_master(600'000, {3});
    bench.deliver(event::MoveMaster{Token(1), NodeId()});
    EXPECT_EQ(run_until_transfer(3), NodeId(3));
    EXPECT_TRUE(take_results().empty());
    receive_heartbeat_of_next_master(3);
    EXPECT_EQ(take_results(), std::vector{ResponseKind::done});
}

TEST_F(HandoverTest, ReplacesSuccessorThatHasJustFrozen) {
    bench.deliver(event::MoveMaster{Token(1), NodeId()});
    EXPECT_EQ(run_until_transfer(3), NodeId(3));
}

TEST_F(HandoverTest, RefusesFrozenTargetAndStaysMaster) {
    bench.deliver(event::MoveMaster{Token(1), NodeId(2)});
    EXPECT_EQ(run_until_transfer(3), NodeId());
    bench.deliver(event::MoveMaster{Token(2), NodeId(2)});
    EXPECT_EQ(take_results(), (std::vector{ResponseKind::refused, ResponseKind::refused}));
    EXPECT_EQ(bench.view().role, Role::master);
}

TEST_F(HandoverTest, FailsIfAnotherNodeIsElected) {
    bench.deliver(event::MoveMaster{Token(1), NodeId(2)});
    ASSERT_EQ(run_until_transfer(2), NodeId(2));
    receive_heartbeat_of_next_master(3);
    EXPECT_EQ(take_results(), std::vector{ResponseKind::refused});
}

TEST_F(HandoverTest, OutcomeIsUnknownIfNoMasterEmerges) {
    bench.deliver(event::MoveMaster{Token(1), NodeId(2)});
    ASSERT_EQ(run_until_transfer(2), NodeId(2));
    bench.sleep(2'000'000);
    EXPECT_EQ(take_results(), std::vector{ResponseKind::unknown});
}

TEST_F(HandoverTest, MasterWithPacketLossHandsOverToNodeWithout) {
    Status status = bench.peer_status();
    status.reaches_arbiters = true;
    status.connections = {NodeId(1), NodeId(3)};
    status.loss_percent = 50;
    bench.receive(2, status);
    bench.deliver(event::PacketLoss{50});
    bench.run_as_master(2'000'000, {2});
    ASSERT_EQ(bench.view().role, Role::master);
    EXPECT_EQ(bench.status().voters.at(0).packet_loss_percent, 50u);
    status.loss_percent = 0;
    bench.receive(2, status);
    EXPECT_EQ(run_until_transfer(2), NodeId(2));
}

TEST(OrderlyStop, LastNodeLeavesRecordOfArbiterUnchanged) {
    Bench bench(2, Bench::voter_state(1), Bench::ledger_with_arbiter(2, 1));
    bench.deliver(event::View{RingId{NodeId(1), 4}, {NodeId(1)}});
    bench.deliver(event::ArbiterConnection{"a", ArbiterId(7)});
    ArbiterRecord record;
    record.in_sync = {Epoch(1), 1, {kVoter1, kVoter2}};
    bench.run_with_arbiters(1'500'000, record);
    ASSERT_EQ(record.in_sync.voter_ids, std::vector{kVoter1});
    const InSyncSet recorded = record.in_sync;

    bench.deliver(event::Leave{});
    EXPECT_FALSE(bench.replica().is_delaying_stop());
    bench.run_with_arbiters(1'000'000, record);
    EXPECT_EQ(record.in_sync, recorded);
}

TEST(LossMeter, ReportsBestPathThatIsInUse) {
    LossMeter meter;
    meter.record_exchange("clean", false, 1'000'000);
    for (int i = 0; i < 16; ++i) meter.record_exchange("lossy", i % 2, 2'000'000);
    EXPECT_EQ(meter.percent(), 0u);
    meter.record_exchange("lossy", false, 7'000'000);
    EXPECT_EQ(meter.current_percent(7'000'000), 50u);
    EXPECT_EQ(meter.current_percent(20'000'000), 0u);
    EXPECT_EQ(meter.percent(), 50u) << "the first report after a reconnection needs the old value";
}

TEST(LossMeter, MeasurementReplacesEarlierResults) {
    LossMeter meter;
    meter.record_exchange("a", true, 1);
    EXPECT_FALSE(meter.needs_exchange("a"));
    meter.start_measurement();
    int exchanges = 0;
    for (; exchanges < 100 && meter.needs_exchange("a"); ++exchanges)
        meter.record_exchange("a", false, 2);
    EXPECT_EQ(exchanges, 16);
    EXPECT_EQ(meter.percent(), 0u);
}

}  // namespace
}  // namespace assent
