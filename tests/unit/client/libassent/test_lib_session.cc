// Tests keepalive and failover between addresses in DaemonSession, with a simulated clock.
#include <netinet/in.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <utility>
#include <vector>

#include "client/libassent/addresses.h"
#include "client/libassent/client_requests.h"
#include "client/libassent/daemon_session.h"
#include "common/net/resolver.h"
#include "libassent_support.h"

namespace assent::test {
namespace {

using std::chrono::seconds;

class LibSession : public ::testing::Test {
  protected:
    void SetUp() override {
        one.start();
        two.start();
    }
    // Runs the session as if the clock had advanced by the given time.
    void pump(seconds later = seconds(0)) {
        reactor.run_ready();
        session.tick(Clock::now() + later);
        session.flush();
    }
    Peer greeted(ScriptedDaemon& daemon, seconds later = seconds(0)) {
        for (int i = 0; i < 3; ++i) pump(later);  // closes the session and reconnects
        Peer peer = daemon.accept();
        EXPECT_TRUE(peer.receive().has_hello());
        peer.hello(11);
        for (int i = 0; i < 1000 && !session.up(); ++i) pump(later);
        EXPECT_TRUE(session.up());
        return peer;
    }
    void send_test_request() {
        pb::ClientFrame frame;
        frame.mutable_request()->set_id(1);
        frame.mutable_request()->mutable_status();
        session.push(frame);
        session.flush();
    }

