// Bug: a program forked and the child called exit(). The destructor of the child's copy of the
// handle detached the parent's application through the shared socket. Separately, a program that
// closed all file descriptors, as daemons do at startup, blocked forever in a call that had a
// timeout.
// Fix: the child closes inherited handles without sending anything, and waiting does not depend on
// a descriptor alone.
#include <fcntl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "libassent_support.h"

namespace assent::test {
namespace {

// Calls `run` in a child process with a time limit of 20 s. Returns the exit status, or -1 if a
// signal killed the child.
int run_in_child(const std::function<int()>& run) {
    const pid_t child = ::fork();
    if (child == 0) {
        ::alarm(20);
        ::_exit(run());
    }
    int status = 0;
    EXPECT_EQ(::waitpid(child, &status, 0), child);
    return WIFEXITED(status) ? WEXITSTATUS(status) : -1;
}

TEST(HandleAfterFork, IsClosedInChildAndStaysUsableInParent) {
    ScriptedDaemon daemon;
    daemon.start();
    const std::string path = daemon.path();
    assent_model_v1_data_t model = model_for(path);
    model.prepare = [](assent_handle_t, const assent_entry_t*, void*) {};
    model.confirm = [](assent_handle_t, const assent_entry_t*, void*) {};
    model.query = [](assent_handle_t, uint64_t, const void*, size_t, void*) {};
    assent_handle_t handle = 0;
    ASSERT_EQ(assent_model_initialize(&handle, ASSENT_MODEL_V1, &model, nullptr), CS_OK);
    ASSERT_EQ(assent_application_attach(handle, 0, nullptr), CS_OK);
    Peer peer = daemon.application(handle);
    peer.attached(pb::DONE);
    int fd = -1;
    ASSERT_EQ(assent_fd_get(handle, &fd), CS_OK);
    EXPECT_EQ(run_in_child([&] {
                  if (::fcntl(fd, F_GETFD) != -1) return 1;
                  if (assent_dispatch(handle, CS_DISPATCH_ALL) != CS_ERR_BAD_HANDLE) return 2;
                  return assent_finalize(handle) == CS_ERR_BAD_HANDLE ? 0 : 3;
              }),
              0);
    peer.send_application([](auto& t) { t.mutable_ping()->set_id(7); });
    EXPECT_EQ(peer.receive_application(handle).pong().id(), 7u)
        << "the child must not have sent Detach";
    EXPECT_EQ(assent_finalize(handle), CS_OK);
}

TEST(HandleAfterFork, CallReturnsAfterAllDescriptorsWereClosed) {
    ScriptedDaemon daemon;
    daemon.start();
    const std::string path = daemon.path();
    EXPECT_EQ(run_in_child([&] {
                  const assent_model_v1_data_t model = model_for(path);
                  assent_handle_t handle = 0;
                  if (assent_model_initialize(&handle, ASSENT_MODEL_V1, &model, nullptr) != CS_OK)
                      return 1;
                  for (int fd = 3; fd < 256; ++fd) ::close(fd);
                  assent_reply_t* reply = nullptr;
                  return assent_write_wait(handle, "x", 1, 200, &reply) == CS_OK ? 2 : 0;
              }),
              0);
}

}  // namespace
}  // namespace assent::test
