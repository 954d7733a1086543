// Bug (found in review): a new node received a snapshot from a node that had not yet detected its
// own rollback. The other nodes then cancelled a write that the snapshot contained. The new node
// assumed that the snapshot already reflected this CANCEL, so its store differed permanently from
// the others at the same index.
// Fix: a compaction point records the last CANCEL that it reflects. A later CANCEL of an entry that
// it covers, or a different entry at the recorded position, is a divergence (R16). The node then
// quarantines its data and starts again.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

constexpr Position kCompactedUpTo{Epoch(1), Index(10), 110}, kLastCancel{Epoch(1), Index(12), 112};

EntryPtr entry_with_digest(uint64_t index, uint64_t digest, uint64_t cancelled_index = 0) {
    auto entry = entry_at(index, 1, cancelled_index ? EntryKind::cancel : EntryKind::write);
    entry->cancel.index = Index(cancelled_index);
    entry->digest = digest;
    return entry;
}

class CompactionPointCancelTest : public ::testing::Test {
  protected:
    CompactionPointCancelTest() : bench_(3, Bench::voter_state(), Bench::bootstrapped_ledger(3)) {
        bench_.connect_all_nodes();
        bench_.deliver(event::Connections{{NodeId(2), NodeId(3)}});
        Heartbeat heartbeat{Epoch(2), 1, {Epoch(2), Index(20)}, {}};
        heartbeat.epoch_entry = {Epoch(2), Index(15)};
        bench_.receive(2, heartbeat);
        bench_.sync();
        Entries response;
        response.epoch = Epoch(2);
        response.previous = kCompactedUpTo;
        const auto compaction_point =
            compaction_point_at(kCompactedUpTo, Bench::bootstrapped_ledger(3));
        compaction_point->last_cancel = kLastCancel;
        response.compaction_point = compaction_point;
        response.last = {Epoch(2), Index(20)};
        bench_.receive(3, response);
        EXPECT_EQ(bench_.view().last, kCompactedUpTo);
    }
    void receive_entries(std::vector<EntryPtr> entries) {
        bench_.receive(
            2, Entries{Epoch(2), 0, kCompactedUpTo, std::move(entries), {Epoch(2), Index(20)}, {}});
    }
    std::vector<NodeId> reported_diverged_nodes() {
        bench_.sync();
        bench_.sleep(100'000);
        const auto statuses = bench_.take_sent<Status>();
        return statuses.empty() ? std::vector<NodeId>()
                                : std::get<Status>(statuses.back().message).diverged_nodes;
    }
    Bench bench_;
};

TEST_F(CompactionPointCancelTest, CancelsReflectedInCompactionPointAreAccepted) {
    receive_entries({entry_with_digest(11, 111, 9), entry_with_digest(12, 112, 10),
                     entry_with_digest(13, 113)});
    EXPECT_EQ(bench_.view().last.index, Index(13));
    EXPECT_TRUE(reported_diverged_nodes().empty());
}

TEST_F(CompactionPointCancelTest, LaterCancelOfCompactedEntryIsDivergence) {
    receive_entries({entry_with_digest(11, 111, 9), entry_with_digest(12, 112, 10),
                     entry_with_digest(13, 113, 8)});
    EXPECT_EQ(bench_.view().last.index, Index(12));
    EXPECT_EQ(reported_diverged_nodes(), std::vector{NodeId(2)});
}

TEST_F(CompactionPointCancelTest, DifferentEntryAtLastCancelIsDivergence) {
    receive_entries({entry_with_digest(11, 111, 9), entry_with_digest(12, 99)});
    EXPECT_EQ(bench_.view().last.index, Index(11));
    EXPECT_EQ(reported_diverged_nodes(), std::vector{NodeId(2)});
}

}  // namespace
}  // namespace assent
