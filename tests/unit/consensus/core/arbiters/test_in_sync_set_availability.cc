// Bugs: in a cluster with an arbiter, one node had every confirmed write, but the cluster stopped
// anyway or would have stopped after one more failure. Each test covers a different cause.
// Fix: membership of the in-sync set, stepping down and the choice of a handover target all depend
// on which nodes have every confirmed write.
#include <gtest/gtest.h>

#include <deque>

#include "consensus/core/quorum.h"
#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

struct TwoNodeInSyncSetTest : testing::Test {
    explicit TwoNodeInSyncSetTest(bool attached = false)
        : bench(2, Bench::voter_state(1), Bench::ledger_with_arbiter(2, 1),
                attached ? Bench::options_with_application() : Bench::default_options(),
                Index(attached ? 2 : 3)) {}

    // Makes this node the master, with both nodes in the in-sync set.
    void SetUp() override {
        connect_both_nodes(Epoch());
        bench.deliver(event::ArbiterConnection{"a", ArbiterId(7)});
        bench.deliver(event::ApplicationAttached{Index(0)});
        bench.run_with_arbiters(1'000'000, record);
        const Epoch epoch = bench.view().state.ballot;
        bench.receive(2, Vote{epoch, true, epoch, bench.view().last});
        bench.deliver(event::PrepareResults{{Index(3)}, {}});
        run_for(2'000'000, {2});
        ASSERT_TRUE(bench.replica().is_master());
        ASSERT_EQ(record.in_sync.voter_ids, (std::vector{kVoter1, kVoter2}));
    }
    void connect_both_nodes(Epoch ballot) {
        bench.connect_all_nodes();
        Status other = bench.peer_status();
        other.last = bench.view().last;
        other.connections = {NodeId(1)};
        other.ballot = ballot;
        bench.receive(2, other);
    }
    void lose_node_2() { bench.deliver(event::View{RingId{NodeId(1), 8}, {NodeId(1)}}); }
    void write(uint64_t n) {
        bench.deliver(event::Submit{Token(n), ClientId{Index(0), 11}, n, n, "x"});
        bench.deliver(event::Flush{});
    }
    void run_for(int64_t us, const std::vector<uint32_t>& responding_nodes) {
        for (; us > 0; us -= 60'000) {
            bench.run_as_master(50'000, responding_nodes);
            bench.run_with_arbiters(10'000, record);
        }
    }
    // Lets node 2 answer the last heartbeat and acknowledge the given indexes.
    void receive_ack(Index durable, Index accepted) {
        for (const RoutedMessage& out : bench.take_sent<Heartbeat>())
            heartbeat_id = std::get<Heartbeat>(out.message).id;
        const Epoch epoch = bench.view().state.ballot;
        bench.receive(2, HeartbeatResponse{epoch, heartbeat_id});
        bench.receive(2, Ack{epoch, durable, accepted, {}});
    }
    // Submits 1000 writes, one every 10 ms, which node 2 accepts after `lag_ms`. Returns the
    // highest latency during the second half of the run, in milliseconds.
    int measure_write_latency_ms(size_t lag_ms) {
        std::deque<Index> last_indexes(lag_ms / 10, bench.view().last.index);
        std::map<uint64_t, uint64_t> submitted_at;
        uint64_t longest = 0;
        for (uint64_t n = 1; n <= 1000 && bench.replica().is_master(); ++n) {
            write(n);
            submitted_at[n] = n;
            bench.run_with_arbiters(10'000, record);
            receive_ack(bench.view().last.index, last_indexes.front());
            last_indexes.pop_front();
            last_indexes.push_back(bench.view().last.index);
            for (const Response& response : bench.take_responses()) {
                if (n > 500) longest = std::max(longest, n - submitted_at[response.token.value]);
            }
        }
        return int(longest) * 10;
    }

    Bench bench;
    ArbiterRecord record;
    uint64_t heartbeat_id = 0;
};
struct AttachedInSyncSetTest : TwoNodeInSyncSetTest {
    AttachedInSyncSetTest() : TwoNodeInSyncSetTest(true) {}
};

TEST_F(TwoNodeInSyncSetTest, SlightlyLaggingNodeRejoinsSet) {
    lose_node_2();
    run_for(500'000, {});
    ASSERT_EQ(record.in_sync.voter_ids, std::vector{kVoter1});
    connect_both_nodes(bench.view().state.ballot);
    measure_write_latency_ms(30);
    EXPECT_EQ(record.in_sync.voter_ids, (std::vector{kVoter1, kVoter2}));
}

// The master decides nothing without a node that it is adding to the set, so it must not try to add
// a node that is far behind.
TEST_F(TwoNodeInSyncSetTest, FarLaggingNodeDoesNotDelayWrites) {
    EXPECT_LT(measure_write_latency_ms(700), 100);
}

// Node 1 is the master of three nodes. Any two nodes can decide without the arbiter.
struct ThreeNodeInSyncSetTest : testing::Test {
    void SetUp() override {
        bench.connect_all_nodes();
        bench.deliver(event::ArbiterConnection{"a", ArbiterId(7)});
        Status other = bench.peer_status();
        other.last = bench.view().last;
        other.connections = {NodeId(1), NodeId(2), NodeId(3)};
        bench.receive(2, other);
        bench.receive(3, other);
        bench.run_with_arbiters(1'000'000, record);
        epoch = bench.view().state.ballot;
        bench.receive(2, Vote{epoch, true, epoch, bench.view().last});
    }
    void write(uint64_t n) {
        bench.deliver(event::Submit{Token(n), ClientId{Index(0), 11}, n, n, "x"});
        bench.deliver(event::Flush{});
    }
    void receive_ack(uint32_t node, Index acknowledged) {
        for (const RoutedMessage& out : bench.take_sent<Heartbeat>())
            heartbeat_id = std::get<Heartbeat>(out.message).id;
        bench.receive(node, HeartbeatResponse{epoch, heartbeat_id});
        bench.receive(node, Ack{epoch, acknowledged, acknowledged, {}});
    }

    Bench bench{3, Bench::voter_state(1), Bench::ledger_with_arbiter(3, 0)};
    ArbiterRecord record;
    Epoch epoch;
    uint64_t heartbeat_id = 0;
};

// The master is waiting for node 3 to rejoin the set while the arbiters are being changed. Then
// node 3 is lost, and the new arbiter hangs.
TEST_F(ThreeNodeInSyncSetTest, WritesContinueWhenRejoiningNodeIsLost) {
    uint64_t n = 0;
    const auto run_for = [&](int64_t us, bool arbiter, std::optional<Index> third) {
        for (; us > 0 && bench.replica().is_master(); us -= 10'000) {
            write(++n);
            bench.sleep(arbiter ? 0 : 10'000);
            bench.sync();
            if (arbiter) bench.run_with_arbiters(10'000, record);
            const Index last = bench.view().last.index;
            receive_ack(2, last);
            if (third) receive_ack(3, std::min(last, *third));
        }
    };
    run_for(1'000'000, true, Index(1'000'000));
    ASSERT_EQ(record.in_sync.voter_ids.size(), 3u);
    bench.deliver(event::View{RingId{NodeId(1), 8}, {NodeId(1), NodeId(2)}});
    run_for(1'000'000, true, {});
    ASSERT_EQ(record.in_sync.voter_ids.size(), 2u);
    const Index node_3_last = bench.view().last.index;
    bench.connect_all_nodes();
    run_for(20'000, true, node_3_last);
    bench.deliver(event::ArbitersConfigured{{"b"}, false});
    bench.deliver(event::ArbiterConnection{"b", ArbiterId(8)});
    for (int i = 0; i < 300 && bench.view().config.outgoing.empty(); ++i)
        run_for(10'000, false, node_3_last);
    ASSERT_FALSE(bench.view().config.outgoing.empty());
    bench.deliver(event::View{RingId{NodeId(1), 12}, {NodeId(1), NodeId(2)}});
    const Index before = bench.view().last.index;
    run_for(5'000'000, false, {});
    EXPECT_GT(bench.view().confirmed, before) << "two of three nodes are present";
}

TEST_F(TwoNodeInSyncSetTest, MasterWithoutCorosyncDoesNotShrinkSet) {
    bench.deliver(event::CpgLost{});
    run_for(3'000'000, {});
    EXPECT_EQ(record.in_sync.voter_ids, (std::vector{kVoter1, kVoter2}));
    EXPECT_FALSE(bench.replica().is_master());
}

TEST_F(AttachedInSyncSetTest, MasterOutsideSetContinuesWhenOtherNodeIsLost) {
    write(1);
    // Only the master's own application does not respond.
    run_for(1'200'000, {2});
    ASSERT_EQ(record.in_sync.voter_ids, std::vector{kVoter2});
    lose_node_2();
    run_for(1'500'000, {});
    bench.deliver(event::Applied{bench.view().confirmed});
    bench.run_with_arbiters(10'000'000, record);
    EXPECT_TRUE(bench.replica().is_master());
    EXPECT_EQ(record.in_sync.voter_ids, std::vector{kVoter1});
}

// Both applications are still preparing a write when node 2 is lost, and the master's application
// then rejects it. Cancelling the write requires a new in-sync set, so the new set must not wait
// for the write to be decided.
TEST_F(AttachedInSyncSetTest, RejectedWriteIsCancelledAfterOtherNodeIsLost) {
    const Index before = bench.view().last.index;
    write(1);
    for (int i = 0; i < 14; ++i) {
        bench.run_with_arbiters(50'000, record);
        receive_ack(bench.view().last.index, before);
    }
    lose_node_2();
    bench.run_with_arbiters(600'000, record);
    bench.deliver(event::PrepareResults{{}, {{next(before), "against the rules"}}});
    bench.run_with_arbiters(10'000'000, record);
    EXPECT_EQ(bench.status().writes.cancelled, 1u);
}

// A lone master must also cancel a rejected write if its syncs take longer than the time for which
// it waits for any member of the set.
TEST(InSyncSetRegression, LoneMasterWithSlowDiskCancelsRejectedWrite) {
    Bench bench{2, Bench::voter_state(1), Bench::ledger_with_arbiter(2, 1),
                Bench::options_with_application(), Index(2)};
    ArbiterRecord record{Epoch(1), {}, {Epoch(1), 1, {kVoter1, kVoter2}}};
    bench.deliver(event::View{RingId{NodeId(1), 4}, {NodeId(1)}});
    bench.deliver(event::ArbiterConnection{"a", ArbiterId(7)});
    bench.deliver(event::ApplicationAttached{Index(0)});
    bench.deliver(event::PrepareResults{{}, {{Index(3), "against the rules"}}});
    // Each sync takes 600 ms.
    for (int i = 0; i < 100; ++i) {
        bench.set_disk_hung(true);
        bench.run_with_arbiters(600'000, record);
        bench.set_disk_hung(false);
        bench.run_with_arbiters(10'000, record);
    }
    EXPECT_EQ(bench.status().writes.cancelled, 1u);
    EXPECT_EQ(bench.view().confirmed, bench.view().last.index);
}

TEST_F(TwoNodeInSyncSetTest, MasterWithHungDiskRecordsSuccessorBeforeHandover) {
    const Index old = bench.view().last.index;
    lose_node_2();
    write(1);
    run_for(1'000'000, {});
    ASSERT_EQ(record.in_sync.voter_ids, std::vector{kVoter1});
    connect_both_nodes(bench.view().state.ballot);
    const auto run_with_acks = [&](int64_t us, bool has_caught_up) {
        for (; us > 0 && bench.replica().is_master(); us -= 50'000) {
            bench.run_with_arbiters(50'000, record);
            receive_ack(bench.view().last.index, has_caught_up ? bench.view().last.index : old);
        }
    };
    // Node 2 has the whole ledger, but its application is still applying the writes that it missed.
    run_with_acks(1'000'000, false);
    bench.set_disk_hung(true);
    write(2);
    run_with_acks(2'500'000, false);
    run_with_acks(3'000'000, true);
    EXPECT_EQ(record.in_sync.voter_ids, std::vector{kVoter2})
        << "node 2 has caught up, and only the master can record that";
}

TEST_F(TwoNodeInSyncSetTest, ArbiterChangeIsRevertedWhenNewArbiterIsLost) {
    lose_node_2();
    run_for(1'000'000, {});
    bench.deliver(event::ArbitersConfigured{{"b"}, false});
    bench.deliver(event::ArbiterConnection{"b", ArbiterId(8)});
    for (int i = 0; i < 200 && bench.view().config.outgoing.empty(); ++i) {
        bench.sleep(10'000);
        bench.sync();
    }
    ASSERT_FALSE(bench.view().config.outgoing.empty());
    // The new arbiter is lost before it has recorded a set.
    bench.deliver(event::ArbiterConnection{"b", ArbiterId()});
    // The administrator restores the old setting.
    bench.deliver(event::ArbitersConfigured{{"a"}, false});
    write(1);
    run_for(5'000'000, {});
    EXPECT_TRUE(bench.replica().is_master());
    EXPECT_EQ(bench.view().confirmed, bench.view().last.index);
}

// Nodes 1 and 2 can decide without node 3, but occasionally wait for it in order to add it to the
// set.
TEST_F(ThreeNodeInSyncSetTest, NodeWithVaryingLagRarelyDelaysWrites) {
    std::deque<Index> last_indexes{bench.view().last.index};
    // Counts the steps in which a write had been waiting for more than 50 ms.
    uint64_t stalled_steps = 0;
    std::map<uint64_t, uint64_t> submitted_at;
    constexpr uint64_t kSteps = 12'000;
    for (uint64_t i = 1; i <= kSteps && bench.replica().is_master(); ++i) {
        write(i);
        submitted_at[i] = i;
        bench.run_with_arbiters(10'000, record);
        const Index last = bench.view().last.index;
        last_indexes.push_back(last);
        // The lag alternates between 300 ms and 700 ms.
        const size_t lag = i / 200 % 2 ? 70 : 30;
        while (last_indexes.size() > lag) last_indexes.pop_front();
        receive_ack(2, last);
        receive_ack(3, last_indexes.front());
        for (const Response& response : bench.take_responses())
            submitted_at.erase(response.token.value);
        stalled_steps += !submitted_at.empty() && i - submitted_at.begin()->second > 5;
    }
    EXPECT_TRUE(bench.replica().is_master());
    EXPECT_LT(stalled_steps, kSteps / 30);
}

// If the only in-sync node were removed first, the arbiters would require the vote of a node that
// is no longer a voter.
TEST(InSyncSetRegression, OnlyInSyncNodeStaysVoterUntilNewSetIsRecorded) {
    Bench bench{3, Bench::voter_state(1), Bench::ledger_with_arbiter(3, 2)};
    ArbiterRecord record;
    bench.deliver(event::ArbitersConfigured{{"a"}, true});
    bench.deliver(event::ArbiterConnection{"a", ArbiterId(7)});
    bench.deliver(event::View{RingId{NodeId(1), 4}, {NodeId(1)}});
    bench.run_with_arbiters(3'000'000, record);
    ASSERT_EQ(record.in_sync.voter_ids, std::vector{kVoter1});
    bench.connect_all_nodes();
    bench.set_nodelist({{NodeId(2), 1}, {NodeId(3), 1}});
    Status other = bench.peer_status();
    other.ballot = bench.view().state.ballot;
    other.connections = {NodeId(1), NodeId(2), NodeId(3)};
    bench.receive(2, other);
    bench.receive(3, other);
    // The arbiter does not respond during this time.
    bench.run_as_master(500'000, {2, 3});
    EXPECT_EQ(bench.view().config.voters.size(), 2u);
    EXPECT_FALSE(bench.view().config.outgoing.empty());
    for (int i = 0; i < 10; ++i) {
        bench.run_with_arbiters(10'000, record);
        bench.run_as_master(50'000, {2, 3});
    }
    EXPECT_TRUE(bench.view().config.outgoing.empty());
    EXPECT_FALSE(record.in_sync.voter_ids.empty() ||
                 record.in_sync.voter_ids == std::vector{kVoter1});
}

TEST_F(TwoNodeInSyncSetTest, StatusListsOnlyInSyncNodeAsCritical) {
    measure_write_latency_ms(1'000);
    ASSERT_EQ(record.in_sync.voter_ids, std::vector{kVoter1});
    EXPECT_EQ(bench.availability().tolerated_failures, 0u);
    EXPECT_EQ(bench.availability().critical_nodes, std::vector{NodeId(1)});
}

// The arbiter's data directory was restored from an older copy without being noticed. Its vote
// could later elect the node that had been removed from the set.
TEST_F(TwoNodeInSyncSetTest, SetIsRecordedAgainAfterArbiterRollback) {
    const ArbiterRecord old = record;
    lose_node_2();
    run_for(3'000'000, {});
    ASSERT_EQ(record.in_sync.voter_ids, std::vector{kVoter1});
    const InSyncSet newest = record.in_sync;
    record = old;
    bench.deliver(event::ArbiterConnection{"a", ArbiterId()});
    bench.deliver(event::ArbiterConnection{"a", ArbiterId(7)});
    run_for(1'000'000, {});
    EXPECT_EQ(record.in_sync, newest);
}

// The arbiter has restarted, and waits until a master with a proved quorum sends its set.
struct WaitingArbiterTest : TwoNodeInSyncSetTest {
    void restart_arbiter() {
        bench.deliver(event::ArbiterConnection{"a", ArbiterId()});
        bench.take_arbiter_requests();
        bench.deliver(event::ArbiterConnection{"a", ArbiterId(7)});
        const uint64_t id = bench.take_arbiter_requests().back().id;
        bench.deliver(event::ArbiterResponse{"a", id, false, record, /*is_waiting=*/true});
    }
};

// Only the response to the latest request counts. Two requests would displace each other, and each
// of their responses could cause both to be sent again.
TEST_F(WaitingArbiterTest, NoBidOrQueryDisplacesTheVerifyingSet) {
    restart_arbiter();
    bench.run_as_master(200'000, {2});
    lose_node_2();
    bench.run_as_master(2'000'000, {});
    const std::vector<OutgoingArbiterRequest> requests = bench.take_arbiter_requests();
    const auto is_set = [](const OutgoingArbiterRequest& sent) {
        return std::holds_alternative<InSyncSet>(sent.request);
    };
    const auto first_set = std::ranges::find_if(requests, is_set);
    const auto last_set = std::find_if(requests.rbegin(), requests.rend(), is_set);
    ASSERT_GT(std::ranges::count_if(requests, is_set), 1);
    EXPECT_EQ(last_set->id, first_set->id);
}

TEST_F(WaitingArbiterTest, MasterReportsTheWaitIfItsPeerWaitsToo) {
    restart_arbiter();
    Status booted = bench.peer_status();
    booted.ballot = bench.view().state.ballot;
    booted.last = bench.view().last;
    booted.connections = {NodeId(1)};
    booted.is_silent = true;
    bench.receive(2, booted);
    bench.run_as_master(200'000, {});
    ASSERT_TRUE(bench.replica().is_master());
    EXPECT_EQ(bench.availability().reason.code, ReasonCode::arbiters_booting);
}

// After a restore, an epoch number was used twice, so the arbiter's record may describe a different
// history.
TEST(InSyncSetRegression, SetWithDifferentEpochDigestDoesNotElectNode) {
    for (const bool is_same : {false, true}) {
        std::vector<EntryPtr> ledger = Bench::ledger_with_arbiter(2, 1);
        auto epoch = std::make_shared<Entry>(*ledger[1]);
        epoch->digest = 77;
        ledger[1] = epoch;
        Bench bench(2, Bench::voter_state(1), ledger);
        bench.deliver(event::View{RingId{NodeId(1), 4}, {NodeId(1)}});
        bench.deliver(event::ArbiterConnection{"a", ArbiterId(7)});
        ArbiterRecord record{Epoch(1),
                             kVoter1,
                             {Epoch(1), 1, {kVoter1, kVoter2}, is_same ? 77u : 78u}};
        bench.run_with_arbiters(6'000'000, record);
        EXPECT_EQ(bench.replica().is_master(), is_same);
    }
}

TEST(ArbiterMajority, ArbiterWithTwoAddressesCountsOnce) {
    Arbitration arbitration{1, {{"a", ArbiterId(7)}, {"b", ArbiterId(7)}, {"c", ArbiterId(9)}}};
    EXPECT_FALSE(is_arbiter_majority(arbitration, [](ArbiterId id) { return id == ArbiterId(7); }));
    EXPECT_TRUE(is_arbiter_majority(arbitration, [](ArbiterId) { return true; }));
}

}  // namespace
}  // namespace assent
