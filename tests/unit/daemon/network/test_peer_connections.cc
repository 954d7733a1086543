// Tests peer connections on the loopback interface. Node N uses 127.0.0.N, and all nodes share one
// event loop.
#include <gtest/gtest.h>

#include <algorithm>
#include <map>

#include "common/base/clock.h"
#include "connection_support.h"
#include "consensus/core/message.h"
#include "daemon/network/deltas.h"
#include "daemon/network/peer_connections.h"
#include "proto/peer.pb.h"
#include "tests/unit/common/net/net_support.h"

namespace assent::net {
namespace {

using test::BareConnection;
using test::closed_by_peer;
using test::connect_to;
using test::run_until;

pb::ConnectionTerms this_protocol() {
    pb::ConnectionTerms terms;
    terms.set_protocol_min(kProtocolMin);
    terms.set_protocol_max(kProtocolMax);
    return terms;
}

std::string ip(uint32_t node) { return "127.0.0." + std::to_string(node); }

PeerConnectionOptions fast_options(uint32_t node, uint16_t port = 0) {
    PeerConnectionOptions options;
    options.node = NodeId(node);
    options.listen = {{ip(node)}, port};
    options.ping_interval_us = 20'000;
    options.pong_timeout_us = options.stall_timeout_us = 200'000;
    options.hello_timeout_us = 200'000;
    options.reconnect_min_us = 5'000;
    options.reconnect_max_us = 20'000;
    return options;
}

struct Node {
    struct Frame {
        NodeId from;
        FrameKind kind;
        std::string payload;
    };
    std::vector<Frame> frames;
    std::vector<std::vector<NodeId>> changes;
    std::vector<NodeId> incoming_peers;
    std::unique_ptr<PeerConnections> connections;

