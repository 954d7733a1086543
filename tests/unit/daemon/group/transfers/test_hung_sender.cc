// Bug: a node requested a snapshot from a peer whose application hung. The peer's daemon
// acknowledged every repeated request, so the node never asked the third node, which had the state.
// The first fix mistook a slow application for a hung one, so a snapshot that took more than 15
// minutes to write was restarted forever.
#include <gtest/gtest.h>

#include "tests/unit/daemon/group/peer_snapshots_support.h"

namespace assent::test {
namespace {

class HungSnapshotSenderTest : public IncomingSnapshotFixture {
  protected:
    // Runs for `us` microseconds while the sender acknowledges requests but sends no data. If
    // `is_saving` is set, the sender also reports that its application is working. Returns the
    // number of snapshot loads that were started.
    size_t count_loads_within(int64_t us, bool is_saving = false) {
        pb::ServerFrame acknowledgement;
        acknowledgement.mutable_snapshot_ack();
        size_t before = to_sender_.size();
        to_application_.clear();
        for (const int64_t end_us = now_us + us; now_us < end_us; now_us += 500'000) {
            peers_.tick(now_us);
            if (to_sender_.size() != std::exchange(before, to_sender_.size()))
                receive_frame(5, acknowledgement, is_saving);
        }
        return size_t(std::count_if(to_application_.begin(), to_application_.end(),
                                    [](const auto& m) { return m.has_snapshot_load(); }));
    }
};

TEST_F(HungSnapshotSenderTest, RequestIsRestartedWithGrowingTimeout) {
    EXPECT_EQ(count_loads_within(25'000'000), 0u)
        << "the sender may have to write the whole snapshot first";
    EXPECT_EQ(count_loads_within(10'000'000), 1u);
    EXPECT_EQ(count_loads_within(45'000'000), 0u) << "the timeout grows after a failed attempt";
}

TEST_F(HungSnapshotSenderTest, TransferThatStallsMidwayIsRestarted) {
    receive_and_consume("some of it", 0);
    EXPECT_EQ(count_loads_within(25'000'000), 0u);
    EXPECT_EQ(count_loads_within(10'000'000), 1u);
}

TEST_F(HungSnapshotSenderTest, WorkingSenderGetsLongButLimitedTime) {
    receive_and_consume("some of it", 0);
    EXPECT_EQ(count_loads_within(3'600'000'000, true), 0u);
    EXPECT_EQ(count_loads_within(40'000'000), 1u)
        << "the sender no longer reports that it is working";
    EXPECT_EQ(count_loads_within(7 * 3'600'000'000, true), 1u)
        << "the wait is limited even for a working sender";
}

// Tests the sending side of the transfer.
class SnapshotSenderProgressTest : public testing::Test, public FakeEnvironment, public NullDriver {
  protected:
    ApplicationStatus status_at(int64_t) const override { return {state_, {}, {}}; }
    bool forward(NodeId, std::string bytes) override {
        pb::Forwarded forwarded;
        EXPECT_TRUE(forwarded.ParseFromString(bytes));
        EXPECT_FALSE(forwarded.to_client().empty());
        reported_working_ = forwarded.is_responsive();
        return true;
    }
    AppState state_ = AppState::healthy;
    bool reported_working_ = false;
};

TEST_F(SnapshotSenderProgressTest, ReportsWhetherApplicationIsWorking) {
    PeerSnapshots peers("kv", Incarnation(7), *this, ports(), *this);
    pb::ClientFrame save_request;
    save_request.mutable_request()->mutable_snapshot_save();
    pb::Forwarded forwarded;
    forwarded.set_key(1);
    forwarded.set_to_server(save_request.SerializeAsString());
    peers.on_forwarded(NodeId(2), forwarded);
    peers.on_forwarded(NodeId(2), forwarded);
    EXPECT_TRUE(reported_working_);
    state_ = AppState::hung;
    peers.on_forwarded(NodeId(2), forwarded);
    EXPECT_FALSE(reported_working_);
}

}  // namespace
}  // namespace assent::test
