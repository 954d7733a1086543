// Tests the client that assentctl, assent-bench and libassent share, against a server that runs on
// its own thread.
#include <gtest/gtest.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>

#include <algorithm>
#include <atomic>
#include <cstdlib>
#include <deque>
#include <fstream>
#include <future>
#include <map>
#include <mutex>
#include <thread>

#include "client/libassent/client.h"
#include "daemon/network/client_server.h"

namespace assent::lib {
namespace {

using std::chrono::milliseconds;
using Repeat = ClientRequests::AllowRetry;

// A server that echoes requests or replies with scripted codes. It never replies to the write
// "later", and it closes the session on the write "drop".
class EchoServer {
  public:
    // `keys` is the path of the key file for TCP clients. If it is empty, clients need no key.
    explicit EchoServer(std::string keys = "") : keys_(std::move(keys)) {
        ::mkdtemp(directory_.data());
        start();
    }
    ~EchoServer() {
        stop();
        ::rmdir(directory_.c_str());
    }
    std::string path() const { return directory_ + "/sock"; }
    uint16_t port() const { return port_; }
    void start() {
        std::promise<void> ready;
        thread_ = std::thread([&] { serve(ready); });
        ready.get_future().wait();
    }
    void stop() {
        if (!thread_.joinable()) return;
        loop_->stop();
        thread_.join();
    }
    // Sets the codes of the next replies, after which the code is DONE again. Requests for a client
    // ID are not affected.
    void script_reply_codes(std::vector<pb::Code> codes) {
        const std::lock_guard guard(mutex_);
        codes_ = {codes.rbegin(), codes.rend()};
    }
    // Sets the result of the next write.
    void will_return_once(std::string result) {
        const std::lock_guard guard(mutex_);
        next_result_ = std::move(result);
    }
    // Returns the requests received since the last call, except requests for a client ID.
    std::vector<pb::Request> take_requests() {
        const std::lock_guard guard(mutex_);
        return std::exchange(requests_, {});
    }
    std::atomic<bool> in_cluster = true;

  private:
    void serve(std::promise<void>& ready) {
        Loop loop;
        net::ClientServerOptions options;
        options.path = path();
        std::unique_ptr<net::ClientServer> server;
        net::ClientServer::Handlers handlers;
        handlers.on_hello = [this](const net::SessionInfo&, const pb::Hello& hello,
                                   pb::HelloReply& reply) {
            if (hello.group() == "nosuch") {
                reply.set_code(pb::BAD_REQUEST);
                reply.set_reason("there is no group nosuch");
            }
            if (!in_cluster || hello.group().empty()) return;
            reply.mutable_client()->set_creation_index(10);
            reply.mutable_client()->set_random(++clients_);
        };
        handlers.on_request = [&](const net::SessionInfo& info, pb::Request&& request) {
            const std::lock_guard guard(mutex_);
            if (!request.has_identity()) requests_.push_back(request);
            const std::string& data = request.write().data();
            if (data == "later") return;
            if (data == "drop" || request.has_move_master() || request.has_new_history())
                return server->close(info.id, pb::OTHER_ERROR, "dropped");
            pb::Reply reply;
            reply.set_id(request.id());
            reply.set_result(request.has_read() ? request.read().query() : data);
            if (request.has_write() && !next_result_.empty())
                reply.set_result(std::exchange(next_result_, {}));
            if (!codes_.empty() && !request.has_identity()) {
                reply.set_code(codes_.back());
                reply.set_reason("as told");
                codes_.pop_back();
            }
            server->reply(info.id, std::move(reply));
        };
        handlers.on_closed = [](net::SessionId) {};
        server = std::make_unique<net::ClientServer>(loop, options, handlers);
        if (!keys_.empty()) server->set_keys(*net::read_keys(keys_));
        EXPECT_TRUE(server->listen({*net::Address::parse("127.0.0.1", 0)}));
        port_ = server->tcp_port();
        loop.on_batch_end([&] { server->flush(); });
        loop_ = &loop;
        ready.set_value();
        loop.run();
    }

