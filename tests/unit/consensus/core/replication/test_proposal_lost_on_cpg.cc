// Bug: CPG lost the master's own PROPOSE messages. They occupied the in-flight slots and blocked
// the write queue forever.
// Fix: when CPG is silent, the master sends a STATUS as a probe. Its delivery proves that no
// earlier message is still in flight.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

TEST(LostProposal, DoesNotBlockWriteQueue) {
    Bench bench(3, Bench::voter_state(), Bench::bootstrapped_ledger(3));
    bench.become_master_of_three();
    bench.run_as_master(200'000, {2, 3});
    // Without connections, proposals travel over CPG.
    bench.deliver(event::Connections{{}});
    const uint64_t in_flight = Bench::default_options().max_proposals_in_flight;
    auto write = [&bench](uint64_t sequence) {
        bench.deliver(event::Submit{Token(sequence), ClientId{Index(0), 11}, sequence, 1, "x"});
        bench.deliver(event::Flush{});
    };
    bench.take_all_sent();
    bench.set_multicast_loss(true);
    for (uint64_t sequence = 1; sequence <= in_flight; ++sequence) write(sequence);
    bench.set_multicast_loss(false);
    write(in_flight + 1);
    EXPECT_EQ(bench.take_sent<Propose>().size(), in_flight);
    bench.run_as_master(Bench::default_options().master_timeout_us, {2, 3});
    bench.deliver(event::Flush{});
    bench.run_as_master(100'000, {2, 3});
    EXPECT_EQ(bench.take_responses().size(), in_flight + 1);
}

}  // namespace
}  // namespace assent
