// Bug: both nodes were restored from disk copies, but the arbiter was not. The arbiter listed them
// as in sync in a later epoch, so neither node started an election. If the difference was only one
// epoch, the new master reused that epoch number and the arbiter refused its in-sync sets forever.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

struct AllNodesRestoredTest : testing::Test {
    AllNodesRestoredTest() {
        bench.connect_all_nodes();
        bench.deliver(event::ArbitersConfigured{{"a"}, false});
        bench.deliver(event::ArbiterConnection{"a", ArbiterId(7)});
    }
    // Runs for `us` microseconds. Node 2 has the same ledger and votes for this node.
    void run_for(int64_t us) {
        for (; us > 0; us -= 20'000) {
            bench.run_with_arbiters(20'000, record);
            for (const RoutedMessage& out : bench.take_all_sent()) {
                const Index last = bench.view().last.index;
                if (const auto* request = std::get_if<VoteRequest>(&out.message)) {
                    ballot = request->epoch;
                    bench.receive(2, Vote{ballot, true, ballot, bench.view().last});
                } else if (const auto* heartbeat = std::get_if<Heartbeat>(&out.message)) {
                    bench.receive(2, HeartbeatResponse{heartbeat->epoch, heartbeat->id});
                    bench.receive(2, Ack{heartbeat->epoch, last, last, {}});
                } else if (std::holds_alternative<Status>(out.message)) {
                    Status other = bench.peer_status();
                    other.ballot = ballot;
                    other.last = {Epoch(1), Index(3)};
                    bench.receive(2, other);
                }
            }
        }
    }

    Bench bench{2, Bench::voter_state(1), Bench::ledger_with_arbiter(2, 1)};
    ArbiterRecord record;
    Epoch ballot{1};
};

TEST_F(AllNodesRestoredTest, MasterIsElectedAboveArbitersEpoch) {
    record = {Epoch(9), kVoter2, {Epoch(9), 1, {kVoter1, kVoter2}}};
    run_for(5'000'000);
    EXPECT_TRUE(bench.replica().is_master());
    EXPECT_GT(record.in_sync.epoch, Epoch(9));
}

TEST_F(AllNodesRestoredTest, EpochAlreadyRecordedByArbiterIsSkipped) {
    record = {Epoch(2), kVoter1, {Epoch(2), 2, {kVoter2}}};
    run_for(5'000'000);
    ASSERT_TRUE(bench.replica().is_master());
    EXPECT_GT(record.in_sync.epoch, Epoch(2))
        << "the master must be able to record a set, or it cannot continue without node 2";
}

// Two of three nodes were restored from copies. Node 3 is absent and may have writes that were
// confirmed after the copies were made.
struct MajorityRestoredTest : testing::Test {
    MajorityRestoredTest() {
        bench.deliver(event::View{RingId{NodeId(1), 4}, {NodeId(1), NodeId(2)}});
        bench.deliver(event::Connections{{NodeId(2)}});
        bench.deliver(event::Quorum{true});
        bench.deliver(event::ArbitersConfigured{{"a"}, false});
    }
    void connect_arbiter() { bench.deliver(event::ArbiterConnection{"a", ArbiterId(7)}); }
    // Delivers a heartbeat of master `node` but no entries, and then connects the arbiter.
    void receive_heartbeat_from(uint32_t node, Epoch epoch) {
        bench.receive(2, bench.peer_status());
        bench.receive(node, Heartbeat{epoch, 1, {epoch, Index(101)}, {}, {}, {}});
        ASSERT_EQ(bench.view().state.ballot, epoch);
        connect_arbiter();
        bench.run_with_arbiters(100'000, record);
    }

    Bench bench{3, Bench::voter_state(1), Bench::ledger_with_arbiter(3, 0)};
    ArbiterRecord record{Epoch(9), kVoter1, {Epoch(9), 1, {kVoter1, {NodeId(3), LedgerId(103)}}}};
};

TEST_F(MajorityRestoredTest, ArbiterRevealsRollbackBeforeNodeVotes) {
    bench.receive(2, bench.peer_status());
    bench.receive(2, VoteRequest{Epoch(10), {Epoch(1), Index(3)}, false, nullptr});
    bench.run_with_arbiters(500'000, record);
    connect_arbiter();
    bench.run_with_arbiters(1'000'000, record);
    for (const RoutedMessage& out : bench.take_sent<Vote>())
        EXPECT_FALSE(std::get<Vote>(out.message).granted);
    EXPECT_TRUE(bench.view().state.rolled_back);
}

// Node 3 was the master and disappeared before this node caught up. A heartbeat of a later epoch
// must not hide the rollback.
TEST_F(MajorityRestoredTest, RollbackIsDetectedAfterHeartbeatOfLaterEpoch) {
    receive_heartbeat_from(2, Epoch(12));
    EXPECT_TRUE(bench.view().state.rolled_back);
}

// Node 3 is still the master of the recorded epoch, but disappears before it sends an entry or
// reports this node's earlier progress.
TEST_F(MajorityRestoredTest, RollbackIsDetectedAfterHeartbeatOfRecordedEpoch) {
    receive_heartbeat_from(3, Epoch(9));
    EXPECT_TRUE(bench.view().state.rolled_back);
}

// Writes that were confirmed without node 3 while the arbiter was unreachable remain valid.
TEST_F(MajorityRestoredTest, NodeThatHasCaughtUpIsNotMarkedRolledBack) {
    bench.sleep(1'000'000);
    bench.receive(2, bench.peer_status());
    bench.receive(2, Heartbeat{Epoch(6), 1, {Epoch(6), Index(4)}, {}, {}, {}});
    Entries response;
    response.epoch = Epoch(6);
    response.previous = {Epoch(1), Index(3)};
    response.entries = {entry_at(4, 6, EntryKind::epoch)};
    response.last = {Epoch(6), Index(4)};
    bench.receive(2, response);
    bench.sync();
    bench.receive(2, Heartbeat{Epoch(6), 2, {Epoch(6), Index(4)}, {Index(4), Index(4)}, {}, {}});
    bench.sync();
    ASSERT_EQ(bench.view().confirmed, Index(4));
    connect_arbiter();
    bench.run_with_arbiters(100'000, record);
    EXPECT_FALSE(bench.view().state.rolled_back);
}

TEST_F(MajorityRestoredTest, ForcedRecoveryIsOffered) {
    connect_arbiter();
    Status other = bench.peer_status();
    other.rolled_back = true;
    other.last = {Epoch(1), Index(3)};
    bench.receive(2, other);
    bench.run_with_arbiters(5'000'000, record);
    ASSERT_FALSE(bench.replica().is_master());
    bench.take_responses();
    bench.deliver(event::Recover{Token(9), false});
    const std::vector<Response> responses = bench.take_responses();
    ASSERT_EQ(responses.size(), 1u);
    EXPECT_EQ(responses.front().kind, ResponseKind::needs_force) << reason_of(responses.front());
}

}  // namespace
}  // namespace assent
