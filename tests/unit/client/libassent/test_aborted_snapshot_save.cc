// Bug: libassent ignored a SnapshotAbort that arrived while the save was still queued behind a long
// confirm callback. The application then saved a snapshot that had no receiver, and every later
// save was refused as BUSY.
// Fix: a save that is aborted while it is queued never starts.
#include "libassent_support.h"

namespace assent::test {
namespace {

TEST(SnapshotSaveAbort, QueuedSaveIsNotStarted) {
    struct App {
        int saves = 0;
        bool pinged = false;
    } app;
    ScriptedDaemon daemon;
    daemon.start();
    const std::string path = daemon.path();
    assent_model_v1_data_t model = model_for(path);
    model.spool = "/tmp";
    model.prepare = [](assent_handle_t, const assent_entry_t*, void*) {};
    model.confirm = [](assent_handle_t, const assent_entry_t*, void*) {};
    model.query = [](assent_handle_t, uint64_t, const void*, size_t, void*) {};
    model.snapshot_save = [](assent_handle_t, uint64_t, int, void* context) {
        ++static_cast<App*>(context)->saves;
    };
    model.snapshot_load = [](assent_handle_t, uint64_t, int, uint64_t, uint64_t,
                             const assent_cluster_id_t*, void*) {};
    assent_handle_t handle = 0;
    ASSERT_EQ(assent_model_initialize(&handle, ASSENT_MODEL_V1, &model, &app), CS_OK);
    ASSERT_EQ(assent_application_attach(handle, 0, nullptr), CS_OK);
    Peer peer = daemon.application(handle);
    peer.attached(pb::DONE);
    // All messages arrive before the library invokes the first callback.
    for (uint64_t id : {1, 2}) {
        peer.send_application([id](auto& t) {
            t.mutable_snapshot_save()->set_id(id);
            t.mutable_snapshot_save()->set_chunk_bytes(10);
            t.mutable_snapshot_save()->set_window_bytes(10);
        });
        if (id == 1) peer.send_application([](auto& t) { t.mutable_snapshot_abort()->set_id(1); });
    }
    peer.send_application([](auto& t) { t.mutable_ping()->set_id(7); });
    EXPECT_EQ(peer.receive_application(handle).pong().id(), 7u)
        << "the second save must not be refused with SnapshotEnd{BUSY}";
    EXPECT_EQ(app.saves, 1);
    EXPECT_EQ(assent_finalize(handle), CS_OK);
}

}  // namespace
}  // namespace assent::test
