// Bug: a follower whose tail of undecided entries was full accepted neither the entries nor the
// announcements that could decide them.
// Fix: the limit applies only to entries that are not yet durable, and the entries themselves carry
// the decided indexes.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

constexpr uint64_t kMaster = 2;

EntryPtr padded_entry(uint64_t index, uint64_t epoch, EntryKind kind = EntryKind::write) {
    auto entry = entry_at(index, epoch, kind);
    if (kind == EntryKind::write) entry->data = std::string(400, 'x');
    return entry;
}

// This limit admits two writes, but not a third.
constexpr uint64_t kSmallUnsyncedLimit = 600;

Bench follower_with_small_limit() {
    Options options = Bench::default_options();
    options.max_unsynced_bytes = kSmallUnsyncedLimit;
    Bench bench(3, Bench::voter_state(), Bench::bootstrapped_ledger(3), options);
    bench.connect_all_nodes();
    bench.deliver(event::Connections{{NodeId(2), NodeId(3)}});
    return bench;
}

Propose make_proposal(Position previous, std::vector<EntryPtr> entries, DecidedIndexes announced) {
    Propose proposal;
    proposal.epoch = Epoch(1);
    proposal.previous = previous;
    proposal.last = entries.back()->index;
    proposal.entries = std::move(entries);
    proposal.announced = announced;
    return proposal;
}

TEST(UnsyncedLimit, DurableUndecidedEntriesDoNotCount) {
    Bench bench = follower_with_small_limit();
    bench.receive(kMaster, make_proposal({Epoch(0), Index(1)},
                                         {padded_entry(2, 1, EntryKind::epoch), padded_entry(3, 1),
                                          padded_entry(4, 1)},
                                         {}));
    bench.sync();
    bench.receive(kMaster,
                  make_proposal({Epoch(1), Index(4)}, {padded_entry(5, 1)}, {Index(2), Index(2)}));
    EXPECT_EQ(bench.view().last.index, Index(5));
    EXPECT_EQ(bench.view().confirmed, Index(2));
}

TEST(UnsyncedLimit, ProposalAboveLimitIsHeldUntilSync) {
    Bench bench = follower_with_small_limit();
    bench.receive(kMaster, make_proposal({Epoch(0), Index(1)},
                                         {padded_entry(2, 1, EntryKind::epoch), padded_entry(3, 1),
                                          padded_entry(4, 1)},
                                         {}));
    bench.receive(kMaster, make_proposal({Epoch(1), Index(4)}, {padded_entry(5, 1)}, {}));
    EXPECT_EQ(bench.view().last.index, Index(4));
    bench.sync();
    EXPECT_EQ(bench.view().last.index, Index(5))
        << "the proposal was held until the disk had caught up";
    for (uint64_t id = 1; id <= 2; ++id) {
        bench.receive(kMaster, Heartbeat{Epoch(1), id, {Epoch(1), Index(6)}, {}});
    }
    EXPECT_EQ(bench.take_sent<Fetch>().size(), 1u);
}

TEST(UnsyncedLimit, FollowerUsesDecidedIndexesCarriedByEntry) {
    Bench bench = follower_with_small_limit();
    auto announcing = std::make_shared<Entry>(*padded_entry(4, 1));
    announcing->announced = {Index(3), Index(3)};
    // The master's latest decided indexes are beyond the end of this ledger.
    bench.receive(kMaster, make_proposal({Epoch(0), Index(1)},
                                         {padded_entry(2, 1, EntryKind::epoch), padded_entry(3, 1),
                                          announcing},
                                         {Index(9), Index(9)}));
    EXPECT_EQ(bench.view().confirmed, Index(3));
}

}  // namespace
}  // namespace assent
