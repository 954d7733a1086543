// Tests the stamps of writes and the application versions that they contain.
#include <gtest/gtest.h>

#include "consensus/core/digest.h"
#include "consensus/core/storage/stamp_clock.h"
#include "replica_bench.h"

namespace assent {
namespace {

// Node 1 is the master of three nodes, and its application has version 5.
struct StampTest : testing::Test {
    Bench bench{3, Bench::voter_state(), Bench::bootstrapped_ledger(3),
                Bench::options_with_application()};

    void SetUp() override {
        const Epoch epoch = bench.start_election();
        bench.receive(2, Vote{epoch, true, epoch, Position()});
        bench.sync();
        ASSERT_TRUE(bench.replica().is_master());
        bench.run_as_master(200'000, {2, 3});
        bench.deliver(event::ApplicationVersion{5});
    }
    void announce(uint32_t node, uint32_t version) {
        Status status = bench.peer_status();
        status.application_version = version;
        bench.receive(node, status);
    }
    // Submits a write and returns its entry, or null if none was appended.
    EntryPtr write(uint64_t sequence, std::optional<Stamp> stamp = Stamp{1'000, NodeId(2)}) {
        event::Submit submit{Token(++last_token), ClientId{Index(0), 11}, sequence, 1, "x"};
        submit.stamp = stamp;
        bench.deliver(submit);
        bench.deliver(event::Flush{});
        const std::vector<EntryPtr> entries = bench.take_prepare_requests();
        return entries.empty() ? nullptr : entries.back();
    }
    static Stamp stamp_of(const EntryPtr& entry) { return entry ? entry->stamp.value() : Stamp{}; }

    uint64_t last_token = 0;
};

TEST_F(StampTest, ContainsLowestVersionOfAllVoters) {
    announce(2, 4);
    const Stamp first = stamp_of(write(1));
    EXPECT_EQ(first, (Stamp{1'000, NodeId(2), 0, first.elapsed_us})) << "node 3 has no version yet";
    announce(3, 6);
    EXPECT_EQ(stamp_of(write(2)).version, 4u);
    announce(2, 6);
    EXPECT_EQ(stamp_of(write(3)).version, 5u);
    const EntryPtr unstamped = write(4, std::nullopt);
    EXPECT_TRUE(unstamped && !unstamped->stamp);
}

TEST_F(StampTest, RetryWithAnotherStampIsADuplicate) {
    ASSERT_TRUE(write(1));
    bench.take_responses();
    EXPECT_FALSE(write(1, Stamp{2'000, NodeId(3)}));
    EXPECT_FALSE(write(1));
    EXPECT_TRUE(bench.take_responses().empty()) << "the retries wait for the original's outcome";
}

TEST_F(StampTest, NewVersionIsAnnouncedPromptly) {
    bench.run_as_master(500'000, {2, 3});
    bench.take_all_sent();
    bench.deliver(event::ApplicationVersion{6});
    bench.sleep(50'000);
    const std::vector<RoutedMessage> sent = bench.take_sent<Status>();
    ASSERT_FALSE(sent.empty());
    EXPECT_EQ(std::get<Status>(sent.back().message).application_version, 6u);
}

TEST_F(StampTest, ElapsedTimeIgnoresTheWallClock) {
    const uint64_t first_us = stamp_of(write(1)).elapsed_us;
    bench.sync();
    bench.run_as_master(100'000, {2, 3});
    const uint64_t second_us = stamp_of(write(2, Stamp{UINT64_MAX, NodeId(2)})).elapsed_us;
    EXPECT_NEAR(double(second_us - first_us), 100'000, 50'000);
}

TEST(StampClock, CountsFromTheLastWriteOfAnEarlierEpoch) {
    core::StampClock clock;
    clock.restart(100);
    EXPECT_EQ(clock.measure_elapsed_us(Epoch(1), 150), 50u);
    clock.record_append(Epoch(1), 200);
    clock.record_append(Epoch(1), 300);
    EXPECT_EQ(clock.measure_elapsed_us(Epoch(1), 400), 300u);
    EXPECT_EQ(clock.measure_elapsed_us(Epoch(2), 400), 100u);
    clock.record_append(Epoch(2), 400);
    EXPECT_EQ(clock.measure_elapsed_us(Epoch(2), 500), 200u);
    clock.restart(600);
    EXPECT_EQ(clock.measure_elapsed_us(Epoch(3), 610), 10u);
}

TEST(StampDigest, CoversEveryFieldAndLeavesUnstampedEntriesUnchanged) {
    Entry entry = *steady_state_write(3);
    std::set<uint64_t> digests{compute_digest(1, entry)};
    EXPECT_EQ(*digests.begin(), 9312716394444144719u) << "the digest is part of the ledger format";
    for (const Stamp& stamp : {Stamp{}, Stamp{1, NodeId(), 0}, Stamp{0, NodeId(1), 0},
                               Stamp{0, NodeId(), 1}, Stamp{0, NodeId(), 0, 1}}) {
        entry.stamp = stamp;
        EXPECT_TRUE(digests.insert(compute_digest(1, entry)).second);
    }
}

}  // namespace
}  // namespace assent
