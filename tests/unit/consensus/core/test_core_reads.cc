// Tests of rule R8: the rounds with which a master confirms its mastership for reads.
#include <gtest/gtest.h>

#include "replica_bench.h"

namespace assent {
namespace {

struct MasterReads : testing::Test {
    MasterReads() {
        bench.sync();
        epoch = bench.start_election();
        bench.receive(2, Vote{epoch, true, epoch, Position()});
        bench.run_as_master(200'000, {2, 3});
        bench.take_responses();
    }
    void submit_read(uint64_t token, bool is_linearizable = true) {
        bench.deliver(event::ClientRequests(event::Read{Token(token), is_linearizable}));
    }
    // Returns the rounds that were sent, none of which may have used CPG.
    std::vector<RoutedMessage> take_rounds() {
        std::vector<RoutedMessage> rounds = bench.take_sent<ReadRound>();
        for (const RoutedMessage& round : rounds) EXPECT_FALSE(round.route.cpg);
        return rounds;
    }
    void respond(const RoutedMessage& round) {
        bench.receive(round.header.to.value,
                      HeartbeatResponse{epoch, std::get<ReadRound>(round.message).id});
    }
    std::vector<uint64_t> take_released_reads() {
        std::vector<uint64_t> tokens;
        for (const Response& response : bench.take_responses()) {
            if (response.kind == ResponseKind::read_ready) tokens.push_back(response.token.value);
        }
        return tokens;
    }

    using Numbers = std::vector<uint64_t>;
    Bench bench{3, Bench::voter_state(3), Bench::bootstrapped_ledger(3)};
    Epoch epoch;
};

// The clock has not advanced since a quorum responded, as after a pause by a hypervisor.
TEST_F(MasterReads, ReadWaitsForItsOwnRoundEvenIfNoTimeHasPassed) {
    submit_read(1);
    submit_read(2);
    EXPECT_EQ(take_released_reads(), Numbers{});
    const auto rounds = take_rounds();
    ASSERT_EQ(rounds.size(), 2u) << "the second round overlaps the first";
    respond(rounds[0]);
    EXPECT_EQ(take_released_reads(), Numbers{1});
    respond(rounds[1]);
    EXPECT_EQ(take_released_reads(), Numbers{2});
}

TEST_F(MasterReads, ResponseFromAnEarlierEpochReleasesNoRead) {
    submit_read(1);
    const auto rounds = take_rounds();
    ASSERT_EQ(rounds.size(), 1u);
    const uint64_t id = std::get<ReadRound>(rounds[0].message).id;
    bench.receive(rounds[0].header.to.value, HeartbeatResponse{Epoch(epoch.value - 1), id});
    EXPECT_EQ(take_released_reads(), Numbers{});
}

TEST_F(MasterReads, MasterLocalReadNeedsNoRound) {
    submit_read(1, /*is_linearizable=*/false);
    EXPECT_EQ(take_released_reads(), Numbers{1});
    EXPECT_TRUE(take_rounds().empty());
}

TEST_F(MasterReads, ReadsShareARoundOnceSeveralAreIncomplete) {
    for (uint64_t token = 1; token <= 100; ++token) submit_read(token);
    const auto rounds = take_rounds();
    ASSERT_LT(rounds.size(), 10u);
    respond(rounds.back());
    EXPECT_EQ(take_released_reads().size(), rounds.size());
    const auto last = take_rounds();
    ASSERT_EQ(last.size(), 1u);
    respond(last[0]);
    EXPECT_EQ(take_released_reads().size(), 100 - rounds.size());
}

TEST_F(MasterReads, SilentFollowerDelaysOneReadBrieflyAndIsThenAvoided) {
    submit_read(1);
    const auto first = take_rounds();
    ASSERT_EQ(first.size(), 1u);
    const NodeId silent = first[0].header.to;
    bench.sleep(5'000);
    for (const RoutedMessage& round : take_rounds()) {
        if (round.header.to != silent) respond(round);
    }
    EXPECT_EQ(take_released_reads(), Numbers{1});

    for (uint64_t token = 2; token < 100; ++token) {
        submit_read(token);
        const auto rounds = take_rounds();
        ASSERT_EQ(rounds.size(), 1u);
        EXPECT_NE(rounds[0].header.to, silent);
        respond(rounds[0]);
        bench.sleep(500);
    }
    EXPECT_EQ(take_released_reads().size(), 98u);
}

TEST_F(MasterReads, UnansweredRoundIsRepeatedOnlyOnce) {
    submit_read(1);
    bench.sleep(500'000);
    EXPECT_EQ(take_rounds().size(), 3u);
    EXPECT_EQ(take_released_reads(), Numbers{});
}

TEST_F(MasterReads, PeriodicHeartbeatServesReadsWithoutConnections) {
    bench.deliver(event::Connections{});
    bench.run_as_master(50'000, {2, 3});
    submit_read(1);
    EXPECT_TRUE(bench.take_all_sent().empty());
    EXPECT_EQ(take_released_reads(), Numbers{});
    bench.run_as_master(100'000, {2});
    EXPECT_EQ(take_released_reads(), Numbers{1});
}

struct FollowerRounds : testing::Test {
    FollowerRounds() {
        bench.connect_all_nodes();
        bench.receive(2, Heartbeat{Epoch(4), 1, {Epoch(0), Index(1)}, {}});
        bench.sync();
        EXPECT_FALSE(bench.take_sent<HeartbeatResponse>().empty());
    }

    Bench bench{3, Bench::voter_state(3), Bench::bootstrapped_ledger(3)};
};

TEST_F(FollowerRounds, ResponseNeverUsesCpg) {
    bench.receive(2, ReadRound{Epoch(4), 3}, 0, /*by_cpg=*/false);
    const auto sent = bench.take_all_sent();
    ASSERT_EQ(sent.size(), 2u);
    EXPECT_TRUE(std::holds_alternative<Ack>(sent[0].message));
    EXPECT_TRUE(std::holds_alternative<HeartbeatResponse>(sent[1].message));
    EXPECT_FALSE(sent[0].route.cpg || sent[1].route.cpg);

    bench.deliver(event::Connections{});
    bench.take_all_sent();
    bench.receive(2, ReadRound{Epoch(4), 4}, 0, /*by_cpg=*/false);
    EXPECT_TRUE(bench.take_all_sent().empty());
}

TEST_F(FollowerRounds, RoundOfADeposedMasterIsNotAnswered) {
    bench.receive(3, Heartbeat{Epoch(5), 1, {Epoch(0), Index(1)}, {}});
    bench.sync();
    bench.take_all_sent();
    bench.receive(2, ReadRound{Epoch(4), 3}, 0, /*by_cpg=*/false);
    bench.sync();
    EXPECT_TRUE(bench.take_sent<HeartbeatResponse>().empty());
}

}  // namespace
}  // namespace assent
