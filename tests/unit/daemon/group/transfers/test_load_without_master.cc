// Bug: two of four nodes were lost for good, and the arbiters could have elected one of the others.
// The only possible candidate lacked its application state. It received a snapshot from the other
// node, but did not load it until a master confirmed that the ledgers match.
#include <gtest/gtest.h>

#include "tests/unit/daemon/group/peer_snapshots_support.h"

namespace assent::test {
namespace {

class SnapshotWithoutMasterTest : public IncomingSnapshotFixture {
  protected:
    SnapshotWithoutMasterTest() {
        matched_index = Index();
        for (uint64_t i = 1; i <= 42; ++i) ledger.push_back(write_at(i, "", i <= 30 ? 5 : 7));
        chunk(5, 0, "all of it");
    }
};

TEST_F(SnapshotWithoutMasterTest, SnapshotIsLoadedIfLedgerContainsItsLastEntry) {
    end(5, 42, sent_, 7);
    ASSERT_TRUE(last_snapshot_end());
    EXPECT_EQ(last_snapshot_end()->code(), pb::DONE);
    EXPECT_EQ(last_snapshot_end()->index(), 42u);
}

TEST_F(SnapshotWithoutMasterTest, SnapshotWaitsIfLedgerEntryHasDifferentEpoch) {
    end(5, 42, sent_, 6);
    EXPECT_FALSE(last_snapshot_end());
}

TEST_F(SnapshotWithoutMasterTest, SnapshotWaitsUntilItsLastEntryIsDurable) {
    durable_index = Index(41);
    end(5, 42, sent_, 7);
    EXPECT_FALSE(last_snapshot_end());
    durable_index = Index(42);
    peers_.tick(now_us);
    EXPECT_TRUE(last_snapshot_end());
}

class SnapshotSenderReplyTest : public testing::Test, public FakeEnvironment, public NullDriver {
  protected:
    void save_snapshot(const Snapshots::Client& client) override { receiver_ = client; }
    bool forward(NodeId, std::string bytes) override {
        pb::Forwarded forwarded;
        EXPECT_TRUE(forwarded.ParseFromString(bytes) &&
                    sent_frame_.ParseFromString(forwarded.to_client()));
        return true;
    }
    Snapshots::Client receiver_;
    pb::ServerFrame sent_frame_;
};

TEST_F(SnapshotSenderReplyTest, ReplyContainsEpochOfLastEntry) {
    ledger = {write_at(1, "", 3)};
    PeerSnapshots peers("kv", Incarnation(7), *this, ports(), *this);
    pb::ClientFrame frame;
    frame.mutable_request()->mutable_snapshot_save();
    pb::Forwarded request;
    request.set_to_server(frame.SerializeAsString());
    peers.on_forwarded(NodeId(2), request);
    pb::Reply done;
    done.set_index(1);
    receiver_.peer->reply(done);
    EXPECT_EQ(sent_frame_.reply().index(), 1u);
    EXPECT_EQ(sent_frame_.reply().epoch(), 3u);
}

}  // namespace
}  // namespace assent::test
