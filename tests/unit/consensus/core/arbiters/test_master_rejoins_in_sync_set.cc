// Bug (nemesis run s30b-2): a master whose disk was briefly slow removed itself from the in-sync
// set and never rejoined, because it did not check its own progress. When the other node was lost,
// the cluster stopped, although the master had every entry.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

TEST(InSyncSetRegression, MasterRejoinsAfterCatchingUp) {
    const VoterId first{NodeId(1), LedgerId(101)};
    const VoterId second{NodeId(2), LedgerId(102)};
    Bench bench{2, Bench::voter_state(1), Bench::ledger_with_arbiter(2, 1),
                Bench::options_with_application(), Index(3)};
    ArbiterRecord record;
    bench.connect_all_nodes();
    bench.deliver(event::ArbiterConnection{"a", ArbiterId(7)});
    bench.deliver(event::ApplicationAttached{Index(0)});
    Status other = bench.peer_status();
    other.last = {Epoch(1), Index(3)};
    bench.receive(2, other);
    const auto run_both_nodes = [&](int64_t us) {
        for (; us > 0; us -= 60'000) {
            bench.run_as_master(50'000, {2});
            bench.run_with_arbiters(10'000, record);
        }
    };
    const auto win_election = [&] {
        bench.run_with_arbiters(1'000'000, record);
        const Epoch epoch = bench.view().state.ballot;
        bench.receive(2, Vote{epoch, true, epoch, bench.view().last});
        run_both_nodes(600'000);
        return bench.replica().is_master();
    };
    ASSERT_TRUE(win_election());
    other.ballot = next(bench.view().state.ballot);
    other.last = bench.view().last;
    bench.receive(2, other);
    ASSERT_TRUE(win_election())
        << "the second election, after which the node knows the confirmed index, failed";
    ASSERT_EQ(record.in_sync.voter_ids, (std::vector{first, second}));

    bench.deliver(event::Submit{Token(1), ClientId{Index(0), 11}, 1, 1, "x"});
    bench.deliver(event::Flush{});
    // Only the master's own application does not respond.
    run_both_nodes(1'200'000);
    ASSERT_EQ(record.in_sync.voter_ids, std::vector{second});
    bench.deliver(event::Applied{bench.view().confirmed});
    run_both_nodes(3'000'000);
    EXPECT_EQ(record.in_sync.voter_ids, (std::vector{first, second}));
}

}  // namespace
}  // namespace assent
