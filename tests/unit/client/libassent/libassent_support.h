// A scripted daemon on a Unix socket. It has no threads; the test dispatches the library while it
// waits for a frame.
#pragma once

#include <gtest/gtest.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/un.h>

#include <chrono>
#include <cstdlib>
#include <functional>
#include <string>

#include "assent/runtime.h"
#include "common/base/fd.h"
#include "common/net/frames.h"
#include "proto/client.pb.h"

namespace assent::test {

using Clock = std::chrono::steady_clock;
constexpr std::chrono::seconds kWaitTimeout{20};

inline void dispatch_all(assent_handle_t handle) {
    if (!handle) return;
    EXPECT_EQ(assent_dispatch(handle, CS_DISPATCH_ALL), CS_OK);
}

// Dispatches until `done` returns true. Returns false on a timeout.
inline bool dispatch_until(assent_handle_t handle, const std::function<bool()>& done) {
    int fd = -1;
    EXPECT_EQ(assent_fd_get(handle, &fd), CS_OK);
    for (const auto end = Clock::now() + kWaitTimeout; Clock::now() < end;) {
        dispatch_all(handle);
        if (done()) return true;
        pollfd p{fd, POLLIN, 0};
        ::poll(&p, 1, 5);
    }
    ADD_FAILURE() << "timed out while waiting for the condition";
    return false;
}

// The daemon's end of one connection.
class Peer {
  public:
    Peer() = default;
    explicit Peer(Fd socket) : socket_(std::move(socket)) {}
    void close() { socket_.reset(); }
    explicit operator bool() const { return bool(socket_); }

    // Returns the next frame. Dispatches `handle` while it waits, unless the handle is 0.
    pb::ClientFrame receive(assent_handle_t handle = 0) {
        pb::ClientFrame frame;
        for (const auto end = Clock::now() + kWaitTimeout; Clock::now() < end;) {
            std::string_view bytes;
            if (in_.next(bytes)) {
                EXPECT_TRUE(frame.ParseFromArray(bytes.data(), int(bytes.size())));
                return frame;
            }
            dispatch_all(handle);
            pollfd p{socket_.get(), POLLIN, 0};
            ::poll(&p, 1, 5);
            if (in_.read_from(socket_.get(), 1u << 20) != net::FrameReader::ReadResult::open) break;
        }
        ADD_FAILURE()
            << "the library sent no frame before the timeout or the end of the connection";
        return frame;
    }
    // After an idle period, which a busy machine can also cause, the library requests a new client
    // ID before it writes. Refuse the request, so that it keeps the old ID.
    pb::Request request(assent_handle_t handle = 0) {
        for (;;) {
            pb::Request r = receive(handle).request();
            if (!r.has_identity() || passes_identity_requests) return r;
            reply(r.id(), pb::OTHER_ERROR, "no other id");
        }
    }
    // If true, request() returns requests for a new client ID instead of refusing them.
    bool passes_identity_requests = false;
    // Returns the application message in the next frame.
    pb::FromApplication receive_application(assent_handle_t handle) {
        return receive(handle).application();
    }
    // Dispatches the library and checks that it has sent nothing.
    bool is_silent(assent_handle_t handle) {
        dispatch_all(handle);
        std::string_view bytes;
        (void)in_.read_from(socket_.get(), 1u << 20);
        return !in_.next(bytes);
    }
    // Checks that the library has closed the connection.
    bool wait_for_close(assent_handle_t handle) {
        for (const auto end = Clock::now() + kWaitTimeout; Clock::now() < end;) {
            dispatch_all(handle);
            if (in_.read_from(socket_.get(), 1u << 20) != net::FrameReader::ReadResult::open)
                return true;
            pollfd p{socket_.get(), POLLIN, 0};
            ::poll(&p, 1, 5);
        }
        return false;
    }

