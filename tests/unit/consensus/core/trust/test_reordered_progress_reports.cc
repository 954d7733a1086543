// Bug (seed 3900180826 with --attached): after a stall, a node read a message from a peer's new
// incarnation, with a new disk, on a connection before it read the previous incarnation's messages
// on CPG. It then attributed the new incarnation's progress to an earlier one. The peer concluded
// that it had been rolled back and did not vote until it had caught up. If the peer had restarted
// twice, it was ignored altogether.
// Fix: progress is recorded per incarnation, and the CPG order overrides the order of incarnations
// that were seen only on connections.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

constexpr uint64_t kOldDisk = 7'001, kNewDisk = 7'002;

class ReorderedIncarnationTest : public testing::Test {
  protected:
    ReorderedIncarnationTest() { bench_.connect_all_nodes(); }

    // Delivers a STATUS message from node 2 and returns whether the replica accepted it.
    bool receive_status(uint64_t ledger, uint64_t incarnation, Epoch ballot, bool by_cpg) {
        Status status = bench_.peer_status();
        status.ballot = ballot;
        const uint64_t dropped = bench_.view().messages_dropped;
        bench_.receive_from_incarnation(2, LedgerId(ledger), incarnation, status, by_cpg);
        return bench_.view().messages_dropped == dropped;
    }
    // Returns what this node reports about node 2 in its STATUS.
    PeerObservation reported_observation() {
        bench_.take_all_sent();
        bench_.sleep(1'000'000);
        const auto statuses = bench_.take_sent<Status>();
        if (statuses.empty()) return {};
        const std::vector<PeerObservation>& observations =
            std::get<Status>(statuses.back().message).observations;
        return observations.empty() ? PeerObservation() : observations.front();
    }

    Bench bench_{3, Bench::voter_state(), Bench::bootstrapped_ledger(3)};
};

TEST_F(ReorderedIncarnationTest, CurrentProgressIsNotReportedAsEarlierProgress) {
    EXPECT_TRUE(receive_status(kNewDisk, 2, Epoch(5), false));
    EXPECT_TRUE(receive_status(kOldDisk, 9, Epoch(4), true));
    EXPECT_TRUE(receive_status(kNewDisk, 2, Epoch(5), true));
    EXPECT_EQ(reported_observation(),
              (PeerObservation{
                  LedgerId(kNewDisk), Incarnation(2), ReportedProgress(), {Epoch(5), {}, {}}}));
}

TEST_F(ReorderedIncarnationTest, NewestIncarnationIsAcceptedAfterOvertakingTwoOthers) {
    EXPECT_TRUE(receive_status(kNewDisk, 2, Epoch(5), false));
    EXPECT_TRUE(receive_status(kOldDisk, 9, Epoch(4), true));
    EXPECT_TRUE(receive_status(kNewDisk, 1, Epoch(3), true));
    EXPECT_TRUE(receive_status(kNewDisk, 2, Epoch(5), true));
    EXPECT_TRUE(receive_status(kNewDisk, 2, Epoch(5), false));
    EXPECT_EQ(reported_observation(), (PeerObservation{LedgerId(kNewDisk),
                                                       Incarnation(2),
                                                       ReportedProgress{Epoch(3), {}, {}},
                                                       {Epoch(5), {}, {}}}));
}

// An old disk may return after any number of restarts.
TEST_F(ReorderedIncarnationTest, EarlierProgressSurvivesManyRestarts) {
    EXPECT_TRUE(receive_status(kOldDisk, 1, Epoch(8), true));
    for (uint64_t incarnation = 1; incarnation <= 20; ++incarnation)
        EXPECT_TRUE(
            receive_status(kNewDisk, 100 + incarnation, Epoch(incarnation == 1 ? 7 : 6), true));
    EXPECT_EQ(reported_observation().earlier_progress.ballot, Epoch(7));
    EXPECT_TRUE(receive_status(kOldDisk, 2, Epoch(1), true));
    EXPECT_EQ(reported_observation().earlier_progress.ballot, Epoch(8));
}

}  // namespace
}  // namespace assent