    Node(Loop& loop, PeerConnectionOptions options) {
        connections = std::make_unique<PeerConnections>(
            loop, std::move(options),
            [this](NodeId from, FrameKind kind, std::string_view payload) {
                frames.push_back({from, kind, std::string(payload)});
            },
            [this](const std::vector<NodeId>& up) { changes.push_back(up); },
            [this](NodeId by) { incoming_peers.push_back(by); });
    }
    bool is_connected_only_to(uint32_t node) const {
        return connections->connected_peers() == std::vector{NodeId(node)};
    }
};

std::map<NodeId, NodeAddresses> peer(uint32_t node, uint16_t port) {
    return {{NodeId(node), {{ip(node)}, port}}};
}

// Delivers each node's key to the other node, as corosync would.
void exchange_keys(Node& one, Node& two) {
    one.connections->add_peer_key(NodeId(2), two.connections->key_announcement());
    two.connections->add_peer_key(NodeId(1), one.connections->key_announcement());
}

void connect_nodes(Node& one, Node& two) {
    one.connections->set_peers(peer(2, two.connections->port()));
    two.connections->set_peers(peer(1, one.connections->port()));
    exchange_keys(one, two);
}

TEST(PeerConnections, ConnectAndDeliverFramesInOrder) {
    Loop loop;
    Node one(loop, fast_options(1)), two(loop, fast_options(2));
    const auto flush = [&] { one.connections->flush(), two.connections->flush(); };
    EXPECT_FALSE(one.connections->send(NodeId(2), FrameKind::message, "too early"));
    connect_nodes(one, two);
    ASSERT_TRUE(run_until(
        loop, [&] { return one.is_connected_only_to(2) && two.is_connected_only_to(1); }, flush));
    for (int i = 0; i < 1000; ++i) {
        ASSERT_TRUE(one.connections->send(NodeId(2), FrameKind::message, std::to_string(i)));
        ASSERT_TRUE(two.connections->send(NodeId(1), FrameKind::forward, std::to_string(i)));
    }
    ASSERT_TRUE(two.connections->send(NodeId(1), FrameKind::message, ""));
    ASSERT_TRUE(run_until(
        loop, [&] { return one.frames.size() == 1001 && two.frames.size() == 1000; }, flush));
    for (size_t i = 0; i < 1000; ++i) {
        EXPECT_EQ(one.frames[i].payload, std::to_string(i));
        EXPECT_EQ(two.frames[i].payload, std::to_string(i));
    }
    EXPECT_EQ(one.frames[0].from, NodeId(2));
    EXPECT_EQ(one.frames[0].kind, FrameKind::forward);
    EXPECT_EQ(one.frames[1000].kind, FrameKind::message);
    EXPECT_EQ(two.frames[0].kind, FrameKind::message);
    ASSERT_EQ(one.changes.size(), 1u);
    EXPECT_EQ(one.changes[0], std::vector{NodeId(2)});
}

TEST(Deltas, ContainOnlyTheChangesSinceTheLastMessageThatWasSent) {
    DeltaEncoder encoder;
    DeltaDecoder decoder;
    const auto expect_size = [&](const std::string& message, size_t size) {
        encoder.encode("topic", message, [&](const std::string& delta) {
            EXPECT_EQ(delta.size(), size);
            EXPECT_EQ(decoder.decode(delta), message);
            return true;
        });
    };
    expect_size("beat 1", 14);
    encoder.encode("topic", "beat 2", [](const std::string&) { return false; });
    expect_size("beat 2", 4);
    expect_size("beat", 2);
    expect_size("beat 2", 6);
    for (const char* malformed : {"", "\1", "\1\2\1", "\1\2\2x"})
        EXPECT_FALSE(decoder.decode(malformed));
}

TEST(PeerConnections, DeliverAnyNumberOfTopicsAgainAfterReconnecting) {
    Loop loop;
    Node one(loop, fast_options(1)), two(loop, fast_options(2));
    const auto flush = [&] { one.connections->flush(), two.connections->flush(); };
    const auto make_message = [](size_t i) { return std::string(i % 280, char(i % 300)); };
    for (int connection = 0; connection < 2; ++connection) {
        connect_nodes(one, two);
        ASSERT_TRUE(run_until(
            loop, [&] { return one.is_connected_only_to(2); }, flush));
        for (size_t i = 0; i < 900; ++i)
            one.connections->send({NodeId(2)}, make_message(i), std::to_string(i % 300));
        ASSERT_TRUE(run_until(
            loop, [&] { return two.frames.size() == 900; }, flush));
        for (size_t i = 0; i < 900; ++i) ASSERT_EQ(two.frames[i].payload, make_message(i));
        two.frames.clear();
        one.connections->set_peers(peer(2, one.connections->port()));
    }
}

TEST(PeerConnections, BacklogDelaysNeitherTheOtherKindNorUrgentFrames) {
    constexpr size_t kBacklogFrames = 20;
    for (const bool backlog_is_forwarded : {true, false}) {
        Loop loop;
        PeerConnectionOptions options = fast_options(1);
        options.pong_timeout_us = options.stall_timeout_us = 10'000'000;
        Node one(loop, options), two(loop, fast_options(2));
        const auto flush = [&] { one.connections->flush(), two.connections->flush(); };
        const auto send = [&](bool forwarded, const std::string& payload) {
            if (!forwarded) return one.connections->send(std::vector{NodeId(2)}, payload);
            ASSERT_TRUE(one.connections->send(NodeId(2), FrameKind::forward, payload));
        };
        connect_nodes(one, two);
        ASSERT_TRUE(run_until(
            loop, [&] { return one.is_connected_only_to(2); }, flush));
        for (size_t n = 0; n < kBacklogFrames; ++n)
            send(backlog_is_forwarded, std::string(600'000, 'x'));
        send(!backlog_is_forwarded, "other kind");
        ASSERT_TRUE(one.connections->forward_urgent(NodeId(2), "urgent"));
        ASSERT_TRUE(run_until(
            loop, [&] { return two.frames.size() == kBacklogFrames + 2; }, flush));
        EXPECT_TRUE(two.frames[1].payload == "other kind");
        EXPECT_TRUE(two.frames[2].payload == "urgent");
    }
}

class PeerConnectionsWithOptionalTls : public ::testing::TestWithParam<bool> {};

TEST_P(PeerConnectionsWithOptionalTls, DeliverLargestFrameWithoutDisconnecting) {
    Loop loop;
    PeerConnectionOptions first = fast_options(1), second = fast_options(2);
    first.tls = second.tls = GetParam();
    Node one(loop, first), two(loop, second);
    const auto flush = [&] { one.connections->flush(), two.connections->flush(); };
    connect_nodes(one, two);
    ASSERT_TRUE(run_until(
        loop, [&] { return one.is_connected_only_to(2) && two.is_connected_only_to(1); }, flush));
    const size_t size = 65u << 20;
    ASSERT_TRUE(one.connections->send(NodeId(2), FrameKind::message, std::string(size, 'x')));
    EXPECT_FALSE(one.connections->send(NodeId(2), FrameKind::message, std::string(size, 'x')))
        << "the queue is bounded";
    EXPECT_FALSE(one.connections->send(NodeId(2), FrameKind::message, std::string(72u << 20, 'x')))
        << "the frame exceeds the size limit";
    ASSERT_TRUE(run_until(
        loop, [&] { return two.frames.size() == 1; }, flush));
    EXPECT_EQ(two.frames[0].payload.size(), size);
    EXPECT_EQ(one.changes.size(), 1u) << "the connection must stay up throughout";
}

INSTANTIATE_TEST_SUITE_P(Tls, PeerConnectionsWithOptionalTls, ::testing::Bool());

TEST(PeerConnections, ReconnectAfterPeerRestarts) {
    Loop loop;
    Node one(loop, fast_options(1));
    auto two = std::make_unique<Node>(loop, fast_options(2));
    const auto flush = [&] {
        one.connections->flush();
        if (two) two->connections->flush();
    };
    const uint16_t port = two->connections->port();
    connect_nodes(one, *two);
    for (int round = 0; round < 5; ++round) {
        ASSERT_TRUE(run_until(
            loop, [&] { return one.is_connected_only_to(2) && two->is_connected_only_to(1); },
            flush))
            << round;
        two.reset();
        ASSERT_TRUE(run_until(
            loop, [&] { return one.connections->connected_peers().empty(); }, flush))
            << round;
        // Each new incoming connection is reported, because earlier frames may have been lost.
        EXPECT_EQ(one.incoming_peers.size(), size_t(round) + 1);
        EXPECT_FALSE(one.connections->send(NodeId(2), FrameKind::message, "lost"));
        two = std::make_unique<Node>(loop, fast_options(2, port));
        two->connections->set_peers(peer(1, one.connections->port()));
        exchange_keys(one, *two);
    }
    ASSERT_TRUE(run_until(
        loop, [&] { return one.is_connected_only_to(2) && two->is_connected_only_to(1); }, flush));
    ASSERT_TRUE(one.connections->send(NodeId(2), FrameKind::message, "again"));
    ASSERT_TRUE(run_until(
        loop, [&] { return !two->frames.empty(); }, flush));
}

TEST(PeerConnections, PeersThatLeaveTheNodelistAreDropped) {
    Loop loop;
    Node one(loop, fast_options(1)), two(loop, fast_options(2));
    connect_nodes(one, two);
    ASSERT_TRUE(run_until(loop, [&] {
        return one.is_connected_only_to(2) && two.is_connected_only_to(1);
    }));
    one.connections->set_peers({});
    EXPECT_TRUE(one.connections->connected_peers().empty());
    ASSERT_TRUE(run_until(loop, [&] { return two.connections->connected_peers().empty(); }))
        << "node 1 refuses the removed peer";
    one.connections->set_peers(peer(2, two.connections->port()));
    ASSERT_TRUE(run_until(loop, [&] {
        return one.is_connected_only_to(2) && two.is_connected_only_to(1);
    }));
}

TEST(PeerConnections, CloseConnectionsThatSendInvalidData) {
    Loop loop;
    Node one(loop, fast_options(1)), two(loop, fast_options(2));
    connect_nodes(one, two);
    std::vector<Fd> sockets;
    for (const std::string& bytes :
         {std::string("\xff\xff\xff\xffxx", 6), frame_length(5) + "GET /", frame_length(0),
          frame_length(3) + "\x04"
                            "ab",
          frame_length(4) + "\x01"
                            "\xff\xff\xff",
          frame_length(2'000) + std::string(2'000, '\1')}) {
        sockets.push_back(connect_to(ip(1), one.connections->port(), ip(2)));
        ASSERT_TRUE(sockets.back());
        ASSERT_EQ(::send(sockets.back().get(), bytes.data(), bytes.size(), MSG_NOSIGNAL),
                  ssize_t(bytes.size()));
    }
    // Also open a connection that sends nothing.
    sockets.push_back(connect_to(ip(1), one.connections->port(), ip(2)));
    // A rejected connection receives a reply and a half-close, which counts as closed here.
    ASSERT_TRUE(run_until(loop, [&] {
        return std::all_of(sockets.begin(), sockets.end(),
                           [](const Fd& fd) { return closed_by_peer(fd); });
    }));
    EXPECT_TRUE(one.frames.empty());
    EXPECT_TRUE(run_until(loop, [&] {
        return one.is_connected_only_to(2) && two.is_connected_only_to(1);
    })) << "the real peer connection is unaffected";
}

// The attacker knows the address, the ID of node 2 and the protocol, but not the secrets.
TEST(PeerConnections, AttackerWithoutSecretsCanNeitherSendNorLearnAnything) {
    Loop loop;
    Node one(loop, fast_options(1)), two(loop, fast_options(2));
    connect_nodes(one, two);
    Keyring attacker_keys(NodeId(2));
    pb::ConnectionKey guess;
    guess.set_incarnation(1);
    guess.set_secret(std::string(kSecretBytes, '\0'));
    attacker_keys.add_announcement(NodeId(1), guess.SerializeAsString());
    const Fd fd = connect_to(ip(1), one.connections->port(), ip(2));
    Handshake handshake(attacker_keys, NodeId(1));
    const auto send = [&](FrameKind kind, const std::string& payload) {
        const std::string bytes = frame_length(1 + payload.size()) + char(kind) + payload;
        ASSERT_EQ(::send(fd.get(), bytes.data(), bytes.size(), MSG_NOSIGNAL),
                  ssize_t(bytes.size()));
    };
    send(FrameKind::hello, handshake.hello());
    send(FrameKind::proof, std::string(kProofBytes, 'x') + this_protocol().SerializeAsString());
    send(FrameKind::forward, "a write");
    std::string received;
    ASSERT_TRUE(run_until(loop, [&] { return closed_by_peer(fd, &received); }));
    EXPECT_TRUE(one.frames.empty());
    FrameReader reader(1'000);
    reader.feed(received);
    std::string_view frame;
    ASSERT_TRUE(reader.next(frame));
    pb::ConnectionHello hello;
    ASSERT_TRUE(hello.ParseFromArray(frame.data() + 1, int(frame.size() - 1)));
    // The incarnation and the nonce are random, so they reveal nothing.
    hello.clear_incarnation();
    hello.clear_nonce();
    EXPECT_EQ(hello.SerializeAsString(), "") << "the HELLO reveals nothing else";
    ASSERT_TRUE(reader.next(frame));
    EXPECT_EQ(frame, std::string(1, char(FrameKind::proof))) << "the rejection gives no reason";
    EXPECT_FALSE(reader.next(frame));
}

TEST(PeerConnections, ConnectDespiteFloodOfIdleConnections) {
    Loop loop;
    PeerConnectionOptions slow_options = fast_options(1);
    slow_options.hello_timeout_us = 3'600'000'000;
    Node one(loop, slow_options), two(loop, fast_options(2));
    std::vector<Fd> idle;
    one.connections->set_peers(peer(2, two.connections->port()));
    for (int i = 0; i < 100; ++i) {
        idle.push_back(connect_to(ip(1), one.connections->port()));
        ASSERT_TRUE(idle.back());
    }
    ASSERT_TRUE(run_until(loop, [&] { return closed_by_peer(idle.front()); }))
        << "the oldest idle connection is evicted";
    connect_nodes(one, two);
    EXPECT_TRUE(run_until(loop, [&] {
        return one.is_connected_only_to(2) && two.is_connected_only_to(1);
    }));
}

TEST(PeerConnections, ReconnectImmediatelyWhenNewKeyArrives) {
    Loop loop;
    PeerConnectionOptions slow_options = fast_options(1);
    slow_options.reconnect_min_us = slow_options.reconnect_max_us = 3'600'000'000;
    Node one(loop, slow_options);
    auto two = std::make_unique<Node>(loop, fast_options(2));
    const uint16_t port = two->connections->port();
    connect_nodes(one, *two);
    ASSERT_TRUE(run_until(loop, [&] {
        return one.is_connected_only_to(2) && two->is_connected_only_to(1);
    }));
    two.reset();
    ASSERT_TRUE(run_until(loop, [&] { return one.connections->connected_peers().empty(); }));
    two = std::make_unique<Node>(loop, fast_options(2, port));
    // Give node 2 a wrong port, so that it cannot connect to node 1 itself.
    two->connections->set_peers(peer(1, 1));
    exchange_keys(one, *two);
    EXPECT_TRUE(run_until(loop, [&] { return one.is_connected_only_to(2); }));
}

TEST(PeerConnections, UseNextAddressWhenFirstIsUnreachable) {
    Loop loop;
    Node one(loop, fast_options(1)), two(loop, fast_options(2));
    const uint16_t port = two.connections->port();
    // Node 2 stops listening on 127.0.0.2.
    two.connections->listen({{"127.0.1.2"}, port});
    two.connections->set_peers(peer(1, one.connections->port()));
    one.connections->set_peers({{NodeId(2), {{ip(2), "127.0.1.2"}, port}}});
    exchange_keys(one, two);
    ASSERT_TRUE(run_until(loop, [&] {
        return one.is_connected_only_to(2) && two.is_connected_only_to(1);
    }));
    ASSERT_EQ(one.connections->states().size(), 1u);
    EXPECT_EQ(one.connections->states()[0].address, "127.0.1.2:" + std::to_string(port));

    two.connections->listen({{ip(2), "127.0.1.2"}, port});
    one.connections->set_peers({{NodeId(2), {{"127.0.1.2", ip(2)}, port}}});
    EXPECT_TRUE(one.is_connected_only_to(2)) << "the address in use is still configured";
    two.connections->listen({{ip(2)}, port});
    // Remove the address that is in use.
    one.connections->set_peers(peer(2, port));
    EXPECT_FALSE(one.is_connected_only_to(2));
    ASSERT_TRUE(run_until(loop, [&] { return one.is_connected_only_to(2); }));
    EXPECT_EQ(one.connections->states()[0].address, ip(2) + ":" + std::to_string(port));
    EXPECT_EQ(one.connections->states()[0].reason, "");
    EXPECT_TRUE(one.connections->states()[0].is_up);
    two.connections->listen({{"not.numeric"}, port});
    EXPECT_EQ(two.connections->port(), port) << "an invalid address must not close the listener";
}

// Node 1 is connected to node 2 at its second address, because the first one is not reachable.
struct FailbackTest : ::testing::Test {
    static constexpr const char* kPreferred = "127.0.1.2";

    static PeerConnectionOptions probing() {
        PeerConnectionOptions options = fast_options(1);
        options.probe_interval_us = 20'000;
        options.pong_timeout_us = options.stall_timeout_us = options.hello_timeout_us = 30'000'000;
        return options;
    }
    void SetUp() override {
        two.connections->set_peers(peer(1, one.connections->port()));
        one.connections->set_peers(
            {{NodeId(2), {{kPreferred, ip(2)}, port, {{kPreferred, "127.0.1.1"}}}}});
        exchange_keys(one, two);
        ASSERT_TRUE(run_until(loop, [&] { return uses(ip(2)); }));
    }
    bool uses(const std::string& address) const {
        return one.connections->states()[0].address == address + ":" + std::to_string(port);
    }

    Loop loop;
    Node one{loop, probing()};
    Node two{loop, fast_options(2)};
    const uint16_t port = two.connections->port();
};

TEST_F(FailbackTest, ReturnsToPreferredAddressWithoutLosingFramesOrReportingChange) {
    two.connections->listen({{kPreferred, ip(2)}, port});
    size_t sent = 0;
    const auto send_one = [&] {
        EXPECT_TRUE(one.connections->send(NodeId(2), FrameKind::message, std::to_string(sent++)));
        one.connections->flush();
    };
    ASSERT_TRUE(run_until(
        loop, [&] { return uses(kPreferred) && two.incoming_peers.size() == 2; }, send_one));
    ASSERT_TRUE(run_until(loop, [&] { return two.frames.size() == sent; }));
    for (size_t i = 0; i < sent; ++i) ASSERT_EQ(two.frames[i].payload, std::to_string(i));
    EXPECT_EQ(one.changes.size(), 1u);
}

TEST_F(FailbackTest, BacksOffIfPreferredAddressAcceptsButHandshakeFails) {
    size_t accepted = 0;
    const Listener broken(loop, *Address::parse(kPreferred, port), [&](Fd, const Address& from) {
        EXPECT_EQ(from.ip(), "127.0.1.1");
        ++accepted;
    });
    const auto interruptions = [&] {
        return std::count(one.changes.begin(), one.changes.end(), std::vector<NodeId>());
    };
    ASSERT_TRUE(run_until(loop, [&] { return interruptions() >= 3; }));
    EXPECT_GE(accepted, 3u + 6u + 12u);
}

TEST(PeerConnections, AddressAcceptsNumericZoneOnly) {
    EXPECT_EQ(Address::parse("fe80::1%2", 5407)->text(), "[fe80::1]:5407");
    for (const char* text : {"fe80::1%", "fe80::1%eth0", "fe80::1%2x", "10.0.0.1%2"})
        EXPECT_FALSE(Address::parse(text, 5407)) << text;
}

TEST(PeerConnections, RetryListeningOnAddressThatWasInUse) {
    Loop loop;
    Node one(loop, fast_options(1));
    auto other = std::make_unique<Listener>(loop, *Address::parse(ip(3), one.connections->port()),
                                            [](Fd, const Address&) {});
    one.connections->listen({{ip(1), ip(3)}, one.connections->port()});
    other.reset();
    ASSERT_TRUE(run_until(loop, [&] { return bool(connect_to(ip(3), one.connections->port())); }));
}

// Simulates node 2 with raw sockets.
struct BarePeer {
    Keyring keys{NodeId(2)};
    BareConnection connection{keys};
    Fd listening{::socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0)};
    uint16_t port = 0;

    explicit BarePeer(PeerConnections& one) {
        const Address at = *Address::parse(ip(2), 0);
        EXPECT_EQ(::bind(listening.get(), at.data(), at.size()), 0);
        EXPECT_EQ(::listen(listening.get(), 8), 0);
        port = Address::local_of(listening.get()).port();
        one.set_peers(peer(2, port));
        keys.add_announcement(NodeId(1), one.key_announcement());
        one.add_peer_key(NodeId(2), keys.announcement());
    }
    // Accepts the next connection from node 1. Returns false if none is pending.
    bool accept_next() {
        Fd accepted(::accept4(listening.get(), nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC));
        if (!accepted) return false;
        connection.start_as_acceptor(std::move(accepted));
        return true;
    }
};

TEST(PeerConnections, RefuseUnlistedNodeOrIncompatibleProtocolWithReason) {
    Loop loop;
    Node one(loop, fast_options(1));
    one.connections->set_peers(peer(2, 1));
    Keyring two(NodeId(2)), four(NodeId(4));
    const pb::ConnectionTerms good = this_protocol();
    pb::ConnectionTerms older, newer;
    older.set_protocol_min(kProtocolMin - 1);
    older.set_protocol_max(kProtocolMin - 1);
    newer.set_protocol_min(kProtocolMax + 1);
    newer.set_protocol_max(kProtocolMax + 1);
    for (const auto& [keys, terms, expected] : {std::tuple(&two, good, ""),
                                                {&two, older, "install the same version"},
                                                {&two, newer, "protocol"},
                                                {&four, good, "not in the nodelist"}}) {
        keys->add_announcement(NodeId(1), one.connections->key_announcement());
        one.connections->add_peer_key(keys->self().node, keys->announcement());
        BareConnection connection(*keys);
        connection.terms = terms;
        connection.start_as_initiator(connect_to(ip(1), one.connections->port()), NodeId(1));
        ASSERT_TRUE(run_until(loop, [&] { return connection.step(); })) << expected;
        EXPECT_NE(connection.refusal().find(expected), std::string::npos) << connection.refusal();
        EXPECT_EQ(connection.refusal().empty(), std::string(expected).empty())
            << connection.refusal();
    }
}

// A slowly arriving frame delays the PINGs behind it, so it must count as activity.
TEST(PeerConnections, PartialFrameResetsIdleTimeout) {
    Loop loop;
    PeerConnectionOptions options = fast_options(1);
    options.idle_timeout_us = 100'000;
    Node one(loop, options);
    BarePeer two(*one.connections);
    BareConnection connection(two.keys);
    connection.terms = this_protocol();
    connection.start_as_initiator(connect_to(ip(1), one.connections->port()), NodeId(1));
    ASSERT_TRUE(run_until(loop, [&] { return connection.step(); }));
    const std::string payload(50, 'x');
    const std::string frame = frame_length(payload.size() + 1) + char(FrameKind::message) + payload;
    for (const char byte : frame) {
        connection.send_bytes({byte});
        const int64_t resume_us = raw_now_us() + 10'000;
        ASSERT_TRUE(run_until(loop, [&] { return raw_now_us() >= resume_us; }));
    }
    ASSERT_TRUE(run_until(loop, [&] {
        return !one.frames.empty() || closed_by_peer(connection.socket());
    }));
    ASSERT_EQ(one.frames.size(), 1u);
    EXPECT_EQ(one.frames[0].payload, payload);
}

// An attacker who alters the HELLO would continue in plaintext.
TEST(PeerConnections, RejectPlaintextPeerWhenTlsIsEnabled) {
    Loop loop;
    PeerConnectionOptions options = fast_options(1);
    options.tls = true;
    Node one(loop, options);
    BarePeer two(*one.connections);
    BareConnection connection(two.keys);
    connection.terms = this_protocol();
    connection.start_as_initiator(connect_to(ip(1), one.connections->port()), NodeId(1));
    char byte = 0;
    ASSERT_TRUE(run_until(loop, [&] {
        return connection.step() ||
               ::recv(connection.socket().get(), &byte, 1, MSG_PEEK | MSG_DONTWAIT) == 0;
    }));
    EXPECT_FALSE(connection.step());
}

// A peer is authenticated before it learns that it may send, so it could not respond to a request
// yet.
TEST(PeerConnections, ReportIncomingConnectionOnlyAfterFirstFrame) {
    Loop loop;
    Node one(loop, fast_options(1));
    BarePeer two(*one.connections);
    BareConnection connection(two.keys);
    connection.terms = this_protocol();
    connection.start_as_initiator(connect_to(ip(1), one.connections->port()), NodeId(1));
    ASSERT_TRUE(run_until(loop, [&] { return connection.step(); }));
    EXPECT_TRUE(one.incoming_peers.empty());
    connection.send(FrameKind::ping, "");
    ASSERT_TRUE(run_until(loop, [&] { return !one.incoming_peers.empty(); }));
    EXPECT_EQ(one.incoming_peers, std::vector{NodeId(2)});
}

TEST(PeerConnections, DisconnectWhenPongIsMissing) {
    Loop loop;
    Node one(loop, fast_options(1));
    BarePeer two(*one.connections);
    for (int round = 0; round < 2; ++round) {
        ASSERT_TRUE(run_until(loop, [&] { return two.accept_next(); })) << "node 1 reconnects";
        ASSERT_TRUE(
            run_until(loop, [&] { return two.connection.step() && one.is_connected_only_to(2); }));
        ASSERT_TRUE(run_until(loop, [&] { return one.connections->connected_peers().empty(); }));
    }
    EXPECT_NE(one.connections->states()[0].reason.find("no PONG"), std::string::npos)
        << one.connections->states()[0].reason;
}

TEST(PeerConnections, DisconnectWhenPeerStopsReading) {
    Loop loop;
    PeerConnectionOptions options = fast_options(1);
    // Disable the PONG timeout, so that only the stall timeout applies.
    options.pong_timeout_us = 3'600'000'000;
    Node one(loop, options);
    BarePeer two(*one.connections);
    ASSERT_TRUE(run_until(loop, [&] { return two.accept_next(); }));
    ASSERT_TRUE(
        run_until(loop, [&] { return two.connection.step() && one.is_connected_only_to(2); }));
    size_t queued = 0;
    while (one.connections->send(NodeId(2), FrameKind::message, std::string(1u << 20, 'x')))
        ++queued;
    EXPECT_EQ(queued, 79u) << "bounded by queue_bytes";
    ASSERT_TRUE(run_until(
        loop, [&] { return one.connections->connected_peers().empty(); },
        [&] { one.connections->flush(); }));
}

TEST(PeerConnections, RetryAfterInvalidOrIncompleteHandshake) {
    Loop loop;
    Node one(loop, fast_options(1));
    BarePeer two(*one.connections);
    const auto hello = [](NodeId node) {
        const Keyring stranger(node);
        return Handshake(stranger).hello();
    };
    for (const std::string& response :
         {std::string("x"), frame_length(1) + "\x03", frame_length(2) + "\x01\xff",
          std::string("\xff\xff\xff\xff"), frame_length(1) + "\x06",
          frame_length(1 + hello(NodeId(2)).size()) + "\x01" + hello(NodeId(2))}) {
        // Node 1 abandons each of these attempts and reconnects.
        ASSERT_TRUE(run_until(loop, [&] { return two.accept_next(); }));
        two.connection.send_bytes(response);
    }
    ASSERT_TRUE(run_until(loop, [&] { return two.accept_next(); }));
    ASSERT_TRUE(
        run_until(loop, [&] { return two.connection.step() && one.is_connected_only_to(2); }));
    EXPECT_EQ(one.changes.size(), 1u);
}

// If a firewall blocks a node's port, its requests arrive but the responses cannot reach it.
TEST(PeerConnections, DetectOneWayConnectivity) {
    Loop loop;
    Node one(loop, fast_options(1)), two(loop, fast_options(2));
    const auto flush = [&] { one.connections->flush(), two.connections->flush(); };
    one.connections->set_peers(peer(2, two.connections->port()));
    two.connections->set_peers(peer(1, 1));
    exchange_keys(one, two);
    ASSERT_TRUE(run_until(
        loop,
        [&] {
            return one.is_connected_only_to(2) && two.connections->is_receiving_from(NodeId(1));
        },
        flush));
    EXPECT_FALSE(one.connections->is_receiving_from(NodeId(2)));
    two.connections->set_peers(peer(1, one.connections->port()));
    EXPECT_TRUE(run_until(
        loop, [&] { return one.connections->is_receiving_from(NodeId(2)); }, flush));
}

TEST(PeerConnections, IgnoreNonNumericAddresses) {
    Loop loop;
    Node one(loop, fast_options(1));
    one.connections->set_peers({{NodeId(2), {{"node2.example"}, 1}},
                                {NodeId(3), {{""}, 1}},
                                {NodeId(4), {{}, 1}},
                                {NodeId(1), {{ip(1)}, 1}}});
    EXPECT_TRUE(one.connections->connected_peers().empty());
    EXPECT_TRUE(one.connections->states().empty());
    PeerConnectionOptions bad = fast_options(4);
    bad.listen.ips = {"somewhere"};
    EXPECT_THROW(Node(loop, bad), Failure);
}

}  // namespace
}  // namespace assent::net
