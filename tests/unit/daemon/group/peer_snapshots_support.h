// A fixture for a node that receives a snapshot from node 2, which the test simulates.
#pragma once

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "daemon/group/transfers/peer_snapshots.h"
#include "fake_environment.h"

namespace assent::test {

class IncomingSnapshotFixture : public testing::Test, public FakeEnvironment, public NullDriver {
  protected:
    IncomingSnapshotFixture() {
        view_nodes = {NodeId(1), NodeId(2)};
        peers_.on_connections({NodeId(2)});
        peers_.tick(now_us);
    }

    // ---- The fake driver
    void restore_snapshot(const Snapshots::Client& client,
                          const Snapshots::Restore& restore) override {
        snapshots_.restore(client, restore);
        snapshots_.begin_load(*this, Index());
    }
    Snapshots& snapshots() override { return snapshots_; }
    bool needs_snapshot() const override { return true; }

    bool forward(NodeId, std::string bytes) override {
        pb::Forwarded f;
        EXPECT_TRUE(f.ParseFromString(bytes));
        pb::ClientFrame frame;
        EXPECT_TRUE(frame.ParseFromString(f.to_server()));
        if (frame.has_request()) to_sender_.push_back(f);
        if (frame.has_snapshot_ack()) acked_bytes_ = frame.snapshot_ack().bytes();
        return true;
    }

    void receive_frame(uint64_t transfer_id, const pb::ServerFrame& frame,
                       bool is_responsive = false) {
        pb::Forwarded f = to_sender_.back();
        f.clear_to_server();
        f.set_transfer_id(transfer_id);
        f.set_is_responsive(is_responsive);
        f.set_epoch_digest(epoch_digest_);
        f.set_to_client(frame.SerializeAsString());
        peers_.on_forwarded(NodeId(2), f);
    }
    void chunk(uint64_t transfer_id, uint64_t offset, const std::string& data) {
        pb::ServerFrame frame;
        frame.mutable_snapshot_chunk()->set_offset(offset);
        frame.mutable_snapshot_chunk()->set_data(data);
        receive_frame(transfer_id, frame);
        sent_ = std::max(sent_, offset + data.size());
    }
    // Receives one chunk, which the application consumes after the given time.
    void receive_and_consume(const std::string& data, int64_t work_us) {
        chunk(5, sent_, data);
        now_us += work_us;
        pb::SnapshotAck taken;
        taken.set_id(to_application_.front().snapshot_load().id());
        taken.set_bytes(sent_);
        ASSERT_TRUE(snapshots_.handle_load_ack(taken));
    }
    void end(uint64_t transfer_id, uint64_t index) { end(transfer_id, index, sent_); }
    void end(uint64_t transfer_id, uint64_t index, uint64_t bytes, uint64_t epoch = 0) {
        pb::ServerFrame frame;
        frame.mutable_reply()->set_code(pb::DONE);
        frame.mutable_reply()->set_index(index);
        frame.mutable_reply()->set_epoch(epoch);
        frame.mutable_reply()->set_bytes(bytes);
        receive_frame(transfer_id, frame);
    }
    // The last SnapshotEnd that the application has received.
    const pb::SnapshotEnd* last_snapshot_end() const {
        return to_application_.empty() || !to_application_.back().has_snapshot_end()
                   ? nullptr
                   : &to_application_.back().snapshot_end();
    }

    PeerSnapshots peers_{"kv", Incarnation(7), *this, ports(), *this};
    Snapshots snapshots_{*this, [this](pb::ToApplication&& m) {
                             to_application_.push_back(std::move(m));
                         }};
    std::vector<pb::ToApplication> to_application_;
    std::vector<pb::Forwarded> to_sender_;
    // The epoch digest that node 2 reports.
    uint64_t epoch_digest_ = 0;
    uint64_t sent_ = 0;
    // The number of bytes that have been acknowledged to the sender.
    uint64_t acked_bytes_ = 0;
};

}  // namespace assent::test
