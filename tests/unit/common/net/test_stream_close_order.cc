// Bug (found in review): a connection that failed was closed before the groups had dropped the read
// lease grants that depended on it. A voter takes the end of a connection as proof that the master
// no longer counts its grant (rule R8), which was briefly untrue.
// Fix: the socket is closed only after its owner and the groups have been notified.
#include <gtest/gtest.h>
#include <sys/socket.h>

#include <cerrno>

#include "common/base/loop.h"
#include "common/net/frames.h"
#include "common/net/stream.h"

namespace assent::net {
namespace {

TEST(StreamCloseOrder, OwnerIsNotifiedBeforePeerSeesEndOfFile) {
    Loop loop;
    int fds[2];
    ASSERT_EQ(::socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, fds), 0);
    const Fd peer(fds[1]);
    char byte;
    const auto peer_sees_eof = [&] { return ::recv(peer.get(), &byte, 1, 0) == 0; };
    bool was_open = false;
    const auto stream = Stream::open(
        loop, Fd(fds[0]), Priority::medium, {.frame = 10}, [](std::string_view) {},
        [&](const std::string&) {
            was_open = !peer_sees_eof();
            loop.stop();
        });
    const std::string oversized_frame = frame_length(11) + std::string(11, 'x');
    ASSERT_EQ(::send(peer.get(), oversized_frame.data(), oversized_frame.size(), 0),
              ssize_t(oversized_frame.size()));
    loop.run();
    EXPECT_TRUE(was_open);
    EXPECT_TRUE(peer_sees_eof());
}

}  // namespace
}  // namespace assent::net
