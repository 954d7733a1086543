// Tests the daemon's side of client sessions through raw sockets.
#include <fcntl.h>
#include <gtest/gtest.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/un.h>

#include <algorithm>
#include <random>

#include "client_server_support.h"

namespace assent::net {
namespace {

// The server does not read the Pings of a paused session, so without keepalives the client would
// time out.
TEST_F(ClientServerTest, SendsKeepaliveToPausedSession) {
    ClientServerOptions config = options();
    config.max_requests = 1;
    start_server(config);
    const Fd fd = open_session();
    send(fd, write_frame(1));
    const pb::Reply reply = receive(fd).reply();
    EXPECT_EQ(reply.id(), uint64_t(1) << 63);
    EXPECT_EQ(reply.code(), pb::DONE);
}

TEST_F(ClientServerTest, SendsRepliesInAnyOrder) {
    start_server(options());
    const Fd fd = open_session();
    EXPECT_TRUE(last_info_.local);
    EXPECT_EQ(last_info_.uid, ::getuid());
    EXPECT_EQ(last_info_.pid, ::getpid());
    EXPECT_EQ(last_info_.program, "test");
    send(fd, write_frame(1) + write_frame(2) + write_frame(3));
    ASSERT_TRUE(until([&] { return requests_.size() == 3; }));
    const SessionId id = requests_[0].first;
    EXPECT_TRUE(server_->reply(id, reply_to(3)));
    EXPECT_TRUE(server_->reply(id, reply_to(1)));
    EXPECT_FALSE(server_->reply(id, reply_to(1))) << "a request can be answered only once";
    EXPECT_FALSE(server_->reply(id, reply_to(9))) << "the request does not exist";
    EXPECT_FALSE(server_->reply(id + 1, reply_to(2))) << "no such session";
    EXPECT_TRUE(server_->reply(id, reply_to(2)));
    FrameReader reader(1'000);
    for (uint64_t expected : {3, 1, 2}) EXPECT_EQ(receive(fd, reader).reply().id(), expected);
}

// Frames that belong to a request pass in both directions only while the request is pending.
TEST_F(ClientServerTest, ExchangesContinuationFramesUntilReply) {
    start_server(options());
    const Fd fd = open_session();
    pb::ClientFrame taken;
    taken.mutable_watch_ack()->set_id(4);
    send(fd, write_frame(4) + framed(taken));
    ASSERT_TRUE(until([&] { return continuations_.size() == 1; }));
    const SessionId id = requests_[0].first;
    pb::ServerFrame watched;
    watched.mutable_watched()->set_id(4);
    EXPECT_TRUE(server_->send(id, 4, watched));
    EXPECT_FALSE(server_->send(id, 5, watched)) << "the request does not exist";
    EXPECT_TRUE(server_->reply(id, reply_to(4)));
    EXPECT_FALSE(server_->send(id, 4, watched)) << "the request is no longer pending";
    FrameReader reader(1'000);
    EXPECT_TRUE(receive(fd, reader).has_watched());
    EXPECT_TRUE(receive(fd, reader).has_reply());
    send(fd, framed(taken) + write_frame(6));
    ASSERT_TRUE(until([&] { return requests_.size() == 2; }));
    EXPECT_EQ(continuations_.size(), 1u) << "a late frame is ignored without an error";
}

TEST_F(ClientServerTest, ReportsClosedSession) {
    start_server(options());
    Fd fd = open_session();
    send(fd, write_frame(1));
    ASSERT_TRUE(until([&] { return requests_.size() == 1; }));
    fd.reset();
    ASSERT_TRUE(until([&] { return closed_.size() == 1; }));
    EXPECT_EQ(closed_[0], requests_[0].first);
    EXPECT_FALSE(server_->reply(closed_[0], reply_to(1)));
    EXPECT_EQ(server_->find(closed_[0]), nullptr);
}

TEST_F(ClientServerTest, RejectsMalformedFrameAndClosesSession) {
    start_server(options());
    const std::string junk = frame_length(3) + "\xff\xff\xff";
    const std::string huge("\xff\xff\xff\x7f", 4);
    const std::string http = "GET / HTTP/1.1\r\n\r\n";
    for (const std::string& bytes : {junk, huge, http, frame_length(0), write_frame(1),
                                     hello_frame(0), hello_frame(net::kClientProtocol + 1)}) {
        const Fd fd = connect_unix(directory_.socket());
        send(fd, bytes);
        const pb::ServerFrame response = receive(fd);
        EXPECT_EQ(response.hello().code(), pb::BAD_REQUEST);
        EXPECT_FALSE(response.hello().reason().empty());
        EXPECT_TRUE(until([&] { return closed_by_peer(fd); }));
    }
    EXPECT_TRUE(closed_.empty()) << "no session was established";
    for (const std::string& bytes :
         {junk, huge, frame_length(0), hello_frame(), write_frame(1) + write_frame(1)}) {
        const Fd fd = open_session();
        send(fd, bytes);
        const pb::ServerFrame response = receive(fd);
        EXPECT_EQ(response.reply().code(), pb::BAD_REQUEST);
        EXPECT_EQ(response.reply().id(), 0u);
        EXPECT_TRUE(until([&] { return closed_by_peer(fd); }));
    }
    EXPECT_EQ(closed_.size(), 5u);
    EXPECT_EQ(server_->sessions(), 0u);
}

TEST_F(ClientServerTest, RejectsUnknownRequestTypeButKeepsSession) {
    start_server(options());
    const Fd fd = open_session();
    pb::ClientFrame frame;
    frame.mutable_request()->set_id(5);
    send(fd, framed(frame));
    const pb::ServerFrame response = receive(fd);
    EXPECT_EQ(response.reply().id(), 5u);
    EXPECT_EQ(response.reply().code(), pb::BAD_REQUEST);
    send(fd, write_frame(6));
    EXPECT_TRUE(until([&] { return requests_.size() == 1; }));
}

TEST_F(ClientServerTest, AcceptsRequestBesideUnknownField) {
    start_server(options());
    const Fd fd = open_session();
    const std::string payload = write_frame(7).substr(kLengthBytes) + "\x78\x01";  // field 15
    send(fd, frame_length(payload.size()) + payload);
    ASSERT_TRUE(until([&] { return requests_.size() == 1; }));
    EXPECT_EQ(requests_[0].second.id(), 7u);
}

TEST_F(ClientServerTest, SurvivesCorruptedInput) {
    start_server(options());
    std::mt19937_64 random(5);
    for (int round = 0; round < 300; ++round) {
        const Fd fd = connect_unix(directory_.socket());
        std::string bytes = round % 2 ? hello_frame() : "";
        for (int piece = 0; piece < 3; ++piece) {
            std::string one = write_frame(uint64_t(piece), std::string(random() % 100, 'x'));
            for (int n = int(random() % 3); n > 0; --n) one[random() % one.size()] = char(random());
            bytes += one;
        }
        bytes.resize(random() % (bytes.size() + 1));
        send(fd, bytes);
        ::shutdown(fd.get(), SHUT_WR);
        ASSERT_TRUE(until([&] { return closed_by_peer(fd); })) << round;
    }
    ASSERT_TRUE(until([&] { return server_->sessions() == 0; }));
    open_session();
}

TEST_F(ClientServerTest, PausesSessionAtPendingRequestLimit) {
    ClientServerOptions config = options();
    config.max_requests = 4;
    start_server(config);
    const Fd fd = open_session();
    const Fd other = open_session();
    std::string bytes;
    for (uint64_t id = 1; id <= 20; ++id) bytes += write_frame(id);
    send(fd, bytes);
    send(other, write_frame(100));
    ASSERT_TRUE(until([&] { return requests_.size() == 5; }))
        << "four requests from the first session and one from the second";
    EXPECT_EQ(std::count_if(requests_.begin(), requests_.end(),
                            [](auto& r) { return r.second.id() <= 20; }),
              4);
    // Each reply admits one more request, including requests that were already read from the
    // socket.
    std::vector<uint64_t> order;
    for (size_t done = 0; done < requests_.size(); ++done) {
        if (requests_[done].second.id() > 20) continue;
        order.push_back(requests_[done].second.id());
        ASSERT_TRUE(server_->reply(requests_[done].first, reply_to(order.back())));
        if (order.size() <= 16) {
            const size_t wanted = 1 + order.size() + 4;
            ASSERT_TRUE(until([&] { return requests_.size() >= wanted; }));
            EXPECT_EQ(requests_.size(), wanted);
        }
    }
    EXPECT_EQ(order.size(), 20u);
    EXPECT_TRUE(std::is_sorted(order.begin(), order.end()));
}

TEST_F(ClientServerTest, PausesSessionAtPendingByteLimit) {
    ClientServerOptions config = options();
    config.max_request_bytes = 100'000;
    start_server(config);
    const Fd fd = open_session();
    std::string bytes;
    for (uint64_t id = 1; id <= 4; ++id) bytes += write_frame(id, std::string(60'000, 'x'));
    send(fd, bytes);
    ASSERT_TRUE(until([&] { return requests_.size() == 2; }));
    // Completing a later handshake proves that the server has processed the earlier input.
    const Fd witness = open_session();
    EXPECT_EQ(requests_.size(), 2u);
    for (size_t i = 0; i < 2; ++i)
        server_->reply(requests_[i].first, reply_to(requests_[i].second.id()));
    EXPECT_TRUE(until([&] { return requests_.size() == 4; }));
}

TEST_F(ClientServerTest, DeliversLargeRepliesToSlowReader) {
    ClientServerOptions config = options();
    config.reply_pause_bytes = 1u << 20;
    start_server(config);
    const Fd fd = open_session();
    std::string bytes;
    for (uint64_t id = 1; id <= 64; ++id) bytes += write_frame(id);
    send(fd, bytes);
    // Each request gets a 1 MiB reply immediately, but the client reads only in receive().
    FrameReader reader(2u << 20);
    size_t answered = 0;
    for (uint64_t id = 1; id <= 64; ++id) {
        ASSERT_TRUE(until([&] { return answered < requests_.size() || id <= answered; }));
        for (; answered < requests_.size(); ++answered)
            ASSERT_TRUE(
                server_->reply(requests_[answered].first, reply_to(requests_[answered].second.id(),
                                                                   std::string(1u << 20, 'r'))));
        EXPECT_EQ(receive(fd, reader).reply().id(), id);
    }
}

TEST_F(ClientServerTest, WaitsForClaimsDoNotDelayReads) {
    start_server(options());
    const Fd fd = open_session();
    pb::ClientFrame frame;
    frame.mutable_request()->mutable_lock_wait();
    for (uint64_t id = 1; id <= 100; ++id) {
        frame.mutable_request()->set_id(id);
        send(fd, framed(frame));
    }
    frame.mutable_request()->set_id(101);
    frame.mutable_request()->mutable_read();
    send(fd, framed(frame));
    ASSERT_TRUE(until([&] { return requests_.size() == 101; }));
}

TEST_F(ClientServerTest, PendingReadsDoNotDelayRequestForClientId) {
    start_server(options());
    const Fd fd = open_session();
    pb::ClientFrame frame;
    frame.mutable_request()->mutable_read();
    for (uint64_t id = 1; id <= 100; ++id) {
        frame.mutable_request()->set_id(id);
        send(fd, framed(frame));
    }
    frame.mutable_request()->set_id(101);
    frame.mutable_request()->mutable_identity();
    send(fd, framed(frame));
    ASSERT_TRUE(
        until([&] { return !requests_.empty() && requests_.back().second.has_identity(); }));
    EXPECT_LT(requests_.size(), 10u) << "the reads are still limited";
}

TEST_F(ClientServerTest, RenewalOvertakesWritesThatWaitForRoom) {
    ClientServerOptions small = options();
    small.reply_pause_bytes = 4'096;
    start_server(small);
    const Fd fd = open_session();
    for (uint64_t id = 1; id <= 100; ++id) send(fd, write_frame(id));
    send(fd, write_frame(101, "renew"));
    ASSERT_TRUE(until([&] { return !requests_.empty() && requests_.back().second.id() == 101; }));
    EXPECT_LT(requests_.size(), 10u) << "the other writes are still limited";
}

TEST_F(ClientServerTest, RenewalIsReceivedWhileDeferredReadsKeepOutputFull) {
    start_server(options());
    const Fd fd = open_session();
    pb::ClientFrame frame;
    frame.mutable_request()->mutable_read();
    std::string reads;
    for (uint64_t id = 1; id <= 20; ++id) {
        frame.mutable_request()->set_id(id);
        reads += framed(frame);
    }
    send(fd, reads);
    ASSERT_TRUE(until([&] { return requests_.size() == 4; }));
    for (const auto& [id, request] : requests_)
        ASSERT_TRUE(server_->reply(id, reply_to(request.id(), std::string(5u << 18, 'r'))));
    server_->flush();
    send(fd, write_frame(21, "renew"));
    ASSERT_TRUE(until([&] { return requests_.size() == 5; }));
    EXPECT_EQ(requests_.back().second.id(), 21u);
}

TEST_F(ClientServerTest, ClosesSessionThatDoesNotReadReplies) {
    ClientServerOptions config = options();
    config.stall_timeout_us = 100'000;
    start_server(config);
    const Fd fd = open_session();
    send(fd, write_frame(1));
    ASSERT_TRUE(until([&] { return requests_.size() == 1; }));
    ASSERT_TRUE(server_->reply(requests_[0].first, reply_to(1, std::string(16u << 20, 'r'))));
    EXPECT_TRUE(until([&] { return closed_.size() == 1; }));
}

TEST_F(ClientServerTest, ClosesConnectionWithoutHello) {
    ClientServerOptions config = options();
    config.hello_timeout_us = 50'000;
    start_server(config);
    const Fd fd = connect_unix(directory_.socket());
    EXPECT_EQ(receive(fd).hello().code(), pb::TIMED_OUT);
    EXPECT_TRUE(until([&] { return closed_by_peer(fd); }));
}

TEST_F(ClientServerTest, HelloHandlerCanRejectSession) {
    refuse_ = true;
    start_server(options());
    const Fd fd = connect_unix(directory_.socket());
    send(fd, hello_frame());
    const pb::ServerFrame response = receive(fd);
    EXPECT_EQ(response.hello().code(), pb::NOT_PERMITTED);
    EXPECT_EQ(response.hello().reason(), "not you");
    EXPECT_TRUE(until([&] { return closed_by_peer(fd); }));
}

TEST_F(ClientServerTest, EnforcesSessionLimit) {
    ClientServerOptions config = options();
    config.quotas.sessions = 2;
    start_server(config);
    Fd one = open_session();
    const Fd two = open_session();
    const Fd three = connect_unix(directory_.socket());
    EXPECT_EQ(receive(three).hello().code(), pb::BUSY);
    EXPECT_TRUE(until([&] { return closed_by_peer(three); }));
    one.reset();
    ASSERT_TRUE(until([&] { return server_->sessions() == 1; }));
    open_session();
}

TEST_F(ClientServerTest, ReservesSessionsForTrustedUsers) {
    ClientServerOptions config = options();
    config.quotas.sessions = 4;
    config.quotas.reserved_sessions = 2;
    start_server(config);
    ASSERT_TRUE(server_->listen({*Address::parse("127.0.0.1", 0)}));
    const Fd one = connect_to("127.0.0.1", server_->tcp_port());
    const Fd two = connect_to("127.0.0.1", server_->tcp_port());
    const Fd three = connect_to("127.0.0.1", server_->tcp_port());
    const pb::HelloReply refused = receive(three).hello();
    EXPECT_EQ(refused.code(), pb::BUSY);
    EXPECT_NE(refused.reason().find("already has 2 sessions"), std::string::npos)
        << refused.reason();
    EXPECT_TRUE(until([&] { return closed_by_peer(three); }));
    open_session();
    const Fd first = open_session();
    const Fd second = open_session();
    EXPECT_EQ(receive(connect_unix(directory_.socket())).hello().code(), pb::BUSY);
}

TEST_F(ClientServerTest, DefersAcceptWithoutSpinningWhenDescriptorsRunOut) {
    start_server(options());
    const Fd waiting_client = connect_unix(directory_.socket());
    rlimit before{};
    ASSERT_EQ(::getrlimit(RLIMIT_NOFILE, &before), 0);
    const rlimit none{rlim_t(waiting_client.get()) + 1, before.rlim_max};
    ASSERT_EQ(::setrlimit(RLIMIT_NOFILE, &none), 0);
    int batches = 0;
    const Loop::HookId hook = loop_.on_batch_end([&] { ++batches; });
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::milliseconds(300);
    ASSERT_TRUE(until([&] { return std::chrono::steady_clock::now() > deadline; }));
    loop_.remove_hook(hook);
    EXPECT_EQ(server_->sessions(), 0u);
    EXPECT_LT(batches, 1'000);
    ASSERT_EQ(::setrlimit(RLIMIT_NOFILE, &before), 0);
    send(waiting_client, hello_frame());
    EXPECT_EQ(receive(waiting_client).hello().code(), pb::DONE);
}

// One session floods the server while another sends a single request.
TEST_F(ClientServerTest, BusySessionDoesNotStarveOthers) {
    ClientServerOptions config = options();
    config.max_requests = 100'000;
    config.reply_pause_bytes = 1u << 30;
    config.frames_per_turn = 10;
    config.frames_per_batch = 100;
    start_server(config);
    const Fd greedy = open_session();
    const Fd other = open_session();
    std::string bytes;
    for (uint64_t id = 1; id <= 5'000; ++id) bytes += write_frame(id);
    // The largest number of requests in one batch of the loop.
    size_t max_requests = 0;
    size_t before = 0;
    const Loop::HookId hook = loop_.on_batch_end([&] {
        max_requests = std::max(max_requests, requests_.size() - before);
        before = requests_.size();
    });
    send(greedy, bytes);
    send(other, write_frame(9'999));
    ASSERT_TRUE(until([&] { return requests_.size() == 5'001; }));
    loop_.remove_hook(hook);
    EXPECT_LE(max_requests, 100u);
    const auto at = std::find_if(requests_.begin(), requests_.end(),
                                 [](auto& r) { return r.second.id() == 9'999; });
    EXPECT_LT(at - requests_.begin(), 100) << "the request must not wait for the whole backlog";
}

// The size of a reply is unknown in advance, so the server starts with few concurrent reads and
// allows more once the replies prove to be small.
TEST_F(ClientServerTest, AdaptsReadConcurrencyToReplySize) {
    start_server(options());
    const Fd fd = open_session();
    const auto reads = [](uint64_t first, uint64_t last) {
        std::string bytes;
        for (uint64_t id = first; id <= last; ++id) {
            pb::ClientFrame frame;
            frame.mutable_request()->set_id(id);
            frame.mutable_request()->mutable_read();
            bytes += framed(frame);
        }
        return bytes;
    };
    send(fd, reads(1, 1'000));
    ASSERT_TRUE(until([&] { return requests_.size() >= 4; }));
    // A client with deferred requests can still ping the daemon.
    FrameReader reader(8u << 20);
    pb::ClientFrame ping;
    ping.mutable_request()->set_id(5'000);
    ping.mutable_request()->mutable_ping();
    send(fd, framed(ping));
    EXPECT_EQ(receive(fd, reader).reply().id(), 5'000u);
    EXPECT_EQ(requests_.size(), 4u);
    size_t max_requests = 0;
    for (size_t done = 0; done < 1'000; ++done) {
        ASSERT_TRUE(until([&] { return requests_.size() > done; }));
        max_requests = std::max(max_requests, requests_.size() - done);
        ASSERT_TRUE(server_->reply(requests_[done].first, reply_to(done + 1, "small")));
        EXPECT_EQ(receive(fd, reader).reply().id(), done + 1);
    }
    EXPECT_GT(max_requests, 200u);
    // A single large reply reduces the concurrency again.
    send(fd, reads(1'001, 1'001));
    ASSERT_TRUE(until([&] { return requests_.size() == 1'001; }));
    ASSERT_TRUE(
        server_->reply(requests_[1'000].first, reply_to(1'001, std::string(1u << 20, 'x'))));
    receive(fd, reader);
    send(fd, reads(1'002, 2'000));
    ASSERT_TRUE(until([&] { return requests_.size() >= 1'005; }));
    const Fd another = open_session();
    EXPECT_EQ(requests_.size(), 1'005u);
}

// A read may wait for an index that only a later write produces.
TEST_F(ClientServerTest, WritesDoNotWaitForReads) {
    ClientServerOptions config = options();
    config.quotas.max_bytes_per_user = 2u << 20;
    start_server(config);
    const Fd fd = open_session();
    for (uint64_t id = 1; id <= 10; ++id) {
        pb::ClientFrame frame;
        frame.mutable_request()->set_id(id);
        frame.mutable_request()->mutable_read();
        send(fd, framed(frame));
    }
    send(fd, write_frame(11) + write_frame(12));
    ASSERT_TRUE(until([&] { return requests_.size() >= 4; }));
    EXPECT_EQ(requests_[2].second.id(), 11u);
    EXPECT_EQ(requests_[3].second.id(), 12u);
}

// Even if a user's quota is exhausted, each session may have one request in progress, and a watch
// does not count as that request.
TEST_F(ClientServerTest, WatchDoesNotConsumeGuaranteedRequest) {
    ClientServerOptions config = options();
    config.quotas.max_bytes_per_user = 1;
    start_server(config);
    const auto request_frame = [](uint64_t id, bool watch) {
        pb::ClientFrame frame;
        frame.mutable_request()->set_id(id);
        if (watch)
            frame.mutable_request()->mutable_watch();
        else
            frame.mutable_request()->mutable_read();
        return framed(frame);
    };
    const Fd other = open_session();
    send(other, request_frame(1, false));
    ASSERT_TRUE(until([&] { return requests_.size() == 1; }));
    const Fd watcher = open_session();
    send(watcher, request_frame(2, true) + request_frame(3, false));
    EXPECT_TRUE(until([&] { return requests_.size() == 3; }));
}

TEST_F(ClientServerTest, ClosesLargestSessionAtMemoryLimit) {
    ClientServerOptions config = options();
    config.quotas.soft_memory_bytes = 2u << 20;
    config.quotas.hard_memory_bytes = 4u << 20;
    start_server(config);
    // The largest session is neither the oldest nor the newest.
    const Fd idle = open_session();
    const Fd greedy = open_session();
    const Fd other = open_session();
    send(greedy, write_frame(1) + write_frame(2));
    ASSERT_TRUE(until([&] { return requests_.size() == 2; }));
    send(other, write_frame(3));
    ASSERT_TRUE(until([&] { return requests_.size() == 3; }));
    ASSERT_TRUE(server_->reply(requests_[2].first, reply_to(3, std::string(1u << 20, 'x'))));
    ASSERT_TRUE(server_->reply(requests_[0].first, reply_to(1, std::string(5u << 20, 'x'))));
    ASSERT_TRUE(until([&] { return !closed_.empty(); }));
    EXPECT_EQ(closed_, std::vector{requests_[0].first});
    EXPECT_EQ(receive(other).reply().id(), 3u);
}

TEST_F(ClientServerTest, ServesSessionOverTcp) {
    ClientServerOptions config = options();
    config.path.clear();
    start_server(config);
    ASSERT_TRUE(server_->listen({*Address::parse("127.0.0.1", 0)}));
    const Fd fd = connect_to("127.0.0.1", server_->tcp_port());
    send(fd, hello_frame() + write_frame(1));
    EXPECT_EQ(receive(fd).hello().node(), 3u);
    EXPECT_FALSE(last_info_.local);
    EXPECT_TRUE(until([&] { return requests_.size() == 1; }));
}

TEST_F(ClientServerTest, SocketFileHasRestrictedModeAndIsRemovedOnExit) {
    start_server(options());
    struct stat status {};
    ASSERT_EQ(::stat(directory_.socket().c_str(), &status), 0);
    EXPECT_EQ(status.st_mode & 0777, 0660u);
    server_.reset();
    EXPECT_NE(::stat(directory_.socket().c_str(), &status), 0);
}

TEST_F(ClientServerTest, ReplacesOnlyStaleSocketFile) {
    {
        const Fd dead(::socket(AF_UNIX, SOCK_STREAM, 0));
        sockaddr_un a{};
        a.sun_family = AF_UNIX;
        directory_.socket().copy(a.sun_path, sizeof a.sun_path - 1);
        ASSERT_EQ(::bind(dead.get(), reinterpret_cast<sockaddr*>(&a), sizeof a), 0);
    }
    start_server(options());
    open_session();
    try {
        ClientServer second(loop_, options(), {});
        FAIL() << "another daemon is listening on the socket";
    } catch (const Failure& e) {
        EXPECT_NE(std::string(e.what()).find("another daemon"), std::string::npos) << e.what();
    }
    // The first server must still be reachable.
    open_session();
    server_.reset();
    ASSERT_TRUE(Fd(::open(directory_.socket().c_str(), O_CREAT | O_WRONLY, 0600)));
    EXPECT_THROW(ClientServer(loop_, options(), {}), Failure);
    struct stat status {};
    EXPECT_EQ(::stat(directory_.socket().c_str(), &status), 0)
        << "a regular file must not be removed";
}

TEST_F(ClientServerTest, RecreatesRemovedSocketFile) {
    start_server(options());
    server_->set_world_accessible(true);
    ASSERT_EQ(::unlink(directory_.socket().c_str()), 0);
    struct stat status {};
    ASSERT_TRUE(run_until(loop_, [&] {
        return ::stat(directory_.socket().c_str(), &status) == 0 && (status.st_mode & 0777) == 0666;
    }));
    open_session();
}

TEST_F(ClientServerTest, ListenReplacesTcpAddresses) {
    start_server(options());
    const Address one = *Address::parse("127.0.0.1", 0);
    ASSERT_TRUE(server_->listen({one}));
    const uint16_t port = server_->tcp_port();
    EXPECT_TRUE(server_->listen({one})) << "listening on the same address again has no effect";
    EXPECT_EQ(server_->tcp_port(), port);
    EXPECT_FALSE(server_->listen({*Address::parse("192.0.2.1", port)}))
        << "the address is not local";
    EXPECT_EQ(server_->tcp_port(), 0) << "the previous listener was closed";
    ASSERT_TRUE(server_->listen({*Address::parse("127.0.0.2", port)}));
    connect_to("127.0.0.2", port);
}

}  // namespace
}  // namespace assent::net
