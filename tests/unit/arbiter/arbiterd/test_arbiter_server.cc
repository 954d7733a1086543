// Tests the arbiter's server with real clients over TLS and with unauthenticated connections, all
// on one event loop.
#include <gtest/gtest.h>

#include <stdlib.h>
#include <sys/un.h>

#include <filesystem>
#include <fstream>
#include <future>

#include "arbiter/arbiterd/control_server.h"
#include "arbiter/connection/arbiter_client.h"
#include "arbiter_support.h"
#include "common/base/clock.h"
#include "tests/support/enrollment.h"
#include "tests/support/memory_env.h"
#include "tests/unit/common/net/net_support.h"

namespace assent::arbiter {
namespace {

using ledger::FaultEnv;
using net::ArbiterClient;
using test::closed_by_peer;
using test::connect_to;

wire::ArbiterRequestFrame vote(uint64_t id, uint64_t epoch, const VoterId& candidate,
                               ClusterId group = kGroup) {
    return {id, group, "kv", ArbiterVoteRequest{Epoch(epoch), candidate, {candidate}, Epoch()}};
}

struct Connection {
    Connection(Loop& loop, uint16_t port, const net::TlsKey& key, uint32_t node,
               const net::ArbiterClientOptions& options = {}, const std::string& host = "127.0.0.1")
        : connection(
              loop, host + ":" + std::to_string(port), key, with_node(options, node),
              [this](bool up, ArbiterId id, const std::string& reason) {
                  arbiter = id;
                  failures += !up;
                  last_error = reason;
                  EXPECT_EQ(up, connection.is_up());
              },
              [this](const wire::ArbiterResponseFrame& response) {
                  responses[response.id] = response;
              }) {}

    static net::ArbiterClientOptions with_node(net::ArbiterClientOptions options, uint32_t node) {
        options.cluster_name = "shop";
        options.node = NodeId(node);
        return options;
    }

    ArbiterId arbiter;
    size_t failures = 0;
    std::string last_error;
    std::map<uint64_t, wire::ArbiterResponseFrame> responses;
    ArbiterClient connection;
};

class ArbiterServer : public testing::Test {
  protected:
    ArbiterServer() { start(); }
    ~ArbiterServer() override {
        server_.reset();
        store_.reset();
    }

    void start(const ServerLimits& limits = {}) {
        stop();
        // Writes that fail because of a simulated crash are expected.
        store_ = std::make_unique<RecordStore>(env_, "/arbiter", StoreLimits(),
                                               [](const std::string& reason) {
                                                   if (reason.find("before the crash") ==
                                                       std::string::npos)
                                                       ADD_FAILURE() << reason;
                                               });
        ASSERT_TRUE(store_->add(key('a')));
        ASSERT_TRUE(store_->add(key('b')));
        server_ = std::make_unique<Server>(loop_, *store_, *net::Address::parse("127.0.0.1", port_),
                                           limits);
        port_ = server_->port();
        ASSERT_TRUE(until([&] { return store_->durable_batch() >= store_->latest_batch(); }));
    }
    void stop() {
        server_.reset();
        store_.reset();
    }
    bool until(const std::function<bool()>& done) { return test::run_until(loop_, done); }
    wire::ArbiterResponseFrame send_and_wait(Connection& connection,
                                             const wire::ArbiterRequestFrame& request) {
        EXPECT_TRUE(until([&] { return connection.connection.is_up(); })) << connection.last_error;
        EXPECT_TRUE(connection.connection.send_request(request));
        EXPECT_TRUE(until([&] { return connection.responses.contains(request.id); }));
        return connection.responses[request.id];
    }

