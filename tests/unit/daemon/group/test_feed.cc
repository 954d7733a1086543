// Tests the feed of decided entries, which reads from the ledger until it reaches the cache.
#include <gtest/gtest.h>

#include "daemon/group/streams/feed.h"
#include "fake_environment.h"

namespace assent {
namespace {

using test::cancel_at;
using test::FakeEnvironment;
using test::write_at;

class Feed : public testing::Test {
  protected:
    FakeEnvironment environment_;
    uint64_t kept_bytes_ = 8 << 20;
    uint64_t read_bytes_ = 1 << 20;
    const std::shared_ptr<FeedReader> reader_ =
        std::make_shared<FeedReader>(environment_, ports::Reader::application);
    std::unique_ptr<DecidedEntryFeed> feed_;

    void open() {
        feed_ = std::make_unique<DecidedEntryFeed>(environment_.cache(kept_bytes_), reader_,
                                                   FeedOptions{.read_bytes = read_bytes_});
    }
    // Consumes all available entries. The result "4 5x" means that 4 is confirmed and 5 is
    // cancelled.
    std::string drain() {
        std::string out;
        while (!feed_->is_caught_up()) {
            const DecidedEntry* v = feed_->front();
            if (!v && !feed_->last_read()) return out + feed_->last_read().error();
            if (!v) {
                EXPECT_TRUE(environment_.finish_reads());
                continue;
            }
            out += (out.empty() ? "" : " ") + std::to_string(v->entry->index.value) +
                   (v->cancel ? "x" : "");
            feed_->pop();
        }
        return out;
    }
    void decide(uint64_t upto) { environment_.decide(upto); }
};

TEST_F(Feed, ReadsFromLedgerAfterRestart) {
    for (uint64_t i = 1; i <= 6; ++i) environment_.ledger.push_back(write_at(i));
    environment_.ledger.push_back(cancel_at(7, 4, "no"));
    environment_.ledger.push_back(write_at(8));  // undecided
    environment_.delivered = {Index(6), Index(7)};
    open();
    feed_->restart(Index(3));
    EXPECT_TRUE(feed_->is_behind());
    EXPECT_EQ(drain(), "3 4x 5 6");
    EXPECT_EQ(feed_->front(), nullptr);
}

TEST_F(Feed, SharedReaderServesFeedsInTurnAndSurvivesTheirDestruction) {
    for (uint64_t i = 1; i <= 3; ++i) environment_.ledger.push_back(write_at(i));
    environment_.delivered = {Index(3), Index(3)};
    open();
    std::optional<DecidedEntryFeed> reading, queued;
    EXPECT_EQ(reading.emplace(environment_.cache(), reader_).front(), nullptr);
    EXPECT_EQ(queued.emplace(environment_.cache(), reader_).front(), nullptr);
    EXPECT_EQ(feed_->front(), nullptr);
    reading.reset();
    queued.reset();
    EXPECT_EQ(drain(), "1 2 3");
    EXPECT_EQ(environment_.reads, 2u) << "the queued feed's read must not start";
}

TEST_F(Feed, IgnoresCancelAboveStoredIndex) {
    for (uint64_t i = 1; i <= 4; ++i) environment_.ledger.push_back(write_at(i));
    environment_.ledger.push_back(cancel_at(5, 4, "no"));
    environment_.delivered = {Index(4), Index(4)};
    open();
    feed_->restart(Index(1));
    EXPECT_EQ(drain(), "1 2 3 4");
}

TEST_F(Feed, SwitchesFromLedgerToCache) {
    kept_bytes_ = 400;
    read_bytes_ = 300;
    for (uint64_t i = 1; i <= 40; ++i) environment_.ledger.push_back(write_at(i));
    environment_.delivered = {Index(10), Index(10)};
    open();
    feed_->restart(Index(1));
    for (uint64_t i = 11; i <= 40; ++i) decide(i);
    std::string all = "1";
    for (int i = 2; i <= 40; ++i) all += " " + std::to_string(i);
    EXPECT_EQ(drain(), all);
    EXPECT_GT(environment_.reads, 5u) << "the ledger is read in small batches";
}

TEST_F(Feed, DoesNotReadLedgerWhileCaughtUp) {
    for (uint64_t i = 1; i <= 3; ++i) environment_.ledger.push_back(write_at(i));
    open();
    feed_->restart(Index(1));
    decide(2);
    EXPECT_EQ(drain(), "1 2");
    decide(3);
    EXPECT_FALSE(feed_->is_behind());
    EXPECT_EQ(drain(), "3");
    EXPECT_EQ(environment_.reads, 0u);
}

// A read that was started for the previous application must not be delivered to the next one.
TEST_F(Feed, RestartDiscardsReadInProgress) {
    for (uint64_t i = 1; i <= 9; ++i) environment_.ledger.push_back(write_at(i));
    environment_.delivered = {Index(9), Index(9)};
    open();
    feed_->restart(Index(7));
    // This call starts a ledger read.
    EXPECT_EQ(feed_->front(), nullptr);
    feed_->restart(Index(2));
    EXPECT_EQ(drain(), "2 3 4 5 6 7 8 9");
}

TEST_F(Feed, RetriesAfterReadError) {
    environment_.ledger.push_back(write_at(1));
    environment_.delivered = {Index(1), Index(1)};
    environment_.read_error = "damaged";
    open();
    feed_->restart(Index(1));
    EXPECT_EQ(drain(), "damaged");
    EXPECT_EQ(feed_->front(), nullptr);
    environment_.read_error.clear();
    feed_->retry();
    EXPECT_EQ(drain(), "1");
}

}  // namespace
}  // namespace assent
