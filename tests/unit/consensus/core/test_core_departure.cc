// Tests of rule R26: handovers, the orderly stop of the last node, and packet loss.
#include <gtest/gtest.h>

#include "consensus/core/arbiters/loss_meter.h"
#include "consensus/core/digest.h"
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

// Node 1 is the only one of two nodes that runs. Its ledger ends with a write of epoch 1.
struct LoneNode {
    explicit LoneNode(std::vector<EntryPtr> ledger)
        : bench(2, Bench::voter_state(1), std::move(ledger)) {
        bench.deliver(event::View{RingId{NodeId(1), 4}, {NodeId(1)}});
        bench.deliver(event::ArbiterConnection{"a", ArbiterId(7)});
    }
    static std::vector<EntryPtr> make_ledger(size_t writes) {
        std::vector<EntryPtr> ledger = Bench::ledger_with_arbiter(2, 1);
        for (size_t i = 1; i < writes; ++i) ledger.push_back(entry_at(3 + i, 1));
        uint64_t digest = 0;
        for (EntryPtr& entry : ledger) {
            const auto copy = std::make_shared<Entry>(*entry);
            digest = copy->digest = compute_digest(digest, *copy);
            entry = copy;
        }
        return ledger;
    }

    Bench bench;
};

struct OrderlyStopTest : testing::Test {
    void SetUp() override {
        record.in_sync = {Epoch(1), 1, {kVoter1, kVoter2}};
        last.bench.run_with_arbiters(1'500'000, record);
        ASSERT_EQ(record.in_sync.voter_ids, std::vector{kVoter1});
    }
    // Stops the master, and returns the record as it would be if that had been node 2.
    ArbiterRecord stop_last_node() {
        last.bench.deliver(event::Leave{});
        last.bench.run_with_arbiters(20'000, record);
        ArbiterRecord mirrored = record;
        mirrored.voted_for = kVoter2;
        mirrored.in_sync.voter_ids = {kVoter2};
        return mirrored;
    }

    LoneNode last{LoneNode::make_ledger(2)};
    ArbiterRecord record;
};

TEST_F(OrderlyStopTest, MasterStepsDownBeforeItClosesEpoch) {
    last.bench.deliver(event::Leave{});
    EXPECT_EQ(last.bench.view().role, Role::follower);
    EXPECT_TRUE(last.bench.replica().is_delaying_stop());
    last.bench.run_with_arbiters(20'000, record);
    EXPECT_FALSE(last.bench.replica().is_delaying_stop());
    last.bench.run_with_arbiters(2'000'000, record);
    EXPECT_EQ(last.bench.view().role, Role::follower);
    ASSERT_TRUE(record.in_sync.end);
    EXPECT_EQ(record.in_sync.end->last_index, Index(5));
    EXPECT_EQ(record.in_sync.voter_ids, std::vector{kVoter1});
}

TEST_F(OrderlyStopTest, WaitForArbiterIsBounded) {
    last.bench.deliver(event::Leave{});
    last.bench.sleep(1'000'000);
    EXPECT_FALSE(last.bench.replica().is_delaying_stop());
}

TEST_F(OrderlyStopTest, NodeThatDoesNotStopContinuesInNewEpoch) {
    stop_last_node();
    last.bench.run_with_arbiters(4'000'000, record);
    EXPECT_EQ(last.bench.view().role, Role::master);
    EXPECT_FALSE(record.in_sync.end);
}

TEST_F(OrderlyStopTest, NodeWithAllWritesCopiesEpochEntryAndStartsAlone) {
    for (const size_t writes : {2, 3}) {
        SCOPED_TRACE("a third write was never stored, and is truncated");
        ArbiterRecord closed = stop_last_node();
        LoneNode first(LoneNode::make_ledger(writes));
        first.bench.run_with_arbiters(2'000'000, closed);
        EXPECT_EQ(first.bench.view().role, Role::master);
        EXPECT_EQ(first.bench.view().confirmed, Index(6));
        EXPECT_EQ(first.bench.replica().position_at(Index(5)), last.bench.view().last);
    }
}

TEST_F(OrderlyStopTest, NodeThatLacksWriteWaits) {
    ArbiterRecord closed = stop_last_node();
    LoneNode first(LoneNode::make_ledger(1));
    first.bench.run_with_arbiters(15'000'000, closed);
    EXPECT_EQ(first.bench.view().state.ballot, Epoch(1));
    EXPECT_EQ(first.bench.view().last.index, Index(3));
}

TEST_F(OrderlyStopTest, NodeWithDifferentWriteWaits) {
    ArbiterRecord closed = stop_last_node();
    std::vector<EntryPtr> ledger = LoneNode::make_ledger(2);
    const auto different = std::make_shared<Entry>(*ledger.back());
    different->digest ^= 1;
    ledger.back() = different;
    LoneNode first(ledger);
    first.bench.run_with_arbiters(15'000'000, closed);
    EXPECT_EQ(first.bench.view().state.ballot, Epoch(1));
}

TEST(ClosedEpoch, QualifiesOnlyLedgerThatReachesItsEnd) {
    ArbiterRecord record;
    record.in_sync = {Epoch(5), 3, {kVoter1}, 0, EpochEnd{Index(40), {}}};
    const auto would_vote = [&record](uint64_t epoch, uint64_t index) {
        ArbiterVoteRequest request{Epoch(6), kVoter2, {kVoter2}, Epoch(epoch)};
        request.last_index = Index(index);
        return would_grant_vote(record, request);
    };
    EXPECT_TRUE(would_vote(5, 40));
    EXPECT_FALSE(would_vote(5, 39));
    EXPECT_FALSE(would_vote(4, 41));
    record.in_sync.end.reset();
    EXPECT_FALSE(would_vote(5, 40));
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
