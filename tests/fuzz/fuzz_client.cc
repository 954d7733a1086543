// Fuzzes the client server over a Unix socket, with one session per input. The first bit of the
// input selects whether a valid Hello is sent first. The session must end, and the server must have
// answered or dropped every request. The server may send only complete frames: the Hello reply
// first, and then other replies.
#include <sys/socket.h>
#include <sys/un.h>

#include <cstdlib>
#include <deque>

#include "consensus/core/assert.h"
#include "daemon/network/client_server.h"

namespace {

using namespace assent;

class Server {
  public:
    Server() {
        if (!::mkdtemp(directory_.data())) std::abort();
        net::ClientServerOptions options;
        options.path = directory_ + "/sock";
        options.max_requests = 8;
        options.max_frame = 64u << 10;
        net::ClientServer::Handlers handlers;
        handlers.on_hello = [](const net::SessionInfo&, const pb::Hello&, pb::HelloReply&) {};
        handlers.on_request = [this](const net::SessionInfo& info, pb::Request&& request) {
            pending_.emplace_back(info.id, request.id());
        };
        handlers.on_closed = [](net::SessionId) {};
        server_ = std::make_unique<net::ClientServer>(loop_, options, handlers);
        loop_.on_batch_end([this] { end_of_batch(); });
    }
    ~Server() {
        server_.reset();
        ::rmdir(directory_.c_str());
    }

    void session(std::string bytes) {
        Fd fd(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
        sockaddr_un a{};
        a.sun_family = AF_UNIX;
        (directory_ + "/sock").copy(a.sun_path, sizeof a.sun_path - 1);
        if (::connect(fd.get(), reinterpret_cast<sockaddr*>(&a), sizeof a) != 0) std::abort();
        (void)!::send(fd.get(), bytes.data(), bytes.size(), MSG_DONTWAIT | MSG_NOSIGNAL);
        ::shutdown(fd.get(), SHUT_WR);
        has_session_ = false;
        loop_.run();
        check_sent(fd);
    }

  private:
    static void check_sent(const Fd& fd) {
        net::FrameReader reader(SIZE_MAX);
        while (reader.read_from(fd.get(), SIZE_MAX) == net::FrameReader::ReadResult::open) continue;
        std::string_view bytes;
        for (bool first = true; reader.next(bytes); first = false) {
            pb::ServerFrame frame;
            ASSENT_ASSERT(frame.ParseFromArray(bytes.data(), int(bytes.size())));
            ASSENT_ASSERT(first == frame.has_hello() &&
                          frame.what_case() != pb::ServerFrame::WHAT_NOT_SET);
        }
        ASSENT_ASSERT(reader.buffered_bytes() == 0);
    }

    // Answers half of the pending requests in reverse order, and leaves the rest for later batches.
    void end_of_batch() {
        for (size_t n = (pending_.size() + 1) / 2; n > 0; --n) {
            pb::Reply reply;
            reply.set_id(pending_.back().second);
            server_->reply(pending_.back().first, reply);
            pending_.pop_back();
        }
        server_->flush();
        has_session_ = has_session_ || server_->sessions() > 0;
        if (has_session_ && server_->sessions() == 0 && pending_.empty())
            loop_.stop();
        else if (!pending_.empty())
            loop_.defer([] {});
        // Stop if the session opened and closed within one batch.
        if (!has_session_ && ++idle_ > 3) loop_.stop();
        if (has_session_) idle_ = 0;
    }

    std::string directory_ = "/tmp/assent-fuzz-XXXXXX";
    Loop loop_;
    std::unique_ptr<net::ClientServer> server_;
    std::deque<std::pair<net::SessionId, uint64_t>> pending_;
    bool has_session_ = false;
    int idle_ = 0;
};

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    static Server server;
    if (size == 0) return 0;
    std::string bytes;
    if (data[0] & 1) {
        pb::ClientFrame hello;
        hello.mutable_hello()->set_protocol(net::kClientProtocol);
        const std::string payload = hello.SerializeAsString();
        bytes = net::frame_length(payload.size()) + payload;
    }
    bytes.append(reinterpret_cast<const char*>(data + 1), size - 1);
    server.session(std::move(bytes));
    return 0;
}
