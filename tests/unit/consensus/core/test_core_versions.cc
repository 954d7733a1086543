// Tests of clusters with mixed versions of the application.
#include <gtest/gtest.h>

#include "replica_bench.h"

namespace assent {
namespace {

TEST(ApplicationVersion, NewFormatNeedsAReportFromEveryVoter) {
    Options options = Bench::default_options();
    options.application_version = 3;
    Bench bench(3, Bench::voter_state(1), Bench::bootstrapped_ledger(3), options);
    bench.connect_all_nodes();
    Status other = bench.peer_status();
    other.application_version = 3;
    bench.receive(2, other);
    EXPECT_FALSE(bench.replica().all_voters_support(3)) << "node 3 has not reported its version";
    other.application_version = 2;
    bench.receive(3, other);
    EXPECT_FALSE(bench.replica().all_voters_support(3));
    other.application_version = 3;
    bench.receive(3, other);
    EXPECT_TRUE(bench.replica().all_voters_support(3));
    EXPECT_FALSE(bench.replica().all_voters_support(4));
}

}  // namespace
}  // namespace assent
