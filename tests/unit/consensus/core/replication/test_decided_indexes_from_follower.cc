// Bug (seed 4500011921 with arbiters): two of four nodes and the arbiters were left. One node had
// reset its ledger to a compaction point that only the lost nodes knew to be decided, and waited
// for a snapshot at that index. The master's application could not reach that index unless the
// waiting node accepted the entries.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

struct FollowerAwaitingSnapshotTest : testing::Test {
    FollowerAwaitingSnapshotTest() {
        bench.connect_all_nodes();
        for (uint32_t n = 2; n <= 5; ++n) bench.receive(n, bench.peer_status());
        bench.sleep(300'000);
        bench.sync();
        epoch = bench.view().state.ballot;
        for (uint32_t n = 2; n <= 3; ++n)
            bench.receive(n, Vote{epoch, true, epoch, {Epoch(1), Index(3)}});
        bench.sync();
    }
    static std::vector<EntryPtr> ledger() {
        return {Bench::bootstrapped_ledger(5).front(), entry_at(2, 1, EntryKind::epoch),
                entry_at(3, 1)};
    }
    Ack ack_awaiting_snapshot(DecidedIndexes compaction_indexes) const {
        const Index last = bench.view().last.index;
        return {epoch, last, Index(3), {}, true, compaction_indexes};
    }

    Bench bench{5, Bench::voter_state(1), ledger()};
    Epoch epoch;
};

TEST_F(FollowerAwaitingSnapshotTest, MasterLearnsDecidedIndexesFromAck) {
    ASSERT_TRUE(bench.replica().is_master());
    bench.receive(2, ack_awaiting_snapshot({Index(3), Index()}));
    EXPECT_EQ(bench.view().confirmed, Index()) << "an ACK without a stored index decides nothing";
    bench.receive(2, ack_awaiting_snapshot({Index(3), Index(3)}));
    EXPECT_EQ(bench.view().confirmed, Index(3));
}

}  // namespace
}  // namespace assent
