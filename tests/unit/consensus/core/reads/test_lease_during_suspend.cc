// Bug: the read lease was measured on whichever of CLOCK_MONOTONIC_RAW and CLOCK_BOOTTIME had
// advanced further. A host that is suspended while NTP slows its clock loses time on both, so its
// read lease outlived the voters' grants.
// Fix: the read lease is measured on CLOCK_MONOTONIC_RAW, which is never slewed, plus the time
// spent in suspend.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

constexpr int64_t kLeaseUs = 300'000;

bool has_read_lease_after(int64_t raw_us, int64_t suspended_us) {
    Bench bench(3);
    bench.become_master_of_three();
    Epoch epoch = bench.view().state.ballot;
    // Wait for the next heartbeat.
    bench.sleep(110'000);
    bench.sync();
    for (uint64_t id = 1; id < 10; ++id) bench.receive(2, HeartbeatResponse{epoch, id, true});
    EXPECT_TRUE(bench.view().has_read_lease);
    bench.advance_clocks(raw_us, suspended_us);
    bench.deliver(event::Flush{});
    return bench.view().has_read_lease;
}

TEST(ReadLease, TimeInSuspendCountsTowardsExpiry) {
    EXPECT_TRUE(has_read_lease_after(kLeaseUs / 2, 0));
    EXPECT_FALSE(has_read_lease_after(kLeaseUs / 2, kLeaseUs / 2));
    EXPECT_FALSE(has_read_lease_after(0, kLeaseUs));
}

}  // namespace
}  // namespace assent
