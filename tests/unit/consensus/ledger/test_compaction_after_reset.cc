// Bug: until the application had applied an entry, a ledger that had been reset to a compaction
// point kept the obsolete segments from before the reset. They could fill the disk of a new node
// that was waiting for its first snapshot.
// Fix: compaction keeps what may still be needed, regardless of what has been applied.
#include "ledger_helpers.h"

namespace assent::ledger {
namespace {

TEST(LedgerReset, ObsoleteSegmentsAreDroppedAlthoughNothingIsApplied) {
    FaultEnv env;
    LedgerOptions options = test_options(kMinSegmentBytes);
    RecoveryInfo opened;
    auto store = Store::open(env, options, opened);
    uint64_t reset_index = 1000;
    for (int round = 0; round < 20; ++round) {
        write_and_sync(*store, make_compaction_unit({Epoch(1), Index(reset_index)}, 1, true));
        ASSERT_EQ(read_all_entries(*store).size(), 0u);
        write_and_sync(*store, make_append_unit(reset_index + 1, 100));
        ASSERT_TRUE(store->compact(true));
        reset_index += 1000;
    }
    EXPECT_LT(store->kept_bytes(), 4 * kMinSegmentBytes + 1)
        << "only the last 100 entries are in the ledger";
}

}  // namespace
}  // namespace assent::ledger
