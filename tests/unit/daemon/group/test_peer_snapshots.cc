#include "peer_snapshots_support.h"

namespace assent::test {
namespace {

using PeerSnapshotsTest = IncomingSnapshotFixture;

TEST_F(PeerSnapshotsTest, DoesNotThrottleWithoutWrites) {
    receive_and_consume("one", 10'000);
    EXPECT_EQ(acked_bytes_, 3u);
    receive_and_consume("two", 10'000);
    EXPECT_EQ(acked_bytes_, 6u);
}

TEST_F(PeerSnapshotsTest, ThrottlesToHalfOfTheTimeDuringWrites) {
    receive_and_consume("one", 0);
    durable_index = Index(durable_index.value + 1);
    receive_and_consume("two", 10'000);
    EXPECT_EQ(acked_bytes_, 3u);
    EXPECT_EQ(peers_.due_us(), now_us + 10'000);
    now_us += 9'999;
    peers_.send_due_acks();
    EXPECT_EQ(acked_bytes_, 3u);
    now_us += 1;
    peers_.send_due_acks();
    EXPECT_EQ(acked_bytes_, 6u);
    EXPECT_EQ(peers_.due_us(), kNever);
}

// During the previous transfer, more was written than the ledger retains.
TEST_F(PeerSnapshotsTest, DoesNotThrottleAfterTransferWasTooSlow) {
    durable_index = Index(1);
    receive_and_consume("all", 0);
    end(5, 1);
    ASSERT_TRUE(last_snapshot_end());
    snapshots_.finish_restore(pb::DONE, {});
    to_application_.clear();
    now_us += 2'000'000;
    peers_.tick(now_us);
    sent_ = 0;
    receive_and_consume("one", 0);
    durable_index = Index(2);
    receive_and_consume("two", 10'000);
    EXPECT_EQ(acked_bytes_, 6u);
}

// Chunks were lost with a connection, and the final reply arrived over the next connection.
TEST_F(PeerSnapshotsTest, FinalReplyDoesNotCompleteSnapshotWithMissingChunks) {
    durable_index = Index(42);
    chunk(5, 0, "all ");
    end(5, 42, 9);
    EXPECT_FALSE(last_snapshot_end());
    now_us += 1'000'000;
    peers_.tick(now_us);
    EXPECT_EQ(to_sender_.size(), 2u) << "the missing chunks are requested again";
    chunk(5, 4, "of it");
    end(5, 42, 9);
    ASSERT_TRUE(last_snapshot_end());
    EXPECT_EQ(last_snapshot_end()->bytes(), 9u);
}

// The sender is disconnected but still in the view, so it is worth waiting to resume the transfer.
TEST_F(PeerSnapshotsTest, ResumesAfterLongDisconnection) {
    receive_and_consume("one", 0);
    const auto pass = [this](int64_t us) {
        for (const int64_t end_us = now_us + us; now_us < end_us; now_us += 500'000)
            peers_.tick(now_us);
    };
    pass(20'000'000);
    EXPECT_EQ(peers_.progress().received.bytes, 3u);
    receive_and_consume("two", 0);
    EXPECT_EQ(peers_.progress().received.bytes, 6u);
    view_nodes = {NodeId(1)};
    pass(6'000'000);
    EXPECT_FALSE(peers_.progress().from && peers_.progress().received.bytes)
        << "no sender is available to resume";
}

TEST_F(PeerSnapshotsTest, EventuallyAbandonsStalledTransfer) {
    const auto begun_within = [this](int64_t us) {
        to_application_.clear();
        for (const int64_t end_us = now_us + us; now_us < end_us; now_us += 500'000)
            peers_.tick(now_us);
        return std::count_if(to_application_.begin(), to_application_.end(),
                             [](const auto& m) { return m.has_snapshot_load(); });
    };
    EXPECT_EQ(begun_within(8'000'000), 1) << "without any data, the short timeout applies";
    chunk(5, 0, "one");
    EXPECT_EQ(begun_within(20'000'000), 0);
    EXPECT_GE(begun_within(8'000'000), 1);
}

// The master is tried last because it already has the highest load.
TEST_F(PeerSnapshotsTest, PrefersFollowerAsSender) {
    pb::ServerFrame busy;
    busy.mutable_reply()->set_code(pb::BUSY);
    receive_frame(5, busy);
    PeerSnapshots peers("kv", Incarnation(8), *this, ports(), *this);
    view_nodes = {NodeId(1), NodeId(2), NodeId(3)};
    master_node = NodeId(2);
    peers.on_connections({NodeId(2), NodeId(3)});
    peers.tick(now_us);
    EXPECT_EQ(peers.progress().from, NodeId(3));
}

TEST_F(PeerSnapshotsTest, ThrottlePauseIsBounded) {
    receive_and_consume("one", 0);
    durable_index = Index(durable_index.value + 1);
    receive_and_consume("two", 3'000'000);
    EXPECT_EQ(peers_.due_us(), now_us + 200'000);
}

}  // namespace
}  // namespace assent::test
