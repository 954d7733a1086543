// Tests of rule R21: the arbiter's choice of a side, and the bids of a master.
#include <gtest/gtest.h>

#include "consensus/core/arbiters/winner_selector.h"
#include "replica_bench.h"

namespace assent {
namespace {

struct WinnerSelectorTest : testing::Test {
    static constexpr ClusterId kKv{1, 1}, kEtcd{2, 2}, kOld{3, 3};

    WinnerSelectorTest() {
        set_in_sync(kKv, {kVoter1, kVoter2});
        set_in_sync(kEtcd, {kVoter1, kVoter2});
        advance(10'000'000);
    }
    void set_in_sync(const ClusterId& group, std::vector<VoterId> members) {
        records[group].in_sync = {Epoch(1), 1, std::move(members)};
    }
    void report(const VoterId& member, const std::vector<ClusterId>& ready_groups) {
        NodeReport groups;
        for (const ClusterId& group : ready_groups) groups.push_back({group, member.ledger, true});
        selector.record_report(member.node, groups, now_us);
    }
    // Advances the time while both nodes keep reporting both groups.
    void advance(int64_t us) {
        now_us += us;
        report(kVoter1, {kKv, kEtcd});
        report(kVoter2, {kKv, kEtcd});
    }
    bool admit(const ClusterId& group, const ArbiterRequest& request) {
        const auto find = [this](const ClusterId& id) {
            return records.contains(id) ? &records.at(id) : nullptr;
        };
        return selector.admit_request(group, request, find, now_us);
    }
    bool bid(const ClusterId& group, const VoterId& member) {
        return admit(group, ArbiterBid{{member}});
    }

