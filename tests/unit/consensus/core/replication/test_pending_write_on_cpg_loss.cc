// Bug: when corosync restarted on the master, clients with proposed writes waited three seconds for
// it to return, although the next master had confirmed their writes immediately.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

TEST(CpgLoss, PendingWriteIsAnsweredWithUnknown) {
    Bench bench(3, Bench::voter_state(), Bench::bootstrapped_ledger(3));
    bench.become_master_of_three();
    bench.run_as_master(200'000, {2, 3});
    bench.deliver(event::Submit{Token(1), ClientId{Index(0), 11}, 1, 1, "x"});
    bench.deliver(event::Flush{});
    bench.sync();
    Status ahead = bench.peer_status();
    ahead.ballot = next(bench.view().state.ballot);
    bench.receive(2, ahead);
    ASSERT_FALSE(bench.replica().is_master());
    EXPECT_TRUE(bench.take_responses().empty())
        << "a follower still learns the outcome from the next master";
    bench.deliver(event::CpgLost{});
    const std::vector<Response> responses = bench.take_responses();
    ASSERT_EQ(responses.size(), 1u);
    EXPECT_EQ(responses[0].kind, ResponseKind::unknown);
}

}  // namespace
}  // namespace assent
