// Tests of rules R8 and R17: when a read lease grant ends early, and which grants the master then
// stops counting.
#include "replica_bench.h"

namespace assent {
namespace {

constexpr uint64_t kLeaseUs = 300'000;
// The incarnation that the bench uses for node 2.
constexpr uint64_t kIncarnation = 502;

// Node 2 is the master, and this node has granted it a read lease.
class GrantedLease : public testing::Test {
  protected:
    GrantedLease() {
        bench_.connect_all_nodes();
        bench_.receive(2, bench_.peer_status());
        bench_.receive(3, bench_.peer_status());
        receive_heartbeat(kIncarnation);
    }
    void receive_heartbeat(uint64_t incarnation, bool is_delegated = false) {
        Heartbeat heartbeat{Epoch(4), ++heartbeat_id_, kLeaseUs, {Epoch(0), Index(1)}, {}, {}, {}};
        heartbeat.lease_delegated = is_delegated;
        bench_.receive(2, heartbeat, incarnation, false);
        bench_.sync();
    }
    bool votes_for_node_3() {
        bench_.take_sent<Vote>();
        bench_.receive(3, VoteRequest{Epoch(++epoch_), {Epoch(0), Index(1)}, false, nullptr});
        bench_.sync();
        return !bench_.take_sent<Vote>().empty();
    }
    void report_process_left() { bench_.deliver(event::ProcessLeft{NodeId(2)}); }
    void report_connection_closed() { bench_.deliver(event::ConnectionClosed{NodeId(2)}); }

    Bench bench_{3, Bench::voter_state(), Bench::bootstrapped_ledger(3)};
    uint64_t heartbeat_id_ = 0;
    uint64_t epoch_ = 4;
};

TEST_F(GrantedLease, EndsWhenMasterLeavesCpgAndConnectionCloses) {
    EXPECT_FALSE(votes_for_node_3());
    report_connection_closed();
    EXPECT_FALSE(votes_for_node_3()) << "a closed connection alone may be a network failure";
    report_process_left();
    bench_.sync();
    EXPECT_FALSE(bench_.take_sent<Vote>().empty())
        << "the held vote request is answered when the grant ends";
}

TEST_F(GrantedLease, OutlastsCpgLeaveUntilConnectionCloses) {
    report_process_left();
    EXPECT_FALSE(votes_for_node_3()) << "the master's daemon keeps running when its corosync stops";
    receive_heartbeat(kIncarnation);
    report_connection_closed();
    EXPECT_TRUE(votes_for_node_3());
}

TEST_F(GrantedLease, HeartbeatOnNewConnectionOverridesEarlierClose) {
    report_connection_closed();
    // This heartbeat arrives over a new connection.
    receive_heartbeat(kIncarnation);
    report_process_left();
    EXPECT_FALSE(votes_for_node_3());
}

TEST_F(GrantedLease, IsNotEndedByExitOfEarlierIncarnation) {
    bench_.receive(2, bench_.peer_status(), kIncarnation);
    report_connection_closed();
    receive_heartbeat(kIncarnation + 1);
    // This is the delayed notification about the earlier incarnation.
    report_process_left();
    EXPECT_FALSE(votes_for_node_3());
}

TEST_F(GrantedLease, OutlastsExitOfMasterIfDelegated) {
    receive_heartbeat(kIncarnation, /*is_delegated=*/true);
    // A later grant that is not delegated does not replace the delegated one.
    receive_heartbeat(kIncarnation);
    report_connection_closed();
    report_process_left();
    EXPECT_FALSE(votes_for_node_3());
    bench_.sleep(kLeaseUs);
    EXPECT_TRUE(votes_for_node_3());
}

TEST_F(GrantedLease, EndsAtStepDownEvenIfDelegated) {
    receive_heartbeat(kIncarnation, /*is_delegated=*/true);
    bench_.receive(2, StepDown{Epoch(4)}, kIncarnation);
    EXPECT_TRUE(votes_for_node_3());
}

TEST_F(GrantedLease, BlocksVoteForRestartedMasterIfDelegated) {
    receive_heartbeat(kIncarnation, /*is_delegated=*/true);
    bench_.receive(2, VoteRequest{Epoch(5), {Epoch(0), Index(1)}, false, nullptr},
                   kIncarnation + 1);
    bench_.sync();
    EXPECT_TRUE(bench_.take_sent<Vote>().empty());
}

TEST(MasterReadLease, IsDelegatedOnlyWithGrantsThatEchoTheRequest) {
    Bench bench(3, Bench::voter_state(), Bench::bootstrapped_ledger(3));
    bench.become_master_of_three();
    bench.deliver(event::LeaseDelegation{true});
    // Node 2 grants only an ordinary lease.
    bench.run_as_master(200'000, {2});
    EXPECT_TRUE(bench.view().has_read_lease);
    EXPECT_EQ(bench.replica().delegated_lease().expires_us, 0);

    HeartbeatResponse response{bench.view().state.ballot, bench.last_heartbeat_id(), true};
    response.lease_delegated = true;
    bench.receive(3, response);
    EXPECT_GT(bench.replica().delegated_lease().expires_us, 0);
}

TEST(MasterReadLease, GrantFromBrokenConnectionDoesNotCount) {
    Bench bench(3, Bench::voter_state(), Bench::bootstrapped_ledger(3));
    bench.become_master_of_three();
    bench.run_as_master(200'000, {2});
    EXPECT_TRUE(bench.view().has_read_lease);
    bench.deliver(event::Connections{{NodeId(3)}});
    EXPECT_FALSE(bench.view().has_read_lease)
        << "node 2 may vote for another node as soon as it sees the connection close";
    const HeartbeatResponse late{bench.view().state.ballot, bench.last_heartbeat_id() + 1, true};
    bench.sleep(50'000);
    bench.deliver(event::Connections{{NodeId(2), NodeId(3)}});
    bench.receive(2, late);
    EXPECT_FALSE(bench.view().has_read_lease)
        << "the heartbeat was sent before the new connection was established";
    bench.run_as_master(200'000, {2});
    EXPECT_TRUE(bench.view().has_read_lease);
}

}  // namespace
}  // namespace assent
