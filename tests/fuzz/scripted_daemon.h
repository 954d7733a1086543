// A fake daemon for fuzzing libassent. It listens on a Unix socket, runs in the library's thread,
// and sends whatever the fuzz target chooses. Callbacks report the frames that both sides send.
#pragma once

#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cstdlib>
#include <functional>
#include <string>

#include "common/base/fd.h"
#include "common/net/frames.h"
#include "consensus/core/assert.h"
#include "proto/client.pb.h"

namespace assent::fuzz {

class ScriptedDaemon {
  public:
    ScriptedDaemon() {
        ASSENT_ASSERT(::mkdtemp(directory_.data()));
        sockaddr_un address{};
        address.sun_family = AF_UNIX;
        path().copy(address.sun_path, sizeof address.sun_path - 1);
        listening_ = Fd(::socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
        ASSENT_ASSERT(
            ::bind(listening_.get(), reinterpret_cast<sockaddr*>(&address), sizeof address) == 0);
        ASSENT_ASSERT(::listen(listening_.get(), 64) == 0);
    }
    ~ScriptedDaemon() {
        ::unlink(path().c_str());
        ::rmdir(directory_.c_str());
    }
    std::string path() const { return directory_ + "/sock"; }
    bool connected() const { return bool(socket_); }

    // Accepts all pending connections and keeps the newest. Returns false if there was none.
    bool accept() {
        Fd newest;
        while (Fd next{::accept4(listening_.get(), nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC)})
            newest = std::move(next);
        if (!newest) return false;
        socket_ = std::move(newest);
        in_ = net::FrameReader(64u << 20);
        sent_ = net::FrameReader(64u << 20);
        return true;
    }
    void close() { socket_.reset(); }

    // Sends bytes to the library, and calls `frame` for each frame that can be parsed from them.
    void send_bytes(std::string_view bytes,
                    const std::function<void(const pb::ServerFrame&)>& frame) {
        if (!socket_) return;
        if (::send(socket_.get(), bytes.data(), bytes.size(), MSG_NOSIGNAL) !=
            ssize_t(bytes.size()))
            return close();
        sent_.feed(bytes);
        std::string_view payload;
        while (sent_.next(payload)) {
            pb::ServerFrame f;
            if (f.ParseFromArray(payload.data(), int(payload.size()))) frame(f);
        }
    }
    // Calls `frame` for each frame that the library has sent. The library must send only complete,
    // valid frames.
    void receive_frames(const std::function<void(pb::ClientFrame&&)>& frame) {
        if (!socket_) return;
        const bool open =
            in_.read_from(socket_.get(), SIZE_MAX) == net::FrameReader::ReadResult::open;
        std::string_view payload;
        while (in_.next(payload)) {
            pb::ClientFrame f;
            ASSENT_ASSERT(f.ParseFromArray(payload.data(), int(payload.size())));
            frame(std::move(f));
        }
        ASSENT_ASSERT(!in_.is_broken());
        if (!open) close();
    }

  private:
    std::string directory_ = "/tmp/assent-fuzz-XXXXXX";
    Fd listening_, socket_;
    net::FrameReader in_{64u << 20}, sent_{64u << 20};
};

inline std::string framed(std::string_view payload) {
    return net::frame_length(payload.size()).append(payload.begin(), payload.end());
}

}  // namespace assent::fuzz
