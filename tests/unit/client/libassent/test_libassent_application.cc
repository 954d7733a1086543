// libassent's application role against a scripted daemon.
#include <fcntl.h>
#include <unistd.h>

#include <thread>
#include <vector>

#include "libassent_support.h"

namespace assent::test {
namespace {

// Records each callback as a line of text.
struct App {
    std::vector<std::string> lines;
    std::vector<uint64_t> prepare_tokens, queries, snapshots;
    std::string confirmed_data;
    int fd = -1;
    bool detached = false;

    static App& of(void* context) { return *static_cast<App*>(context); }
    void note(const std::string& line) { lines.push_back(line); }
    size_t count(const std::string& line) const {
        return size_t(std::count(lines.begin(), lines.end(), line));
    }

    static assent_model_v1_data_t model(const std::string& path) {
        assent_model_v1_data_t m = model_for(path);
        m.max_pending = 9;
        m.prepare = [](assent_handle_t, const assent_entry_t* e, void* c) {
            of(c).note("prepare " + std::to_string(e->index) + " " +
                       std::string(static_cast<const char*>(e->data), e->length));
            of(c).prepare_tokens.push_back(e->prepare_token);
        };
        m.confirm = [](assent_handle_t, const assent_entry_t* e, void* c) {
            of(c).note("confirm " + std::to_string(e->index));
            if (e->data) of(c).confirmed_data.append(static_cast<const char*>(e->data), e->length);
        };
        m.cancel = [](assent_handle_t, uint64_t index, const char* reason, void* c) {
            of(c).note("cancel " + std::to_string(index) + " " + reason);
        };
        m.withdraw = [](assent_handle_t, uint64_t from, void* c) {
            of(c).note("withdraw " + std::to_string(from));
        };
        m.query = [](assent_handle_t, uint64_t query, const void* data, size_t length, void* c) {
            of(c).note("query " + std::string(static_cast<const char*>(data), length));
            of(c).queries.push_back(query);
        };
        m.role = [](assent_handle_t, int master, uint64_t, void* c) {
            of(c).note(master ? "master" : "follower");
        };
        m.attached = [](assent_handle_t, const assent_application_state_t* s, void* c) {
            static const char* names[] = {"detached", "attached", "refused"};
            if (s->state != ASSENT_DETACHED || !of(c).detached)
                of(c).note(std::string(names[s->state]) + " " + s->reason);
            of(c).detached = s->state == ASSENT_DETACHED;
        };
        m.snapshot_save = [](assent_handle_t, uint64_t snapshot, int fd, void* c) {
            of(c).note("save");
            of(c).snapshots.push_back(snapshot);
            of(c).fd = fd;
        };
        m.snapshot_load = [](assent_handle_t, uint64_t snapshot, int fd, uint64_t length,
                             uint64_t index, const assent_cluster_id_t* cluster, void* c) {
            std::string data(length, '\0');
            EXPECT_EQ(::read(fd, data.data(), length), ssize_t(length));
            of(c).note("load " + data + " " + std::to_string(index) + " " +
                       std::to_string(cluster->high));
            of(c).snapshots.push_back(snapshot);
        };
        m.digest = [](assent_handle_t, uint64_t index, void* c) {
            of(c).note("digest " + std::to_string(index));
        };
        return m;
    }
};

class LibassentApplication : public ::testing::Test {
  protected:
    void SetUp() override {
        daemon.start();
        const std::string path = daemon.path();
        assent_model_v1_data_t m = App::model(path);
        m.group = "jobs";
        m.spool = "/tmp";
        ASSERT_EQ(assent_model_initialize(&handle, ASSENT_MODEL_V1, &m, &app), CS_OK)
            << assent_error_detail();
    }
    void TearDown() override { EXPECT_EQ(assent_finalize(handle), CS_OK); }
    Peer attach(uint64_t applied = 0, uint64_t next = 1) {
        const assent_cluster_id_t cluster{7, 7};
        EXPECT_EQ(assent_application_attach(handle, applied, applied ? &cluster : nullptr), CS_OK);
        Peer peer = daemon.application(handle);
        peer.attached(pb::DONE, next);
        return peer;
    }
    // Closes the session and accepts the library's next one.
    Peer reconnect(Peer& peer, uint64_t next) {
        peer.close();
        Peer other = daemon.application(handle);
        other.attached(pb::DONE, next);
        return other;
    }
    static void confirm_prepared(Peer& peer, uint64_t index) {
        peer.send_application([index](auto& m) {
            m.mutable_confirm()->set_index(index);
            m.mutable_confirm()->set_prepared_count(1);
        });
    }
    static void request_save(Peer& peer, uint64_t id) {
        peer.send_application([id](auto& m) {
            m.mutable_snapshot_save()->set_id(id);
            m.mutable_snapshot_save()->set_chunk_bytes(10);
            m.mutable_snapshot_save()->set_window_bytes(20);
        });
    }
    void wait_for(const std::string& line, size_t times = 1) {
        EXPECT_TRUE(dispatch_until(handle, [&] { return app.count(line) >= times; })) << line;
    }

