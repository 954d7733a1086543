// Bug: libassent stored snapshot data beyond the announced size, and passed a snapshot to the
// application twice if SnapshotEnd arrived twice.
// Fix: a chunk beyond the announced size is refused, and a repeated SnapshotEnd is ignored.
#include <sys/stat.h>

#include <vector>

#include "libassent_support.h"

namespace assent::test {
namespace {

class SnapshotSizeTest : public testing::Test {
  protected:
    ScriptedDaemon daemon_;
    assent_handle_t handle_ = 0;
    // The file size that each snapshot_load callback saw.
    std::vector<uint64_t> loaded_sizes_;
    Peer peer_;

    void SetUp() override {
        daemon_.start();
        const std::string path = daemon_.path();
        assent_model_v1_data_t model = model_for(path);
        model.spool = "/tmp";
        model.prepare = [](assent_handle_t, const assent_entry_t*, void*) {};
        model.confirm = [](assent_handle_t, const assent_entry_t*, void*) {};
        model.query = [](assent_handle_t, uint64_t, const void*, size_t, void*) {};
        model.snapshot_save = [](assent_handle_t, uint64_t, int, void*) {};
        model.snapshot_load = [](assent_handle_t, uint64_t, int fd, uint64_t, uint64_t,
                                 const assent_cluster_id_t*, void* context) {
            struct stat status {};
            EXPECT_EQ(::fstat(fd, &status), 0);
            static_cast<std::vector<uint64_t>*>(context)->push_back(uint64_t(status.st_size));
        };
        ASSERT_EQ(assent_model_initialize(&handle_, ASSENT_MODEL_V1, &model, &loaded_sizes_),
                  CS_OK);
        ASSERT_EQ(assent_application_attach(handle_, 0, nullptr), CS_OK);
        peer_ = daemon_.application(handle_);
        peer_.attached(pb::DONE);
        peer_.send_application([](auto& t) {
            t.mutable_snapshot_load()->set_id(1);
            t.mutable_snapshot_load()->set_index(50);
            t.mutable_snapshot_load()->set_bytes(5);
            t.mutable_snapshot_load()->set_window_bytes(1024);
        });
    }
    void TearDown() override { EXPECT_EQ(assent_finalize(handle_), CS_OK); }
    void send_chunk(uint64_t offset, const std::string& data) {
        peer_.send_application([&](auto& t) {
            t.mutable_snapshot_chunk()->set_id(1);
            t.mutable_snapshot_chunk()->set_offset(offset);
            t.mutable_snapshot_chunk()->set_data(data);
        });
    }
    void send_end() {
        peer_.send_application([](auto& t) { t.mutable_snapshot_end()->set_id(1); });
    }
    void dispatch_until_pong() {
        peer_.send_application([](auto& t) { t.mutable_ping()->set_id(7); });
        while (!peer_.receive_application(handle_).has_pong() && !HasFailure()) continue;
    }
};

TEST_F(SnapshotSizeTest, ChunkBeyondAnnouncedSizeIsRefused) {
    send_chunk(0, "state and more");
    const pb::FromApplication message = peer_.receive_application(handle_);
    EXPECT_EQ(message.snapshot_loaded().code(), pb::OTHER_ERROR);
    send_end();
    dispatch_until_pong();
    EXPECT_TRUE(loaded_sizes_.empty());
}

TEST_F(SnapshotSizeTest, ChunkAfterEndAbortsLoad) {
    send_chunk(0, "state");
    send_end();
    send_chunk(5, "more");
    dispatch_until_pong();
    EXPECT_TRUE(loaded_sizes_.empty());
}

TEST_F(SnapshotSizeTest, RepeatedEndLoadsSnapshotOnce) {
    send_chunk(0, "state");
    send_end();
    send_end();
    dispatch_until_pong();
    EXPECT_EQ(loaded_sizes_, (std::vector<uint64_t>{5}));
}

}  // namespace
}  // namespace assent::test