    WinnerSelector selector;
    std::map<ClusterId, ArbiterRecord> records;
    int64_t now_us = 0;
};

TEST_F(WinnerSelectorTest, FirstBidReservesAllGroups) {
    EXPECT_TRUE(bid(kKv, kVoter1));
    EXPECT_FALSE(bid(kEtcd, kVoter2));
    EXPECT_TRUE(bid(kEtcd, kVoter1));
    advance(2'000'000);
    EXPECT_TRUE(bid(kEtcd, kVoter2)) << "an unused reservation expires";
}

TEST_F(WinnerSelectorTest, LowerNodeIdResolvesLastingTie) {
    for (int second = 0; second < 6; ++second) {
        EXPECT_EQ(bid(kEtcd, kVoter2), second <= 2) << second;
        EXPECT_EQ(bid(kKv, kVoter1), second >= 2) << second;
        advance(1'000'000);
    }
}

TEST_F(WinnerSelectorTest, LateSetCannotExcludeOnlyNodeWithAllGroups) {
    set_in_sync(kKv, {kVoter1});
    EXPECT_FALSE(admit(kEtcd, InSyncSet{Epoch(1), 2, {kVoter2}}));
    EXPECT_TRUE(admit(kEtcd, InSyncSet{Epoch(1), 2, {kVoter1}}));
}

TEST_F(WinnerSelectorTest, NodeWithClearlyWorsePathCannotExcludeTheOther) {
    const auto report_loss = [this](const VoterId& member, uint32_t percent) {
        selector.record_report(member.node, {{kKv, member.ledger, true}}, now_us, percent);
    };
    report_loss(kVoter1, 6);
    report_loss(kVoter2, 0);
    EXPECT_FALSE(bid(kKv, kVoter1));
    EXPECT_FALSE(admit(kKv, InSyncSet{Epoch(1), 2, {kVoter1}}));
    EXPECT_TRUE(admit(kKv, InSyncSet{Epoch(1), 2, {kVoter2}}));
    report_loss(kVoter1, 50);
    report_loss(kVoter2, 31);
    EXPECT_TRUE(bid(kKv, kVoter1)) << "the loss is probably on the side of the arbiter";
    report_loss(kVoter2, 0);
    set_in_sync(kKv, {kVoter1});
    EXPECT_TRUE(bid(kKv, kVoter1)) << "node 2 cannot take over";
}

TEST_F(WinnerSelectorTest, LostResponsesCountAlthoughTheNodeReportsNoLoss) {
    selector.record_response_loss(kVoter1.node, 6);
    advance(1);
    EXPECT_FALSE(admit(kKv, InSyncSet{Epoch(1), 2, {kVoter1}}));
    selector.record_response_loss(kVoter1.node, 0);
    EXPECT_TRUE(admit(kKv, InSyncSet{Epoch(1), 2, {kVoter1}}));
}

TEST_F(WinnerSelectorTest, RetirementIsAlwaysAdmitted) {
    set_in_sync(kKv, {kVoter1});
    EXPECT_TRUE(admit(kEtcd, InSyncSet{kAbandonedEpoch, 1, {kVoter2}}));
    EXPECT_TRUE(admit(kEtcd, ArbiterVoteRequest{kAbandonedEpoch, kVoter2, {}, kAbandonedEpoch}));
}

TEST_F(WinnerSelectorTest, SilentOrDisconnectedNodeDoesNotBlockSurvivor) {
    set_in_sync(kKv, {kVoter1});
    EXPECT_FALSE(bid(kEtcd, kVoter2));
    now_us += kNodeReportLifetimeUs;
    report(kVoter2, {kKv, kEtcd});
    EXPECT_TRUE(bid(kEtcd, kVoter2));
    advance(0);
    EXPECT_FALSE(bid(kEtcd, kVoter2));
    selector.forget_node(kVoter1.node);
    EXPECT_TRUE(bid(kEtcd, kVoter2));
}

TEST_F(WinnerSelectorTest, RemovedAndRetiredGroupsDoNotCount) {
    set_in_sync(kOld, {kVoter1});
    EXPECT_TRUE(bid(kKv, kVoter2)) << "no node reports the removed group";
    report(kVoter1, {kKv, kEtcd, kOld});
    EXPECT_FALSE(bid(kKv, kVoter2));
    records[kOld].ballot = kAbandonedEpoch;
    EXPECT_TRUE(bid(kKv, kVoter2));
}

TEST_F(WinnerSelectorTest, NodeWithNewLedgerIsNotInSync) {
    set_in_sync(kKv, {kVoter1});
    report({kVoter1.node, LedgerId(999)}, {kKv, kEtcd});
    EXPECT_TRUE(bid(kEtcd, kVoter2));
}

TEST_F(WinnerSelectorTest, StoppedApplicationIsExcludedDespiteReservation) {
    EXPECT_TRUE(bid(kKv, kVoter1));
    report(kVoter1, {kKv});
    EXPECT_TRUE(bid(kEtcd, kVoter2));
}

TEST_F(WinnerSelectorTest, RestartedArbiterWaitsBrieflyForOtherNode) {
    selector = WinnerSelector(now_us);
    report(kVoter2, {kKv, kEtcd});
    EXPECT_FALSE(bid(kKv, kVoter2));
    now_us += kNodeReportLifetimeUs;
    report(kVoter2, {kKv, kEtcd});
    EXPECT_TRUE(bid(kKv, kVoter2));
}

// Node 1 is the master of two nodes, which are both in sync.
struct BiddingMasterTest : testing::Test {
    void SetUp() override {
        bench.connect_all_nodes();
        bench.deliver(event::ArbiterConnection{"a", ArbiterId(7)});
        receive_status(/*reaches_arbiters=*/true);
        bench.run_with_arbiters(1'000'000, record);
        const Epoch epoch = bench.view().state.ballot;
        bench.receive(2, Vote{epoch, true, epoch, bench.view().last});
        run_for(600'000, {2});
        ASSERT_EQ(record.in_sync.voter_ids, both);
    }
    void receive_status(bool reaches_arbiters) {
        Status status = bench.peer_status();
        status.last = bench.view().last;
        status.reaches_arbiters = reaches_arbiters;
        bench.receive(2, status);
    }
    void run_for(int64_t us, const std::vector<uint32_t>& responding_nodes) {
        for (; us > 0; us -= 50'000) {
            bench.run_as_master(50'000, responding_nodes);
            for (const OutgoingArbiterRequest& sent : bench.take_arbiter_requests()) {
                const bool is_granted = (sent.is_overdue || admits(sent.request)) &&
                                        apply_arbiter_request(record, sent.request);
                if (!is_deaf)
                    bench.deliver(event::ArbiterResponse{"a", sent.id, is_granted, record});
            }
        }
    }
    static bool is_exclusion(const ArbiterRequest& request) {
        const auto* set = std::get_if<InSyncSet>(&request);
        return set && set->voter_ids.size() == 1;
    }
    void favor_node_2() {
        admits = [](const ArbiterRequest& request) {
            return !std::holds_alternative<ArbiterBid>(request) && !is_exclusion(request);
        };
    }

    Bench bench{2, Bench::voter_state(1), Bench::ledger_with_arbiter(2, 1)};
    const std::vector<VoterId> both{kVoter1, kVoter2};
    ArbiterRecord record;
    std::function<bool(const ArbiterRequest&)> admits = [](const ArbiterRequest&) { return true; };
    bool is_deaf = false;
};

TEST_F(BiddingMasterTest, DeafMasterExcludesNoNode) {
    is_deaf = true;
    run_for(20'000'000, {});
    EXPECT_EQ(record.in_sync.voter_ids, both);
}

// Regression test: the master noticed the silence only at its next heartbeat, by which time the
// follower had often placed its own bid, so that a cut link moved the master and the quorum.
TEST_F(BiddingMasterTest, BidsAsSoonAsFollowerIsSilent) {
    bench.sleep(80'000);
    run_for(50'000, {2});
    bench.sleep(499'000);
    const auto has_bid = [this] {
        return std::ranges::any_of(bench.take_arbiter_requests(), [](const auto& sent) {
            return std::holds_alternative<ArbiterBid>(sent.request);
        });
    };
    EXPECT_FALSE(has_bid());
    bench.sleep(2'000);
    EXPECT_TRUE(has_bid());
}

TEST_F(BiddingMasterTest, ResponseToEarlierBidDoesNotCount) {
    bench.run_as_master(700'000, {});
    const OutgoingArbiterRequest earlier = bench.take_arbiter_requests().at(0);
    is_deaf = true;
    run_for(100'000, {2});
    run_for(700'000, {});
    bench.deliver(event::ArbiterResponse{"a", earlier.id, true, record});
    run_for(500'000, {});
    EXPECT_EQ(record.in_sync.voter_ids, both);
}

TEST_F(BiddingMasterTest, ContinuesIfFavoredNodeNeverTakesOver) {
    favor_node_2();
    run_for(9'000'000, {});
    EXPECT_EQ(record.in_sync.voter_ids, both);
    run_for(3'000'000, {});
    EXPECT_EQ(record.in_sync.voter_ids, std::vector{kVoter1});
}

TEST_F(BiddingMasterTest, RefusalsDuringSeparateFaultsDoNotAddUp) {
    favor_node_2();
    const InSyncSet before = record.in_sync;
    for (int flap = 0; flap < 10; ++flap) {
        run_for(3'000'000, {});
        run_for(200'000, {2});
    }
    EXPECT_EQ(record.in_sync, before);
}

TEST_F(BiddingMasterTest, UnrecordedExclusionIsWithdrawnWhenNodeRecovers) {
    const uint64_t generation = record.in_sync.generation;
    admits = std::not_fn(is_exclusion);
    run_for(1'000'000, {});
    ASSERT_EQ(bench.status().in_sync, status::Nodes{1});
    run_for(500'000, {2});
    EXPECT_EQ(record.in_sync.generation, generation + 2);
    EXPECT_EQ(record.in_sync.voter_ids, both);
}

TEST_F(BiddingMasterTest, SurvivesNoFailureWhileArbiterCannotStore) {
    bench.deliver(event::ArbiterConnection{"a", ArbiterId(7), "its disk is full"});
    EXPECT_EQ(bench.availability().tolerated_failures, 0u);
    EXPECT_EQ(describe(bench.availability().tolerance_reason),
              "node 1 cannot reach enough usable arbiters");
    bench.deliver(event::ArbiterConnection{"a", ArbiterId(7)});
    EXPECT_EQ(bench.availability().tolerated_failures, 1u);
}

TEST_F(BiddingMasterTest, RestartedArbiterCountsOnlyWhenItsRecordIsVerified) {
    const auto expect_counted = [this](bool is_counted, const char* moment) {
        EXPECT_EQ(bench.status().arbiters.at(0).is_up_to_date, is_counted) << moment;
        EXPECT_EQ(bench.availability().tolerated_failures, is_counted ? 1u : 0u) << moment;
    };
    bench.deliver(event::ArbiterConnection{"a", ArbiterId()});
    expect_counted(false, "while it is down");
    bench.deliver(event::ArbiterConnection{"a", ArbiterId(7)});
    expect_counted(false, "before its first response");
    const uint64_t query = bench.take_arbiter_requests().back().id;
    bench.deliver(event::ArbiterResponse{"a", query, true, record, /*is_waiting=*/true});
    expect_counted(false, "while it waits");
    run_for(300'000, {2});
    expect_counted(true, "after the verification");
}

// The arbiter has recorded the set without node 2, but its response is lost.
TEST_F(BiddingMasterTest, SurvivesNoFailureWhileExclusionMayHaveBeenRecorded) {
    admits = [this](const ArbiterRequest& request) {
        is_deaf = is_deaf || is_exclusion(request);
        return true;
    };
    run_for(700'000, {});
    ASSERT_EQ(record.in_sync.voter_ids, std::vector{kVoter1});
    bench.run_as_master(200'000, {2});
    EXPECT_TRUE(bench.availability().can_write);
    EXPECT_EQ(bench.availability().tolerated_failures, 0u);
}

TEST_F(BiddingMasterTest, IsNeededWhileFollowerCannotReachArbiter) {
    receive_status(/*reaches_arbiters=*/false);
    EXPECT_EQ(bench.availability().tolerated_failures, 0u);
    EXPECT_EQ(bench.availability().critical_nodes, std::vector{NodeId(1)});
}

}  // namespace
}  // namespace assent
