// Retention of ledger entries for nodes that are catching up.
#include <gtest/gtest.h>

#include "daemon/group/transfers/ledger_holds.h"

namespace assent {
namespace {

ports::LedgerStats figures_with(uint64_t kept_bytes, bool tight = false) {
    ports::LedgerStats figures;
    figures.kept_bytes = kept_bytes;
    figures.retain_bytes = 100;
    figures.quota_bytes = 1'000;
    figures.is_space_low = tight;
    return figures;
}

TEST(LedgerHolds, KeepsEntriesForSlowestNodeUntilItsHoldExpires) {
    const ports::LedgerStats ledger = figures_with(200);
    LedgerHolds holds;
    holds.renew(NodeId(3), Index(40), 0);
    holds.renew(NodeId(2), Index(70), 1);
    EXPECT_EQ(holds.oldest(ledger, 1).value().after, Index(40));
    EXPECT_EQ(holds.oldest(ledger, LedgerHolds::kDurationUs).value().node, NodeId(2));
    EXPECT_TRUE(holds.expire(LedgerHolds::kDurationUs));
    EXPECT_FALSE(holds.expire(LedgerHolds::kDurationUs + 1));
}

TEST(LedgerHolds, KeepsNothingWhenSpaceIsShort) {
    LedgerHolds holds;
    holds.renew(NodeId(3), Index(40), 0);
    EXPECT_TRUE(holds.oldest(figures_with(550), 0));
    EXPECT_FALSE(holds.oldest(figures_with(551), 0));
    EXPECT_FALSE(holds.oldest(figures_with(200, true), 0));
}

}  // namespace
}  // namespace assent
