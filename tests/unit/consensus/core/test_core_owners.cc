// Tests the parts of the core that do not depend on other components: the pacing of fetches,
// the sessions with arbiters, and the tally of votes.
#include <gtest/gtest.h>

#include "consensus/core/arbiters/arbiter_sessions.h"
#include "consensus/core/election/vote_tally.h"
#include "consensus/core/replication/fetch_pacer.h"

namespace assent::core {
namespace {

constexpr NodeId kNode1{1}, kNode2{2};
constexpr uint64_t kMinPieceBytes = 1 << 20;
constexpr int64_t kMasterTimeoutUs = 1'000'000;

TEST(FetchPacerTest, AllowsOneOutstandingRequest) {
    FetchPacer pacer(40, kMinPieceBytes);
    EXPECT_TRUE(pacer.can_request(0));
    const FetchPacer::Request first = pacer.start_request(0);
    EXPECT_EQ(first.id, 41u);
    EXPECT_EQ(first.piece_bytes, kMinPieceBytes);
    EXPECT_FALSE(pacer.can_request(1));
    EXPECT_FALSE(pacer.response_time_us(40, 10)) << "a response to an earlier request";
    EXPECT_EQ(pacer.response_time_us(41, 10), 10);
    pacer.complete_request(10);
    EXPECT_TRUE(pacer.can_request(11));
}

TEST(FetchPacerTest, TimeoutRotatesServerAndDoublesNextTimeout) {
    FetchPacer pacer(0, kMinPieceBytes);
    pacer.start_request(0);
    const int64_t first_timeout_us = pacer.deadline_us();
    EXPECT_FALSE(pacer.expire_request(first_timeout_us - 1));
    EXPECT_TRUE(pacer.expire_request(first_timeout_us));
    EXPECT_EQ(pacer.server_index(3), 1u);
    pacer.start_request(0);
    EXPECT_EQ(pacer.deadline_us(), 2 * first_timeout_us);
    pacer.begin_epoch();
    EXPECT_TRUE(pacer.can_request(0));
    EXPECT_EQ(pacer.server_index(3), 0u);
}

TEST(FetchPacerTest, PiecesGrowOnHighLatencyLink) {
    FetchPacer pacer(0, kMinPieceBytes);
    const auto piece_bytes_after = [&](int64_t response_us) {
        pacer.start_request(0);
        pacer.complete_request(response_us);
        pacer.record_piece(response_us, response_us, 1'000, kMaxFetchPieceBytes, Index(),
                           kMasterTimeoutUs);
        return pacer.start_request(0).piece_bytes;
    };
    EXPECT_EQ(piece_bytes_after(5'000), kMinPieceBytes);
    EXPECT_EQ(piece_bytes_after(80'000), 2 * kMinPieceBytes);
    EXPECT_EQ(piece_bytes_after(80'000), 4 * kMinPieceBytes);
    EXPECT_EQ(piece_bytes_after(kMasterTimeoutUs), 2 * kMinPieceBytes)
        << "a larger piece would delay heartbeats";
}

// Clients wrote 500 entries while 1,000 were fetched, so the same request interval is sufficient.
TEST(FetchPacerTest, PausesWhileGainingOnConcurrentWrites) {
    FetchPacer pacer(0, kMinPieceBytes);
    pacer.start_request(100'000);
    pacer.record_piece(10'000, 110'000, 1'000, kMinPieceBytes, Index(1'000), kMasterTimeoutUs);
    pacer.start_request(110'000);
    pacer.complete_request(10'000);
    pacer.record_piece(10'000, 120'000, 1'000, kMinPieceBytes, Index(1'500), kMasterTimeoutUs);
    pacer.update_pause(120'000, false);
    EXPECT_FALSE(pacer.can_request(119'999));
    EXPECT_EQ(pacer.deadline_us(), 120'000);
    EXPECT_TRUE(pacer.expire_pause(120'000));
    EXPECT_FALSE(pacer.expire_pause(120'000)) << "a pause expires only once";
}

class ArbiterSessionsTest : public testing::Test {
  protected:
    ArbiterSessionsTest() {
        sessions_.set_addresses({"a"});
        sessions_.set_connection("a", ArbiterId(5));
    }
    ArbiterSessions sessions_{10};
};

TEST_F(ArbiterSessionsTest, RateLimitsIdenticalRequests) {
    const auto first = sessions_.start_request("a", ArbiterQuery{}, 1'000'000);
    ASSERT_TRUE(first);
    EXPECT_EQ(first->id, 11u);
    EXPECT_FALSE(sessions_.start_request("a", ArbiterQuery{}, 1'000'001));
    EXPECT_EQ(sessions_.start_request("a", ArbiterQuery{}, 1'000'000 + kArbiterRetryUs)->id, 11u)
        << "a retry keeps its ID";
    EXPECT_EQ(sessions_.start_request("a", InSyncSet{}, 1'300'000)->id, 12u)
        << "a different request replaces the first";
    EXPECT_FALSE(sessions_.complete_request("a", 11));
    EXPECT_TRUE(sessions_.complete_request("a", 12));
    EXPECT_FALSE(sessions_.complete_request("a", 12)) << "a duplicate response";
    EXPECT_FALSE(sessions_.start_request("b", ArbiterQuery{}, 2'000'000)) << "an unknown address";
}

TEST_F(ArbiterSessionsTest, RequestAboutAnotherClusterTakesPrecedence) {
    ASSERT_TRUE(sessions_.start_request("a", InSyncSet{}, 1'000'000, {1, 2}));
    EXPECT_FALSE(sessions_.start_request("a", ArbiterQuery{}, 1'000'001));
    EXPECT_TRUE(sessions_.start_request("a", ArbiterQuery{}, 1'000'000 + kArbiterRetryUs))
        << "the first request may never be answered";
}

TEST(VoteTallyTest, CountsOnlyVotesFromRecordedLedgers) {
    const Config config{{1, 1},
                        {{kNode1, LedgerId(1)}, {kNode2, LedgerId(2)}, {NodeId(3), LedgerId(3)}},
                        {}};
    VoteTally tally(VoterId{kNode1, LedgerId(1)});
    EXPECT_FALSE(tally.has_won(config));
    tally.add_vote({kNode2, LedgerId(9)});
    EXPECT_FALSE(tally.has_won(config));
    tally.add_vote({kNode2, LedgerId(2)});
    EXPECT_TRUE(tally.has_won(config));

    VoteTally with_replaced_disk(VoterId{kNode1, LedgerId(8)});
    with_replaced_disk.add_vote({kNode2, LedgerId(2)});
    EXPECT_FALSE(with_replaced_disk.has_won(config)) << "the candidate's own vote must not count";
}

TEST(VoteTallyTest, ArbitersBreakTie) {
    Config config{{1, 1}, {{kNode1, LedgerId(1)}, {kNode2, LedgerId(2)}}, {}};
    config.arbitration = {1, {{"a", ArbiterId(5)}}};
    VoteTally tally(VoterId{kNode1, LedgerId(1)});
    EXPECT_FALSE(tally.has_won(config));
    EXPECT_TRUE(tally.can_win_with_arbiters(config));
    tally.add_arbiter_vote(ArbiterId(5), {});
    EXPECT_TRUE(tally.has_won(config));
}

}  // namespace
}  // namespace assent::core