    Loop loop_;
    FaultEnv env_;
    uint16_t port_ = 0;
    std::unique_ptr<RecordStore> store_;
    std::unique_ptr<Server> server_;
};

TEST_F(ArbiterServer, GrantsOneVotePerEpoch) {
    Connection one(loop_, port_, key('a'), 1), two(loop_, port_, key('a'), 2);
    EXPECT_TRUE(send_and_wait(one, vote(1, 4, kVoter1)).granted);
    const wire::ArbiterResponseFrame denied = send_and_wait(two, vote(2, 4, kVoter2));
    EXPECT_FALSE(denied.granted);
    EXPECT_EQ(denied.record.ballot, Epoch(4));
    EXPECT_EQ(denied.record.voted_for, kVoter1);
    EXPECT_EQ(one.arbiter, store_->find(key('a').identity)->id);
    EXPECT_EQ(store_->find(key('a').identity)->name, "shop");
    EXPECT_EQ(server_->nodes(*store_->find(key('a').identity)).size(), 2u);
    EXPECT_TRUE(server_->nodes(*store_->find(key('b').identity)).empty());
}

TEST_F(ArbiterServer, ClusterCannotAccessRecordsOfAnotherKey) {
    Connection one(loop_, port_, key('a'), 1), foreign(loop_, port_, key('b'), 1);
    EXPECT_TRUE(send_and_wait(one, vote(1, 4, kVoter1)).granted);
    const wire::ArbiterResponseFrame response =
        send_and_wait(foreign, {2, kGroup, "kv", ArbiterQuery{}});
    EXPECT_EQ(response.record, ArbiterRecord());
    EXPECT_TRUE(send_and_wait(foreign, vote(3, 9, kVoter2)).granted);
    EXPECT_EQ(send_and_wait(one, {4, kGroup, "kv", ArbiterQuery{}}).record.ballot, Epoch(4));
}

// Each node offers its highest protocol version, and the arbiter selects the lower of that and its
// own.
TEST_F(ArbiterServer, ServesClustersOfDifferentVersions) {
    Connection one(loop_, port_, key('a'), 1),
        newer(loop_, port_, key('b'), 1, {.version = wire::kArbiterVersion + 7});
    EXPECT_TRUE(send_and_wait(one, vote(1, 4, kVoter1)).granted);
    EXPECT_TRUE(send_and_wait(newer, vote(1, 4, kVoter2)).granted);
    Connection none(loop_, port_, key('a'), 2, {.version = 0});
    EXPECT_TRUE(until([&] { return none.failures > 0; }));
    EXPECT_TRUE(one.connection.is_up() && newer.connection.is_up());
}

TEST_F(ArbiterServer, TellsAnOlderNodeWhyItIsRefused) {
    Connection older(loop_, port_, key('a'), 1, {.version = wire::kMinArbiterVersion - 1});
    EXPECT_TRUE(until([&] { return older.failures > 0; }));
    EXPECT_NE(older.connection.refusal().find("Upgrade assent on the node"), std::string::npos)
        << older.last_error;
}

TEST_F(ArbiterServer, RejectsUnknownOrIncorrectKey) {
    net::TlsKey invalid = key('a');
    invalid.secret = key('b').secret;
    Connection unknown(loop_, port_, key('c'), 1), impostor(loop_, port_, invalid, 1);
    EXPECT_TRUE(until([&] { return unknown.failures > 0 && impostor.failures > 0; }));
    EXPECT_NE(unknown.last_error.find("assent-arbiterctl"), std::string::npos)
        << unknown.last_error;
    EXPECT_FALSE(unknown.connection.send_request(vote(1, 4, kVoter1)));
    // Once the key is added, the client connects without further action.
    ASSERT_TRUE(store_->add(key('c')));
    EXPECT_TRUE(until([&] { return unknown.connection.is_up(); }));
    EXPECT_FALSE(impostor.connection.is_up());
}

TEST_F(ArbiterServer, CrashBeforeResponseNeverGrantsTwoVotes) {
    Connection one(loop_, port_, key('a'), 1), two(loop_, port_, key('a'), 2);
    EXPECT_TRUE(until([&] { return one.connection.is_up() && two.connection.is_up(); }));
    const ArbiterId id = one.arbiter;
    std::promise<void> resume_disk;
    env_.on_operation([resumed = resume_disk.get_future().share()](auto&&...) { resumed.wait(); });
    EXPECT_TRUE(one.connection.send_request(vote(1, 4, kVoter1)));
    // A query for another group needs no write. Its response shows that the vote was processed.
    send_and_wait(one, {9, {9, 9}, "other", ArbiterQuery{}});
    EXPECT_FALSE(one.responses.contains(1)) << "the vote is not durable yet";
    resume_disk.set_value();
    env_.crash(FaultEnv::Loss::everything);
    const size_t failures = one.failures;
    start();
    EXPECT_TRUE(until([&] {
        return one.failures > failures && one.connection.is_up() && two.connection.is_up();
    }));
    EXPECT_EQ(one.arbiter, id);
    const bool was_acknowledged = one.responses.contains(1);
    const bool second = send_and_wait(two, vote(2, 4, kVoter2)).granted;
    EXPECT_FALSE(was_acknowledged && second);
    EXPECT_NE(send_and_wait(one, vote(3, 4, kVoter1)).granted, second);
}

// While its disk is full, the arbiter does not respond to requests that change a record.
TEST_F(ArbiterServer, ClientDetectsUnresponsiveArbiter) {
    net::ArbiterClientOptions impatient;
    impatient.response_timeout_us = 100'000;
    Connection one(loop_, port_, key('a'), 1, impatient);
    EXPECT_TRUE(until([&] { return one.connection.is_up(); }));
    env_.set_free_bytes(0);
    uint64_t epoch = 1;
    // Change the record until the file has to be rewritten.
    while (store_->last_error().empty()) {
        (void)store_->handle_request(*store_->find(key('a').identity), vote(1, epoch++, kVoter1));
        store_->flush();
        store_->poll_writer();
    }
    EXPECT_TRUE(one.connection.send_request(vote(7, epoch, kVoter1)));
    EXPECT_TRUE(until([&] { return one.failures > 0; }));
    EXPECT_NE(one.last_error.find("is not responding"), std::string::npos) << one.last_error;
    EXPECT_TRUE(until([&] { return server_->deferred_response_count() == 0; }))
        << "deferred responses must not accumulate across reconnects";
    env_.set_free_bytes(UINT64_MAX);
    EXPECT_TRUE(until([&] { return store_->last_error().empty() && one.connection.is_up(); }));
    EXPECT_TRUE(send_and_wait(one, vote(8, epoch, kVoter1)).granted);
}

TEST_F(ArbiterServer, LimitsNumberOfUnauthenticatedConnections) {
    start({.max_unauthenticated = 3, .handshake_timeout_us = 3'600'000'000});
    std::vector<Fd> silent;
    for (int i = 0; i < 5; ++i) silent.push_back(connect_to("127.0.0.1", port_));
    Connection node(loop_, port_, key('a'), 1);
    EXPECT_TRUE(until([&] { return node.connection.is_up(); }));
    ASSERT_EQ(server_->connections(), 3u);
    for (int i = 0; i < 3; ++i) EXPECT_TRUE(until([&] { return closed_by_peer(silent[i]); }));
}

TEST_F(ArbiterServer, LimitsLifetimeOfUnauthenticatedConnections) {
    start({.handshake_timeout_us = 300'000});
    Connection node(loop_, port_, key('a'), 1);
    EXPECT_TRUE(until([&] { return node.connection.is_up(); }));
    const Fd silent = connect_to("127.0.0.1", port_);
    EXPECT_TRUE(until([&] { return closed_by_peer(silent); }));
    const Fd noise = connect_to("127.0.0.1", port_);
    const std::string bytes(1000, 'x');
    ASSERT_EQ(::send(noise.get(), bytes.data(), bytes.size(), MSG_NOSIGNAL), ssize_t(bytes.size()));
    EXPECT_TRUE(until([&] { return closed_by_peer(noise); }));
    EXPECT_TRUE(node.connection.is_up());
    EXPECT_EQ(server_->connections(), 1u);
}

TEST_F(ArbiterServer, LimitsConnectionsPerCluster) {
    start({.max_connections_per_cluster = 2});
    Connection one(loop_, port_, key('a'), 1), two(loop_, port_, key('a'), 2);
    EXPECT_TRUE(until([&] { return one.connection.is_up() && two.connection.is_up(); }));
    Connection three(loop_, port_, key('a'), 3), other(loop_, port_, key('b'), 3);
    EXPECT_TRUE(until([&] { return three.failures > 0 && other.connection.is_up(); }));
    EXPECT_NE(three.last_error.find("cluster has reached its connection limit"), std::string::npos)
        << three.last_error;
}

// A node with its own event loop. While that loop does not run, the connection stays open but does
// not respond, as if the host had lost power or changed its address.
struct SilentNode {
    SilentNode(Loop& server_loop, uint16_t port, uint32_t node,
               const net::ArbiterClientOptions& options = {})
        : link(loop, port, key('a'), node, options) {
        const auto run_for_a_moment = [](Loop& one) {
            bool is_over = false;
            one.timer_once(1'000, [&is_over] { is_over = true; });
            test::run_until(one, [&is_over] { return is_over; });
        };
        const int64_t deadline_us = raw_now_us() + 20'000'000;
        while (!link.connection.is_up() && raw_now_us() < deadline_us) {
            run_for_a_moment(loop);
            run_for_a_moment(server_loop);
        }
        EXPECT_TRUE(link.connection.is_up()) << link.last_error;
    }
    Loop loop;
    Connection link;
};

TEST_F(ArbiterServer, ReplacesUnresponsiveConnectionEvenAtConnectionLimit) {
    start({.max_connections_per_cluster = 2, .probe_timeout_us = 100'000});
    const SilentNode silent(loop_, port_, 1);
    Connection two(loop_, port_, key('a'), 2);
    ASSERT_TRUE(until([&] { return two.connection.is_up(); }));
    Connection restarted(loop_, port_, key('a'), 1);
    EXPECT_TRUE(send_and_wait(restarted, vote(1, 4, kVoter1)).granted);
    EXPECT_EQ(restarted.failures + two.failures, 0u);
    EXPECT_EQ(server_->connections(), 2u);
    EXPECT_EQ(two.connection.refused_clones(), "");
}

TEST_F(ArbiterServer, RefusesNodeWhoseProtocolIsTooOld) {
    Connection old(loop_, port_, key('a'), 1, {.version = wire::kMinArbiterVersion - 1});
    ASSERT_TRUE(until([&] { return old.failures > 0; }));
    EXPECT_NE(old.last_error.find("Upgrade assent on the node"), std::string::npos)
        << old.last_error;
}

TEST_F(ArbiterServer, KeepsRespondingOriginalAndReportsCopyToBoth) {
    start({.clone_report_duration_us = 1'500'000});
    const ClusterRecord& cluster = *store_->find(key('a').identity);
    Connection one(loop_, port_, key('a'), 1, {.process_id = 7}), two(loop_, port_, key('a'), 2);
    ASSERT_TRUE(until([&] { return one.connection.is_up() && two.connection.is_up(); }));
    // A copy that was restored from a memory snapshot even has the original's process ID.
    for (const uint64_t process : {8, 7}) {
        {
            Connection copy(loop_, port_, key('a'), 1, {.process_id = process});
            ASSERT_TRUE(until([&] { return copy.connection.is_refused_as_clone(); }));
            EXPECT_NE(copy.last_error.find("clone"), std::string::npos) << copy.last_error;
            EXPECT_TRUE(until([&] {
                return one.connection.refused_clones() == "127.0.0.1" &&
                       two.connection.refused_clones() == "127.0.0.1";
            }));
            EXPECT_EQ(server_->refused_clone_addresses(cluster),
                      std::vector<std::string>{"127.0.0.1"});
            EXPECT_FALSE(copy.connection.is_up());
        }
        EXPECT_TRUE(until([&] { return one.connection.refused_clones().empty(); }));
        EXPECT_TRUE(server_->refused_clone_addresses(cluster).empty());
    }
    EXPECT_TRUE(send_and_wait(one, vote(1, 4, kVoter1)).granted);
    EXPECT_EQ(one.failures + two.failures, 0u);
}

TEST_F(ArbiterServer, RefusesKnownCopyWhileOriginalNodeIsDownAndAfterArbiterRestart) {
    std::optional<Connection> one(std::in_place, loop_, port_, key('a'), 1);
    ASSERT_TRUE(until([&] { return one->connection.is_up(); }));
    Connection copy(loop_, port_, key('a'), 1, {.reconnect_max_us = 50'000});
    ASSERT_TRUE(until([&] { return copy.connection.is_refused_as_clone(); }));
    one.reset();
    start({.clone_holdoff_us = 600'000'000});
    ASSERT_TRUE(until([&] {
        return !server_->refused_clone_addresses(*store_->find(key('a').identity)).empty();
    }));
    one.emplace(loop_, port_, key('a'), 1);
    EXPECT_TRUE(send_and_wait(*one, vote(1, 4, kVoter1)).granted);
    EXPECT_FALSE(copy.connection.is_up());
}

TEST_F(ArbiterServer, AcceptsKnownCopyOnlyAfterAllOriginalNodesAreGone) {
    start({.clone_holdoff_us = 0});
    std::optional<Connection> one(std::in_place, loop_, port_, key('a'), 1);
    std::optional<Connection> two(std::in_place, loop_, port_, key('a'), 2);
    ASSERT_TRUE(until([&] { return one->connection.is_up() && two->connection.is_up(); }));
    const net::ArbiterClientOptions eager{.reconnect_max_us = 50'000};
    Connection copy_one(loop_, port_, key('a'), 1, eager),
        copy_two(loop_, port_, key('a'), 2, eager);
    ASSERT_TRUE(until([&] {
        return copy_one.connection.is_refused_as_clone() &&
               copy_two.connection.is_refused_as_clone();
    }));
    one.reset();
    const int64_t observed_until_us = raw_now_us() + 300'000;  // several attempts of the copy
    EXPECT_TRUE(
        until([&] { return copy_one.connection.is_up() || raw_now_us() > observed_until_us; }));
    EXPECT_FALSE(copy_one.connection.is_up());
    two.reset();
    EXPECT_TRUE(until([&] { return copy_one.connection.is_up() && copy_two.connection.is_up(); }));
    EXPECT_FALSE(copy_one.connection.is_refused_as_clone());
}

TEST_F(ArbiterServer, RefusesKnownCopyThatReconnectsFirstAfterNetworkOutage) {
    constexpr int64_t kHoldoffUs = 300'000;
    start({.clone_holdoff_us = kHoldoffUs});
    std::optional<Connection> one(std::in_place, loop_, port_, key('a'), 1);
    ASSERT_TRUE(until([&] { return one->connection.is_up(); }));
    // The copy is cut off from the arbiter while its own loop does not run.
    Loop copy_loop;
    Connection copy(copy_loop, port_, key('a'), 1,
                    {.reconnect_min_us = 200'000, .reconnect_max_us = 200'000});
    const auto run_both_until = [&](const std::function<bool()>& done) {
        return until([&] {
            bool is_over = false;
            copy_loop.timer_once(1'000, [&is_over] { is_over = true; });
            test::run_until(copy_loop, [&is_over] { return is_over; });
            return done();
        });
    };
    const ClusterRecord& cluster = *store_->find(key('a').identity);
    ASSERT_TRUE(run_both_until([&] { return copy.connection.is_refused_as_clone(); }));
    one.reset();
    ASSERT_TRUE(until([&] { return server_->nodes(cluster).empty(); }));
    const int64_t outage_ends_us = raw_now_us() + 2 * kHoldoffUs;
    ASSERT_TRUE(until([&] { return raw_now_us() > outage_ends_us; }));
    // The copy is accepted eventually, but the original first gets the full holdoff to reconnect.
    const int64_t reachable_us = raw_now_us();
    run_both_until(
        [&] { return copy.connection.is_up() || raw_now_us() > reachable_us + kHoldoffUs; });
    EXPECT_GE(raw_now_us() - reachable_us, kHoldoffUs);
}

TEST_F(ArbiterServer, ProtectsFormerlyRefusedClusterWhenOneOfItsNodesFails) {
    start({.clone_holdoff_us = 0});
    const net::ArbiterClientOptions eager{.reconnect_max_us = 50'000};
    std::optional<Connection> early_one(std::in_place, loop_, port_, key('a'), 1);
    std::optional<Connection> early_two(std::in_place, loop_, port_, key('a'), 2);
    ASSERT_TRUE(
        until([&] { return early_one->connection.is_up() && early_two->connection.is_up(); }));
    std::optional<Connection> one(std::in_place, loop_, port_, key('a'), 1, eager);
    Connection two(loop_, port_, key('a'), 2, eager);
    ASSERT_TRUE(until([&] {
        return one->connection.is_refused_as_clone() && two.connection.is_refused_as_clone();
    }));
    early_one.reset();
    early_two.reset();
    ASSERT_TRUE(until([&] { return one->connection.is_up() && two.connection.is_up(); }));

    Connection copy(loop_, port_, key('a'), 1, eager);
    ASSERT_TRUE(until([&] { return copy.connection.is_refused_as_clone(); }));
    one.reset();
    const int64_t observed_until_us = raw_now_us() + 300'000;  // several attempts of the copy
    EXPECT_TRUE(until([&] { return copy.connection.is_up() || raw_now_us() > observed_until_us; }));
    EXPECT_FALSE(copy.connection.is_up());
}

TEST_F(ArbiterServer, AcceptsOneProcessUnderTwoAddresses) {
    Connection by_ip(loop_, port_, key('a'), 1, {.process_id = 7});
    Connection by_name(loop_, port_, key('a'), 1, {.process_id = 7}, "localhost");
    ASSERT_TRUE(until([&] { return by_ip.connection.is_up() && by_name.connection.is_up(); }));
    EXPECT_EQ(by_ip.arbiter, by_name.arbiter);
    EXPECT_EQ(by_ip.failures, 0u);
    EXPECT_EQ(server_->nodes(*store_->find(key('a').identity)).size(), 2u);
}

TEST_F(ArbiterServer, LimitsPendingRequests) {
    start({.max_pending_requests = 4});
    net::ArbiterClientOptions many;
    many.max_pending_requests = 100;
    Connection one(loop_, port_, key('a'), 1, many);
    EXPECT_TRUE(until([&] { return one.connection.is_up(); }));
    for (uint64_t i = 1; i <= 100; ++i)
        EXPECT_TRUE(one.connection.send_request(vote(i, i, kVoter1)));
    EXPECT_FALSE(one.connection.send_request(vote(101, 101, kVoter1)));
    EXPECT_TRUE(until([&] { return one.responses.size() == 100; }));
    EXPECT_EQ(one.failures, 0u);
    // Each sync covers at most four requests.
    EXPECT_GE(store_->syncs(), 25u);
}

TEST_F(ArbiterServer, ClosesConnectionAfterInvalidRequest) {
    Connection one(loop_, port_, key('a'), 1);
    EXPECT_TRUE(until([&] { return one.connection.is_up(); }));
    EXPECT_TRUE(one.connection.send_request({1, ClusterId(), "kv", ArbiterQuery{}}));
    EXPECT_TRUE(until([&] { return one.failures > 0; }));
}

TEST(ArbiterEndpoint, ParsesHostWithOptionalPort) {
    EXPECT_EQ(*net::parse_arbiter_endpoint("arbiter.example"), "arbiter.example:5409");
    EXPECT_EQ(*net::parse_arbiter_endpoint("192.0.2.1:77"), "192.0.2.1:77");
    EXPECT_EQ(*net::parse_arbiter_endpoint("2001:db8::1"), "[2001:db8::1]:5409");
    EXPECT_EQ(*net::parse_arbiter_endpoint("[2001:db8::1]"), "[2001:db8::1]:5409");
    EXPECT_EQ(*net::parse_arbiter_endpoint("[2001:db8::1]:77"), "[2001:db8::1]:77");
    for (const char* invalid :
         {"", "a:", "a:0", "a:65536", "a:x", "a b", "[::1", "[::1]x", "/run/sock", ":77"})
        EXPECT_FALSE(net::parse_arbiter_endpoint(invalid)) << invalid;
}

TEST(ArbiterEndpoint, ReportsUnresolvableHostName) {
    Loop loop;
    std::string last_error;
    ArbiterClient connection(
        loop, "no-such-host.invalid:1", key('a'), {},
        [&](bool, ArbiterId, const std::string& reason) { last_error = reason; },
        [](const wire::ArbiterResponseFrame&) {});
    EXPECT_TRUE(test::run_until(loop, [&] { return !last_error.empty(); }));
    EXPECT_NE(last_error.find("name"), std::string::npos) << last_error;
}

// ---- The control socket

class ArbiterControlTest : public ArbiterServer {
  protected:
    ArbiterControlTest() {
        EXPECT_NE(::mkdtemp(directory_.data()), nullptr);
        control_ = std::make_unique<ControlServer>(loop_, *store_, *server_, directory_ + "/sock");
    }
    ~ArbiterControlTest() override {
        control_.reset();
        std::filesystem::remove_all(directory_);
    }
    pb::ArbiterControlReply call(const pb::ArbiterControl& request) {
        sockaddr_un address{};
        address.sun_family = AF_UNIX;
        (directory_ + "/sock").copy(address.sun_path, sizeof address.sun_path - 1);
        const Fd fd(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
        EXPECT_EQ(::connect(fd.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address),
                  0);
        const std::string frame =
            net::frame_length(request.ByteSizeLong()) + request.SerializeAsString();
        EXPECT_EQ(::send(fd.get(), frame.data(), frame.size(), 0), ssize_t(frame.size()));
        std::string bytes;
        EXPECT_TRUE(until([&] { return closed_by_peer(fd, &bytes); }));
        pb::ArbiterControlReply reply;
        EXPECT_TRUE(reply.ParseFromString(bytes.substr(std::min<size_t>(4, bytes.size()))));
        return reply;
    }
    std::string send_with_token(const std::string& frame) {
        auto reply = std::async(std::launch::async, test::send_with_token, port_, token_, frame);
        EXPECT_TRUE(until(
            [&] { return reply.wait_for(std::chrono::seconds(0)) == std::future_status::ready; }));
        return reply.get();
    }
    void crash_and_restart() {
        env_.crash(FaultEnv::Loss::everything);
        control_.reset();
        start();
        control_ = std::make_unique<ControlServer>(loop_, *store_, *server_, directory_ + "/sock");
    }
    pb::ArbiterControlReply remove(const std::string& identity, bool is_forced = false) {
        pb::ArbiterControl request;
        request.set_remove(identity);
        request.set_force(is_forced);
        return call(request);
    }

    const net::TlsKey token_ = net::generate_token_key("arbiter");
    std::string directory_ = "/tmp/assent-test-XXXXXX";
    std::unique_ptr<ControlServer> control_;
};

TEST_F(ArbiterControlTest, AddsAndRemovesClusterWithoutRestart) {
    const std::string identity = "0123456789abcdef0123456789abcdef";
    const net::TlsKey added{identity, std::string(32, '\x55')};
    Connection node(loop_, port_, added, 1);
    EXPECT_TRUE(until([&] { return node.failures > 0; }));
    call(test::make_token_request(token_, 1));
    EXPECT_EQ(send_with_token(net::format_key_line(added)), "ok");
    EXPECT_TRUE(until([&] { return node.connection.is_up(); }));
    crash_and_restart();
    EXPECT_TRUE(send_and_wait(node, vote(1, 4, kVoter1)).granted);

    pb::ArbiterControl status;
    status.set_status(true);
    const pb::ArbiterControlReply reply = call(status);
    ASSERT_EQ(reply.status().clusters_size(), 3);
    const pb::ArbiterClusterStatus& cluster = reply.status().clusters(0);
    EXPECT_EQ(cluster.cluster().identity(), identity);
    EXPECT_EQ(cluster.cluster().secret(), "");
    EXPECT_EQ(cluster.nodes_size(), 1);
    EXPECT_EQ(cluster.groups_size(), 1);

    const size_t failures = node.failures;
    EXPECT_EQ(remove("0123").code(), 75u);
    EXPECT_EQ(remove("0123", true).cluster().groups_size(), 1);
    EXPECT_TRUE(until([&] { return node.failures > failures + 1; }));
    EXPECT_EQ(store_->clusters().size(), 2u);
}

TEST_F(ArbiterControlTest, TokenItsUsesAndItsRevocationSurviveACrash) {
    const auto enroll = [this](char name) {
        return send_with_token(net::format_key_line(key(name)));
    };
    EXPECT_EQ(call(test::make_token_request(token_, 2)).tokens(0).secret(), "");
    crash_and_restart();
    for (const char name : {'c', 'c', 'd'}) EXPECT_EQ(enroll(name), "ok");
    crash_and_restart();
    EXPECT_NE(enroll('e'), "ok");
    EXPECT_EQ(enroll('d'), "ok");
    pb::ArbiterControl revocation;
    revocation.set_revoke_token(token_.identity);
    EXPECT_TRUE(call(revocation).has_changed());
    crash_and_restart();
    EXPECT_EQ(enroll('d'), "");
    EXPECT_FALSE(call(revocation).has_changed());
    EXPECT_EQ(store_->clusters().size(), 4u);
}

TEST_F(ArbiterControlTest, TokenGivesNoAccessToAnEnrolledCluster) {
    call(test::make_token_request(token_, 9));
    const ArbiterId id = store_->find(key('a').identity)->id;
    EXPECT_NE(send_with_token(net::format_key_line({key('a').identity, key('b').secret})), "ok");
    Connection as_token(loop_, port_, token_, 1);
    Connection as_cluster(loop_, port_, {key('a').identity, token_.secret}, 1);
    EXPECT_TRUE(until([&] { return as_token.failures && as_cluster.failures; }));
    EXPECT_FALSE(as_token.connection.is_up() || as_cluster.connection.is_up());
    EXPECT_EQ(store_->find(key('a').identity)->key, key('a'));
    EXPECT_EQ(store_->find(key('a').identity)->id, id);
}

TEST_F(ArbiterControlTest, PublicSocketOnlyListsSitesWithUniqueKeyPrefixes) {
    ASSERT_TRUE(store_->add({std::string(9, 'a') + std::string(23, '0'), key('a').secret}));
    control_.reset();
    control_ = std::make_unique<ControlServer>(loop_, *store_, *server_, directory_ + "/sock",
                                               ControlServer::Access::everyone);
    for (const pb::ArbiterControlReply& reply :
         {call(test::make_token_request(token_, 1)), remove("bbbb", true)}) {
        EXPECT_FALSE(store_->find_token(token_.identity));
        EXPECT_EQ(reply.status().clusters_size(), 0);
        std::string keys;
        for (const pb::Site& site : reply.status().sites()) keys += site.key() + " ";
        EXPECT_EQ(keys, "aaaaaaaaa0 aaaaaaaaaa bbbbbbbb ");
    }
    EXPECT_TRUE(store_->find(key('b').identity) && store_->clusters().size() == 3);
}

TEST_F(ArbiterControlTest, RejectsInvalidKeysAndPrefixes) {
    const std::string secret(64, '5');
    call(test::make_token_request(token_, 1));
    for (const std::string& line :
         {std::string("x"), "short:" + secret, std::string(32, 'a') + ":5555",
          std::string(32, 'A') + ":" + secret,
          std::string(32, '1') + ":" + secret + "\n" + std::string(32, '2') + ":" + secret}) {
        const std::string reply = send_with_token(line);
        EXPECT_TRUE(!reply.empty() && reply != "ok") << line;
        EXPECT_EQ(reply.find("5555"), std::string::npos) << "the error message reveals the key";
    }
    EXPECT_FALSE(remove("7777").has_changed());
    // The prefix is too short.
    EXPECT_EQ(remove("a").code(), 64u);
    EXPECT_EQ(store_->clusters().size(), 2u);
}

}  // namespace
}  // namespace assent::arbiter
