// Bug (seed 1100008337 with arbiters, at the time): when too few nodes were present to decide
// without an in-sync set, a new master had one master timeout to record its first set. If its
// application was slow and the followers were far behind, it stepped down, and so did every
// successor, although all present nodes responded.
// Fix: until a set is recorded, responses from an election quorum keep the master in office.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

// Node 1 is the master of three nodes. Node 3 is lost, and the other two cannot decide without the
// arbiter, because the arbiter has two votes.
struct SlowFirstInSyncSetTest : testing::Test {
    SlowFirstInSyncSetTest() {
        event::View view;
        view.ring = RingId{NodeId(1), 4};
        view.online_nodes = {NodeId(1), NodeId(2)};
        bench.deliver(view);
        bench.deliver(event::Connections{{NodeId(2)}});
        bench.deliver(event::ArbiterConnection{"a", ArbiterId(7)});
        bench.deliver(event::ApplicationAttached{Index(0)});
        Status other = bench.peer_status();
        other.ballot = Epoch(1);
        bench.receive(2, other);
        bench.run_with_arbiters(300'000, record);
        epoch = bench.view().state.ballot;
        bench.receive(2, Vote{epoch, true, epoch, Position()});
        bench.run_with_arbiters(50'000, record);
    }
    void run_for(int64_t us, bool peer_responds) {
        for (; us > 0; us -= 50'000) {
            bench.run_with_arbiters(50'000, record);
            for (const RoutedMessage& out : bench.take_sent<Heartbeat>()) {
                const auto& heartbeat = std::get<Heartbeat>(out.message);
                if (peer_responds)
                    bench.receive(2, HeartbeatResponse{heartbeat.epoch, heartbeat.id});
            }
        }
    }

    Bench bench{3, Bench::voter_state(1), Bench::ledger_with_arbiter(3, 2),
                Bench::options_with_application(), Index(2)};
    ArbiterRecord record;
    Epoch epoch;
};

TEST_F(SlowFirstInSyncSetTest, MasterStaysWhileElectionQuorumResponds) {
    ASSERT_TRUE(bench.replica().is_master());
    Fetch fetch_all;
    fetch_all.epoch = epoch;
    // The ledger read for this FETCH takes longer than the master timeout.
    bench.receive(2, fetch_all);
    run_for(3'000'000, true);
    EXPECT_TRUE(bench.replica().is_master());
    EXPECT_EQ(bench.view().state.ballot, epoch);
    bench.deliver(event::PrepareResults{{Index(3)}, {}});
    run_for(1'000'000, true);
    EXPECT_EQ(record.in_sync.voter_ids, std::vector<VoterId>{(VoterId{NodeId(1), LedgerId(101)})});
    EXPECT_EQ(bench.view().confirmed, bench.view().last.index);
}

TEST_F(SlowFirstInSyncSetTest, MasterStepsDownWhenArbiterIsLost) {
    ASSERT_TRUE(bench.replica().is_master());
    Fetch fetch_all;
    fetch_all.epoch = epoch;
    bench.receive(2, fetch_all);
    bench.deliver(event::ArbiterConnection{"a", ArbiterId()});
    run_for(1'200'000, true);
    EXPECT_FALSE(bench.replica().is_master())
        << "without the arbiter, two of three nodes are not a quorum";
}

}  // namespace
}  // namespace assent