    void raw(std::string_view bytes) const {
        ASSERT_EQ(::send(socket_.get(), bytes.data(), bytes.size(), MSG_NOSIGNAL),
                  ssize_t(bytes.size()));
    }
    void send(const pb::ServerFrame& frame) const {
        const std::string bytes = frame.SerializeAsString();
        raw(net::frame_length(bytes.size()) + bytes);
    }
    void hello(uint64_t client, uint64_t cluster = 7) const {
        pb::ServerFrame frame;
        frame.mutable_hello()->set_protocol(8);
        frame.mutable_hello()->set_node(3);
        frame.mutable_hello()->set_cluster_high(cluster);
        frame.mutable_hello()->set_cluster_low(cluster);
        frame.mutable_hello()->mutable_client()->set_creation_index(5);
        frame.mutable_hello()->mutable_client()->set_random(client);
        send(frame);
    }
    void reply(uint64_t id, pb::Code code, const std::string& reason = "", uint64_t index = 0,
               const std::string& result = "") const {
        pb::ServerFrame frame;
        pb::Reply& r = *frame.mutable_reply();
        r.set_id(id);
        r.set_code(code);
        r.set_reason(reason);
        r.set_index(index);
        r.set_result(result);
        r.set_no_result(code == pb::UNKNOWN && index != 0);
        send(frame);
    }
    void attached(pb::Code code, uint64_t next = 1, const std::string& reason = "",
                  uint64_t cluster = 7) const {
        pb::ServerFrame frame;
        frame.mutable_attach()->set_code(code);
        frame.mutable_attach()->set_reason(reason);
        frame.mutable_attach()->set_next(next);
        frame.mutable_attach()->set_cluster_high(cluster);
        frame.mutable_attach()->set_cluster_low(cluster);
        send(frame);
    }
    // Sends the application message that `fill` builds.
    void send_application(const std::function<void(pb::ToApplication&)>& fill) const {
        pb::ServerFrame frame;
        fill(*frame.mutable_application());
        send(frame);
    }
    void prepare(uint64_t index, uint64_t request_id, const std::string& data = "data") const {
        send_application([&](auto& m) {
            m.mutable_prepare()->set_index(index);
            m.mutable_prepare()->set_prepare_token(request_id);
            m.mutable_prepare()->add_writes()->set_data(data);
        });
    }
    void confirm(uint64_t index, const std::string& data = "data") const {
        send_application([&](auto& m) {
            m.mutable_confirm()->set_index(index);
            m.mutable_confirm()->add_writes()->set_data(data);
        });
    }
    void cancel(uint64_t index, const std::string& reason) const {
        send_application([&](auto& m) {
            m.mutable_cancel()->set_index(index);
            m.mutable_cancel()->set_reason(reason);
        });
    }
    void withdraw(uint64_t from) const {
        send_application([&](auto& m) { m.mutable_withdraw()->set_from(from); });
    }

  private:
    Fd socket_;
    net::FrameReader in_{64u << 20};
};

class ScriptedDaemon {
  public:
    ScriptedDaemon() { EXPECT_NE(::mkdtemp(directory_.data()), nullptr); }
    ~ScriptedDaemon() {
        stop();
        ::rmdir(directory_.c_str());
    }
    std::string path() const { return directory_ + "/sock"; }
    std::string directory() const { return directory_; }
    void start() {
        sockaddr_un a{};
        a.sun_family = AF_UNIX;
        path().copy(a.sun_path, sizeof a.sun_path - 1);
        listener_ = Fd(::socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
        ASSERT_EQ(::bind(listener_.get(), reinterpret_cast<sockaddr*>(&a), sizeof a), 0);
        ASSERT_EQ(::listen(listener_.get(), 16), 0);
    }
    void stop() {
        listener_.reset();
        ::unlink(path().c_str());
    }
    Peer accept(assent_handle_t handle = 0) {
        for (const auto end = Clock::now() + kWaitTimeout; Clock::now() < end;) {
            Fd socket(::accept4(listener_.get(), nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC));
            if (socket) return Peer(std::move(socket));
            dispatch_all(handle);
            pollfd p{listener_.get(), POLLIN, 0};
            ::poll(&p, 1, 5);
        }
        ADD_FAILURE() << "timed out while waiting for the library to connect";
        return {};
    }
    // Accepts a session and completes its handshake.
    Peer client(assent_handle_t handle, uint64_t client, uint64_t cluster = 7) {
        Peer peer = accept(handle);
        if (!peer) return peer;
        last_hello = peer.receive(handle).hello();
        peer.hello(client, cluster);
        return peer;
    }
    // Accepts a session and waits for its Attach message.
    Peer application(assent_handle_t handle) {
        Peer peer = client(handle, 0);
        if (peer) attach = peer.receive(handle).attach();
        return peer;
    }

    // The Hello message of the most recent session.
    pb::Hello last_hello;
    pb::Attach attach;

  private:
    std::string directory_ = "/tmp/assent-test-XXXXXX";
    Fd listener_;
};

// `path` must outlive the model.
assent_model_v1_data_t model_for(std::string&& path) = delete;
inline assent_model_v1_data_t model_for(const std::string& path) {
    assent_model_v1_data_t m{};
    m.model = ASSENT_MODEL_V1;
    m.size = sizeof m;
    m.address = path.c_str();
    return m;
}

}  // namespace assent::test
