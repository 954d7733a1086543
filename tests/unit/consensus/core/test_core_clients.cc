// Tests of the client table (R10), which provides exactly-once writes and evicts clients in the
// same way on every node.
#include <gtest/gtest.h>

#include <random>

#include "consensus/core/clients.h"

namespace assent {
namespace {

DecidedEntry write(uint64_t index, ClientId client, uint64_t sequence,
                   uint64_t first_unanswered = 1) {
    Entry entry;
    entry.index = Index(index);
    entry.epoch = Epoch(1);
    entry.client = client;
    entry.sequence = sequence;
    entry.first_unanswered = first_unanswered;
    return {std::make_shared<const Entry>(entry), nullptr};
}

DecidedEntry cancel(uint64_t index, ClientId client, uint64_t sequence) {
    Entry entry;
    entry.index = Index(index);
    entry.epoch = Epoch(1);
    entry.kind = EntryKind::cancel;
    entry.cancel.client = client;
    entry.cancel.sequence = sequence;
    return {std::make_shared<const Entry>(entry), nullptr};
}

const ClientId kClientA{Index(0), 11};
const ClientId kClientB{Index(0), 12};

TEST(SequenceWindow, BehavesLikeAnOrderedMap) {
    std::mt19937 random(1);
    SequenceWindow<int> map;
    std::map<uint64_t, int> model;
    for (int step = 0; step < 20'000; ++step) {
        const uint64_t key = uint64_t(step / 8) + random() % 16;
        ASSERT_EQ(map.find(key) != map.end(), model.contains(key));
        ASSERT_EQ(map.end() - map.upper_bound(key),
                  std::distance(model.upper_bound(key), model.end()));
        if (model.empty() || random() % 3) {
            map.insert(key, step);
            model.emplace(key, step);
        } else {
            const auto item = model.contains(key) ? map.find(key) : map.begin();
            model.erase(item->first);
            map.erase(item);
        }
        using Items = std::vector<std::pair<uint64_t, int>>;
        ASSERT_EQ(Items(map.begin(), map.end()), Items(model.begin(), model.end()));
    }
}

TEST(ClientTable, ReturnsOutcomeAndIndexOfDecidedWrites) {
    ClientTable table(10, 10);
    EXPECT_EQ(table.find(kClientA, 1).outcome, Outcome::none);
    table.record_decided(write(5, kClientA, 1));
    table.record_decided(cancel(6, kClientA, 2));
    EXPECT_EQ(table.find(kClientA, 1).outcome, Outcome::confirmed);
    EXPECT_EQ(table.find(kClientA, 1).index, Index(5));
    EXPECT_EQ(table.find(kClientA, 2).outcome, Outcome::cancelled);
    EXPECT_EQ(table.find(kClientA, 2).index, Index(6));
    EXPECT_EQ(table.find(kClientA, 3).outcome, Outcome::none);
    EXPECT_EQ(table.find(kClientB, 1).outcome, Outcome::none);
}

TEST(ClientTable, FirstOutcomeIsFinal) {
    ClientTable table(10, 10);
    table.record_decided(cancel(5, kClientA, 1));
    table.record_decided(write(6, kClientA, 1));
    EXPECT_EQ(table.find(kClientA, 1).outcome, Outcome::cancelled);
    EXPECT_EQ(table.find(kClientA, 1).index, Index(5));
}

TEST(ClientTable, DropsOutcomesBelowFirstUnansweredSequence) {
    ClientTable table(10, 10);
    table.record_decided(write(5, kClientA, 1));
    table.record_decided(write(6, kClientA, 2));
    table.record_decided(write(7, kClientA, 3, 3));
    EXPECT_EQ(table.find(kClientA, 1).outcome, Outcome::unknown);
    EXPECT_EQ(table.find(kClientA, 2).outcome, Outcome::unknown);
    EXPECT_EQ(table.find(kClientA, 3).outcome, Outcome::confirmed);
    EXPECT_EQ(table.find(kClientA, 4).outcome, Outcome::none);
}

TEST(ClientTable, LimitsOutcomesPerClient) {
    ClientTable table(10, 2);
    for (uint64_t s = 1; s <= 3; ++s) table.record_decided(write(4 + s, kClientA, s));
    EXPECT_EQ(table.find(kClientA, 1).outcome, Outcome::unknown);
    EXPECT_EQ(table.find(kClientA, 2).outcome, Outcome::confirmed);
    EXPECT_EQ(table.find(kClientA, 3).outcome, Outcome::confirmed);
}

TEST(ClientTable, EvictsLeastRecentlyActiveClient) {
    ClientTable table(2, 10);
    table.record_decided(write(5, kClientA, 1));
    table.record_decided(write(6, kClientB, 1));
    table.record_decided(write(7, kClientA, 2));
    table.record_decided(write(8, ClientId{Index(0), 13}, 1));
    EXPECT_EQ(table.size(), 2u);
    EXPECT_EQ(table.horizon(), Index(6));
    EXPECT_EQ(table.find(kClientA, 1).outcome, Outcome::confirmed);
    EXPECT_EQ(table.find(kClientB, 1).outcome, Outcome::unknown);
    EXPECT_EQ(table.find(kClientB, 2).outcome, Outcome::unknown);
}

TEST(ClientTable, HorizonSeparatesNewClientsFromEvictedOnes) {
    ClientTable table(1, 10);
    table.record_decided(write(5, kClientA, 1));
    table.record_decided(write(6, kClientB, 1));
    ASSERT_EQ(table.horizon(), Index(5));
    EXPECT_EQ(table.find(ClientId{Index(5), 99}, 1).outcome, Outcome::unknown);
    EXPECT_EQ(table.find(ClientId{Index(6), 99}, 1).outcome, Outcome::none);
}

TEST(ClientTable, IgnoresWritesWithoutClientId) {
    ClientTable table(1, 10);
    table.record_decided(write(5, ClientId(), 0));
    EXPECT_EQ(table.size(), 0u);
}

TEST(ClientTable, DigestDependsOnContent) {
    ClientTable a(4, 4);
    ClientTable b(4, 4);
    EXPECT_EQ(a.digest(), b.digest());
    a.record_decided(write(5, kClientA, 1));
    EXPECT_NE(a.digest(), b.digest());
    b.record_decided(write(5, kClientA, 1));
    EXPECT_EQ(a.digest(), b.digest());
    a.record_decided(write(6, kClientA, 2));
    b.record_decided(cancel(6, kClientA, 2));
    EXPECT_NE(a.digest(), b.digest());
}

}  // namespace
}  // namespace assent
