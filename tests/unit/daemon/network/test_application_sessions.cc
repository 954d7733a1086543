// Tests the daemon's side of application sessions through raw sockets.
#include "client_server_support.h"

namespace assent::net {
namespace {

std::string attach_frame() {
    pb::ClientFrame frame;
    frame.mutable_attach()->set_group("jobs");
    return framed(frame);
}

std::string accept_frame(uint64_t index) {
    pb::ClientFrame frame;
    frame.mutable_application()->mutable_accept()->set_index(index);
    return framed(frame);
}

TEST_F(ClientServerTest, ApplicationAttachesAndExchangesMessages) {
    start_server(options());
    const Fd app = open_session();
    send(app, attach_frame());
    FrameReader reader(64u << 20);
    EXPECT_EQ(receive(app, reader).attach().next(), 8u);
    ASSERT_EQ(attached_.size(), 1u);
    send(app, accept_frame(5) + accept_frame(6));
    ASSERT_TRUE(until([&] { return application_messages_.size() == 2; }));
    EXPECT_EQ(application_messages_[1].accept().index(), 6u);
    pb::ToApplication message;
    message.mutable_cancel()->set_index(9);
    EXPECT_TRUE(server_->send(attached_[0], pb::ToApplication(message)));
    EXPECT_GT(server_->queued_bytes(attached_[0]), 0u);
    EXPECT_EQ(receive(app, reader).application().cancel().index(), 9u);
    EXPECT_EQ(server_->queued_bytes(attached_[0]), 0u);
    server_->close(attached_[0], pb::BUSY, "enough");
    EXPECT_EQ(receive(app, reader).application().detach().reason(), "enough");
    EXPECT_EQ(closed_, attached_);
    EXPECT_FALSE(server_->send(attached_[0], pb::ToApplication(message)));
}

TEST_F(ClientServerTest, RejectedApplicationReceivesReasonAndIsClosed) {
    start_server(options());
    refuse_attach_ = true;
    const Fd app = open_session();
    send(app, attach_frame());
    EXPECT_EQ(receive(app).attach().reason(), "not now");
    EXPECT_TRUE(until([&] { return closed_by_peer(app); }));
    EXPECT_TRUE(attached_.empty());
}

TEST_F(ClientServerTest, RejectsFramesOfWrongSessionType) {
    start_server(options());
    const Fd app = open_session();
    send(app, attach_frame());
    FrameReader reader(64u << 20);
    receive(app, reader);
    send(app, write_frame(1));
    EXPECT_EQ(receive(app, reader).application().detach().code(), pb::BAD_REQUEST);
    const Fd client = open_session();
    send(client, accept_frame(1));
    EXPECT_EQ(receive(client).reply().code(), pb::BAD_REQUEST);
    const Fd both = open_session();
    send(both, write_frame(1) + attach_frame());
    EXPECT_EQ(receive(both).attach().code(), pb::BAD_REQUEST);
    EXPECT_TRUE(application_messages_.empty());
}

TEST_F(ClientServerTest, RejectsAttachOverTcp) {
    ClientServerOptions config = options();
    start_server(config);
    ASSERT_TRUE(server_->listen({*Address::parse("127.0.0.1", 0)}));
    const Fd fd = connect_to("127.0.0.1", server_->tcp_port());
    send(fd, hello_frame() + attach_frame());
    FrameReader reader(64u << 20);
    receive(fd, reader);
    EXPECT_EQ(receive(fd, reader).attach().code(), pb::NOT_PERMITTED);
}

TEST_F(ClientServerTest, KeepsApplicationSessionThatDoesNotRead) {
    ClientServerOptions config = options();
    config.stall_timeout_us = 1;
    start_server(config);
    const Fd app = open_session();
    send(app, attach_frame());
    receive(app);
    pb::ToApplication message;
    message.mutable_query()->set_data(std::string(1u << 20, 'q'));
    for (int i = 0; i < 4; ++i)
        ASSERT_TRUE(server_->send(attached_[0], pb::ToApplication(message)));
    const auto deadline =
        // Wait long enough for two ticks of the server.
        std::chrono::steady_clock::now() + std::chrono::milliseconds(1'200);
    ASSERT_TRUE(until([&] { return std::chrono::steady_clock::now() > deadline; }));
    EXPECT_TRUE(closed_.empty());
    EXPECT_GT(server_->queued_bytes(attached_[0]), 0u);
}

}  // namespace
}  // namespace assent::net
