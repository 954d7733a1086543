// Bug (seed 8028107): a stalled node read a master's heartbeat only after a message from that
// node's next incarnation, and discarded the heartbeat with the progress that it reported. The
// master's disk had been rolled back in between, and no other node could detect that. The two nodes
// elected a master that lacked a confirmed write.
// Fix: progress reported by an earlier incarnation is recorded, however late it arrives.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

constexpr LedgerId kNode2Ledger(102);
constexpr ReportedProgress kReportedProgress{Epoch(3), {Epoch(3), Index(9)}, Index(9)};

struct LateHeartbeatTest : testing::Test {
    LateHeartbeatTest() { bench.connect_all_nodes(); }
    void receive_from_node_2(uint64_t incarnation, Message message) {
        bench.receive_from_incarnation(2, kNode2Ledger, incarnation, std::move(message));
    }
    Heartbeat make_heartbeat() const {
        Heartbeat heartbeat;
        heartbeat.epoch = kReportedProgress.ballot;
        heartbeat.id = 7;
        heartbeat.last = kReportedProgress.durable;
        heartbeat.announced = {Index(8), Index(8)};
        heartbeat.durable = heartbeat.accepted = kReportedProgress.accepted;
        return heartbeat;
    }
    // Returns the progress of node 2's earlier incarnations as this node reports it in STATUS.
    ReportedProgress reported_earlier_progress() {
        Status request = bench.peer_status();
        request.reply_requested = true;
        bench.take_all_sent();
        bench.receive(3, request);
        bench.sleep(1'000'000);
        bench.sync();
        const auto statuses = bench.take_sent<Status>();
        if (statuses.empty()) {
            ADD_FAILURE() << "the replica sent no STATUS message";
            return {};
        }
        for (const PeerObservation& observation :
             std::get<Status>(statuses.back().message).observations)
            if (observation.ledger == kNode2Ledger) return observation.earlier_progress;
        return {};
    }
    Bench bench{3, Bench::voter_state(), Bench::bootstrapped_ledger(3)};
};

TEST_F(LateHeartbeatTest, ProgressOfEarlierIncarnationIsReported) {
    receive_from_node_2(1, bench.peer_status());
    receive_from_node_2(2, bench.peer_status());
    EXPECT_EQ(reported_earlier_progress(), ReportedProgress());
    const uint64_t dropped = bench.view().messages_dropped;
    receive_from_node_2(1, make_heartbeat());
    EXPECT_EQ(bench.view().messages_dropped, dropped + 1);
    EXPECT_EQ(reported_earlier_progress(), kReportedProgress);
}

// The late heartbeat is the first message that this node receives from that incarnation.
TEST_F(LateHeartbeatTest, ProgressOfPreviouslyUnseenIncarnationIsReported) {
    receive_from_node_2(2, bench.peer_status());
    receive_from_node_2(1, make_heartbeat());
    EXPECT_EQ(reported_earlier_progress(), kReportedProgress);
    receive_from_node_2(3, bench.peer_status());
    EXPECT_EQ(reported_earlier_progress(), kReportedProgress);
}

// A rolled-back ledger restarts with lower incarnation numbers. The progress of such an incarnation
// must not be reported back to it as that of a predecessor.
TEST_F(LateHeartbeatTest, ProgressOfCurrentIncarnationWithLowerNumberIsNotReported) {
    receive_from_node_2(9, bench.peer_status());
    receive_from_node_2(5, make_heartbeat());
    Status status = bench.peer_status();
    status.replaced_incarnation = Incarnation(9);
    receive_from_node_2(5, status);
    EXPECT_EQ(reported_earlier_progress(), ReportedProgress());
}

// An incarnation that was first seen on a connection may turn out to be the newest one. Its
// progress must not count as that of an earlier incarnation.
TEST_F(LateHeartbeatTest, ProgressOfNewestIncarnationIsNotReportedAsEarlier) {
    constexpr LedgerId kNewDisk(202);
    bench.receive_from_incarnation(2, kNewDisk, 2, bench.peer_status(), false);
    receive_from_node_2(9, bench.peer_status());
    const uint64_t dropped = bench.view().messages_dropped;
    bench.receive_from_incarnation(2, kNewDisk, 2, make_heartbeat(), false);
    EXPECT_EQ(bench.view().messages_dropped, dropped + 1);
    bench.receive_from_incarnation(2, kNewDisk, 2, bench.peer_status(), true);
    bench.sleep(1'000'000);
    for (const RoutedMessage& out : bench.take_sent<Status>())
        for (const PeerObservation& observation : std::get<Status>(out.message).observations)
            EXPECT_NE(observation.earlier_progress, kReportedProgress);
}

}  // namespace
}  // namespace assent
