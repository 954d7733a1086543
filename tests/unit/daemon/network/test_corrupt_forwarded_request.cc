// Bug: a forwarded write arrived with two flipped bits that the TCP checksum missed, and the
// corrupt data was confirmed on all nodes. Messages between replicas had their own checksum, but
// forwarded requests did not.
#include <gtest/gtest.h>

#include "common/base/crc32c.h"
#include "connection_support.h"
#include "consensus/core/message.h"

namespace assent::test {
namespace {

TEST(ForwardedFrame, ChecksumMismatchDropsFrameAndClosesConnection) {
    Loop loop;
    std::vector<std::string> frames;
    net::PeerConnectionOptions options;
    options.node = NodeId(1);
    options.listen.ips = {"127.0.0.1"};
    net::PeerConnections connections(
        loop, options,
        [&](NodeId, net::FrameKind, std::string_view payload) { frames.emplace_back(payload); },
        [](const std::vector<NodeId>&) {});
    connections.set_peers({{NodeId(2), {{"127.0.0.1"}, 1}}});
    net::Keyring keys(NodeId(2));
    keys.add_announcement(NodeId(1), connections.key_announcement());
    connections.add_peer_key(NodeId(2), keys.announcement());

    const auto run_until = [&loop](const auto& done) {
        for (int n = 0; n < 10'000 && !done(); ++n) {
            const auto timer = loop.timer_once(1'000, [&loop] { loop.stop(); });
            loop.run();
            loop.cancel(timer);
        }
        return done();
    };
    const auto send = [&](std::string payload, size_t corrupt_offset) {
        Fd fd(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
        const net::Address to = *net::Address::parse("127.0.0.1", connections.port());
        ASSERT_EQ(::connect(fd.get(), to.data(), to.size()), 0);
        BareConnection connection(keys);
        connection.terms.set_protocol_min(kProtocolMin);
        connection.terms.set_protocol_max(kProtocolMax);
        connection.start_as_initiator(std::move(fd), NodeId(1));
        ASSERT_TRUE(run_until([&connection] { return connection.step(); }));
        ASSERT_EQ(connection.refusal(), "");
        const uint32_t checksum = crc32c(payload);
        payload.insert(0, reinterpret_cast<const char*>(&checksum), sizeof checksum);
        if (corrupt_offset) payload[corrupt_offset] ^= 0x10;
        connection.send(net::FrameKind::forward, payload);
        if (!corrupt_offset) {
            EXPECT_TRUE(run_until([&frames] { return !frames.empty(); }));
            return;
        }
        char byte;
        const int socket_fd = connection.socket().get();
        EXPECT_TRUE(run_until([&] { return ::recv(socket_fd, &byte, 1, MSG_DONTWAIT) == 0; }));
    };
    send("put a 1", 0);
    send("put a 2", 8);
    send("put a 3", 1);
    EXPECT_EQ(frames, std::vector<std::string>{"put a 1"});
}

}  // namespace
}  // namespace assent::test
