// Tests that framing is independent of how the stream is split, and that untrusted input cannot
// cause excessive memory or CPU use.
#include <gtest/gtest.h>
#include <sys/socket.h>

#include <algorithm>
#include <ctime>
#include <map>
#include <random>

#include "common/base/fd.h"
#include "common/net/frames.h"

namespace assent::net {
namespace {

std::string framed(const std::string& payload) { return frame_length(payload.size()) + payload; }

std::pair<Fd, Fd> socket_pair() {
    int fds[2];
    EXPECT_EQ(::socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, fds), 0);
    return {Fd(fds[0]), Fd(fds[1])};
}

TEST(FrameReader, ReassemblesFramesFromArbitraryChunks) {
    std::mt19937_64 random(7);
    for (int round = 0; round < 200; ++round) {
        std::vector<std::string> sent;
        std::string stream;
        for (uint64_t n = random() % 50; n > 0; --n) {
            const size_t size = random() % 8 == 0 ? random() % 200'000 : random() % 40;
            sent.push_back(std::string(size, char('a' + n % 26)));
            stream += framed(sent.back());
        }
        FrameReader reader(200'000);
        std::vector<std::string> received;
        for (size_t offset = 0; offset < stream.size();) {
            const size_t size = std::min<size_t>(stream.size() - offset,
                                                 1 + random() % (round % 2 ? 7'000 : 70'000));
            reader.feed(std::string_view(stream).substr(offset, size));
            offset += size;
            std::string_view frame;
            while (reader.next(frame)) received.emplace_back(frame);
        }
        ASSERT_EQ(received, sent);
        EXPECT_FALSE(reader.is_broken());
        EXPECT_EQ(reader.buffered_bytes(), 0u);
    }
}

TEST(FrameReader, BreaksOnOversizedLength) {
    FrameReader reader(100);
    std::string_view frame;
    reader.feed(framed(std::string(100, 'x')) + frame_length(101));
    ASSERT_TRUE(reader.next(frame));
    EXPECT_EQ(frame.size(), 100u);
    EXPECT_FALSE(reader.next(frame));
    EXPECT_TRUE(reader.is_broken());
    reader.feed(framed("ok"));
    EXPECT_FALSE(reader.next(frame)) << "no frame after an oversized length can be trusted";
}

TEST(FrameReader, NeverReturnsOversizedFrameForRandomInput) {
    std::mt19937_64 random(3);
    for (int round = 0; round < 2'000; ++round) {
        FrameReader reader(1'000);
        for (int piece = 0; piece < 20; ++piece) {
            std::string bytes(random() % 300, '\0');
            for (char& c : bytes) c = random() % 3 ? '\0' : char(random());
            reader.feed(bytes);
            std::string_view frame;
            while (reader.next(frame)) ASSERT_LE(frame.size(), 1'000u);
        }
    }
}

TEST(FrameReader, ReassemblesLargeFrameInLinearTime) {
    const size_t size = 64u << 20;
    const std::string piece(1'024, 'x');
    FrameReader reader(size);
    std::string_view frame;
    const auto start = std::clock();
    reader.feed(frame_length(size));
    for (size_t sent = 0; sent < size; sent += piece.size()) {
        EXPECT_FALSE(reader.next(frame));
        reader.feed(piece);
    }
    ASSERT_TRUE(reader.next(frame));
    EXPECT_EQ(frame.size(), size);
    // Copying the buffer for each of the 65,536 pieces would move terabytes.
    EXPECT_LT(std::clock() - start, 5 * CLOCKS_PER_SEC);
}

TEST(OutQueue, RejectsEntireFrameWhenFull) {
    OutQueue queue(100);
    EXPECT_TRUE(queue.push("k", std::string(85, 'x')));
    EXPECT_EQ(queue.bytes(), 90u);
    EXPECT_FALSE(queue.push("k", std::string(6, 'x')));
    EXPECT_EQ(queue.bytes(), 90u);
    EXPECT_TRUE(queue.push("k", std::string(5, 'x')));
    EXPECT_EQ(queue.bytes(), 100u);
}

TEST(OutQueue, RoundTripsFramesThroughFrameReader) {
    std::mt19937_64 random(11);
    auto [left, right] = socket_pair();
    OutQueue queue(64u << 20);
    FrameReader reader(1u << 20);
    std::vector<std::string> sent;
    std::vector<std::string> received;
    for (int round = 0; round < 400 || received.size() < sent.size();) {
        if (round < 400) {
            ++round;
            const std::string body(random() % 5 == 0 ? random() % 100'000 : random() % 200,
                                   char('a' + round % 26));
            sent.push_back("k" + body);
            ASSERT_TRUE(queue.push("k", body));
        }
        ASSERT_NE(queue.write_to(left.get(), 1 + random() % 50'000), OutQueue::WriteResult::failed);
        ASSERT_EQ(reader.read_from(right.get(), 1 + random() % 50'000),
                  FrameReader::ReadResult::open);
        std::string_view frame;
        while (reader.next(frame)) received.emplace_back(frame);
    }
    EXPECT_EQ(received, sent);
    EXPECT_TRUE(queue.empty());
    EXPECT_EQ(queue.pushed(), queue.written());
}

TEST(OutQueue, LanesKeepTheirOrderAndLoseNothing) {
    std::mt19937_64 random(12);
    auto [left, right] = socket_pair();
    OutQueue queue(4u << 20);
    FrameReader reader(2u << 20);
    std::map<char, std::vector<std::string>> sent, received;
    size_t refused = 0;
    for (int round = 0; round < 600 || !queue.empty(); ++round) {
        if (round < 600) {
            const std::string head(1, "rq-"[random() % 3]);
            const size_t size = random() % 8 == 0 ? random() % 1'200'000 : random() % 200;
            const std::string body = std::to_string(round) + std::string(size, 'x');
            const bool queued = head == "r"   ? queue.push(Lane::replication, head,
                                                           std::make_shared<std::string>(body))
                                : head == "q" ? queue.push(Lane::requests, head, body)
                                              : queue.push(head, body);
            if (queued) sent[head[0]].push_back(head + body);
            refused += !queued;
            ASSERT_LE(queue.bytes(), 4u << 20);
        }
        ASSERT_NE(queue.write_to(left.get(), 1 + random() % 50'000), OutQueue::WriteResult::failed);
        ASSERT_EQ(reader.read_from(right.get(), 1u << 20), FrameReader::ReadResult::open);
        for (std::string_view frame; reader.next(frame);) received[frame[0]].emplace_back(frame);
    }
    EXPECT_GT(refused, 0u);
    EXPECT_TRUE(received == sent);
    EXPECT_EQ(queue.bytes(), 0u);
}

TEST(OutQueue, SharesLargeBodyWithoutCopying) {
    const auto [in, out] = socket_pair();
    FrameReader reader(1u << 20);
    const auto small = std::make_shared<const std::string>("small");
    const auto large = std::make_shared<const std::string>(10'000, 'x');
    OutQueue queue(1u << 20);
    for (const auto& body : {small, large, small}) ASSERT_TRUE(queue.push("head ", body));
    EXPECT_EQ(large.use_count(), 2) << "the payload must not be copied";
    EXPECT_EQ(queue.write_to(out.get(), 1u << 20), OutQueue::WriteResult::drained);
    EXPECT_EQ(large.use_count(), 1);
    ASSERT_EQ(reader.read_from(in.get(), 1u << 20), FrameReader::ReadResult::open);
    std::string_view frame;
    for (const auto& body : {small, large, small}) {
        ASSERT_TRUE(reader.next(frame));
        EXPECT_EQ(frame, "head " + *body);
    }
}

TEST(OutQueue, FailsWhenPeerHasClosed) {
    auto [left, right] = socket_pair();
    right.reset();
    OutQueue queue(100);
    queue.push("", "x");
    EXPECT_EQ(queue.write_to(left.get(), 100), OutQueue::WriteResult::failed);
}

TEST(FrameReader, ReportsEndOfStreamAndKeepsLastFrame) {
    auto [left, right] = socket_pair();
    ASSERT_EQ(::send(left.get(), framed("last").data(), 8, 0), 8);
    left.reset();
    FrameReader reader(100);
    FrameReader::ReadResult input = FrameReader::ReadResult::open;
    for (int i = 0; i < 3 && input == FrameReader::ReadResult::open; ++i)
        input = reader.read_from(right.get(), 1'000);
    EXPECT_EQ(input, FrameReader::ReadResult::ended);
    std::string_view frame;
    ASSERT_TRUE(reader.next(frame));
    EXPECT_EQ(frame, "last");
}

}  // namespace
}  // namespace assent::net