    ScriptedDaemon one, two;
    bool waiting = true;
    std::vector<std::string> lost;
    lib::Reactor reactor;
    lib::DaemonSession session{reactor,
                               one.path() + ", " + two.path(),
                               "kv",
                               "test",
                               {[](const pb::HelloReply&) {}, [](pb::ServerFrame&&, size_t) {},
                                [this](bool was_up, pb::Code, const std::string& reason) {
                                    if (was_up) lost.push_back(reason);
                                },
                                [this] { return waiting; }}};
};

TEST_F(LibSession, PingsSilentDaemonAndDisconnectsWithoutReply) {
    session.start(Clock::now());
    Peer peer = greeted(one);
    send_test_request();
    EXPECT_TRUE(peer.request().has_status());
    pump(seconds(4));
    EXPECT_TRUE(peer.is_silent(0)) << "the ping must not be sent yet";
    pump(seconds(6));
    const pb::Request ping = peer.request();
    EXPECT_TRUE(ping.has_ping());
    EXPECT_EQ(ping.group(), "kv");
    peer.reply(ping.id(), pb::BAD_REQUEST, "any error");
    pump(seconds(12));
    EXPECT_TRUE(lost.empty()) << "any reply to the ping must keep the session open";
    EXPECT_TRUE(peer.request().has_ping());
    pump(seconds(18));
    ASSERT_EQ(lost.size(), 1u);
    EXPECT_NE(lost[0].find("stopped responding"), std::string::npos) << lost[0];
    (void)greeted(two, seconds(18));
}

TEST_F(LibSession, SendsNoPingWhileNothingIsPending) {
    session.start(Clock::now());
    Peer peer = greeted(one);
    send_test_request();
    EXPECT_TRUE(peer.request().has_status());
    waiting = false;
    pump(seconds(60));
    EXPECT_TRUE(peer.is_silent(0));
    EXPECT_EQ(session.next_tick(), lib::kNever) << "an idle session must not schedule a timer";
}

TEST_F(LibSession, TriesNextAddressImmediatelyAndBacksOffAfterFullRound) {
    using std::chrono::milliseconds;
    one.stop();
    two.stop();
    lib::Time now = Clock::now();
    session.start(now);
    for (const int backoff_ms : {20, 40, 80, 160, 320, 640, 1'000, 1'000}) {
        session.tick(now);
        ASSERT_EQ(session.next_tick(), now) << "the second address is due immediately";
        session.tick(now);
        const lib::Time failed_at = std::exchange(now, session.next_tick());
        ASSERT_GE(now - failed_at, milliseconds(backoff_ms / 2));
        ASSERT_LE(now - failed_at, milliseconds(backoff_ms));
        session.tick(now - milliseconds(1));
        ASSERT_EQ(session.next_tick(), now) << "no attempt may start during the backoff";
    }
    two.start();
    Peer peer = greeted(two, seconds(4));
    two.stop();
    peer.close();
    while (session.up()) pump(seconds(4));
    one.start();
    (void)greeted(one, seconds(6));
}

TEST_F(LibSession, RefusedWriteIsNotRetriedJustBeforeItsDeadline) {
    using std::chrono::milliseconds;
    lib::Time now = Clock::now();
    session.start(now);
    Peer peer = greeted(one);
    lib::ClientRequests requests(reactor, session, {}, [] {});
    pb::HelloReply hello;
    hello.mutable_client()->set_random(11);
    ASSERT_TRUE(requests.on_up(hello, now));
    pb::Request write;
    write.mutable_write()->set_data("x");
    std::optional<pb::Code> code;
    const lib::Time deadline = now + milliseconds(640);  // The seventh attempt is due after 636 ms.
    requests.submit(std::move(write), deadline,
                    [&code](pb::Reply&& reply) { code = reply.code(); });
    while (!code) {
        requests.send_queued(now);
        session.flush();
        pb::Reply refusal;
        refusal.set_id(peer.request().id());
        refusal.set_code(pb::BUSY);
        now += milliseconds(1);
        requests.on_reply(std::move(refusal), now);
        now = requests.next_tick();
        ASSERT_TRUE(now == deadline || deadline - now >= milliseconds(100));
        requests.tick(now);
    }
    EXPECT_EQ(code, pb::BUSY);
}

bool finds(const std::string& where) {
    net::Resolver resolver;
    resolver.start(where);
    for (int i = 0; i < 1'000 && resolver.is_busy(); ++i) ::poll(nullptr, 0, 10);
    return !resolver.is_busy() && resolver.error().empty() && !resolver.addresses().empty();
}

// A child of fork() does not inherit the parent's resolver threads.
SocketAddress local_address(const Fd& socket, uint32_t host) {
    sockaddr_in to{};
    socklen_t size = sizeof to;
    EXPECT_EQ(::getsockname(socket.get(), reinterpret_cast<sockaddr*>(&to), &size), 0);
    to.sin_addr.s_addr = htonl(host);
    SocketAddress address;
    std::memcpy(&address.bytes, &to, sizeof to);
    address.size = sizeof to;
    return address;
}

// The first address does not respond, because its listen backlog is full.
TEST(HappyEyeballs, UsesFirstAddressThatConnects) {
    const auto listener = [](int backlog) {
        Fd socket(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
        sockaddr_in any{};
        any.sin_family = AF_INET;
        any.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
        EXPECT_EQ(::bind(socket.get(), reinterpret_cast<sockaddr*>(&any), sizeof any), 0);
        EXPECT_EQ(::listen(socket.get(), backlog), 0);
        return socket;
    };
    const Fd silent = listener(0);
    const Fd accepting_listener = listener(8);
    const SocketAddress full = local_address(silent, INADDR_LOOPBACK);
    std::vector<Fd> queue;
    for (int i = 0; i < 4; ++i) {
        queue.emplace_back(::socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
        (void)::connect(queue.back().get(), reinterpret_cast<const sockaddr*>(&full.bytes),
                        full.size);
    }
    lib::Reactor reactor;
    bool over = false;
    lib::HappyEyeballsConnector race(reactor,
                                     {full, local_address(accepting_listener, INADDR_LOOPBACK)},
                                     false, [&over] { over = true; });
    const auto begun = Clock::now();
    EXPECT_LE(race.advance(begun), begun + lib::HappyEyeballsConnector::kAttemptDelay);
    for (Clock::time_point now = begun; !over && now < begun + kWaitTimeout; now = Clock::now()) {
        race.advance(now);
        reactor.run_ready(now + std::chrono::milliseconds(10));
    }
    ASSERT_TRUE(over);
    EXPECT_EQ(race.winner(), 1u);
    EXPECT_TRUE(race.take_socket());
}

TEST(HappyEyeballs, ReportsErrorWhenAllAddressesFail) {
    Fd closed(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
    sockaddr_in any{};
    any.sin_family = AF_INET;
    any.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    // The socket is bound but does not listen, so connections are refused.
    ASSERT_EQ(::bind(closed.get(), reinterpret_cast<sockaddr*>(&any), sizeof any), 0);
    const SocketAddress refuses = local_address(closed, INADDR_LOOPBACK);
    lib::Reactor reactor;
    bool over = false;
    lib::HappyEyeballsConnector race(reactor, {refuses, refuses}, false, [&over] { over = true; });
    for (const auto end = Clock::now() + kWaitTimeout; !over && Clock::now() < end;) {
        race.advance(Clock::now());
        reactor.run_ready(Clock::now() + std::chrono::milliseconds(10));
    }
    EXPECT_FALSE(race.take_socket());
    EXPECT_EQ(race.error(), std::strerror(ECONNREFUSED));
}

TEST(Resolver, ResolvesNamesInForkedChild) {
    EXPECT_TRUE(finds("[::1]:5407"));
    EXPECT_TRUE(finds("localhost:5407"));
    const pid_t child = ::fork();
    if (child == 0) ::_exit(finds("localhost:5407") ? 0 : 1);
    int status = -1;
    ASSERT_EQ(::waitpid(child, &status, 0), child);
    EXPECT_EQ(status, 0);
}

TEST(Addresses, SplitsAtCommasAndWhitespace) {
    EXPECT_EQ(split_addresses(" /run/sock,a:1 [::1]:2,\tb:3 "),
              (std::vector<std::string>{"/run/sock", "a:1", "[::1]:2", "b:3"}));
    EXPECT_TRUE(split_addresses(" , ").empty());
    EXPECT_EQ(first_socket_path("a:1 /one /two"), "/one");
    EXPECT_EQ(first_socket_path("a:1"), "");
}

}  // namespace
}  // namespace assent::test
