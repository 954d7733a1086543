// Bug: after disks were restored, two histories had different entries with the same epoch and
// index. A node sent a snapshot of the abandoned history. It no longer knew the ledger digest at
// that index, and because an unknown digest contradicts nothing, the receiver accepted the
// snapshot.
// Fix: the sender also transmits the digest at the start of the entry's epoch, which it never
// discards.
#include <gtest/gtest.h>

#include "tests/unit/daemon/group/peer_snapshots_support.h"

namespace assent::test {
namespace {

class SnapshotHistoryTest : public IncomingSnapshotFixture {
  protected:
    // Receives a complete snapshot up to an epoch and index that the local ledger also contains.
    // `digest` is the sender's digest at the start of that epoch.
    void receive_snapshot(uint64_t digest) {
        auto entry = std::make_shared<Entry>();
        entry->index = Index(1);
        entry->epoch = Epoch(3);
        entry->digest = 0x55;
        ledger = {entry};
        epoch_digests = {{Epoch(3), 0xa}};
        durable_index = Index(1);
        epoch_digest_ = digest;
        chunk(5, 0, "all of it");
        end(5, 1, sent_, 3);
    }
};

TEST_F(SnapshotHistoryTest, DifferentEpochDigestIsRefused) {
    receive_snapshot(0xb);
    ASSERT_TRUE(last_snapshot_end());
    EXPECT_NE(last_snapshot_end()->code(), pb::DONE);
}

TEST_F(SnapshotHistoryTest, MatchingEpochDigestIsAccepted) {
    receive_snapshot(0xa);
    ASSERT_TRUE(last_snapshot_end());
    EXPECT_EQ(last_snapshot_end()->code(), pb::DONE);
}

}  // namespace
}  // namespace assent::test