    ScriptedDaemon daemon;
    App app;
    assent_handle_t handle = 0;
};

TEST_F(LibassentApplication, EachWriteOfRunHasItsOwnResponse) {
    Peer peer = attach();
    peer.send_application([](auto& m) {
        m.mutable_prepare()->set_index(1);
        m.mutable_prepare()->set_prepare_token(11);
        for (const char* data : {"a", "b", "c"}) m.mutable_prepare()->add_writes()->set_data(data);
    });
    wait_for("prepare 3 c");
    EXPECT_EQ(assent_reject(handle, app.prepare_tokens.at(1), "no"), CS_OK);
    EXPECT_EQ(peer.receive_application(handle).reject().prepare_token(), 12u);
    EXPECT_EQ(assent_accept(handle, app.prepare_tokens.at(2)), CS_OK);
    EXPECT_EQ(peer.receive_application(handle).accept().index(), 3u);
}

TEST_F(LibassentApplication, ResultsOfRunShareOneMessage) {
    const std::string path = daemon.path();
    assent_model_v1_data_t model = App::model(path);
    model.confirm = [](assent_handle_t h, const assent_entry_t* e, void*) {
        EXPECT_EQ(e->fencing_number, 100 + e->index);
        EXPECT_EQ(assent_applied(h, e->index, 0, e->data, e->length), CS_OK);
    };
    ASSERT_EQ(assent_finalize(handle), CS_OK);
    ASSERT_EQ(assent_model_initialize(&handle, ASSENT_MODEL_V1, &model, &app), CS_OK);
    Peer peer = attach();
    peer.prepare(1, 1, "a");
    peer.prepare(2, 2, "b");
    peer.send_application([](auto& m) {
        m.mutable_confirm()->set_index(1);
        m.mutable_confirm()->set_fencing_number(101);
        m.mutable_confirm()->set_prepared_count(2);
        for (const char* data : {"", "d"}) m.mutable_confirm()->add_writes()->set_data(data);
    });
    const pb::FromApplication message = peer.receive_application(handle);
    std::string results;
    for (const auto& result : message.applied().results())
        results += std::to_string(result.index()) + result.data();
    EXPECT_EQ(results, "1a2b4d");
}

TEST_F(LibassentApplication, ConfirmWithoutDataUsesLatestPrepare) {
    Peer peer = attach();
    EXPECT_TRUE(daemon.attach.keeps_prepares());
    peer.prepare(1, 1, "a");
    peer.prepare(2, 2, "withdrawn");
    peer.withdraw(2);
    peer.prepare(2, 3, "b");
    confirm_prepared(peer, 1);
    confirm_prepared(peer, 2);
    peer.confirm(3, "c");
    wait_for("confirm 3");
    EXPECT_EQ(app.confirmed_data, "abc");
}

TEST_F(LibassentApplication, ConfirmWithoutDataOrPrepareEndsSession) {
    Peer peer = attach();
    peer.prepare(1, 1);
    peer.withdraw(1);
    confirm_prepared(peer, 1);
    peer.confirm(2);
    EXPECT_TRUE(peer.wait_for_close(handle));
    EXPECT_EQ(app.confirmed_data, "");
}

TEST_F(LibassentApplication, CombinesConsecutiveAcceptsUpToDaemonsLimit) {
    using Ranges = std::vector<std::pair<uint64_t, uint32_t>>;
    const std::string path = daemon.path();
    assent_model_v1_data_t model = App::model(path);
    model.prepare = [](assent_handle_t h, const assent_entry_t* e, void*) {
        EXPECT_EQ(e->index == 5 ? assent_reject(h, e->prepare_token, "no")
                                : assent_accept(h, e->prepare_token),
                  CS_OK);
    };
    ASSERT_EQ(assent_finalize(handle), CS_OK);
    ASSERT_EQ(assent_model_initialize(&handle, ASSENT_MODEL_V1, &model, &app), CS_OK);
    ASSERT_EQ(assent_application_attach(handle, 0, nullptr), CS_OK);
    for (const uint32_t limit : {0u, 2u}) {
        Peer peer = daemon.application(handle);
        pb::ServerFrame reply;
        reply.mutable_attach()->set_max_preceding_accepts(limit);
        peer.send(reply);
        uint64_t request_id = 0;
        for (const uint64_t index : {1u, 2u, 3u, 4u, 5u, 6u, 8u}) peer.prepare(index, ++request_id);
        // The rejection appears as index 0.
        const Ranges expected =
            limit ? Ranges{{3, 2}, {4, 0}, {0, 0}, {6, 0}, {8, 0}}
                  : Ranges{{1, 0}, {2, 0}, {3, 0}, {4, 0}, {0, 0}, {6, 0}, {8, 0}};
        Ranges received;
        while (received.size() < expected.size()) {
            const pb::FromApplication message = peer.receive_application(handle);
            received.emplace_back(message.accept().index(), message.accept().preceding());
        }
        EXPECT_EQ(received, expected);
    }
}

TEST_F(LibassentApplication, DescriptorIsReadableWhileCallbacksRemain) {
    Peer peer = attach();
    peer.confirm(1);
    wait_for("confirm 1");
    peer.confirm(2);
    peer.confirm(3);
    ASSERT_EQ(assent_dispatch(handle, CS_DISPATCH_ONE), CS_OK);
    pollfd descriptor{-1, POLLIN, 0};
    ASSERT_EQ(assent_fd_get(handle, &descriptor.fd), CS_OK);
    EXPECT_EQ(::poll(&descriptor, 1, 0), 1);
}

TEST_F(LibassentApplication, DeliversEntriesAndSendsResponses) {
    Peer peer = attach(10, 11);
    EXPECT_EQ(daemon.last_hello.group(), "");
    EXPECT_EQ(daemon.attach.group(), "jobs");
    EXPECT_EQ(daemon.attach.applied(), 10u);
    EXPECT_EQ(daemon.attach.durable(), 10u);
    EXPECT_EQ(daemon.attach.cluster_low(), 7u);
    EXPECT_EQ(daemon.attach.max_pending(), 9u);
    EXPECT_TRUE(daemon.attach.snapshots());
    EXPECT_TRUE(daemon.attach.digests());
    peer.prepare(11, 1, "a");
    peer.prepare(12, 2, "b");
    wait_for("prepare 12 b");
    EXPECT_EQ(assent_reject(handle, app.prepare_tokens[1], "no"), CS_OK);
    EXPECT_EQ(assent_reject(handle, app.prepare_tokens[1], "no"), CS_ERR_NOT_EXIST)
        << "the prepare request was already answered";
    EXPECT_EQ(assent_accept(handle, app.prepare_tokens[0]), CS_OK);
    pb::FromApplication message = peer.receive_application(handle);
    EXPECT_EQ(message.reject().index(), 12u);
    EXPECT_EQ(message.reject().prepare_token(), 2u);
    EXPECT_EQ(message.reject().reason(), "no");
    message = peer.receive_application(handle);
    EXPECT_EQ(message.accept().index(), 11u);
    EXPECT_EQ(message.accept().prepare_token(), 1u);
    peer.confirm(11);
    peer.cancel(12, "nobody wants it");
    wait_for("cancel 12 nobody wants it");
    EXPECT_EQ(assent_applied(handle, 13, 13, nullptr, 0), CS_ERR_INVALID_PARAM)
        << "index 13 was never delivered";
    EXPECT_EQ(assent_applied(handle, 11, 12, nullptr, 0), CS_ERR_INVALID_PARAM)
        << "the durable index must not exceed the applied index";
    EXPECT_EQ(assent_applied(handle, 11, 10, "r", 1), CS_OK);
    message = peer.receive_application(handle);
    EXPECT_EQ(message.applied().index(), 11u);
    EXPECT_EQ(message.applied().durable(), 10u);
    EXPECT_EQ(message.applied().results(0).data(), "r");
    EXPECT_EQ(assent_applied(handle, 11, 11, nullptr, 0), CS_OK);
    EXPECT_EQ(assent_applied(handle, 11, 10, nullptr, 0), CS_ERR_INVALID_PARAM)
        << "the durable index must not decrease";
    EXPECT_EQ(assent_applied(handle, 10, 10, nullptr, 0), CS_ERR_INVALID_PARAM);
    message = peer.receive_application(handle);
    EXPECT_EQ(message.applied().durable(), 11u);
    EXPECT_EQ(message.applied().results_size(), 0)
        << "a report that only advances the durable index must not repeat the result";
    const std::string huge((1u << 20) + 1, 'x');
    EXPECT_EQ(assent_applied(handle, 11, 11, huge.data(), huge.size()), CS_ERR_TOO_BIG);
    EXPECT_TRUE(peer.receive_application(handle).applied().results(0).is_lost())
        << "the write must be reported as applied although its result is too large";
    EXPECT_EQ(assent_applied(handle, 11, 11, nullptr, ASSENT_NO_RESULT), CS_OK);
    EXPECT_TRUE(peer.receive_application(handle).applied().results(0).is_lost());
}

TEST_F(LibassentApplication, RespondsFromAnotherThreadDuringDispatch) {
    Peer peer = attach();
    for (uint64_t i = 1; i <= 9; ++i) peer.prepare(i, i, "x");
    wait_for("prepare 9 x");
    std::thread accepts([this, prepare_tokens = app.prepare_tokens] {
        for (const uint64_t token : prepare_tokens) EXPECT_EQ(assent_accept(handle, token), CS_OK);
    });
    for (uint64_t i = 1; i <= 9; ++i)
        EXPECT_EQ(peer.receive_application(handle).accept().index(), i);
    accepts.join();
    for (uint64_t i = 1; i <= 9; ++i) peer.confirm(i);
    wait_for("confirm 9");
    std::thread applies([this] {
        for (uint64_t i = 1; i <= 9; ++i) EXPECT_EQ(assent_applied(handle, i, i, "r", 1), CS_OK);
    });
    uint64_t applied = 0;
    while (applied < 9) applied = peer.receive_application(handle).applied().index();
    applies.join();
}

TEST_F(LibassentApplication, LostSessionWithdrawsPreparedWrites) {
    Peer peer = attach();
    peer.prepare(1, 1);
    peer.prepare(2, 2);
    peer.send_application([](auto& m) { m.mutable_role()->set_master(true); });
    wait_for("master");
    EXPECT_EQ(assent_accept(handle, app.prepare_tokens[0]), CS_OK);
    Peer other = reconnect(peer, 1);
    wait_for("withdraw 1");
    wait_for("follower");
    EXPECT_EQ(assent_accept(handle, app.prepare_tokens[1]), CS_ERR_NOT_EXIST);
    EXPECT_TRUE(other.is_silent(handle));
    other.prepare(1, 1);
    wait_for("prepare 1 data", 2);
    EXPECT_EQ(assent_accept(handle, app.prepare_tokens[2]), CS_OK);
    EXPECT_EQ(other.receive_application(handle).accept().index(), 1u);
}

TEST_F(LibassentApplication, ReportsEarlierAcceptsThroughPromisedCallback) {
    const auto promise = [](Peer& peer) {
        peer.send_application([](auto& m) {
            m.mutable_prepare()->set_index(1);
            m.mutable_prepare()->set_prepare_token(1);
            m.mutable_prepare()->set_promised(true);
            m.mutable_prepare()->add_writes()->set_data("old");
        });
    };
    Peer peer = attach();
    promise(peer);
    // Without a promised callback, prepare is called instead.
    wait_for("prepare 1 old");
    EXPECT_EQ(assent_finalize(handle), CS_OK);
    const std::string path = daemon.path();
    assent_model_v1_data_t m = App::model(path);
    m.promised = [](assent_handle_t, const assent_entry_t* e, void* c) {
        App::of(c).note("promised " + std::to_string(e->index));
    };
    ASSERT_EQ(assent_model_initialize(&handle, ASSENT_MODEL_V1, &m, &app), CS_OK);
    Peer other = attach();
    promise(other);
    EXPECT_EQ(other.receive_application(handle).accept().index(), 1u)
        << "the library must accept a promised write automatically";
    wait_for("promised 1");
}

TEST_F(LibassentApplication, DeliversEntryOnceAcrossSessions) {
    Peer peer = attach();
    for (uint64_t i = 1; i <= 3; ++i) peer.confirm(i);
    wait_for("confirm 3");
    EXPECT_EQ(assent_applied(handle, 1, 1, nullptr, 0), CS_OK);
    Peer other = reconnect(peer, 2);
    EXPECT_EQ(daemon.attach.applied(), 1u);
    // Applied for index 3 must be deferred, because the new session has not sent that entry yet.
    EXPECT_EQ(assent_applied(handle, 3, 2, "r", 1), CS_OK);
    EXPECT_TRUE(other.is_silent(handle));
    other.confirm(2);
    other.confirm(3);
    other.confirm(4);
    wait_for("confirm 4");
    const pb::FromApplication message = other.receive_application(handle);
    EXPECT_EQ(message.applied().index(), 3u);
    EXPECT_EQ(message.applied().results(0).data(), "r");
    EXPECT_EQ(app.count("confirm 2"), 1u);
    EXPECT_EQ(app.count("confirm 3"), 1u);
    // The state at index 2 no longer exists. A digest of a later state would look like divergence.
    other.send_application([](auto& m) { m.mutable_digest()->set_index(2); });
    other.send_application([](auto& m) { m.mutable_digest()->set_index(4); });
    wait_for("digest 4");
    EXPECT_EQ(app.count("digest 2"), 0u);
    // Progress that was reported without a session is included in the next Attach.
    other.close();
    dispatch_until(handle, [&] { return app.detached; });
    EXPECT_EQ(assent_applied(handle, 4, 3, nullptr, 0), CS_OK);
    (void)daemon.application(handle);
    EXPECT_EQ(daemon.attach.applied(), 4u);
    EXPECT_EQ(daemon.attach.durable(), 3u);
}

// After two daemons restart, neither knows which entries its application has already received. The
// library must answer the repeated prepares, or the daemons would wait for each other.
TEST_F(LibassentApplication, AnswersRepeatedPrepareForDeliveredEntry) {
    Peer peer = attach();
    peer.confirm(1);
    peer.send_application([](auto& m) { m.mutable_cancel()->set_index(2); });
    wait_for("cancel 2 ");
    Peer other = reconnect(peer, 1);
    for (const uint64_t index : {1, 2}) other.prepare(index, 40 + index);
    const pb::FromApplication first = other.receive_application(handle),
                              second = other.receive_application(handle);
    EXPECT_EQ(first.accept().index(), 1u);
    EXPECT_EQ(first.accept().prepare_token(), 41u);
    EXPECT_EQ(second.reject().index(), 2u);
    EXPECT_EQ(second.reject().prepare_token(), 42u);
    EXPECT_TRUE(app.prepare_tokens.empty());
}

TEST_F(LibassentApplication, DropsQueuedEventsOfLostSession) {
    Peer peer = attach();
    wait_for("attached ");
    peer.confirm(1);
    peer.confirm(2);
    EXPECT_EQ(assent_dispatch(handle, CS_DISPATCH_ONE), CS_OK);
    EXPECT_EQ(app.lines.back(), "confirm 1");
    peer.close();
    // The remaining events are still queued when the session is lost.
    Peer other;
    int fd = -1;
    ASSERT_EQ(assent_fd_get(handle, &fd), CS_OK);
    other = daemon.application(handle);
    EXPECT_EQ(app.count("confirm 2") + daemon.attach.applied(), app.count("confirm 2"));
    other.attached(pb::DONE, 1);
    other.confirm(1);
    other.confirm(2);
    wait_for("confirm 2");
    EXPECT_EQ(app.count("confirm 1"), 1u);
    EXPECT_EQ(app.count("confirm 2"), 1u);
}

TEST_F(LibassentApplication, WithdrawInvalidatesPrepareTokens) {
    Peer peer = attach();
    peer.prepare(1, 1);
    peer.prepare(2, 2, "old");
    peer.withdraw(2);
    peer.prepare(2, 3, "new");
    peer.withdraw(9);
    wait_for("prepare 2 new");
    EXPECT_EQ(app.count("withdraw 2"), 1u);
    dispatch_all(handle);
    EXPECT_EQ(app.count("withdraw 9"), 0u) << "no write was prepared at index 9 or later";
    EXPECT_EQ(assent_accept(handle, app.prepare_tokens[1]), CS_ERR_NOT_EXIST);
    EXPECT_EQ(assent_accept(handle, app.prepare_tokens[2]), CS_OK);
    EXPECT_EQ(peer.receive_application(handle).accept().prepare_token(), 3u);
    peer.confirm(1);
    wait_for("confirm 1");
    EXPECT_EQ(assent_accept(handle, app.prepare_tokens[0]), CS_ERR_NOT_EXIST)
        << "the write is already decided";
}

TEST_F(LibassentApplication, HandlesRefusalBusyReplyAndDetachByDaemon) {
    EXPECT_EQ(assent_accept(handle, 1), CS_ERR_NOT_EXIST);
    EXPECT_EQ(assent_applied(handle, 0, 0, nullptr, 0), CS_ERR_BAD_OPERATION);
    EXPECT_EQ(assent_application_attach(handle, 5, nullptr), CS_ERR_INVALID_PARAM);
    EXPECT_EQ(assent_application_attach(handle, 0, nullptr), CS_OK);
    EXPECT_EQ(assent_application_attach(handle, 0, nullptr), CS_ERR_EXIST);
    Peer peer = daemon.application(handle);
    EXPECT_EQ(daemon.attach.group(), "jobs");
    peer.attached(pb::BUSY, 0, "another one is attached");
    peer = daemon.application(handle);
    EXPECT_GE(app.count("detached another one is attached"), 1u);
    peer.attached(pb::DONE, 1);
    wait_for("attached ");
    peer.send_application([](auto& m) { m.mutable_detach()->set_code(pb::BUSY); });
    peer = daemon.application(handle);
    peer.attached(pb::DONE, 1);
    peer.prepare(1, 1);
    wait_for("prepare 1 data");
    peer.send_application([](auto& m) {
        m.mutable_detach()->set_code(pb::BAD_REQUEST);
        m.mutable_detach()->set_reason("answered what was never asked");
    });
    wait_for("refused answered what was never asked");
    EXPECT_EQ(app.count("withdraw 1"), 1u);
    EXPECT_TRUE(peer.wait_for_close(handle));
    EXPECT_EQ(assent_application_attach(handle, 0, nullptr), CS_OK);
    peer = daemon.application(handle);
    peer.attached(pb::BAD_CONFIGURATION, 0, "another cluster's store");
    wait_for("refused another cluster's store");
    EXPECT_EQ(assent_application_detach(handle), CS_OK);
    EXPECT_EQ(assent_application_detach(handle), CS_ERR_NOT_EXIST);
}

TEST_F(LibassentApplication, DetachNotifiesDaemon) {
    Peer peer = attach();
    wait_for("attached ");
    peer.confirm(1);
    EXPECT_EQ(assent_application_detach(handle), CS_OK);
    EXPECT_TRUE(peer.receive_application(handle).has_detach());
    dispatch_all(handle);
    EXPECT_EQ(app.count("confirm 1"), 0u);
}

TEST_F(LibassentApplication, PingProvesThatCallbacksAreCalled) {
    Peer peer = attach();
    wait_for("attached ");
    peer.send_application([](auto& m) { m.mutable_ping()->set_id(5); });
    assent_reply_t* reply = nullptr;
    // A blocking call performs I/O, but does not run application callbacks.
    EXPECT_EQ(assent_status_wait(handle, 50, &reply), CS_ERR_TIMEOUT);
    assent_reply_free(reply);
    EXPECT_TRUE(peer.is_silent(0));
    EXPECT_EQ(peer.receive_application(handle).pong().id(), 5u);
}

TEST_F(LibassentApplication, RefusesBlockingCallsOfItsOwnThread) {
    Peer peer = attach();
    wait_for("attached ");
    assent_handle_t client = 0;
    ASSERT_EQ(assent_initialize(&client, ("/." + daemon.path()).c_str(), "jobs"), CS_OK);
    const auto write = [&client] { return assent_write_wait(client, "x", 1, 10, nullptr); };
    const assent_write_id_t id{1, 1, 1};
    EXPECT_EQ(write(), CS_ERR_BAD_OPERATION);
    EXPECT_EQ(assent_read_wait(client, ASSENT_READ_LOCAL, 0, "q", 1, 10, nullptr),
              CS_ERR_BAD_OPERATION);
    EXPECT_EQ(assent_outcome_wait(client, &id, 10, nullptr), CS_ERR_BAD_OPERATION);
    EXPECT_EQ(assent_status_wait(client, 10, nullptr), CS_ERR_TIMEOUT);
    std::thread([&] { EXPECT_EQ(write(), CS_ERR_TIMEOUT); }).join();

    std::thread([this] { dispatch_all(handle); }).join();
    EXPECT_EQ(write(), CS_ERR_TIMEOUT) << "another thread has taken over the dispatching";
    dispatch_all(handle);
    EXPECT_EQ(write(), CS_ERR_BAD_OPERATION);
    EXPECT_EQ(assent_application_detach(handle), CS_OK);
    EXPECT_EQ(write(), CS_ERR_TIMEOUT);
    EXPECT_EQ(assent_finalize(client), CS_OK);
}

TEST_F(LibassentApplication, AttachingThreadMayBlockIfAnotherThreadExists) {
    ASSERT_EQ(assent_application_attach(handle, 0, nullptr), CS_OK);
    std::thread([] {}).join();
    assent_handle_t client = 0;
    ASSERT_EQ(assent_initialize(&client, daemon.path().c_str(), "jobs"), CS_OK);
    EXPECT_EQ(assent_write_wait(client, "x", 1, 10, nullptr), CS_ERR_TIMEOUT);
    EXPECT_EQ(assent_finalize(client), CS_OK);
}

TEST_F(LibassentApplication, AnswersQueries) {
    Peer peer = attach();
    for (uint64_t id : {21, 22}) {
        peer.send_application([id](auto& m) {
            m.mutable_query()->set_id(id);
            m.mutable_query()->set_data("q" + std::to_string(id));
        });
    }
    wait_for("query q22");
    EXPECT_EQ(assent_answer(handle, app.queries[1], nullptr, "answer", 6), CS_OK);
    EXPECT_EQ(assent_answer(handle, app.queries[1], nullptr, "answer", 6), CS_ERR_NOT_EXIST);
    pb::FromApplication message = peer.receive_application(handle);
    EXPECT_EQ(message.answer().id(), 22u);
    EXPECT_EQ(message.answer().data(), "answer");
    EXPECT_EQ(assent_answer(handle, app.queries[0], "no such table", nullptr, 0), CS_OK);
    message = peer.receive_application(handle);
    EXPECT_EQ(message.answer().code(), pb::BAD_REQUEST);
    EXPECT_EQ(message.answer().reason(), "no such table");
}

TEST_F(LibassentApplication, SnapshotSaveRespectsFlowControlWindow) {
    Peer peer = attach();
    request_save(peer, 1);
    wait_for("save");
    request_save(peer, 2);
    EXPECT_EQ(peer.receive_application(handle).snapshot_end().code(), pb::BUSY);
    const std::string state = "0123456789abcdefghijABCDE";
    ASSERT_EQ(::write(app.fd, state.data(), state.size()), ssize_t(state.size()));
    EXPECT_EQ(assent_snapshot_saved(handle, app.snapshots[0], 33, nullptr), CS_OK);
    std::string received;
    for (int i = 0; i < 2; ++i)
        received += peer.receive_application(handle).snapshot_chunk().data();
    EXPECT_EQ(received.size(), 20u);
    EXPECT_TRUE(peer.is_silent(handle)) << "the window is full";
    peer.send_application([](auto& m) {
        m.mutable_snapshot_ack()->set_id(1);
        m.mutable_snapshot_ack()->set_bytes(10);
    });
    const pb::FromApplication last = peer.receive_application(handle);
    EXPECT_EQ(last.snapshot_chunk().offset(), 20u);
    EXPECT_EQ(received + last.snapshot_chunk().data(), state);
    const pb::FromApplication end = peer.receive_application(handle);
    EXPECT_EQ(end.snapshot_end().code(), pb::DONE);
    EXPECT_EQ(end.snapshot_end().index(), 33u);
    EXPECT_EQ(end.snapshot_end().bytes(), 25u);
    request_save(peer, 3);
    wait_for("save", 2);
    EXPECT_EQ(assent_snapshot_saved(handle, app.snapshots[1], 0, "disk full"), CS_OK);
    EXPECT_EQ(peer.receive_application(handle).snapshot_end().reason(), "disk full");
    request_save(peer, 4);
    wait_for("save", 3);
    Peer other = reconnect(peer, 1);
    wait_for("attached ", 2);
    EXPECT_EQ(assent_snapshot_saved(handle, app.snapshots[2], 1, nullptr), CS_ERR_NOT_EXIST);
}

// This happens if the application is busy for longer than the requester waits. A save that is
// larger than the window would then never finish.
TEST_F(LibassentApplication, SkipsSnapshotSaveThatWasAbortedBeforeItStarted) {
    Peer peer = attach();
    const auto abort_save = [&](uint64_t id) {
        peer.send_application([id](auto& m) { m.mutable_snapshot_abort()->set_id(id); });
    };
    wait_for("attached ");
    request_save(peer, 1);
    abort_save(1);
    request_save(peer, 2);
    abort_save(2);
    request_save(peer, 3);
    wait_for("save");
    EXPECT_EQ(app.count("save"), 1u);
    EXPECT_EQ(assent_snapshot_saved(handle, app.snapshots.at(0), 1, nullptr), CS_OK);
    const pb::FromApplication message = peer.receive_application(handle);
    EXPECT_EQ(message.snapshot_end().id(), 3u);
    EXPECT_EQ(message.snapshot_end().code(), pb::DONE);
}

class LibassentLoad : public LibassentApplication {
  protected:
    static void load(Peer& peer, uint64_t id, const std::string& data, uint64_t bytes) {
        peer.send_application([&](auto& m) {
            m.mutable_snapshot_load()->set_id(id);
            m.mutable_snapshot_load()->set_index(50);
            m.mutable_snapshot_load()->set_bytes(bytes);
            m.mutable_snapshot_load()->set_window_bytes(1024);
            m.mutable_snapshot_load()->set_cluster_high(9);
        });
        peer.send_application([&](auto& m) {
            m.mutable_snapshot_chunk()->set_id(id);
            m.mutable_snapshot_chunk()->set_data(data);
        });
        peer.send_application([&](auto& m) { m.mutable_snapshot_end()->set_id(id); });
    }
};

TEST_F(LibassentLoad, CompleteSnapshotReplacesState) {
    Peer peer = attach();
    load(peer, 1, "state", 5);
    EXPECT_EQ(peer.receive_application(handle).snapshot_ack().bytes(), 5u);
    wait_for("load state 50 9");
    EXPECT_EQ(assent_snapshot_loaded(handle, app.snapshots[0], nullptr), CS_OK);
    EXPECT_TRUE(peer.receive_application(handle).has_snapshot_loaded());
    peer.confirm(50);  // already included in the snapshot
    peer.confirm(51);
    wait_for("confirm 51");
    EXPECT_EQ(app.count("confirm 50"), 0u);
    EXPECT_EQ(assent_snapshot_loaded(handle, app.snapshots[0], nullptr), CS_ERR_NOT_EXIST);
}

TEST_F(LibassentLoad, PartialSnapshotIsNeverDelivered) {
    Peer peer = attach();
    load(peer, 1, "sta", 5);
    const pb::FromApplication message = peer.receive_application(handle);
    EXPECT_TRUE(message.has_snapshot_loaded());
    EXPECT_EQ(message.snapshot_loaded().code(), pb::OTHER_ERROR);
    load(peer, 2, "state", 5);
    EXPECT_TRUE(peer.receive_application(handle).has_snapshot_ack());
    wait_for("load state 50 9");
    EXPECT_EQ(assent_snapshot_loaded(handle, app.snapshots[0], "disk full"), CS_OK);
    EXPECT_EQ(peer.receive_application(handle).snapshot_loaded().reason(), "disk full");
    peer.confirm(1);
    wait_for("confirm 1");
}

// The descriptor must stay open, because an application thread may still be writing to it.
TEST_F(LibassentLoad, DetachCancelsTransfersButKeepsFilesOpen) {
    Peer peer = attach();
    load(peer, 1, "state", 5);
    EXPECT_TRUE(peer.receive_application(handle).has_snapshot_ack());
    wait_for("load state 50 9");
    request_save(peer, 1);
    wait_for("save");
    const int fd = app.fd;
    EXPECT_EQ(assent_application_detach(handle), CS_OK);
    Peer other = attach(50, 51);
    EXPECT_EQ(::write(fd, "late", 4), 4);
    other = reconnect(other, 51);
    request_save(other, 1);
    wait_for("save", 2);
    load(other, 2, "other", 5);
    wait_for("load other 50 9");
    EXPECT_EQ(assent_snapshot_saved(handle, app.snapshots.at(1), 50, nullptr), CS_ERR_NOT_EXIST);
    EXPECT_EQ(::fcntl(fd, F_GETFD), -1);
    EXPECT_EQ(assent_finalize(handle), CS_OK);
    EXPECT_EQ(::write(app.fd, "late", 4), 4);
    EXPECT_EQ(::close(app.fd), 0);
    const std::string path = daemon.path();
    const assent_model_v1_data_t m = App::model(path);
    ASSERT_EQ(assent_model_initialize(&handle, ASSENT_MODEL_V1, &m, &app), CS_OK);
}

TEST_F(LibassentLoad, DoesNotReattachWhileSnapshotIsLoading) {
    Peer peer = attach();
    load(peer, 1, "state", 5);
    wait_for("load state 50 9");
    peer.close();
    dispatch_until(handle, [&] { return app.detached; });
    EXPECT_EQ(assent_snapshot_loaded(handle, app.snapshots[0], nullptr), CS_OK);
    (void)daemon.application(handle);
    EXPECT_EQ(daemon.attach.applied(), 50u);
    EXPECT_EQ(daemon.attach.durable(), 50u);
    EXPECT_EQ(daemon.attach.cluster_high(), 9u);
}

TEST_F(LibassentApplication, ReportsDigestsAndClusterId) {
    Peer peer = attach();
    peer.confirm(1);
    peer.send_application([](auto& m) { m.mutable_digest()->set_index(1); });
    wait_for("digest 1");
    EXPECT_EQ(assent_digest(handle, 2, 5), CS_ERR_NOT_EXIST);
    EXPECT_EQ(assent_digest(handle, 1, 5), CS_OK);
    EXPECT_EQ(peer.receive_application(handle).digest().value(), 5u);
    peer.send_application([](auto& m) { m.mutable_joined()->set_cluster_high(12); });
    Peer other = reconnect(peer, 2);
    EXPECT_EQ(daemon.attach.cluster_high(), 12u);
    other.reply(1, pb::DONE);  // invalid in an application session
    EXPECT_TRUE(other.wait_for_close(handle));
}

TEST_F(LibassentApplication, RejectsInvalidCalls) {
    EXPECT_EQ(assent_applied(handle, 1, 1, nullptr, 0), CS_ERR_BAD_OPERATION);
    EXPECT_EQ(assent_application_detach(handle), CS_ERR_NOT_EXIST);
    EXPECT_EQ(assent_application_attach(handle, 1, nullptr), CS_ERR_INVALID_PARAM)
        << "a nonzero applied index requires a cluster ID";
    Peer peer = attach();
    EXPECT_EQ(assent_application_attach(handle, 0, nullptr), CS_ERR_EXIST);
    peer.confirm(1);
    wait_for("confirm 1");
    EXPECT_EQ(assent_applied(handle, 2, 0, nullptr, 0), CS_ERR_INVALID_PARAM)
        << "index 2 was not delivered";
    EXPECT_EQ(assent_applied(handle, 1, 2, nullptr, 0), CS_ERR_INVALID_PARAM);
    EXPECT_EQ(assent_applied(handle, 1, 1, nullptr, 1), CS_ERR_INVALID_PARAM);
    const std::string big((1 << 20) + 1, 'x');
    EXPECT_EQ(assent_applied(handle, 1, 1, big.data(), big.size()), CS_ERR_TOO_BIG);
    EXPECT_EQ(assent_applied(handle, 1, 1, big.data(), big.size() - 1), CS_OK);
    EXPECT_EQ(assent_applied(handle, 0, 0, nullptr, 0), CS_ERR_INVALID_PARAM)
        << "the applied index must not decrease";

    const std::string address = "localhost:5408";
    const assent_model_v1_data_t remote = App::model(address);
    assent_handle_t other = 0;
    ASSERT_EQ(assent_model_initialize(&other, ASSENT_MODEL_V1, &remote, &app), CS_OK);
    EXPECT_EQ(assent_application_attach(other, 0, nullptr), CS_ERR_NOT_SUPPORTED);
    EXPECT_NE(std::string(assent_error_detail()).find("Unix socket"), std::string::npos);
    EXPECT_EQ(assent_finalize(other), CS_OK);
}

// C has no exceptions, but a callback may be written in C++.
TEST_F(LibassentApplication, ConvertsCallbackExceptionToErrorCode) {
    const std::string path = daemon.path();
    assent_model_v1_data_t m = App::model(path);
    m.confirm = [](assent_handle_t, const assent_entry_t*, void*) { throw 42; };
    assent_handle_t throws = 0;
    ASSERT_EQ(assent_model_initialize(&throws, ASSENT_MODEL_V1, &m, &app), CS_OK);
    ASSERT_EQ(assent_application_attach(throws, 0, nullptr), CS_OK);
    Peer peer = daemon.application(throws);
    peer.attached(pb::DONE);
    peer.confirm(1);
    peer.confirm(2);
    cs_error_t error = CS_OK;
    for (const auto end = Clock::now() + kWaitTimeout; error == CS_OK && Clock::now() < end;)
        error = assent_dispatch(throws, CS_DISPATCH_ONE);
    EXPECT_EQ(error, CS_ERR_LIBRARY);
    assent_state_t state{};
    state.size = sizeof state;
    EXPECT_EQ(assent_state_get(throws, &state), CS_OK);
    EXPECT_EQ(state.delivered, 1u) << "no entry may be delivered after the exception";
    EXPECT_EQ(assent_finalize(throws), CS_OK);
}

}  // namespace
}  // namespace assent::test
