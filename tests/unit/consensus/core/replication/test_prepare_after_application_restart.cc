// Bug: a restarted application was not asked to prepare the undecided writes that it had accepted
// before. An application that decides based on its state could therefore promise the same resource
// twice. With max_pending 1, it was asked about the next write before those writes were applied.
// Fix: all undecided writes are prepared again.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

EntryPtr entry_of_epoch_1(uint64_t index, EntryKind kind = EntryKind::write) {
    return entry_at(index, 1, kind);
}

TEST(ApplicationRestart, AcceptedUndecidedWritesArePreparedAgain) {
    Options options = Bench::default_options();
    options.auto_accept = false;
    Bench bench(3, Bench::voter_state(), Bench::bootstrapped_ledger(3), options);
    bench.connect_all_nodes();
    bench.deliver(event::Connections{{NodeId(2), NodeId(3)}});
    Propose proposal;
    proposal.epoch = Epoch(1);
    proposal.previous = {Epoch(0), Index(1)};
    proposal.entries = {entry_of_epoch_1(2, EntryKind::epoch), entry_of_epoch_1(3),
                        entry_of_epoch_1(4)};
    proposal.last = Index(4);
    bench.receive(2, proposal);
    bench.deliver(event::PrepareResults{{Index(3)}, {}});
    bench.sync();
    ASSERT_EQ(bench.view().accepted_index, Index(3));
    bench.take_prepare_requests();
    bench.deliver(event::ApplicationAttached{Index(0)});
    const std::vector<EntryPtr> requests = bench.take_prepare_requests();
    ASSERT_EQ(requests.size(), 2u);
    EXPECT_EQ(requests[0]->index, Index(3));
    EXPECT_EQ(requests[1]->index, Index(4));
    bench.deliver(event::PrepareResults{{}, {{Index(3), "changed my mind"}}});
    EXPECT_EQ(bench.view().accepted_index, Index(3)) << "an acceptance cannot be withdrawn";
}

}  // namespace
}  // namespace assent
