// Fuzzes peer connections with arbitrary bytes from another node. That node is either the initiator
// or the acceptor, and sends the bytes either immediately or after authenticating. As in the
// daemon, message frames and forwarded requests are passed to their decoders.
#include <sys/socket.h>
#include <cerrno>

#include "consensus/wire/message_codec.h"
#include "daemon/network/peer_connections.h"
#include "heap_bound.h"
#include "input.h"
#include "proto/peer.pb.h"
#include "tests/unit/daemon/network/connection_support.h"

namespace {

using namespace assent;

constexpr NodeId kSelf(1), kPeer(2);
constexpr size_t kMaxFrame = 64u << 10;
constexpr int64_t kNever = int64_t(3600) * 1'000'000;

// Flags in the first byte of the input.
enum ModeFlags : uint8_t { peer_is_acceptor = 1, authenticated = 2 };

class Node {
  public:
    Node() {
        peer_ = Fd(::socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
        const net::Address local = *net::Address::parse("127.0.0.1", 0);
        ASSENT_ASSERT(::bind(peer_.get(), local.data(), local.size()) == 0 &&
                      ::listen(peer_.get(), 8) == 0);
        net::PeerConnectionOptions options;
        options.node = kSelf;
        options.listen.ips = {"127.0.0.1"};
        options.ping_interval_us = options.pong_timeout_us = options.hello_timeout_us = kNever;
        options.stall_timeout_us = options.idle_timeout_us = kNever;
        options.reconnect_min_us = options.reconnect_max_us = 1;
        options.max_frame = kMaxFrame;
        links_ = std::make_unique<net::PeerConnections>(
            loop_, options,
            [this](NodeId from, net::FrameKind kind, std::string_view payload) {
                received(from, kind, payload);
            },
            [](const std::vector<NodeId>& up) {
                ASSENT_ASSERT(up.empty() || up == std::vector{kPeer});
            });
        loop_.on_batch_end([this] { end_of_batch(); });
        links_->set_peers({{kPeer, {{"127.0.0.1"}, net::Address::local_of(peer_.get()).port()}}});
        keys_.add_announcement(kSelf, links_->key_announcement());
        links_->add_peer_key(kPeer, keys_.announcement());
        initiated_ = await_initiated();
    }

    // Sends `bytes` on the connection that this node initiated. The node must close the connection
    // and reconnect.
    void send_as_acceptor(const std::string& bytes, bool authenticated) {
        test::BareConnection link(keys_);
        link.start_as_acceptor(std::move(initiated_));
        if (authenticated) authenticate(link);
        link.send_bytes(bytes);
        ::shutdown(link.socket().get(), SHUT_WR);
        initiated_ = await_initiated();
        ASSENT_ASSERT(links_->connected_peers().empty());
    }

    void send_as_initiator(const std::string& bytes, bool authenticated) {
        Fd fd(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
        const net::Address to = *net::Address::parse("127.0.0.1", links_->port());
        int result = -1;
        do {  // libFuzzer's alarm can interrupt connect().
            result = ::connect(fd.get(), to.data(), to.size());
        } while (result != 0 && errno == EINTR);
        ASSENT_ASSERT(result == 0);
        // Close with a reset, because connections in TIME_WAIT would exhaust the ports.
        const linger no_linger{1, 0};
        ::setsockopt(fd.get(), SOL_SOCKET, SO_LINGER, &no_linger, sizeof no_linger);
        {
            test::BareConnection link(keys_);
            if (authenticated) {
                link.start_as_initiator(std::move(fd), kSelf);
                authenticate(link);
            } else {
                link.start_as_acceptor(std::move(fd));
            }
            link.send_bytes(bytes);
            is_authenticated_ = authenticated;
            run_batches(4);
        }
        run_batches(2);
        is_authenticated_ = false;
    }

  private:
    void authenticate(test::BareConnection& link) {
        for (int i = 0; i < 100 && !link.step(); ++i) run_batches(1);
        ASSENT_ASSERT(link.step());
    }

    void received(NodeId from, net::FrameKind kind, std::string_view payload) const {
        ASSENT_ASSERT(is_authenticated_ && from == kPeer && payload.size() < kMaxFrame);
        ASSENT_ASSERT(kind == net::FrameKind::message || kind == net::FrameKind::forward);
        if (kind == net::FrameKind::message) (void)wire::decode_message(payload);
        pb::Forwarded forwarded;
        (void)forwarded.ParseFromArray(payload.data(), int(payload.size()));
    }

    Fd await_initiated() {
        accepting_ = true;
        loop_.defer([] {});
        loop_.run();
        return std::move(accepted_);
    }

    void run_batches(int count) {
        batches_ = count;
        loop_.defer([] {});
        loop_.run();
    }

    void end_of_batch() {
        links_->flush();
        if (accepting_) {
            accepted_ = Fd(::accept4(peer_.get(), nullptr, nullptr, SOCK_CLOEXEC));
            accepting_ = !accepted_;
            if (!accepting_) loop_.stop();
            return;
        }
        if (--batches_ <= 0)
            loop_.stop();
        else
            loop_.defer([] {});
    }

    Loop loop_;
    net::Keyring keys_{kPeer};
    // The listening socket of the simulated peer.
    Fd peer_;
    // The peer's end of a connection that the node initiated.
    Fd initiated_;
    // The most recently accepted connection from the node.
    Fd accepted_;
    bool accepting_ = false;
    // True once the initiator has authenticated.
    bool is_authenticated_ = false;
    int batches_ = 0;
    std::unique_ptr<net::PeerConnections> links_;
};

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    static Node node;
    fuzz::Input input(data, size);
    const uint8_t mode = input.byte();
    const std::string bytes(input.rest());
    const fuzz::HeapBound bound((1u << 20) + 64 * size, fuzz::HeapBound::Blocks::small);
    if (mode & peer_is_acceptor)
        node.send_as_acceptor(bytes, mode & authenticated);
    else
        node.send_as_initiator(bytes, mode & authenticated);
    return 0;
}
