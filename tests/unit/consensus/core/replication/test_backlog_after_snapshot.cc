// Bug (simulator seed 40020194): a node stopped accepting writes because its application was far
// behind, and the application then loaded a snapshot. The old backlog still counted as unapplied
// until the next write was applied. If the majority depended on this node, that never happened.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

EntryPtr large_write_at(uint64_t index) {
    auto entry = entry_at(index, 4);
    entry->data = std::string(200, 'x');
    return entry;
}

TEST(ApplyBacklog, IsClearedWhenApplicationLoadsSnapshot) {
    Options options = Bench::default_options();
    options.max_unapplied_bytes = 100;
    Bench bench(3, Bench::voter_state(), Bench::bootstrapped_ledger(3), options);
    bench.connect_all_nodes();
    bench.receive(2, Propose{Epoch(4), {Epoch(0), Index(1)}, {large_write_at(2)}, Index(2), {}});
    bench.sync();
    bench.receive(2, Propose{Epoch(4),
                             {Epoch(4), Index(2)},
                             {large_write_at(3)},
                             Index(3),
                             {Index(2), Index(2)}});
    bench.sync();
    bench.receive(2, Propose{Epoch(4), {Epoch(4), Index(3)}, {large_write_at(4)}, Index(4), {}});
    bench.sync();
    ASSERT_LT(bench.view().accepted_index, Index(4))
        << "the apply backlog should stop the node from accepting";
    bench.deliver(event::ApplicationAttached{bench.view().delivered});
    bench.sync();
    EXPECT_EQ(bench.view().accepted_index, Index(4));
}

}  // namespace
}  // namespace assent
