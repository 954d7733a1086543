// Dispatching, blocking calls and file descriptors in libassent's client role.
#include <assent/machine.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>

#include <filesystem>
#include <fstream>
#include <thread>
#include <vector>

#include "libassent_client_support.h"

namespace assent::test {
namespace {

// Limits the number of descriptors that can be opened, until it is destroyed.
class FewDescriptors {
  public:
    explicit FewDescriptors(int count) {
        EXPECT_EQ(::getrlimit(RLIMIT_NOFILE, &before_), 0);
        rlimit few = before_;
        int fd = 0;
        for (int free = 0;; ++fd)
            if (::fcntl(fd, F_GETFD) < 0 && ++free > count) break;
        few.rlim_cur = rlim_t(fd);
        EXPECT_EQ(::setrlimit(RLIMIT_NOFILE, &few), 0);
    }
    ~FewDescriptors() { EXPECT_EQ(::setrlimit(RLIMIT_NOFILE, &before_), 0); }
    FewDescriptors(const FewDescriptors&) = delete;
    FewDescriptors& operator=(const FewDescriptors&) = delete;

  private:
    rlimit before_{};
};

TEST_F(LibassentClient, DispatchModes) {
    open();
    Peer peer = daemon.client(handle, 11);
    EXPECT_EQ(assent_dispatch(handle, CS_DISPATCH_ONE_NONBLOCKING), CS_ERR_TRY_AGAIN);
    EXPECT_EQ(assent_dispatch(handle, cs_dispatch_flags_t(0)), CS_ERR_INVALID_PARAM);
    for (int i = 0; i < 3; ++i) write("x");
    for (int i = 0; i < 3; ++i) peer.reply(peer.request(handle).id(), pb::DONE, "", 1);
    EXPECT_EQ(assent_dispatch(handle, CS_DISPATCH_ONE), CS_OK);
    EXPECT_EQ(got.size(), 1u);
    int fd = -1;
    ASSERT_EQ(assent_fd_get(handle, &fd), CS_OK);
    pollfd p{fd, POLLIN, 0};
    EXPECT_EQ(::poll(&p, 1, 0), 1) << "the descriptor must be readable while callbacks are pending";
    EXPECT_EQ(assent_dispatch(handle, CS_DISPATCH_ONE_NONBLOCKING), CS_OK);
    EXPECT_EQ(got.size(), 2u);
    EXPECT_EQ(assent_dispatch(handle, CS_DISPATCH_ALL), CS_OK);
    EXPECT_EQ(got.size(), 3u);
    EXPECT_EQ(assent_dispatch(handle, CS_DISPATCH_ONE_NONBLOCKING), CS_ERR_TRY_AGAIN);
    EXPECT_EQ(::poll(&p, 1, 0), 0);
}

TEST_F(LibassentClient, FinalizeInACallbackEndsDispatch) {
    open();
    Peer peer = daemon.client(handle, 11);
    static int calls;
    calls = 0;
    const auto end = [](assent_handle_t h, const assent_reply_t*, void*) {
        ++calls;
        EXPECT_EQ(assent_dispatch(h, CS_DISPATCH_ALL), CS_ERR_BUSY);
        EXPECT_EQ(assent_finalize(h), CS_OK);
        EXPECT_EQ(assent_finalize(h), CS_ERR_BAD_HANDLE);
        EXPECT_EQ(assent_write(h, "x", 1, 0, nullptr, nullptr), CS_ERR_BAD_HANDLE);
    };
    for (int i = 0; i < 2; ++i)
        ASSERT_EQ(assent_write(handle, "x", 1, 20'000, end, nullptr), CS_OK);
    for (int i = 0; i < 2; ++i) peer.reply(peer.request(handle).id(), pb::DONE, "", 1);
    EXPECT_EQ(assent_dispatch(handle, CS_DISPATCH_BLOCKING), CS_OK);
    EXPECT_EQ(calls, 1);
    EXPECT_EQ(assent_dispatch(handle, CS_DISPATCH_ALL), CS_ERR_BAD_HANDLE);
    EXPECT_TRUE(peer.wait_for_close(0));
    handle = 0;
}

TEST_F(LibassentClient, FinalizeFromAnotherThreadWakesBlockedCalls) {
    open();
    Peer peer = daemon.client(handle, 11);
    cs_error_t dispatched = CS_OK, written = CS_OK;
    std::thread dispatcher([&] { dispatched = assent_dispatch(handle, CS_DISPATCH_BLOCKING); });
    std::thread writer([&] { written = assent_write_wait(handle, "x", 1, 3'600'000, nullptr); });
    EXPECT_EQ(peer.request().write().data(), "x");
    EXPECT_EQ(assent_finalize(handle), CS_OK);
    dispatcher.join();
    writer.join();
    EXPECT_EQ(dispatched, CS_ERR_BAD_HANDLE);
    EXPECT_EQ(written, CS_ERR_BAD_HANDLE);
    handle = 0;
}

TEST_F(LibassentClient, BlockingCallsWithAndWithoutADispatcher) {
    for (const bool dispatches : {false, true}) {
        open();
        const assent_handle_t h = handle;
        std::thread dispatcher;
        if (dispatches)
            dispatcher = std::thread([h] { (void)assent_dispatch(h, CS_DISPATCH_BLOCKING); });
        assent_reply_t *write = nullptr, *read = nullptr;
        cs_error_t written = CS_ERR_LIBRARY, read_status = CS_ERR_LIBRARY;
        std::thread caller([&] {
            written = assent_write_wait(h, "data", 4, 20'000, &write);
            read_status = assent_read_wait(h, ASSENT_READ_LOCAL, 0, nullptr, 0, 20'000, &read);
        });
        Peer peer = daemon.accept();
        EXPECT_TRUE(peer.receive().has_hello());
        peer.hello(11);
        peer.reply(peer.request().id(), pb::CANCELLED, "rejected", 6);
        peer.reply(peer.request().id(), pb::DONE, "", 6, "state");
        caller.join();
        EXPECT_EQ(written, CS_ERR_FAILED_OPERATION);
        ASSERT_TRUE(write);
        EXPECT_STREQ(write->reason, "rejected");
        EXPECT_EQ(read_status, CS_OK);
        ASSERT_TRUE(read);
        EXPECT_EQ(std::string(static_cast<const char*>(read->data), read->length), "state");
        assent_reply_free(write);
        assent_reply_free(read);
        EXPECT_EQ(assent_finalize(h), CS_OK);
        if (dispatches) dispatcher.join();
    }
    handle = 0;
}

TEST_F(LibassentClient, BlockingCallEndsAtDeadline) {
    open([](auto& m) { m.max_outstanding = 1; });
    Peer peer = daemon.client(handle, 11);
    const auto start = Clock::now();
    assent_reply_t* reply = nullptr;
    EXPECT_EQ(assent_write_wait(handle, "x", 1, 100, &reply), CS_ERR_TIMEOUT);
    EXPECT_GE(Clock::now() - start, std::chrono::milliseconds(100));
    ASSERT_TRUE(reply);
    EXPECT_EQ(reply->outcome, ASSENT_UNKNOWN);
    assent_reply_free(reply);
    write("holds the queue");
    EXPECT_EQ(assent_write_wait(handle, "x", 1, 50, &reply), CS_ERR_TRY_AGAIN);
    EXPECT_EQ(reply, nullptr);
}

// This test does not apply to builds with UBSan, which needs descriptors to check an object's type.
#if !defined(ASSENT_SANITIZED) || defined(__SANITIZE_THREAD__)
TEST_F(LibassentClient, HandlesDescriptorExhaustion) {
    const std::string path = daemon.path();
    const assent_model_v1_data_t m = model_for(path);
    for (int count = 0; count < 7; ++count) {
        const FewDescriptors few(count);
        EXPECT_EQ(assent_model_initialize(&handle, ASSENT_MODEL_V1, &m, nullptr),
                  CS_ERR_NO_RESOURCES)
            << count;
        EXPECT_STRNE(assent_error_detail(), "");
    }
    {
        const FewDescriptors few(7);
        ASSERT_EQ(assent_model_initialize(&handle, ASSENT_MODEL_V1, &m, nullptr), CS_OK)
            << assent_error_detail();
        assent_reply_t* reply = nullptr;
        EXPECT_EQ(assent_write_wait(handle, "data", 4, 20'000, &reply), CS_ERR_NO_RESOURCES);
        assent_reply_free(reply);
        EXPECT_EQ(state().outstanding, 0u) << "the failed write must not be queued";
        write("data");
        EXPECT_EQ(assent_dispatch(handle, CS_DISPATCH_ALL), CS_OK);
        EXPECT_EQ(state().connected, 0u) << "the library cannot connect without a free descriptor";
    }
    // The library recovers once descriptors are available again.
    Peer peer = daemon.accept(handle);
    EXPECT_TRUE(peer.receive(handle).has_hello());
    peer.hello(11);
    peer.reply(peer.request(handle).id(), pb::DONE, "", 6);
    EXPECT_EQ(next().outcome, ASSENT_CONFIRMED);
}
#endif

// Each level of nested epoll sets would slow down every request.
void expect_sockets_but_no_epoll_set(int fd) {
    std::ifstream info("/proc/self/fdinfo/" + std::to_string(fd));
    std::string members;
    for (std::string word; info >> word;) {
        if (word == "tfd:" && info >> word)
            members += std::filesystem::read_symlink("/proc/self/fd/" + word);
    }
    EXPECT_NE(members.find("socket"), std::string::npos) << members;
    EXPECT_EQ(members.find("eventpoll"), std::string::npos) << members;
}

TEST_F(LibassentClient, DescriptorsContainNoOtherEpollSet) {
    open();
    int handle_fd = -1;
    ASSERT_EQ(assent_fd_get(handle, &handle_fd), CS_OK);
    expect_sockets_but_no_epoll_set(handle_fd);
#ifdef ASSENT_WITH_MACHINE
    const std::string path = daemon.path();
    assent_client_options_t options{};
    options.size = sizeof options;
    options.group = "jobs";
    options.address = path.c_str();
    assent_client_t* client = nullptr;
    ASSERT_EQ(assent_client_open(&options, &client), CS_OK);
    expect_sockets_but_no_epoll_set(assent_client_fd_get(client));
    assent_client_close(client);
#endif
}

// Programs close all descriptors when they daemonize.
TEST_F(LibassentClient, HandlesProgramClosingAllDescriptors) {
    const auto next_descriptor = [] { return Fd(::dup(0)).get(); };
    const int first = next_descriptor();
    open();
    const int end = next_descriptor();
    for (int fd = first; fd < end; ++fd) ::close(fd);
    EXPECT_EQ(assent_dispatch(handle, CS_DISPATCH_ALL), CS_ERR_LIBRARY);
    EXPECT_NE(std::string(assent_error_detail()).find("descriptors"), std::string::npos)
        << assent_error_detail();
}

// The program's new files reuse the numbers of the library's closed descriptors.
TEST_F(LibassentClient, DoesNotTouchFilesThatReuseItsDescriptorNumbers) {
    const auto next_descriptor = [] { return Fd(::dup(0)).get(); };
    const int first = next_descriptor();
    open();
    const int end = next_descriptor();
    for (int fd = first; fd < end; ++fd) ::close(fd);
    std::vector<Fd> files;
    while (files.empty() || files.back().get() < end - 1)
        files.emplace_back(::memfd_create("log", MFD_CLOEXEC));
    EXPECT_EQ(assent_finalize(std::exchange(handle, 0)), CS_OK);
    for (const Fd& file : files) {
        struct stat s {};
        EXPECT_EQ(::fstat(file.get(), &s), 0) << "the library closed descriptor " << file.get();
        EXPECT_EQ(s.st_size, 0) << "the library wrote to descriptor " << file.get();
    }
}

// The new handle's descriptors reuse the numbers of the old handle's descriptors.
TEST_F(LibassentClient, OldHandleDoesNotAffectNewHandleAfterDescriptorsAreClosed) {
    const auto next_descriptor = [] { return Fd(::dup(0)).get(); };
    const int first = next_descriptor();
    open();
    const int end = next_descriptor();
    for (int fd = first; fd < end; ++fd) ::close(fd);
    const assent_handle_t old = std::exchange(handle, 0);
    open();
    EXPECT_EQ(assent_dispatch(old, CS_DISPATCH_ALL), CS_ERR_LIBRARY);
    EXPECT_EQ(assent_finalize(old), CS_OK);
    int fd = -1;
    ASSERT_EQ(assent_fd_get(handle, &fd), CS_OK);
    struct stat s {};
    EXPECT_EQ(::fstat(fd, &s), 0) << "the old handle closed the descriptor of the new handle";
    EXPECT_EQ(assent_dispatch(handle, CS_DISPATCH_ALL), CS_OK);
}

// The failing calls must not leak descriptors.
TEST_F(LibassentClient, CallsFailImmediatelyAfterDescriptorsAreClosed) {
    const auto next_descriptor = [] { return Fd(::dup(0)).get(); };
    const int first = next_descriptor();
    open();
    const int end = next_descriptor();
    for (int fd = first; fd < end; ++fd) ::close(fd);
    for (int times = 0; times < 3; ++times) {
        assent_reply_t* reply = nullptr;
        EXPECT_EQ(assent_write_wait(handle, "x", 1, 60'000, &reply), CS_ERR_LIBRARY);
        EXPECT_EQ(next_descriptor(), first);
    }
}

TEST_F(LibassentClient, ArgumentsAreChecked) {
    const std::string path = daemon.path();
    const std::string no_path = "nothing";
    const std::string long_path = "/" + std::string(200, 'x');
    assent_handle_t h = 0;
    assent_model_v1_data_t m{};
    const auto init = [&] { return assent_model_initialize(&h, ASSENT_MODEL_V1, &m, nullptr); };
    EXPECT_EQ(init(), CS_ERR_INVALID_PARAM);
    m = model_for(path);
    m.flags = 1u << 31;
    EXPECT_EQ(init(), CS_ERR_INVALID_PARAM);
    m = model_for(no_path);
    EXPECT_EQ(init(), CS_ERR_INVALID_PARAM);
    m = model_for(long_path);
    EXPECT_EQ(init(), CS_ERR_INVALID_PARAM);
    EXPECT_STRNE(assent_error_detail(), "");
    m = model_for(path);
    m.max_outstanding = 4'097;
    EXPECT_EQ(init(), CS_ERR_INVALID_PARAM);
    EXPECT_EQ(assent_initialize(nullptr, nullptr, nullptr), CS_ERR_INVALID_PARAM);
    // If the caller was compiled with a newer header, the unknown fields must be 0.
    struct Later {
        assent_model_v1_data_t m;
        void* more;
    } later{model_for(path), nullptr};
    later.m.size = sizeof later;
    EXPECT_EQ(assent_model_initialize(&h, ASSENT_MODEL_V1, &later.m, nullptr), CS_OK);
    EXPECT_EQ(assent_finalize(h), CS_OK);
    later.more = &later;
    EXPECT_EQ(assent_model_initialize(&h, ASSENT_MODEL_V1, &later.m, nullptr),
              CS_ERR_INVALID_PARAM);
    // A caller that was compiled with an older header passes a smaller structure.
    m = model_for(path);
    m.size = offsetof(assent_model_v1_data_t, connection);
    ASSERT_EQ(init(), CS_OK);
    EXPECT_EQ(assent_write(h, nullptr, 1, 0, nullptr, nullptr), CS_ERR_INVALID_PARAM);
    EXPECT_EQ(assent_write(h, "x", 1, 3'600'001, nullptr, nullptr), CS_ERR_INVALID_PARAM);
    EXPECT_EQ(assent_application_attach(h, 0, nullptr), CS_ERR_INVALID_PARAM);
    const assent_write_id_t none{};
    EXPECT_EQ(assent_outcome(h, &none, 0, nullptr, nullptr), CS_ERR_INVALID_PARAM);
    void* context = nullptr;
    EXPECT_EQ(assent_context_set(h, &m), CS_OK);
    EXPECT_EQ(assent_context_get(h, &context), CS_OK);
    EXPECT_EQ(context, &m);
    EXPECT_EQ(assent_finalize(h), CS_OK);
    EXPECT_EQ(assent_fd_get(h, nullptr), CS_ERR_BAD_HANDLE);
    EXPECT_EQ(assent_fd_get(12345678, nullptr), CS_ERR_BAD_HANDLE);
}

}  // namespace
}  // namespace assent::test
