// Snapshot transfer between two PeerSnapshots over a simulated link, in virtual time.
#include <gtest/gtest.h>

#include <deque>
#include <string>

#include "daemon/group/transfers/peer_snapshots.h"
#include "fake_environment.h"

namespace assent::test {
namespace {

// One end of the transfer: a daemon, its application, and its outgoing half of the link.
class TransferNode : public FakeEnvironment, public NullDriver {
  public:
    explicit TransferNode(uint32_t id) {
        self = NodeId(id);
        view_nodes = {NodeId(1), NodeId(2)};
        transfers.on_connections({NodeId(3 - id)});
    }

    void save_snapshot(const Snapshots::Client& client) override { snapshots_.save(client); }
    void restore_snapshot(const Snapshots::Client& client,
                          const Snapshots::Restore& restore) override {
        snapshots_.restore(client, restore);
        snapshots_.begin_load(*this, Index());
    }
    Snapshots& snapshots() override { return snapshots_; }
    bool needs_snapshot() const override { return self == NodeId(1); }

    bool forward(NodeId, std::string bytes) override {
        pb::Forwarded message;
        EXPECT_TRUE(message.ParseFromString(bytes));
        link_bytes += bytes.size();
        link_free_us_ =
            std::max(link_free_us_, now_us) + int64_t(bytes.size() * 1'000'000 / link_rate);
        max_queue_us = std::max(max_queue_us, link_free_us_ - now_us);
        in_flight.emplace_back(link_free_us_ + delay_us, std::move(message));
        return true;
    }

    // Lets the application save as much of `total` bytes as its window allows.
    void save(uint64_t total) {
        if (!save_id_) return;
        while (saved < total && saved - credit_ + chunk_bytes <= Snapshots::kWindowBytes) {
            pb::SnapshotChunk chunk;
            chunk.set_id(save_id_);
            chunk.set_offset(saved);
            chunk.mutable_data()->resize(chunk_bytes);
            saved += chunk_bytes;
            EXPECT_TRUE(snapshots_.handle_saved_chunk(chunk));
        }
        if (saved < total) return;
        pb::SnapshotEnd end;
        end.set_id(std::exchange(save_id_, 0));
        end.set_code(pb::DONE);
        end.set_bytes(saved);
        EXPECT_TRUE(snapshots_.handle_save_end(end, Index(1), {}));
    }

    // Lets the application consume as much as one full chunk.
    void load() {
        if (loaded == delivered_) return;
        pb::SnapshotAck taken;
        taken.set_id(load_id_);
        taken.set_bytes(loaded = std::min(loaded + Snapshots::kChunkBytes, delivered_));
        EXPECT_TRUE(snapshots_.handle_load_ack(taken));
    }

    PeerSnapshots transfers{"kv", Incarnation(7), *this, ports(), *this};
    std::deque<std::pair<int64_t, pb::Forwarded>> in_flight;  // with the time of arrival
    uint64_t link_rate = 1;                                   // bytes per second
    int64_t delay_us = 0;
    uint64_t chunk_bytes = Snapshots::kChunkBytes;
    uint64_t link_bytes = 0;
    int64_t max_queue_us = 0;
    uint64_t saved = 0;
    uint64_t loaded = 0;
    uint64_t installed_bytes = 0;

  private:
    void to_application(const pb::ToApplication& message) {
        if (message.has_snapshot_save()) save_id_ = message.snapshot_save().id();
        if (message.has_snapshot_ack()) credit_ = message.snapshot_ack().bytes();
        if (message.has_snapshot_load()) load_id_ = message.snapshot_load().id();
        if (message.has_snapshot_chunk()) delivered_ += message.snapshot_chunk().data().size();
        if (!message.has_snapshot_end()) return;
        EXPECT_EQ(message.snapshot_end().code(), pb::DONE) << message.snapshot_end().reason();
        installed_bytes = message.snapshot_end().bytes();
    }

    Snapshots snapshots_{*this, [this](pb::ToApplication&& message) { to_application(message); }};
    uint64_t save_id_ = 0;
    uint64_t load_id_ = 0;
    uint64_t credit_ = 0;
    uint64_t delivered_ = 0;
    int64_t link_free_us_ = 0;
};

class SnapshotTransfer : public testing::Test {
  protected:
    static constexpr uint64_t kMiB = 1 << 20;
    static constexpr int64_t kStepUs = 1'000;

    void set_path(uint64_t bytes_per_second, int64_t round_trip_us) {
        for (TransferNode* node : {&receiver_, &sender_}) {
            node->link_rate = bytes_per_second;
            node->delay_us = round_trip_us / 2;
        }
    }

    // Runs the transfer of `total` bytes, while clients write, until it is complete or `limit_us`
    // has passed. Returns the elapsed time.
    int64_t run(uint64_t total, int64_t limit_us) {
        int64_t elapsed_us = 0;
        for (; !receiver_.installed_bytes && elapsed_us < limit_us; elapsed_us += kStepUs) {
            receiver_.now_us = sender_.now_us += kStepUs;
            receiver_.durable_index = next(receiver_.durable_index);
            step(sender_, receiver_);
            step(receiver_, sender_);
            sender_.save(total);
            if (!is_application_stalled_) receiver_.load();
            max_unconsumed_ = std::max(max_unconsumed_, sender_.saved - receiver_.loaded);
        }
        return elapsed_us;
    }

