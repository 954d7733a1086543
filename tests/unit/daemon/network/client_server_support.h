// A fixture that runs a ClientServer on a temporary socket and drives it through raw sockets.
#pragma once

#include <gtest/gtest.h>
#include <sys/un.h>

#include <cerrno>
#include <cstdlib>
#include <cstring>

#include "daemon/network/client_server.h"
#include "tests/unit/common/net/net_support.h"

namespace assent::net {

using test::closed_by_peer;
using test::connect_to;
using test::run_until;

struct TempDirectory {
    std::string path = "/tmp/assent-test-XXXXXX";
    TempDirectory() { EXPECT_NE(::mkdtemp(path.data()), nullptr); }
    ~TempDirectory() {
        ::unlink(socket().c_str());
        ::rmdir(path.c_str());
    }
    std::string socket() const { return path + "/sock"; }
};

inline Fd connect_unix(const std::string& path) {
    sockaddr_un address{};
    address.sun_family = AF_UNIX;
    path.copy(address.sun_path, sizeof address.sun_path - 1);
    Fd fd(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
    if (::connect(fd.get(), reinterpret_cast<sockaddr*>(&address), sizeof address) != 0)
        return Fd();
    return fd;
}

inline std::string framed(const google::protobuf::MessageLite& message) {
    const std::string payload = message.SerializeAsString();
    return frame_length(payload.size()) + payload;
}

inline std::string hello_frame(uint32_t protocol = net::kClientProtocol) {
    pb::ClientFrame frame;
    frame.mutable_hello()->set_protocol(protocol);
    frame.mutable_hello()->set_program("test");
    return framed(frame);
}

inline std::string write_frame(uint64_t id, const std::string& data = "data") {
    pb::ClientFrame frame;
    frame.mutable_request()->set_id(id);
    frame.mutable_request()->mutable_write()->set_data(data);
    return framed(frame);
}

class ClientServerTest : public testing::Test {
  protected:
    TempDirectory directory_;
    Loop loop_;
    std::unique_ptr<ClientServer> server_;
    std::vector<std::pair<SessionId, pb::Request>> requests_;
    std::vector<SessionId> closed_;
    SessionInfo last_info_;
    bool refuse_ = false;
    bool refuse_attach_ = false;
    std::vector<SessionId> attached_;
    std::vector<pb::FromApplication> application_messages_;
    std::vector<pb::ClientFrame> continuations_;

    ClientServerOptions options() const {
        ClientServerOptions result;
        result.path = directory_.socket();
        return result;
    }
    void start_server(const ClientServerOptions& options) {
        ClientServer::Handlers handlers;
        handlers.on_hello = [this](const SessionInfo& info, const pb::Hello&,
                                   pb::HelloReply& reply) {
            last_info_ = info;
            reply.set_node(3);
            if (!refuse_) return;
            reply.set_code(pb::NOT_PERMITTED);
            reply.set_reason("not you");
        };
        handlers.on_request = [this](const SessionInfo& info, pb::Request&& request) {
            requests_.emplace_back(info.id, std::move(request));
        };
        handlers.on_closed = [this](SessionId id) { closed_.push_back(id); };
        handlers.on_attach = [this](const SessionInfo&, const pb::Attach&, pb::AttachReply& reply) {
            reply.set_next(8);
            if (!refuse_attach_) return;
            reply.set_code(pb::BUSY);
            reply.set_reason("not now");
        };
        handlers.on_attached = [this](SessionId id) { attached_.push_back(id); };
        handlers.on_application = [this](SessionId, const pb::FromApplication& m) {
            application_messages_.push_back(m);
        };
        handlers.on_continuation = [this](SessionId, const pb::ClientFrame& frame) {
            continuations_.push_back(frame);
        };
        handlers.is_urgent = [](const pb::Request& request) {
            return request.write().data() == "renew";
        };
        server_ = std::make_unique<ClientServer>(loop_, options, handlers);
    }
    bool until(const std::function<bool()>& done) {
        return run_until(loop_, done, [this] { server_->flush(); });
    }
    void send(const Fd& fd, const std::string& bytes) {
        for (size_t at = 0; at < bytes.size();) {
            const ssize_t n =
                ::send(fd.get(), bytes.data() + at, bytes.size() - at, MSG_NOSIGNAL | MSG_DONTWAIT);
            if (n > 0) {
                at += size_t(n);
                continue;
            }
            ASSERT_TRUE(errno == EAGAIN) << std::strerror(errno);
            ASSERT_TRUE(until([&] { return true; }));
        }
    }
    // Runs the loop until the next frame from the server arrives, and returns that frame.
    pb::ServerFrame receive(const Fd& fd, FrameReader& reader) {
        std::string_view bytes;
        EXPECT_TRUE(until([&] {
            return reader.next(bytes) || (reader.read_from(fd.get(), 1u << 20), reader.next(bytes));
        }));
        pb::ServerFrame frame;
        EXPECT_TRUE(frame.ParseFromArray(bytes.data(), int(bytes.size())));
        return frame;
    }
    pb::ServerFrame receive(const Fd& fd) {
        FrameReader reader(64u << 20);
        return receive(fd, reader);
    }
    Fd open_session() {
        Fd fd = connect_unix(directory_.socket());
        EXPECT_TRUE(fd);
        send(fd, hello_frame());
        EXPECT_EQ(receive(fd).hello().code(), pb::DONE);
        return fd;
    }
    static pb::Reply reply_to(uint64_t id, const std::string& result = "") {
        pb::Reply reply;
        reply.set_id(id);
        reply.set_result(result);
        return reply;
    }
};

}  // namespace assent::net
