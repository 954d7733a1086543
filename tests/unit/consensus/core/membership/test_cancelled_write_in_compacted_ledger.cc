// Bug: after a restart, a node with a compacted ledger forgot the stored index of its compaction
// point, because it read the index from a moved-from object. 'assentctl repair recover' then wrote
// too low a stored index into the new CONFIG entry. Nodes that joined later treated a cancelled
// write as confirmed and reached a different state.
// Fix: the stored index of the compaction point is restored at startup.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

EntryPtr cancel(uint64_t index, uint64_t cancelled_index) {
    auto entry = std::make_shared<Entry>();
    entry->epoch = Epoch(1);
    entry->index = Index(index);
    entry->kind = EntryKind::cancel;
    entry->cancel.index = Index(cancelled_index);
    return entry;
}

TEST(RecoveryAfterCompaction, NewConfigAnnouncesStoredIndexThatCoversCancel) {
    const Options options = Bench::default_options();
    const auto compaction_point =
        compaction_point_at({Epoch(1), Index(3)}, Bench::bootstrapped_ledger(3));
    // The CANCEL at index 5 cancelled the write at index 3.
    compaction_point->last_cancel = {Epoch(1), Index(5)};
    RecoveredLedger recovered(options, Bench::voter_state(1), Index(5), compaction_point);
    recovered.add(steady_state_write(4));
    recovered.add(cancel(5, 3));
    Replica replica(options, std::move(recovered));
    uint64_t now = 0;
    const auto step = [&](Event event) { return replica.step(int64_t(++now), std::move(event)); };
    step(event::Start{});
    step(event::View{RingId{NodeId(1), 4}, {NodeId(1)}});
    step(event::Quorum{true});
    const Update update = step(event::Recover{Token(1), true});
    ASSERT_TRUE(update.persist && update.persist->append.size() == 1);
    EXPECT_EQ(update.persist->append[0]->announced, (DecidedIndexes{Index(3), Index(5)}));
}

}  // namespace
}  // namespace assent
