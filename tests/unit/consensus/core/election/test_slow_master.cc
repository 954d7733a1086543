// Bug: a sync took 0.4 s on the master's disk and 2 ms on the others. Every write waited for the
// slow disk and the status did not show it, because a master handed over only if its disk stopped
// responding completely.
// Fix: nodes report their typical sync time. A master that is much slower than its peers for
// several seconds hands over, and a slow node is not elected while others can be.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

constexpr int64_t kFastSyncUs = 2'000;

class SlowMaster : public ::testing::Test {
  protected:
    SlowMaster() : bench_(3) { bench_.become_master_of_three(); }
    void set_peer_sync_time(uint32_t node, int64_t sync_us) {
        Status status = bench_.peer_status();
        status.ballot = bench_.view().state.ballot;
        status.connections = {NodeId(1), NodeId(2), NodeId(3)};
        bench_.receive(node, status);
        sync_us_[node] = sync_us;
    }
    // Submits sequential writes for `us` microseconds, each with a local sync time of `sync_us`.
    // Returns the target of a handover, or NodeId() if there was none.
    NodeId write_for(int64_t us, int64_t sync_us) {
        for (const int64_t start_us = now_us_; now_us_ < start_us + us; now_us_ += sync_us) {
            bench_.deliver(event::Submit{Token(++sequence_), {Index(1), 9}, sequence_, 0, "x"});
            bench_.deliver(event::Flush{});
            for (int64_t remaining_us = sync_us; remaining_us > 0; remaining_us -= 50'000) {
                bench_.sleep(std::min<int64_t>(remaining_us, 50'000));
                const ReplicaView view = bench_.view();
                for (const RoutedMessage& out : bench_.take_all_sent()) {
                    if (const auto* transfer = std::get_if<Transfer>(&out.message))
                        return transfer->target;
                    const auto* heartbeat = std::get_if<Heartbeat>(&out.message);
                    if (!heartbeat) continue;
                    bench_.receive(out.header.to.value,
                                   HeartbeatResponse{heartbeat->epoch, heartbeat->id,
                                                     sync_us_[out.header.to.value],
                                                     cpu_wait_us_[out.header.to.value], false,
                                                     recent_sync_us_});
                    bench_.receive(out.header.to.value,
                                   Ack{heartbeat->epoch, view.last.index, view.last.index, {}});
                }
            }
            bench_.sync();
        }
        return {};
    }
    // The sync time that each peer reports.
    std::map<uint32_t, int64_t> sync_us_;
    std::map<uint32_t, int64_t> cpu_wait_us_;
    int64_t recent_sync_us_ = 0;
    int64_t now_us_ = 0;
    uint64_t sequence_ = 0;
    Bench bench_;
};

TEST_F(SlowMaster, HandsOverToNodeWithFastDisk) {
    set_peer_sync_time(2, 400'000);
    set_peer_sync_time(3, kFastSyncUs);
    EXPECT_EQ(write_for(15'000'000, kFastSyncUs), NodeId())
        << "the master is as fast as the fastest peer";
    EXPECT_EQ(write_for(2'000'000, 400'000), NodeId())
        << "a few slow syncs must not cause a handover";
    EXPECT_EQ(write_for(15'000'000, 400'000), NodeId(3));
}

TEST_F(SlowMaster, StaysWhenAllDisksAreSimilarlySlow) {
    set_peer_sync_time(2, 300'000);
    set_peer_sync_time(3, 400'000);
    EXPECT_EQ(write_for(30'000'000, 400'000), NodeId());
}

// The averages of the peers do not show yet that their disks have become slow too.
TEST_F(SlowMaster, HandsOverToSlowDiskOnlyIfItsOwnIsMuchSlower) {
    for (const uint32_t node : {2, 3}) set_peer_sync_time(node, kFastSyncUs);
    recent_sync_us_ = 1'500'000;
    EXPECT_EQ(write_for(60'000'000, 3'000'000), NodeId());
    EXPECT_NE(write_for(10'000'000, 10'000'000), NodeId());
}

TEST_F(SlowMaster, StatusMarksNodeWithSlowDisk) {
    set_peer_sync_time(2, 400'000);
    set_peer_sync_time(3, kFastSyncUs);
    write_for(1'000'000, kFastSyncUs);
    std::vector<bool> slow;
    for (const status::Participant& voter : bench_.status().voters)
        slow.push_back(voter.disk == status::DiskState::slow);
    EXPECT_EQ(slow, (std::vector{false, true, false}));
}

// A master that was short of CPU time was reported as slow, but never replaced.
class StarvedMaster : public SlowMaster {
  protected:
    static constexpr int64_t kStepUs = 10'000;

    StarvedMaster() {
        set_peer_sync_time(2, kStepUs);
        set_peer_sync_time(3, kStepUs);
    }
    NodeId run_with_waits(int64_t duration_us, int64_t own_us, int64_t second_us,
                          int64_t third_us) {
        bench_.deliver(event::CpuWait{own_us});
        cpu_wait_us_ = {{2, second_us}, {3, third_us}};
        return write_for(duration_us, kStepUs);
    }
    // Returns the wait that this node reports to node 3 as its master.
    int64_t reported_wait_us() {
        const Epoch epoch(bench_.view().state.ballot.value + 1);
        Heartbeat heartbeat;
        heartbeat.epoch = epoch;
        heartbeat.id = 1;
        heartbeat.last = bench_.view().last;
        bench_.take_all_sent();
        bench_.receive(3, heartbeat);
        bench_.sync();
        for (const RoutedMessage& out : bench_.take_all_sent()) {
            if (const auto* response = std::get_if<HeartbeatResponse>(&out.message))
                return response->cpu_wait_us;
        }
        return -1;
    }
};

TEST_F(StarvedMaster, HandsOverToHealthyNode) {
    EXPECT_EQ(run_with_waits(12'000'000, 100'000, 90'000, 200), NodeId(3));
}

TEST_F(StarvedMaster, DoesNotAttributeItsSlowSyncsToTheDisk) {
    EXPECT_EQ(run_with_waits(10'000'000, 200, 90'000, 200), NodeId());
    bench_.deliver(event::CpuWait{100'000});
    EXPECT_EQ(write_for(9'000'000, 200'000), NodeId(3));
    bench_.deliver(event::CpuWait{200});
    EXPECT_EQ(reported_wait_us(), 100'000) << "mastership could return to the starved node";
}

TEST_F(StarvedMaster, IgnoresShortShortages) {
    for (int i = 0; i < 3; ++i) {
        EXPECT_EQ(run_with_waits(8'000'000, 100'000, 200, 200), NodeId());
        EXPECT_EQ(run_with_waits(1'000'000, 200, 200, 200), NodeId());
    }
}

TEST_F(StarvedMaster, StaysWhenAllNodesAreSimilarlySlow) {
    EXPECT_EQ(run_with_waits(15'000'000, 100'000, 30'000, 60'000), NodeId());
    EXPECT_EQ(run_with_waits(15'000'000, 15'000, 100, 100), NodeId());
}

TEST_F(StarvedMaster, StaysWhenOtherNodesDoNotReportTheirWait) {
    EXPECT_EQ(run_with_waits(15'000'000, 100'000, 0, 0), NodeId());
}

TEST_F(StarvedMaster, DoesNotHandOverToSlowDisk) {
    set_peer_sync_time(3, 400'000);
    EXPECT_EQ(run_with_waits(15'000'000, 100'000, 90'000, 200), NodeId());
}

TEST_F(StarvedMaster, KeepsReportingItsWaitAfterHandover) {
    ASSERT_EQ(run_with_waits(12'000'000, 100'000, 90'000, 200), NodeId(3));
    bench_.deliver(event::CpuWait{200});
    EXPECT_EQ(reported_wait_us(), 100'000);
    bench_.sleep(121'000'000);
    EXPECT_EQ(reported_wait_us(), 200);
}

}  // namespace
}  // namespace assent
