// Bug: a client was idle while 66,000 other clients wrote, and then wrote again under an ID that
// had been evicted from the client table. The outcome was "unknown" and could never be resolved.
// Fix: after an idle period, libassent requests a new client ID before it writes.
#include <thread>

#include "libassent_support.h"

namespace assent::test {
namespace {

TEST(IdleClient, RequestsNewIdBeforeNextWrite) {
    ScriptedDaemon daemon;
    daemon.start();
    const std::string path = daemon.path();
    const assent_model_v1_data_t model = model_for(path);
    assent_handle_t handle = 0;
    ASSERT_EQ(assent_model_initialize(&handle, ASSENT_MODEL_V1, &model, nullptr), CS_OK);
    Peer peer = daemon.client(handle, 11);
    int reply_count = 0;
    const auto count_reply = [](assent_handle_t, const assent_reply_t*, void* user) {
        ++*static_cast<int*>(user);
    };
    ASSERT_EQ(assent_write(handle, "one", 3, 0, count_reply, &reply_count), CS_OK);
    peer.reply(peer.request(handle).id(), pb::DONE, "", 1);
    ASSERT_TRUE(dispatch_until(handle, [&] { return reply_count == 1; }));

    // The real delay is necessary, because the idle period is the condition under test.
    std::this_thread::sleep_for(std::chrono::milliseconds(1'100));
    ASSERT_EQ(assent_write(handle, "two", 3, 0, count_reply, &reply_count), CS_OK);
    peer.passes_identity_requests = true;
    const pb::Request identity = peer.request(handle);
    ASSERT_TRUE(identity.has_identity()) << identity.sequence();
    pb::ServerFrame frame;
    frame.mutable_reply()->set_id(identity.id());
    frame.mutable_reply()->mutable_client()->set_random(12);
    peer.send(frame);
    const pb::Request second_write = peer.request(handle);
    EXPECT_EQ(second_write.write().data(), "two");
    EXPECT_EQ(second_write.client().random(), 12u);
    EXPECT_EQ(second_write.sequence(), 1u);
    EXPECT_EQ(assent_finalize(handle), CS_OK);
}

}  // namespace
}  // namespace assent::test
