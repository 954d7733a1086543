// assent.hpp, the C++ wrapper, against a scripted daemon.
#include <memory>
#include <optional>
#include <vector>

#include "assent/assent.hpp"
#include "libassent_support.h"

namespace assent::test {
namespace {

// A minimal application that uses the C++ wrapper.
struct InCpp {
    explicit InCpp(const std::string& path) {
        assent_model_v1_data_t options{};
        options.address = path.c_str();
        Callbacks callbacks;
        callbacks.prepare = [this](const Entry& entry) { handle->accept(entry.prepare_token); };
        callbacks.confirm = [this](const Entry& entry) {
            if (entry.data == "bad") throw std::runtime_error("what a callback throws");
            indexes.push_back(entry.index);
            handle->applied(entry.index, entry.index, "done");
        };
        callbacks.query = [this](uint64_t query, std::string_view data) {
            handle->answer(query, data);
        };
        callbacks.snapshot_save = [](auto...) { ADD_FAILURE() << "unexpected save"; };
        callbacks.snapshot_load = [](auto...) { ADD_FAILURE() << "unexpected load"; };
        callbacks.snapshot_test = [this](uint64_t snapshot, int, uint64_t length) {
            handle->snapshot_loaded(snapshot, length < 8 ? "too short" : nullptr);
        };
        handle.emplace(std::move(callbacks), options);
        handle->attach(0, {});
    }
    std::optional<Handle> handle;
    std::vector<uint64_t> indexes;
};

// Even a blocking dispatch must stop, because delivering entries after a failed confirm would leave
// a gap in the store.
TEST(LibassentHpp, CallbackExceptionFinalizesHandleAndIsRethrown) {
    for (const auto flags : {CS_DISPATCH_ALL, CS_DISPATCH_ONE, CS_DISPATCH_BLOCKING}) {
        ScriptedDaemon daemon;
        daemon.start();
        InCpp app(daemon.path());
        Handle& handle = *app.handle;
        Peer peer = daemon.application(handle.get());
        peer.attached(pb::DONE);
        peer.confirm(1);
        peer.confirm(2, "bad");
        peer.confirm(3);
        std::string thrown;
        for (const auto end = Clock::now() + kWaitTimeout; thrown.empty() && Clock::now() < end;) {
            try {
                handle.dispatch(flags);
            } catch (const std::runtime_error& e) {
                thrown = e.what();
            }
        }
        EXPECT_EQ(thrown, "what a callback throws");
        EXPECT_EQ(app.indexes, std::vector<uint64_t>{1});
        EXPECT_EQ(peer.receive_application(0).applied().index(), 1u);
        EXPECT_TRUE(peer.wait_for_close(0))
            << "the session must close as if the application had crashed";
        EXPECT_THROW(handle.dispatch(), LibraryError);
        EXPECT_THROW(handle.applied(2, 2), LibraryError);
        handle.finalize();
    }
}

TEST(LibassentHpp, ApplicationTestsSnapshotBeforeRestore) {
    ScriptedDaemon daemon;
    daemon.start();
    InCpp app(daemon.path());
    Peer peer = daemon.application(app.handle->get());
    peer.attached(pb::DONE);
    peer.send_application([](auto& message) {
        message.mutable_snapshot_load()->set_id(1);
        message.mutable_snapshot_load()->set_window_bytes(1024);
        message.mutable_snapshot_load()->set_is_trial(true);
    });
    peer.send_application([](auto& message) { message.mutable_snapshot_end()->set_id(1); });
    EXPECT_EQ(peer.receive_application(app.handle->get()).snapshot_loaded().reason(), "too short");
}

TEST(LibassentHpp, ApplicationKeepsEntriesForALaterResponse) {
    ScriptedDaemon daemon;
    daemon.start();
    const std::string path = daemon.path(), first(100, 'a'), second(100, 'b');
    std::vector<Entry> entries;
    Callbacks callbacks;
    callbacks.prepare = callbacks.confirm = [&](const auto& entry) { entries.push_back(entry); };
    callbacks.query = [](auto...) {};
    Handle handle(callbacks, model_for(path));
    handle.attach(0, {});
    Peer peer = daemon.application(handle.get());
    peer.attached(pb::DONE);
    peer.confirm(1, first);
    peer.confirm(2, second);
    ASSERT_TRUE(dispatch_until(handle.get(), [&] { return entries.size() == 2; }));
    handle.finalize();
    EXPECT_EQ(entries[0].data + entries[1].data, first + second);
}

TEST(LibassentHpp, ExceptionInPrepareRejectsTheWrite) {
    ScriptedDaemon daemon;
    daemon.start();
    const std::string path = daemon.path();
    Callbacks callbacks;
    callbacks.prepare = [](const Entry&) { throw std::invalid_argument("not a number"); };
    callbacks.confirm = [](const Entry&) {};
    callbacks.query = [](auto...) {};
    Handle handle(callbacks, model_for(path));
    handle.attach(0, {});
    Peer peer = daemon.application(handle.get());
    peer.attached(pb::DONE);
    for (const uint64_t index : {1u, 2u}) {
        peer.prepare(index, index, "x");
        EXPECT_EQ(peer.receive_application(handle.get()).reject().reason(), "not a number");
    }
}

TEST(LibassentHpp, StatusOfAGroupWithoutMasterIsFalse) {
    Reply status;
    status.exit_code = 114;
    EXPECT_FALSE(status);
}

TEST(LibassentHpp, HandlesAreMoved) {
    ScriptedDaemon daemon;
    daemon.start();
    InCpp app(daemon.path());
    EXPECT_THROW(app.handle->applied(99, 99), LibraryError);
    EXPECT_FALSE(app.handle->accept(4711));
    Handle moved = std::move(*app.handle);
    EXPECT_GE(moved.fd(), 0);
    EXPECT_THROW(app.handle->fd(), LibraryError);
    EXPECT_THROW(app.handle->dispatch(), LibraryError);
    EXPECT_THROW((void)app.handle->write("x", [](const Reply&) {}), LibraryError);
    moved = Handle();
    EXPECT_GE(moved.fd(), 0);
}

TEST(LibassentHpp, CompletionsThatAreNeverCalledEndWithTheHandle) {
    const auto kept = std::make_shared<int>(0);
    {
        ScriptedDaemon daemon;
        daemon.start();
        const std::string path = daemon.path();
        assent_model_v1_data_t options{};
        options.address = path.c_str();
        options.max_outstanding = 1;
        Handle handle({}, options);
        EXPECT_TRUE(handle.write("x", [kept](const Reply&) {}));
        EXPECT_FALSE(handle.write("x", [kept](const Reply&) {}));
        EXPECT_EQ(kept.use_count(), 2);
    }
    EXPECT_EQ(kept.use_count(), 1);
}

TEST(LibassentHpp, AnswerOwnsCopyOfReply) {
    ScriptedDaemon daemon;
    daemon.start();
    const std::string path = daemon.path();
    assent_model_v1_data_t options{};
    options.address = path.c_str();
    Handle handle({}, options);
    Peer peer = daemon.client(handle.get(), 11);
    Reply answer;
    ASSERT_TRUE(handle.write("data", [&](const Reply& r) { answer = r; }));
    peer.reply(peer.request(handle.get()).id(), pb::DONE, "", 5, "result");
    dispatch_until(handle.get(), [&] { return answer.index != 0; });
    EXPECT_TRUE(answer);
    EXPECT_EQ(answer.data, "result");
    EXPECT_EQ(handle.state().outstanding, 0u);
    EXPECT_EQ(handle.write_wait("x", 50).outcome, ASSENT_UNKNOWN);
    EXPECT_THROW((void)handle.write_wait("x", 3'600'001), LibraryError);
    EXPECT_FALSE(handle.dispatch(CS_DISPATCH_ONE_NONBLOCKING));
}

}  // namespace
}  // namespace assent::test