    const std::string keys_;
    std::string directory_ = "/tmp/assent-test-XXXXXX";
    Loop* loop_ = nullptr;
    uint16_t port_ = 0;
    uint64_t clients_ = 0;
    std::mutex mutex_;
    // The scripted reply codes, in reverse order.
    std::vector<pb::Code> codes_;
    std::string next_result_;
    std::vector<pb::Request> requests_;
    std::thread thread_;
};

pb::Request write(const std::string& data) {
    pb::Request request;
    request.mutable_write()->set_data(data);
    return request;
}

pb::Request read(const std::string& query) {
    pb::Request request;
    request.mutable_read()->set_query(query);
    return request;
}

Time deadline_in_ms(int ms) { return Clock::now() + milliseconds(ms); }

Time long_deadline() { return deadline_in_ms(20'000); }

// A client that by default reports errors without waiting, as assentctl does.
struct TestClient {
    explicit TestClient(const std::string& address, const std::string& group = "kv",
                        bool eager = true, const std::string& key = "")
        : client(reactor, {address, group, "test", {.fail_if_no_majority = eager}, key}) {}
    pb::Reply call(pb::Request request, Time until = long_deadline()) {
        return client.call(std::move(request), until);
    }
    Reactor reactor;
    Client client;
};

// Submits a request and waits until the server has received it `times` times or it has completed.
// Then calls `before_expiry` and lets the deadline expire.
pb::Reply expire_after(size_t times, EchoServer& server, TestClient& test_client,
                       pb::Request request, std::function<void()> before_expiry = {}) {
    EXPECT_EQ(test_client.client.connect(long_deadline()).code(), pb::DONE);
    server.take_requests();
    pb::Reply reply;
    test_client.client.requests.submit(std::move(request), long_deadline(),
                                       [&reply](pb::Reply&& r) { reply = std::move(r); });
    EXPECT_TRUE(test_client.client.run(long_deadline(), [&, request_count = size_t(0)]() mutable {
        return (request_count += server.take_requests().size()) >= times ||
               test_client.client.requests.outstanding() == 0;
    }));
    if (before_expiry) before_expiry();
    test_client.client.requests.tick(long_deadline() + std::chrono::hours(1));
    return reply;
}

TEST(Client, CallsOverUnixSocketAndTcp) {
    EchoServer server;
    for (const std::string& address : {server.path(), "127.0.0.1:" + std::to_string(server.port()),
                                       "localhost:" + std::to_string(server.port())}) {
        TestClient test_client(address);
        const pb::Reply reply = test_client.call(write(std::string(1u << 20, 'x')));
        EXPECT_EQ(reply.code(), pb::DONE) << reply.reason();
        EXPECT_EQ(reply.result().size(), 1u << 20);
        EXPECT_EQ(reply.client().creation_index(), 10u);
        EXPECT_EQ(reply.sequence(), 1u);
        const pb::Request received = server.take_requests().at(0);
        EXPECT_EQ(received.group(), "kv");
        EXPECT_EQ(received.first_unanswered(), 1u);
        EXPECT_GT(received.deadline_ms(), 1'000u) << "the deadline is the remaining time";
        EXPECT_LT(received.deadline_ms(), 20'000u)
            << "the deadline leaves time for the daemon's reply";
        EXPECT_EQ(test_client.call(read("query")).result(), "query");
        server.take_requests();
    }
}

TEST(Client, ReportsConnectionErrorImmediately) {
    EchoServer server;
    const auto connect_error = [](const std::string& address, const std::string& group = "kv") {
        TestClient test_client(address, group);
        const pb::Reply reply = test_client.client.connect(long_deadline());
        EXPECT_FALSE(reply.reason().empty());
        EXPECT_EQ(test_client.call(write("x")).code(), reply.code());
        return reply.code();
    };
    EXPECT_EQ(connect_error("/nonexistent/sock"), pb::NOT_REACHABLE);
    EXPECT_EQ(connect_error("127.0.0.1:1"), pb::NOT_REACHABLE);
    EXPECT_EQ(connect_error("nothing"), pb::USAGE);
    EXPECT_EQ(connect_error(":1"), pb::USAGE);
    EXPECT_EQ(connect_error(" ,"), pb::USAGE);
    EXPECT_EQ(connect_error("/" + std::string(200, 'x')), pb::USAGE);
    EXPECT_EQ(connect_error(server.path(), "nosuch"), pb::BAD_REQUEST);
}

TEST(Client, TriesSeveralAddressesInTurn) {
    EchoServer server;
    EXPECT_EQ(TestClient("127.0.0.1:1, nothing, /nonexistent/sock," + server.path())
                  .call(write("x"))
                  .code(),
              pb::DONE);
    const pb::Reply none = TestClient("127.0.0.1:1 /nonexistent/sock").call(write("x"));
    EXPECT_EQ(none.code(), pb::NOT_REACHABLE);
    EXPECT_NE(none.reason().find("127.0.0.1:1"), std::string::npos) << none.reason();
    EXPECT_NE(none.reason().find("/nonexistent/sock"), std::string::npos) << none.reason();
}

// During a rolling key rotation, a client has both the old and the new key.
TEST(Client, TriesEachOfItsKeysAtEachAddress) {
    char directory[] = "/tmp/assent-test-XXXXXX";
    ASSERT_NE(::mkdtemp(directory), nullptr);
    const auto file = [&](const std::string& name, const std::string& identities) {
        const std::string path = std::string(directory) + "/" + name;
        std::ofstream out(path);
        for (const char identity : identities)
            out << identity << ":" << std::string(64, identity) << "\n";
        out.close();
        EXPECT_EQ(::chmod(path.c_str(), 0600), 0);
        return path;
    };
    const std::string a = file("a", "a"), b = file("b", "b"), both = file("both", "ab"),
                      others = file("others", "cde");
    {
        EchoServer old(a), fresh(b);
        const auto at = [](const EchoServer& server) {
            return "127.0.0.1:" + std::to_string(server.port());
        };
        const auto call = [](const std::string& address, const std::string& key) {
            return TestClient(address, "kv", true, key).call(write("x"));
        };
        EXPECT_EQ(call(at(old), both).code(), pb::DONE);
        EXPECT_EQ(call(at(fresh), both).code(), pb::DONE);
        EXPECT_EQ(call(at(fresh) + "," + at(old), a).code(), pb::DONE);
        const pb::Reply refused = call(at(old) + "," + at(fresh), others);
        EXPECT_EQ(refused.code(), pb::NOT_REACHABLE);
        EXPECT_NE(refused.reason().find("the daemon might not accept any key in " + others),
                  std::string::npos)
            << refused.reason();
    }
    for (const std::string& path : {a, b, both, others}) ::unlink(path.c_str());
    ::rmdir(directory);
}

TEST(Client, UnresponsiveServerTimesOutAtDeadline) {
    char directory[] = "/tmp/assent-test-XXXXXX";
    ASSERT_NE(::mkdtemp(directory), nullptr);
    sockaddr_un a{};
    a.sun_family = AF_UNIX;
    (std::string(directory) + "/sock").copy(a.sun_path, sizeof a.sun_path - 1);
    const Fd silent_server(::socket(AF_UNIX, SOCK_STREAM, 0));
    ASSERT_EQ(::bind(silent_server.get(), reinterpret_cast<sockaddr*>(&a), sizeof a), 0);
    ASSERT_EQ(::listen(silent_server.get(), 0), 0);
    std::deque<TestClient> all;
    // The backlog holds one connection, so the other clients block while connecting.
    for (int i = 0; i < 3; ++i) {
        const pb::Reply reply = all.emplace_back(a.sun_path).call(write("x"), deadline_in_ms(50));
        EXPECT_EQ(reply.code(), pb::TIMED_OUT) << reply.reason();
    }
    all.clear();
    EchoServer server;
    EXPECT_EQ(TestClient(std::string(a.sun_path) + "," + server.path()).call(write("x")).code(),
              pb::DONE)
        << "an unresponsive address leaves time to try the next one";
    ::unlink(a.sun_path);
    ::rmdir(directory);
}

TEST(Client, CompletesManyConcurrentRequests) {
    EchoServer server;
    TestClient test_client(server.path());
    // This exceeds the limit of pending requests per session, so the server applies flow control.
    constexpr size_t count = 20'000;
    std::vector<int> seen(count);
    test_client.client.session.start(Clock::now());
    for (size_t i = 0; i < count; ++i) {
        test_client.client.requests.submit(write(std::to_string(i)), long_deadline(),
                                           [&seen, i](const pb::Reply& reply) {
                                               seen[i] += reply.code() == pb::DONE &&
                                                          reply.result() == std::to_string(i);
                                           });
    }
    EXPECT_TRUE(test_client.client.run(long_deadline(), [&test_client] {
        return test_client.client.requests.outstanding() == 0;
    }));
    EXPECT_EQ(std::count(seen.begin(), seen.end(), 1), ptrdiff_t(count));
}

TEST(Client, TimedOutWriteIsUnknownAndSessionSurvives) {
    EchoServer server;
    TestClient test_client(server.path());
    const pb::Reply reply = expire_after(1, server, test_client, write("later"));
    EXPECT_EQ(reply.code(), pb::UNKNOWN);
    EXPECT_EQ(reply.sequence(), 1u);
    EXPECT_EQ(reply.client().random(), 1u);
    EXPECT_EQ(test_client.call(write("next")).result(), "next");
    EXPECT_EQ(test_client.client.requests.connect_count(), 1u);
}

TEST(Client, RetriesKeepClientIdAndSequenceNumber) {
    EchoServer server;
    TestClient test_client(server.path());
    server.script_reply_codes({pb::BUSY, pb::NO_MASTER, pb::UNKNOWN, pb::UNKNOWN});
    EXPECT_EQ(test_client.call(write("data")).code(), pb::DONE);
    const std::vector<pb::Request> received = server.take_requests();
    ASSERT_EQ(received.size(), 5u);
    for (const pb::Request& r : received) {
        EXPECT_EQ(r.client().random(), 1u);
        EXPECT_EQ(r.sequence(), 1u);
    }
    EXPECT_LE(received[4].deadline_ms(), received[0].deadline_ms());
}

TEST(Client, UnknownOutcomePersistsUntilDefiniteReply) {
    EchoServer server;
    for (const pb::Code later : {pb::BUSY, pb::NO_MASTER, pb::NO_MAJORITY, pb::TIMED_OUT,
                                 pb::NOT_PERMITTED, pb::BAD_REQUEST, pb::OTHER_ERROR}) {
        std::vector<pb::Code> codes(100, later);
        codes[0] = pb::UNKNOWN;
        server.script_reply_codes(codes);
        TestClient test_client(server.path());
        EXPECT_EQ(expire_after(3, server, test_client, write("data")).code(), pb::UNKNOWN) << later;
    }
    server.script_reply_codes({pb::UNKNOWN, pb::CANCELLED});
    EXPECT_EQ(TestClient(server.path()).call(write("data")).code(), pb::CANCELLED)
        << "a definite reply resolves the unknown outcome";
}

TEST(Client, EagerClientReportsNoMajorityImmediately) {
    EchoServer server;
    TestClient eager(server.path()), patient(server.path(), "kv", false);
    server.script_reply_codes({pb::NO_MAJORITY});
    EXPECT_EQ(eager.call(write("data")).code(), pb::NO_MAJORITY);
    server.script_reply_codes({pb::NO_MAJORITY});
    EXPECT_EQ(patient.call(write("data")).code(), pb::DONE);
    server.in_cluster = false;
    EXPECT_EQ(TestClient(server.path()).call(write("data")).code(), pb::NO_MAJORITY);
    EXPECT_EQ(TestClient(server.path(), "").call(read("hosts")).code(), pb::DONE)
        << "no client id is needed";
}

TEST(Client, KeepsLastErrorAfterDaemonStops) {
    EchoServer server;
    TestClient test_client(server.path());
    server.script_reply_codes(std::vector<pb::Code>(100, pb::NO_MASTER));
    const pb::Reply reply = expire_after(2, server, test_client, read("q"), [&] {
        server.stop();
        EXPECT_TRUE(test_client.client.run(long_deadline(), [&test_client] {
            return !test_client.client.session.up();
        }));
    });
    EXPECT_EQ(reply.code(), pb::NO_MASTER);
    EXPECT_EQ(reply.reason(), "as told");
    server.start();
    server.script_reply_codes({});
    EXPECT_EQ(test_client.call(write("x")).code(), pb::DONE) << "the client reconnects";
}

TEST(Client, ReturnsFirstReplyWhenRetriesAreDisabled) {
    EchoServer server;
    TestClient test_client(server.path());
    ASSERT_EQ(test_client.client.connect(long_deadline()).code(), pb::DONE);
    std::map<std::string, pb::Code> codes;
    const auto submit = [&](const std::string& name, pb::Request request) {
        test_client.client.requests.submit(
            std::move(request), long_deadline(),
            [&codes, name](pb::Reply&& r) { codes[name] = r.code(); }, Repeat::no);
    };
    const auto wait = [&] {
        return test_client.client.run(long_deadline(), [&] {
            return test_client.client.requests.outstanding() == 0;
        });
    };
    server.script_reply_codes({pb::BUSY});
    submit("busy", write("x"));
    EXPECT_TRUE(wait());
    EXPECT_EQ(codes["busy"], pb::BUSY);
    submit("later", write("later"));
    submit("drop", write("drop"));
    EXPECT_TRUE(wait());
    EXPECT_EQ(codes["later"], pb::UNKNOWN);
    EXPECT_EQ(codes["drop"], pb::UNKNOWN);
}

TEST(Client, RenewalOvertakesQueuedWrites) {
    constexpr int kWrites = 32;
    EchoServer server;
    TestClient test_client(server.path());
    pb::KvResult opened;
    opened.set_id(1);
    opened.set_fencing_number(1);
    server.will_return_once(opened.SerializeAsString());
    pb::KvOpen terms;
    terms.set_lock("x");
    const uint64_t claim = test_client.client.claims.acquire(terms);
    ASSERT_TRUE(test_client.client.run(long_deadline(), [&] {
        return test_client.client.claims.state(claim)->stage == Holder::Stage::held;
    }));
    server.take_requests();

    for (int n = 0; n < kWrites; ++n)
        test_client.client.requests.submit(write(std::string(1 << 20, 'x')), long_deadline(),
                                           nullptr);
    while (test_client.client.requests.outstanding() == kWrites) {
        std::this_thread::sleep_until(test_client.client.claims.next_tick());
        test_client.client.claims.tick(Clock::now());
    }
    std::vector<pb::Request> received;
    ASSERT_TRUE(test_client.client.run(long_deadline(), [&] {
        return !(received = server.take_requests()).empty();
    }));
    pb::KvWrite first;
    EXPECT_TRUE(first.ParseFromString(received[0].write().data()) && first.has_renew());
}

TEST(Client, DoesNotRetryMoveMasterOrNewHistory) {
    pb::Request move, history;
    move.mutable_move_master();
    history.mutable_new_history();
    for (pb::Request request : {move, history}) {
        EchoServer server;
        TestClient test_client(server.path());
        const pb::Reply reply = test_client.call(std::move(request));
        EXPECT_NE(reply.code(), pb::DONE);
        EXPECT_NE(reply.reason().find("dropped"), std::string::npos) << reply.reason();
        EXPECT_EQ(server.take_requests().size(), 1u);
    }
}

TEST(Client, UnknownReplyToOutcomeQueryIsFinal) {
    EchoServer server;
    TestClient test_client(server.path());
    server.script_reply_codes({pb::UNKNOWN});
    pb::Request request;
    request.mutable_outcome()->mutable_client()->set_random(5);
    request.mutable_outcome()->set_sequence(7);
    const pb::Reply reply = test_client.call(std::move(request));
    EXPECT_EQ(reply.code(), pb::UNKNOWN);
    EXPECT_EQ(reply.client().random(), 5u);
    EXPECT_EQ(reply.sequence(), 7u);
}

}  // namespace
}  // namespace assent::lib
