// Bug: a node that returned after 60 MB of writes never caught up while ledger reads were slow.
// ENTRIES responses that took more than half a second were discarded and requested again, and a new
// master was elected every second.
// Fix: late responses are accepted, a node runs one ledger read per requester, and a master waits
// longer each time its EPOCH entry could not be stored.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

TEST(SlowFetch, LateResponseIsAccepted) {
    Bench bench(3, Bench::voter_state(), Bench::bootstrapped_ledger(3));
    bench.connect_all_nodes();
    bench.deliver(event::Connections{{NodeId(2), NodeId(3)}});
    uint64_t heartbeat_id = 0;
    const Position last{Epoch(1), Index(9)};
    auto receive_heartbeat = [&] {
        bench.receive(2, Heartbeat{Epoch(1), ++heartbeat_id, last, {}, {}, {}});
    };
    receive_heartbeat();
    receive_heartbeat();
    bench.sync();
    auto fetches = bench.take_sent<Fetch>();
    ASSERT_EQ(fetches.size(), 1u);
    const uint64_t first_fetch_id = std::get<Fetch>(fetches[0].message).id;
    for (int n = 0; n < 7; ++n) {
        bench.sleep(100'000);
        receive_heartbeat();
    }
    ASSERT_FALSE(bench.take_sent<Fetch>().empty()) << "the first FETCH timed out and was repeated";
    bench.receive(2, Entries{Epoch(1),
                             first_fetch_id,
                             {Epoch(0), Index(1)},
                             {entry_at(2, 1), entry_at(3, 1)},
                             last,
                             {}});
    EXPECT_EQ(bench.view().last.index, Index(3));
    bench.sync();
    EXPECT_EQ(bench.take_sent<Fetch>().size(), 1u)
        << "the follower continues after the late entries";
}

TEST(SlowFetch, RepeatedRequestStartsNoSecondLedgerRead) {
    std::vector<EntryPtr> ledger = Bench::bootstrapped_ledger(3);
    ledger.push_back(entry_at(2, 1));
    NodeState state = Bench::voter_state(1);
    Bench bench(3, state, ledger);
    bench.become_master_of_three();
    const Epoch epoch = bench.view().state.ballot;
    const Fetch fetch{epoch, {{Epoch(0), Index(1)}}, {}, {Epoch(0), Index(1)}, 1};
    const auto count_reads_for_fetch = [&] {
        size_t count = bench.serve_count();
        bench.receive(2, fetch);
        return bench.serve_count() - count;
    };
    EXPECT_EQ(count_reads_for_fetch(), 1u);
    EXPECT_EQ(count_reads_for_fetch(), 0u) << "the first read is still in progress";
    bench.deliver(event::EntriesRead{NodeId(2), 1, epoch, {Epoch(0), Index(1)}, {entry_at(2, 1)}});
    EXPECT_EQ(count_reads_for_fetch(), 1u);
}

// Counts how often the node becomes master in 30 s during which no peer stores its EPOCH entry.
TEST(SlowFetch, MasterTimeoutGrowsWhileEpochEntryIsNotStored) {
    NodeState state = Bench::voter_state();
    Bench bench(3, state, Bench::bootstrapped_ledger(3));
    bench.connect_all_nodes();
    uint32_t elections_won = 0;
    bool was_master = false;
    for (int n = 0; n < 300; ++n) {
        bench.receive(2, bench.peer_status());
        bench.receive(3, bench.peer_status());
        bench.sync();
        const Epoch epoch = bench.view().state.ballot;
        bench.receive(2, Vote{epoch, true, epoch, Position()});
        for (uint64_t id = 1; id < 400; ++id) bench.receive(2, HeartbeatResponse{epoch, id});
        bench.sync();
        const bool is_master = bench.replica().is_master();
        elections_won += is_master && !was_master;
        was_master = is_master;
        bench.sleep(100'000);
    }
    EXPECT_GE(elections_won, 2u);
    EXPECT_LE(elections_won, 6u);
}

}  // namespace
}  // namespace assent