    static void step(TransferNode& node, TransferNode& peer) {
        for (; !peer.in_flight.empty() && peer.in_flight.front().first <= node.now_us;
             peer.in_flight.pop_front())
            node.transfers.on_forwarded(peer.self, peer.in_flight.front().second);
        if (node.now_us % ApplicationDriver::kTickUs < kStepUs) node.transfers.tick(node.now_us);
        if (node.now_us >= node.transfers.due_us()) node.transfers.send_due_acks();
    }

    TransferNode receiver_{1}, sender_{2};
    bool is_application_stalled_ = false;
    uint64_t max_unconsumed_ = 0;
};

TEST_F(SnapshotTransfer, FillsHighLatencyPathWhileClientsWrite) {
    set_path(25 * kMiB, 150'000);
    const int64_t line_rate_us = 8'000'000;
    EXPECT_LT(run(200 * kMiB, 2 * line_rate_us), line_rate_us * 10 / 8);
    EXPECT_EQ(receiver_.installed_bytes, 200 * kMiB);
    EXPECT_LT(sender_.link_bytes, 201 * kMiB) << "nothing is sent twice";
    EXPECT_LT(sender_.max_queue_us, 250'000) << "other messages wait behind the chunks";
}

TEST_F(SnapshotTransfer, KeepsMinimumWindowOnSlowLink) {
    set_path(1 * kMiB, 150'000);
    run(10 * kMiB, 20'000'000);
    EXPECT_EQ(receiver_.installed_bytes, 10 * kMiB);
    EXPECT_EQ(max_unconsumed_, SnapshotWindow::kMinBytes);
}

TEST_F(SnapshotTransfer, BoundsMemoryAndResendsNothingWhileApplicationStalls) {
    set_path(1000 * kMiB, 300'000);
    run(256 * kMiB, 3'800'000);
    is_application_stalled_ = true;
    run(256 * kMiB, 5'000'000);
    EXPECT_EQ(max_unconsumed_, SnapshotWindow::kMaxBytes);
    is_application_stalled_ = false;
    run(256 * kMiB, 20'000'000);
    EXPECT_EQ(receiver_.installed_bytes, 256 * kMiB);
    EXPECT_EQ(max_unconsumed_, SnapshotWindow::kMaxBytes);
    EXPECT_LT(sender_.link_bytes, 257 * kMiB);
}

TEST_F(SnapshotTransfer, BoundsQueueWhenRoundTripIsOverestimated) {
    set_path(10 * kMiB, 950'000);
    run(100 * kMiB, 1'200'000);
    set_path(10 * kMiB, 50'000);
    run(100 * kMiB, 20'000'000);
    EXPECT_EQ(receiver_.installed_bytes, 100 * kMiB);
    EXPECT_LT(sender_.max_queue_us, 900'000) << "heartbeats wait behind the chunks";
}

TEST_F(SnapshotTransfer, BoundsNumberOfSmallChunks) {
    set_path(1000 * kMiB, 300'000);
    sender_.chunk_bytes = 256;
    run(48 * kMiB, 30'000'000);
    EXPECT_EQ(receiver_.installed_bytes, 48 * kMiB);
    EXPECT_LE(max_unconsumed_, 6 * kMiB);
}

TEST_F(SnapshotTransfer, ResendsOnceForBurstOfRepeatedRequests) {
    set_path(25 * kMiB, 150'000);
    run(50 * kMiB, 2'000'000);
    // The requests of the receiver are delayed, and then arrive together.
    sender_.in_flight.clear();
    receiver_.delay_us = 60'000'000;
    run(50 * kMiB, 500'000);
    sender_.in_flight.clear();
    run(50 * kMiB, 4'500'000);
    const uint64_t bytes_before = sender_.link_bytes;
    for (const auto& [arrival_us, message] : receiver_.in_flight)
        sender_.transfers.on_forwarded(NodeId(1), message);
    EXPECT_GT(sender_.link_bytes - bytes_before, SnapshotWindow::kMinBytes);
    EXPECT_LT(sender_.link_bytes - bytes_before, max_unconsumed_ * 11 / 10);
}

TEST_F(SnapshotTransfer, ResumesAfterLosingLargeWindow) {
    set_path(25 * kMiB, 150'000);
    run(50 * kMiB, 2'000'000);
    ASSERT_GT(max_unconsumed_, 2 * SnapshotWindow::kMinBytes);
    sender_.in_flight.clear();
    receiver_.in_flight.clear();
    run(50 * kMiB, 20'000'000);
    EXPECT_EQ(receiver_.installed_bytes, 50 * kMiB);
}

}  // namespace
}  // namespace assent::test
