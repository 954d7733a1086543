// Tests of rules R5 and R7: the prepare results of applications, and when the master cancels a
// write by its index.
#include <gtest/gtest.h>

#include "consensus/core/decided_entry_reader.h"
#include "consensus/core/replication/prepare_log.h"
#include "replica_bench.h"

namespace assent {
namespace {

Options manual_accept_options() {
    Options options = Bench::default_options();
    options.auto_accept = false;
    return options;
}

// This node is the master of three nodes. The write at index 3 is durable on a majority, and no
// application has accepted or rejected it yet.
struct WriteRejectionTest : testing::Test {
    Bench bench{3, Bench::empty_state(), {}, manual_accept_options()};
    Epoch epoch;

    void SetUp() override {
        bench.become_master_of_three();
        epoch = bench.view().state.ballot;
        // The EPOCH entry, at 2, is stored and confirmed.
        bench.receive(2, Ack{epoch, Index(2), Index(2), {}});
        write(1);
        bench.sync();
        bench.receive(2, Ack{epoch, Index(3), Index(2), {}});
        bench.receive(3, Ack{epoch, Index(3), Index(2), {}});
        bench.take_responses();
    }
    void write(uint64_t sequence) {
        bench.deliver(event::Submit{Token(sequence), ClientId{Index(0), 11}, sequence, 1, "x"});
        bench.deliver(event::Flush{});
    }
    void reject_locally(uint64_t index) {
        bench.deliver(event::PrepareResults{{}, {{Index(index), "no room"}}});
    }
    void reject_on(uint32_t node, uint64_t index) {
        bench.receive(node,
                      Ack{epoch, Index(index), prior(Index(index)), {{Index(index), "full"}}});
    }
};

TEST_F(WriteRejectionTest, OneRejectionOfThreeDoesNotPreventConfirmation) {
    reject_locally(3);
    bench.sync();
    EXPECT_EQ(bench.view().last.index, Index(3));
    bench.receive(2, Ack{epoch, Index(3), Index(3), {}});
    bench.receive(3, Ack{epoch, Index(3), Index(3), {}});
    ASSERT_EQ(bench.view().confirmed, Index(3));
    EXPECT_EQ(bench.take_responses().at(0).kind, ResponseKind::confirmed);
}

TEST_F(WriteRejectionTest, RejectionByMajorityCancelsWrite) {
    reject_locally(3);
    reject_on(2, 3);
    ASSERT_EQ(bench.view().last.index, Index(4));
    EXPECT_TRUE(bench.take_responses().empty()) << "the CANCEL is not stored yet";
    bench.sync();
    EXPECT_TRUE(bench.take_responses().empty());
    bench.receive(3, Ack{epoch, Index(4), Index(2), {}});
    auto responses = bench.take_responses();
    ASSERT_EQ(responses.size(), 1u);
    EXPECT_EQ(responses[0].kind, ResponseKind::cancelled);
    EXPECT_EQ(responses[0].index, Index(4));
    EXPECT_EQ(responses[0].reason, "node 1: no room");
    auto decided = bench.take_decided_entries();
    ASSERT_GE(decided.size(), 2u);
    EXPECT_EQ(decided[decided.size() - 2].entry->index, Index(3));
    EXPECT_TRUE(decided[decided.size() - 2].cancel);
    EXPECT_FALSE(decided.back().cancel) << "the CANCEL itself is confirmed";
}

TEST_F(WriteRejectionTest, LaterOutcomeQueryReturnsRejectionReason) {
    reject_locally(3);
    reject_on(2, 3);
    bench.sync();
    bench.receive(3, Ack{epoch, Index(4), Index(2), {}});
    ASSERT_EQ(bench.take_responses().size(), 1u);
    bench.deliver(event::QueryOutcome{Token(9), ClientId{Index(0), 11}, 1});
    const auto responses = bench.take_responses();
    ASSERT_EQ(responses.size(), 1u);
    EXPECT_EQ(responses[0].kind, ResponseKind::cancelled);
    EXPECT_EQ(responses[0].reason, "node 1: no room");
}

TEST_F(WriteRejectionTest, WriteWithPendingCancelIsNotConfirmedByLateAcceptance) {
    reject_locally(3);
    reject_on(2, 3);
    bench.sync();
    bench.receive(2, Ack{epoch, Index(3), Index(3), {}});
    bench.receive(3, Ack{epoch, Index(3), Index(3), {}});
    EXPECT_EQ(bench.view().confirmed, Index(2)) << "the CANCEL is in the ledger but not yet stored";
    bench.receive(3, Ack{epoch, Index(4), Index(4), {}});
    EXPECT_EQ(bench.take_responses().at(0).kind, ResponseKind::cancelled);
}

TEST_F(WriteRejectionTest, WriteAfterCancelledWriteIsConfirmed) {
    write(2);
    bench.sync();
    reject_locally(3);
    reject_on(2, 3);
    bench.sync();
    bench.deliver(event::PrepareResults{{Index(4)}, {}});
    bench.receive(2, Ack{epoch, Index(5), Index(5), {}});
    EXPECT_EQ(bench.view().confirmed, Index(3));
    // The local application processes the cancellation.
    bench.deliver(event::Applied{Index(3)});
    bench.sync();
    EXPECT_EQ(bench.view().confirmed, Index(5));
    auto responses = bench.take_responses();
    ASSERT_EQ(responses.size(), 2u);
    EXPECT_EQ(responses[0].kind, ResponseKind::cancelled);
    EXPECT_EQ(responses[1].kind, ResponseKind::confirmed);
}

TEST_F(WriteRejectionTest, RejectionOfEntryThatIsNotDurableIsIgnored) {
    reject_locally(3);
    bench.receive(2, Ack{epoch, Index(2), Index(2), {{Index(3), "full"}}});
    bench.receive(3, Ack{epoch, Index(2), Index(2), {{Index(3), "full"}}});
    EXPECT_EQ(bench.view().last.index, Index(3)) << "neither peer reports the entry as durable";
}

TEST_F(WriteRejectionTest, RejectedWriteIsPreparedAgainAfterMasterTimeout) {
    reject_locally(3);
    bench.take_prepare_requests();
    bench.sleep(Bench::default_options().master_timeout_us * 9 / 10);
    EXPECT_TRUE(bench.take_prepare_requests().empty());
    bench.sleep(Bench::default_options().master_timeout_us / 5);
    auto requests = bench.take_prepare_requests();
    ASSERT_EQ(requests.size(), 1u);
    EXPECT_EQ(requests[0]->index, Index(3));
}

TEST(PrepareResultTracking, AcceptanceIsFinalButRejectionIsNot) {
    core::PrepareLog log;
    log.reject({Index(5), "no"});
    EXPECT_EQ(log.rejected().size(), 1u);
    log.accept(Index(5));
    EXPECT_TRUE(log.rejected().empty());
    log.reject({Index(5), "no"});
    EXPECT_TRUE(log.is_accepted(Index(5)));
    EXPECT_TRUE(log.rejected().empty());
    log.truncate_from(Index(5));
    EXPECT_FALSE(log.is_accepted(Index(5)));
}

EntryPtr entry(uint64_t index, DecidedIndexes announced = {}, uint64_t cancelled_index = 0) {
    auto result = std::make_shared<Entry>();
    result->index = Index(index);
    result->epoch = Epoch(1);
    result->announced = announced;
    if (cancelled_index)
        result->kind = EntryKind::cancel, result->cancel.index = Index(cancelled_index);
    return result;
}

TEST(DecidedEntryReader, DecidesEntriesFromIndexesAnnouncedInLaterEntry) {
    DecidedEntryReader reader{Index()};
    reader.add(entry(1));
    reader.add(entry(2));
    reader.add(entry(3, {}, 2));
    EXPECT_TRUE(reader.take_decided().empty());
    reader.add(entry(4, {Index(2), Index(3)}));
    auto decided = reader.take_decided();
    ASSERT_EQ(decided.size(), 2u);
    EXPECT_FALSE(decided[0].cancel);
    ASSERT_TRUE(decided[1].cancel);
    EXPECT_EQ(decided[1].cancel->index, Index(3));
    EXPECT_EQ(reader.decided_index(), Index(2));
    EXPECT_EQ(reader.undecided().size(), 2u);
}

TEST(DecidedEntryReader, IgnoresCancelAboveStoredIndex) {
    DecidedEntryReader reader{Index()};
    reader.add(entry(1));
    reader.add(entry(2, {}, 1));
    reader.announce({Index(1), Index(1)});
    auto decided = reader.take_decided();
    ASSERT_EQ(decided.size(), 1u);
    EXPECT_FALSE(decided[0].cancel);
}

TEST(DecidedEntryReader, DefersAnnouncementUntilStoredIndexIsRead) {
    DecidedEntryReader reader{Index(1)};
    reader.add(entry(1));
    reader.add(entry(2));
    reader.announce({Index(2), Index(3)});
    EXPECT_TRUE(reader.take_decided().empty());
    reader.add(entry(3, {}, 2));
    auto decided = reader.take_decided();
    ASSERT_EQ(decided.size(), 1u);
    EXPECT_TRUE(decided[0].cancel);
}

}  // namespace
}  // namespace assent
