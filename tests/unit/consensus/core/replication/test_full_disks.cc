// Bug: three disks of equal size filled up, and all daemons exited in the middle of a write.
// Fix: a node reports a nearly full disk while the writes in flight still fit. The master refuses
// new writes with an explanation if no majority could store them. One full disk out of three has no
// effect.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

class LowDiskSpaceTest : public testing::Test {
  protected:
    Bench bench_{3};

    void become_master() {
        bench_.become_master_of_three();
        for (uint32_t n : {2, 3}) {
            bench_.receive(n, Ack{bench_.view().state.ballot,
                                  bench_.view().last.index,
                                  bench_.view().last.index,
                                  {}});
        }
        bench_.deliver(event::Connections{{NodeId(2), NodeId(3)}});
        bench_.take_responses();
    }
    void report_disk_low(uint32_t node, bool is_low) {
        Status status = bench_.peer_status();
        status.ballot = bench_.view().state.ballot;
        status.master = NodeId(1);
        status.master_epoch = status.ballot;
        status.connections = {NodeId(1), NodeId(5 - node)};
        status.disk_low = is_low;
        bench_.receive(node, status);
    }
    void respond_to_heartbeats() {
        for (const RoutedMessage& sent : bench_.take_sent<Heartbeat>()) {
            const auto& heartbeat = std::get<Heartbeat>(sent.message);
            bench_.receive(sent.header.to.value, HeartbeatResponse{heartbeat.epoch, heartbeat.id});
        }
    }
    // Submits a write. Returns the reason for its refusal, or an empty string if it was proposed.
    std::string submit_write() {
        const Index last = bench_.view().last.index;
        bench_.deliver(event::Submit{Token(++sequence_), {Index(1), 9}, sequence_, 0, "x"});
        bench_.deliver(event::Flush{});
        const std::vector<Response> responses = bench_.take_responses();
        if (responses.empty()) {
            EXPECT_EQ(bench_.view().last.index, next(last));
            return {};
        }
        EXPECT_EQ(responses[0].kind, ResponseKind::busy);
        EXPECT_EQ(bench_.view().last.index, last);
        return reason_of(responses[0]);
    }
    uint64_t sequence_ = 0;
};

TEST_F(LowDiskSpaceTest, OneLowDiskOfThreeDoesNotBlockWrites) {
    become_master();
    report_disk_low(2, true);
    EXPECT_EQ(submit_write(), "");
    EXPECT_TRUE(bench_.availability().can_write);
}

TEST_F(LowDiskSpaceTest, TwoLowDisksOfThreeRefuseWritesWithReason) {
    become_master();
    report_disk_low(2, true);
    report_disk_low(3, true);
    EXPECT_NE(submit_write().find("no disk space"), std::string::npos);
    EXPECT_FALSE(bench_.availability().can_write);
    EXPECT_TRUE(bench_.availability().can_read);
    EXPECT_NE(describe(bench_.availability().reason).find("2, 3"), std::string::npos)
        << describe(bench_.availability().reason);
    report_disk_low(3, false);
    EXPECT_EQ(submit_write(), "");
}

// Without this exception, clients could not delete the data that fills the disks.
TEST_F(LowDiskSpaceTest, SpaceFreeingWriteIsAcceptedUntilDisksAreFull) {
    become_master();
    report_disk_low(2, true);
    report_disk_low(3, true);
    const auto is_delete_accepted = [this] {
        bench_.deliver(event::Submit{Token(++sequence_), {Index(1), 9}, sequence_, 0, "x", true});
        bench_.deliver(event::Flush{});
        return bench_.take_responses().empty();
    };
    EXPECT_NE(submit_write(), "");
    EXPECT_TRUE(is_delete_accepted());
    for (uint32_t node : {2, 3}) {
        Status status = bench_.peer_status();
        status.ballot = bench_.view().state.ballot;
        status.disk_low = status.disk_full = true;
        bench_.receive(node, status);
    }
    EXPECT_FALSE(is_delete_accepted());
}

TEST_F(LowDiskSpaceTest, MasterWithLowDiskHandsOverToNodeWithSpace) {
    become_master();
    report_disk_low(2, true);
    report_disk_low(3, false);
    // Wait, because a newly elected master does not hand over immediately.
    for (int i = 0; i < 12; ++i) {
        bench_.sleep(100'000);
        respond_to_heartbeats();
    }
    ASSERT_TRUE(bench_.replica().is_master());
    bench_.deliver(event::DiskSpaceChanged{DiskSpace::low});
    bench_.sleep(200'000);
    respond_to_heartbeats();
    const auto transfers = bench_.take_sent<Transfer>();
    ASSERT_EQ(transfers.size(), 1u);
    EXPECT_EQ(std::get<Transfer>(transfers[0].message).target, NodeId(3));
}

TEST(FullDisk, FollowerAppendsEpochEntryButNoWrites) {
    Bench bench(3, Bench::voter_state(), Bench::bootstrapped_ledger(3));
    bench.connect_all_nodes();
    bench.deliver(event::DiskSpaceChanged{DiskSpace::exhausted});
    auto epoch = std::make_shared<Entry>();
    epoch->index = Index(2);
    epoch->epoch = Epoch(1);
    epoch->kind = EntryKind::epoch;
    auto write = std::make_shared<Entry>();
    write->index = Index(3);
    write->epoch = Epoch(1);
    const Propose proposal{Epoch(1), {Epoch(0), Index(1)}, {epoch, write}, Index(3), {}};
    bench.receive(2, proposal);
    EXPECT_EQ(bench.view().last.index, Index(2));
    bench.deliver(event::DiskSpaceChanged{DiskSpace::low});
    bench.receive(2, proposal);
    EXPECT_EQ(bench.view().last.index, Index(3));
}

}  // namespace
}  // namespace assent
