// Bug: the sender of a snapshot restarted during the transfer. When the receiver requested the
// remainder, the sender sent a new snapshot from the beginning. The receiver combined the data of
// the first snapshot with the index of the second, so the application skipped entries.
#include <gtest/gtest.h>

#include "tests/unit/daemon/group/peer_snapshots_support.h"

namespace assent::test {
namespace {

using SnapshotRetransmissionTest = IncomingSnapshotFixture;

TEST_F(SnapshotRetransmissionTest, TransferRestartsWhenSenderIncarnationChanges) {
    ASSERT_EQ(to_sender_.size(), 1u);
    chunk(5, 0, "all of it");
    now_us += 2'000'000;
    peers_.tick(now_us);
    EXPECT_EQ(to_sender_.size(), 2u)
        << "the request is repeated because the end of the snapshot was lost";
    chunk(6, 0, "another");
    ASSERT_TRUE(last_snapshot_end());
    EXPECT_NE(last_snapshot_end()->code(), pb::DONE);
    now_us += 2'000'000;
    peers_.tick(now_us);
    ASSERT_EQ(to_sender_.size(), 3u);
    EXPECT_NE(to_sender_[2].key(), to_sender_[0].key());
}

TEST_F(SnapshotRetransmissionTest, DuplicateChunkIsIgnored) {
    chunk(5, 0, "all ");
    chunk(5, 0, "all ");
    chunk(5, 4, "of it");
    durable_index = Index(41);
    end(5, 42);
    EXPECT_FALSE(last_snapshot_end())
        << "the local ledger has not reached the snapshot's index yet";
    durable_index = Index(42);
    peers_.tick(now_us);
    ASSERT_TRUE(last_snapshot_end());
    EXPECT_EQ(last_snapshot_end()->code(), pb::DONE);
    EXPECT_EQ(last_snapshot_end()->index(), 42u);
    EXPECT_EQ(last_snapshot_end()->bytes(), 9u);
}

// The sender has abandoned the history of this snapshot. Without new writes, the master's ledger
// never reaches the snapshot's index.
TEST_F(SnapshotRetransmissionTest, SnapshotAheadOfMasterIsEventuallyAbandoned) {
    durable_index = Index(41);
    now_us += 100'000'000;
    chunk(5, 0, "all of it");
    // The ledger has not been matched with a master yet.
    matched_index = Index(0);
    master_node = NodeId(2);
    end(5, 42);
    EXPECT_EQ(to_sender_.size(), 1u);
    matched_index.reset();
    master_node = NodeId();
    for (int i = 0; i < 60; ++i) peers_.tick(now_us += 1'000'000);
    EXPECT_EQ(to_sender_.size(), 1u) << "without a master, more entries may still arrive";
    master_node = NodeId(2);
    for (int i = 0; i < 60; ++i) peers_.tick(now_us += 1'000'000);
    EXPECT_GT(to_sender_.size(), 1u) << "the receiver should request another snapshot";
}

TEST_F(SnapshotRetransmissionTest, SnapshotOlderThanLedgerStartIsRefused) {
    first_index = Index(50);
    chunk(5, 0, "all of it");
    end(5, 48);
    ASSERT_TRUE(last_snapshot_end());
    EXPECT_NE(last_snapshot_end()->code(), pb::DONE);
}

}  // namespace
}  // namespace assent::test
