// Bug: two followers shared entries of a deposed master. One answered the other's FETCH with their
// last common entry. The requester concluded that everything up to that entry matched the new
// master's ledger, and acknowledged it.
// Fix: a follower never serves a position above its own matched index.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

TEST(FetchSource, FollowerServesNothingAboveMatchedIndex) {
    std::vector<EntryPtr> ledger = Bench::bootstrapped_ledger(3);
    ledger.push_back(entry_at(2, 1, EntryKind::epoch));
    // This entry comes from the deposed master. The new master does not have it.
    ledger.push_back(entry_at(3, 1));
    NodeState state = Bench::voter_state(1);
    Bench bench(3, state, ledger);
    bench.connect_all_nodes();
    bench.deliver(event::Connections{{NodeId(2), NodeId(3)}});
    // This node matches the master of epoch 2 up to index 2.
    bench.receive(2, Heartbeat{Epoch(2), 1, {Epoch(1), Index(2)}, {}});
    bench.sync();
    bench.take_sent<Entries>();
    Fetch fetch;
    fetch.epoch = Epoch(2);
    fetch.id = 7;
    fetch.runs = {{Epoch(1), Index(2)}, {Epoch(0), Index(1)}};
    fetch.last = {Epoch(1), Index(3)};
    bench.receive(3, fetch);
    auto served = bench.take_sent<Entries>();
    ASSERT_EQ(served.size(), 1u);
    EXPECT_EQ(std::get<Entries>(served[0].message).previous, (Position{Epoch(1), Index(2)}));
}

}  // namespace
}  // namespace assent
