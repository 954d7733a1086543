// Bug: a follower whose ledger had reached its quota sent no FETCH to a new master, so it never
// established a matched index. A snapshot that would have freed space could not be installed
// without that index.
// Fix: a follower without free space still fetches once to find its matched index.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

TEST(FullDisk, FollowerFetchesOnlyToFindMatchedIndex) {
    NodeState state = Bench::voter_state(1);
    std::vector<EntryPtr> ledger = Bench::bootstrapped_ledger(3);
    for (uint64_t i = 2; i <= 6; ++i) ledger.push_back(steady_state_write(i));
    Bench bench(3, state, ledger);
    bench.connect_all_nodes();
    bench.deliver(event::Connections{{NodeId(2), NodeId(3)}});
    bench.deliver(event::DiskSpaceChanged{DiskSpace::exhausted});
    uint64_t heartbeat_id = 0;
    const auto receive_heartbeats = [&] {
        for (int i = 0; i < 10; ++i) {
            bench.receive(2,
                          Heartbeat{Epoch(3), ++heartbeat_id, {Epoch(3), Index(20)}, {}, {}, {}});
            bench.sync();
            bench.sleep(100'000);
        }
    };
    receive_heartbeats();
    const auto fetches = bench.take_sent<Fetch>();
    ASSERT_FALSE(fetches.empty())
        << "without a FETCH, the follower can never acknowledge entries or install a snapshot";
    const Fetch& fetch = std::get<Fetch>(fetches.back().message);
    bench.receive(2, Entries{Epoch(3),
                             fetch.id,
                             {Epoch(1), Index(6)},
                             {steady_state_write(7, 3)},
                             {Epoch(3), Index(20)},
                             {}});
    EXPECT_EQ(bench.view().matched, Index(6));
    EXPECT_EQ(bench.view().last.index, Index(6));
    bench.take_all_sent();
    receive_heartbeats();
    EXPECT_TRUE(bench.take_sent<Fetch>().empty()) << "further fetches must wait for free space";
}

}  // namespace
}  // namespace assent
