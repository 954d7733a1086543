// Bug (seed 7004358 with attached applications): two machines were restored from copies made at
// different times. The application in the later copy had applied a write that the earlier copy had
// not yet accepted and now rejected. The write was cancelled, and the stores differed permanently
// at the same index. In the reverse case, a CANCEL that an application had already received was
// truncated.
// Fix: the core reports entries whose outcome differs from what an earlier incarnation may have
// delivered, and a store that contains them is replaced (R16). If a majority was restored and this
// node was not, a changed outcome of a delivered entry counts as divergence.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

EntryPtr cancel_at(uint64_t index, uint64_t epoch, uint64_t cancelled_index) {
    auto entry = entry_at(index, epoch, EntryKind::cancel);
    entry->cancel.index = Index(cancelled_index);
    return entry;
}

std::vector<EntryPtr> ledger_with_three_writes(std::vector<EntryPtr> extra_entries = {}) {
    std::vector<EntryPtr> ledger = Bench::bootstrapped_ledger(3);
    for (uint64_t i = 2; i <= 4; ++i) ledger.push_back(entry_at(i, 1));
    ledger.insert(ledger.end(), extra_entries.begin(), extra_entries.end());
    return ledger;
}

TEST(OutcomeAfterRestore, CancelOfEntryPresentAtStartupIsReported) {
    Bench bench(3, Bench::voter_state(1), ledger_with_three_writes());
    bench.connect_all_nodes();
    bench.receive(2, Propose{Epoch(2),
                             {Epoch(1), Index(4)},
                             {entry_at(5, 2, EntryKind::epoch), entry_at(6, 2), cancel_at(7, 2, 3),
                              cancel_at(8, 2, 6)},
                             Index(8),
                             {}});
    EXPECT_EQ(bench.take_undone_indexes(), std::vector{Index(3)})
        << "entry 6 arrived after startup, so no application can have applied it earlier";
}

TEST(OutcomeAfterRestore, TruncatedCancelIsReported) {
    Bench bench(3, Bench::voter_state(1), ledger_with_three_writes({cancel_at(5, 1, 3)}));
    bench.connect_all_nodes();
    bench.receive(
        2,
        Propose{Epoch(2), {Epoch(1), Index(4)}, {entry_at(5, 2, EntryKind::epoch)}, Index(5), {}});
    EXPECT_EQ(bench.take_undone_indexes(), std::vector{Index(3)});
}

std::shared_ptr<Entry> write_announcing(uint64_t index, uint64_t confirm, uint64_t stored) {
    auto entry = entry_at(index, 1);
    entry->announced = {Index(confirm), Index(stored)};
    return entry;
}

std::vector<NodeId> reported_diverged_nodes(Bench& bench) {
    // The replica sends nothing until its ballot is durable.
    bench.sync();
    bench.sleep(100'000);
    const auto statuses = bench.take_sent<Status>();
    return statuses.empty() ? std::vector<NodeId>()
                            : std::get<Status>(statuses.back().message).diverged_nodes;
}

Heartbeat heartbeat_of_epoch_2() {
    Heartbeat heartbeat{Epoch(2), 1, {Epoch(2), Index(5)}, {}};
    heartbeat.epoch_entry = heartbeat.last;
    return heartbeat;
}

TEST(OutcomeAfterRestore, CancelOfConfirmedWriteIsDivergence) {
    Bench bench(3, Bench::voter_state(1), ledger_with_three_writes({write_announcing(5, 3, 4)}));
    ASSERT_EQ(bench.view().delivered, Index(3));
    bench.connect_all_nodes();
    bench.receive(2, heartbeat_of_epoch_2());
    bench.receive(2, Propose{Epoch(2),
                             {Epoch(1), Index(4)},
                             {entry_at(5, 2, EntryKind::epoch), cancel_at(6, 2, 3)},
                             Index(6),
                             {}});
    EXPECT_EQ(bench.view().last, (Position{Epoch(2), Index(5)}));
    EXPECT_EQ(reported_diverged_nodes(bench), std::vector{NodeId(2)});
}

TEST(OutcomeAfterRestore, TruncationOfDeliveredCancelIsDivergence) {
    Bench bench(3, Bench::voter_state(1),
                ledger_with_three_writes({cancel_at(5, 1, 3), write_announcing(6, 3, 5)}));
    ASSERT_EQ(bench.view().delivered, Index(3));
    bench.connect_all_nodes();
    bench.receive(2, heartbeat_of_epoch_2());
    bench.receive(
        2,
        Propose{Epoch(2), {Epoch(1), Index(4)}, {entry_at(5, 2, EntryKind::epoch)}, Index(5), {}});
    EXPECT_EQ(bench.view().last, (Position{Epoch(1), Index(6)}));
    EXPECT_EQ(reported_diverged_nodes(bench), std::vector{NodeId(2)});
}

}  // namespace
}  // namespace assent
