// Bug: after `lease_ms: 20000` had been set briefly, every later cold start took 20 s, because the
// longest read lease ever granted was stored permanently.
// Fix: once all longer read leases have expired, the current duration replaces the stored one.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

class LongestLeaseTest : public testing::Test {
  protected:
    LongestLeaseTest() : bench_(3, state(), Bench::bootstrapped_ledger(3)) {
        bench_.connect_all_nodes();
    }
    static NodeState state() {
        NodeState initial = Bench::voter_state();
        initial.longest_lease_us = 20'000'000;
        return initial;
    }
    uint64_t longest_after_heartbeat(uint64_t lease_us) {
        bench_.receive(
            2, Heartbeat{Epoch(1), ++heartbeat_id_, lease_us, {Epoch(0), Index(1)}, {}, {}, {}});
        bench_.sync();
        return bench_.view().state.longest_lease_us;
    }
    Bench bench_;
    uint64_t heartbeat_id_ = 0;
};

TEST_F(LongestLeaseTest, StoredDurationShrinksAfterLongLeaseExpires) {
    EXPECT_EQ(longest_after_heartbeat(300'000), 20'000'000u)
        << "a read lease granted before the restart may still be valid";
    bench_.sleep(19'000'000);
    EXPECT_EQ(longest_after_heartbeat(300'000), 20'000'000u);
    bench_.sleep(1'100'000);
    EXPECT_EQ(longest_after_heartbeat(300'000), 300'000u);
}

TEST_F(LongestLeaseTest, StoredDurationIsKeptWhileLeaseIsValid) {
    bench_.sleep(20'100'000);
    EXPECT_EQ(longest_after_heartbeat(5'000'000), 5'000'000u);
    bench_.sleep(4'000'000);
    EXPECT_EQ(longest_after_heartbeat(5'000'000), 5'000'000u);
    bench_.sleep(4'900'000);
    EXPECT_EQ(longest_after_heartbeat(300'000), 5'000'000u);
    bench_.sleep(200'000);
    EXPECT_EQ(longest_after_heartbeat(300'000), 300'000u);
    EXPECT_EQ(longest_after_heartbeat(0), 300'000u)
        << "read leases are disabled, but the last one is still valid";
    bench_.sleep(400'000);
    EXPECT_EQ(longest_after_heartbeat(0), 0u);
}

}  // namespace
}  // namespace assent
