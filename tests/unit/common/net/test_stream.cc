// Tests that a Stream delivers the frames it has received, however the peer disconnects.
#include "common/net/stream.h"

#include <gtest/gtest.h>
#include <sys/socket.h>

#include "net_support.h"

namespace assent::net {
namespace {

using test::connect_to;
using test::run_until;

// Connects a Stream to a raw socket that the test controls and need not read from.
class StreamTest : public ::testing::TestWithParam<int> {
  protected:
    StreamTest() {
        int fds[2];
        if (GetParam() == AF_UNIX) {
            EXPECT_EQ(::socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, fds), 0);
        } else {
            const Fd listener(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
            const Address any = *Address::parse("127.0.0.1", 0);
            EXPECT_EQ(::bind(listener.get(), any.data(), any.size()), 0);
            EXPECT_EQ(::listen(listener.get(), 1), 0);
            Fd other = connect_to("127.0.0.1", Address::local_of(listener.get()).port());
            fds[0] = ::accept4(listener.get(), nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC);
            fds[1] = other.release();
        }
        peer_ = Fd(fds[1]);
        stream_ = Stream::open(
            loop_, Fd(fds[0]), Priority::medium,
            {.frame = 1000, .queue = 64u << 20, .read_budget = 10},
            [this](std::string_view frame) { frames_.emplace_back(frame); },
            [this](const std::string& reason) { end_reason_ = reason; });
    }
    void send_from_peer(const std::string& frame) {
        const std::string bytes = frame_length(frame.size()) + frame;
        ASSERT_EQ(::send(peer_.get(), bytes.data(), bytes.size(), 0), ssize_t(bytes.size()));
    }
    void fill_output_queue() {
        ASSERT_TRUE(stream_->push("", std::string(32u << 20, 'x')));
        stream_->flush();
        ASSERT_FALSE(stream_->out().empty());
    }

    Loop loop_;
    Fd peer_;
    std::shared_ptr<Stream> stream_;
    std::vector<std::string> frames_;
    std::string end_reason_;
};

INSTANTIATE_TEST_SUITE_P(Sockets, StreamTest, ::testing::Values(AF_UNIX, AF_INET));

// An application that detaches while entries are still being sent to it behaves like this.
TEST_P(StreamTest, DeliversFinalFramesOfPeerThatClosesWithUnreadData) {
    fill_output_queue();
    for (int i = 0; i < 20; ++i) send_from_peer("word " + std::to_string(i));
    peer_.reset();
    ASSERT_TRUE(run_until(loop_, [&] { return !end_reason_.empty(); }));
    ASSERT_EQ(frames_.size(), 20u) << end_reason_;
    EXPECT_EQ(frames_.back(), "word 19");
    EXPECT_TRUE(stream_->was_closed_by_peer());
}

TEST_P(StreamTest, WriteErrorDoesNotDiscardReceivedFrames) {
    ASSERT_TRUE(run_until(loop_, [] { return true; }));
    send_from_peer("last");
    peer_.reset();
    ASSERT_TRUE(stream_->push("", "too late"));
    stream_->flush();
    ASSERT_TRUE(stream_->push("", "later still"));
    stream_->flush();
    ASSERT_TRUE(run_until(loop_, [&] { return !end_reason_.empty(); }));
    EXPECT_EQ(frames_, std::vector<std::string>{"last"});
}

TEST_P(StreamTest, PausedStreamEndsImmediatelyWhenPeerCloses) {
    stream_->pause(true);
    send_from_peer("never taken");
    fill_output_queue();
    peer_.reset();
    ASSERT_TRUE(run_until(loop_, [&] { return !end_reason_.empty(); }));
    EXPECT_TRUE(frames_.empty());
    EXPECT_TRUE(stream_->was_closed_by_peer());
}

}  // namespace
}  // namespace assent::net
