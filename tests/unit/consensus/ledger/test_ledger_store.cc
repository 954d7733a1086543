// Tests the synchronous ledger store in normal operation and on a full disk.
#include "consensus/ledger/directory.h"
#include "ledger_helpers.h"

namespace assent::ledger {
namespace {

class LedgerStore : public ::testing::Test {
  protected:
    Store& open() {
        store_.reset();
        store_ = Store::open(env_, options_, recovery_);
        return *store_;
    }

    FaultEnv env_;
    LedgerOptions options_ = test_options();
    RecoveryInfo recovery_;
    std::unique_ptr<Store> store_;
};

TEST(ReplaceFileDurably, LeavesOldOrNewContentsAfterCrashAtAnyStep) {
    using Op = FaultEnv::Op;
    for (uint64_t seed = 1; seed <= 20; ++seed) {
        for (const Op step : {Op::open, Op::write, Op::sync, Op::rename, Op::sync_dir}) {
            FaultEnv env(seed);
            ASSERT_TRUE(replace_file_durably(env, "/dir/file", "old"));
            env.crash(FaultEnv::Loss::everything);
            ASSERT_EQ(env.contents("/dir/file"), "old");
            env.fail(step);
            ASSERT_FALSE(replace_file_durably(env, "/dir/file", "newer"));
            env.crash();
            const std::string contents = env.contents("/dir/file");
            EXPECT_TRUE(contents == "old" || (step == Op::sync_dir && contents == "newer"));
        }
    }
}

TEST_F(LedgerStore, CreatesAndReopensLedger) {
    open();
    EXPECT_TRUE(recovery_.formatted);
    EXPECT_EQ(recovery_.state.ledger, options_.new_ledger_id);
    EXPECT_EQ(recovery_.state.node, NodeId(7));
    EXPECT_EQ(recovery_.first, Index());
    options_.new_ledger_id = LedgerId(5);
    open();
    EXPECT_FALSE(recovery_.formatted);
    EXPECT_EQ(recovery_.state.ledger, LedgerId(0x1122334455667788));
    EXPECT_EQ(recovery_.last, Position());
}

TEST_F(LedgerStore, DoesNotCreateLedgerUnlessRequested) {
    options_.create = false;
    EXPECT_THROW(open(), Failure);
}

TEST_F(LedgerStore, AppendsAndReads) {
    write_and_sync(open(), make_append_unit(1, 10));
    expect_entries(*store_, 1, 10);
    auto read = store_->read(Index(4), Index(6), 1 << 20);
    ASSERT_TRUE(read);
    ASSERT_EQ(read->size(), 3u);
    EXPECT_EQ((*read)[0]->index, Index(4));
    // At least one entry is returned, even if it exceeds the size limit.
    EXPECT_EQ(store_->read(Index(4), Index(9), 1)->size(), 1u);
    EXPECT_EQ(store_->read(Index(4), Index(9), 2 * accounted_bytes(*test_entry(4)))->size(), 2u);
    EXPECT_EQ(store_->read(Index(8), Index(900), 1 << 20)->size(), 3u);
    EXPECT_FALSE(store_->read(Index(11), Index(12), 1 << 20));
    EXPECT_FALSE(store_->read(Index(0), Index(12), 1 << 20));
    open();
    EXPECT_EQ(recovery_.first, Index(1));
    EXPECT_EQ(recovery_.last, (Position{Epoch(1), Index(10)}));
    EXPECT_EQ(recovery_.torn_bytes, 0u);
    write_and_sync(*store_, make_append_unit(11, 5));
    open();
    expect_entries(*store_, 1, 15);
}

TEST_F(LedgerStore, EntriesAreUnreadableUntilDurable) {
    const Persist unit = make_append_unit(1, 3);
    ASSERT_TRUE(open().write(std::span(&unit, 1)));
    EXPECT_FALSE(store_->read(Index(1), Index(3), 1 << 20));
    ASSERT_TRUE(store_->sync());
    EXPECT_TRUE(store_->read(Index(1), Index(3), 1 << 20));
}

TEST_F(LedgerStore, StoresEveryKindOfEntry) {
    Entry config, epoch, cancel;
    config.index = Index(1);
    config.kind = EntryKind::config;
    config.config = std::make_shared<Config>(Config{{1, 2}, {{NodeId(7), LedgerId(3), 1}}, {}});
    epoch.index = Index(2);
    epoch.epoch = Epoch(1);
    epoch.kind = EntryKind::epoch;
    cancel.index = Index(3);
    cancel.epoch = Epoch(1);
    cancel.kind = EntryKind::cancel;
    cancel.cancel.index = Index(2);
    Persist unit;
    for (const Entry& e : {config, epoch, cancel})
        unit.append.push_back(std::make_shared<Entry>(e));
    write_and_sync(open(), unit);
    open();
    const auto found = read_all_entries(*store_);
    ASSERT_EQ(found.size(), 3u);
    for (size_t i = 0; i < 3; ++i) EXPECT_EQ(bytes_of(*found[i]), bytes_of(*unit.append[i]));
}

TEST_F(LedgerStore, AppendsAfterTruncation) {
    write_and_sync(open(), make_append_unit(1, 10));
    Persist unit = make_append_unit(6, 2, 2);
    unit.truncate_from = Index(6);
    write_and_sync(*store_, unit);
    for (int round = 0; round < 2; ++round) {
        const auto entries = read_all_entries(*store_);
        ASSERT_EQ(entries.size(), 7u);
        EXPECT_EQ(entries[4]->epoch, Epoch(1));
        EXPECT_EQ(entries[5]->epoch, Epoch(2));
        open();
        EXPECT_EQ(recovery_.last, (Position{Epoch(2), Index(7)}));
    }
    write_and_sync(*store_, make_truncate_unit(6));
    EXPECT_EQ(store_->outline().last, (Position{Epoch(1), Index(5)}));
    open();
    EXPECT_EQ(recovery_.last, (Position{Epoch(1), Index(5)}));
    write_and_sync(*store_, make_truncate_unit(1));
    open();
    EXPECT_EQ(recovery_.first, Index());
    EXPECT_EQ(recovery_.last, Position());
    write_and_sync(*store_, make_append_unit(1, 3, 4));
    open();
    expect_entries(*store_, 1, 3, 4);
}

TEST_F(LedgerStore, AcceptedIndexStaysUntilTruncated) {
    Persist unit = make_append_unit(1, 10);
    // The accepted index is stored as a flag of entry 10.
    unit.accepted_index = Index(10);
    write_and_sync(open(), unit);
    open();
    EXPECT_EQ(recovery_.accepted_index, Index(10));
    write_and_sync(*store_, make_truncate_unit(8));
    open();
    EXPECT_EQ(recovery_.accepted_index, Index(7));
    write_and_sync(*store_, make_append_unit(8, 3));
    open();
    EXPECT_EQ(recovery_.accepted_index, Index(7));
    write_and_sync(*store_, make_accepted_index_unit(9));
    open();
    EXPECT_EQ(recovery_.accepted_index, Index(9));
}

TEST_F(LedgerStore, AcceptedIndexBeyondTheEndIsKeptInAnEmptyLedger) {
    open();
    write_and_sync(*store_, make_accepted_index_unit(40));
    open();
    EXPECT_EQ(recovery_.accepted_index, Index(40));
    EXPECT_EQ(recovery_.first, Index());
}

TEST_F(LedgerStore, PersistsNodeState) {
    Persist unit;
    unit.state = NodeState{{1, 2}, options_.new_ledger_id, NodeId(7), Epoch(9), NodeId(3), true};
    write_and_sync(open(), unit);
    open();
    EXPECT_EQ(recovery_.state, *unit.state);
}

TEST_F(LedgerStore, RejectsNonConsecutiveEntry) {
    write_and_sync(open(), make_append_unit(1, 3, 5));
    const Persist hole = make_append_unit(5, 1, 5);
    EXPECT_FALSE(store_->write(std::span(&hole, 1)));
    const Persist valid_unit = make_append_unit(4, 1, 5);
    // After the error, even a valid write fails.
    EXPECT_FALSE(store_->write(std::span(&valid_unit, 1)));
    open();
    const Persist older = make_append_unit(4, 1, 4);
    EXPECT_FALSE(store_->write(std::span(&older, 1)));
}

TEST_F(LedgerStore, SpansAndCompactsSegments) {
    options_.segment_bytes = ledger::kMinSegmentBytes;
    open();
    for (uint64_t i = 1; i <= 200; ++i) write_and_sync(*store_, make_append_unit(i, 1));
    expect_entries(*store_, 1, 200);
    open();
    expect_entries(*store_, 1, 200);
    EXPECT_TRUE(env_.exists(segment_path(1)));
    ASSERT_TRUE(compact(*store_, Index(149)));
    EXPECT_TRUE(env_.exists(segment_path(1)))
        << "a segment must not be dropped without a compaction point";
    write_and_sync(*store_, make_compaction_unit({Epoch(1), Index(180)}));
    ASSERT_TRUE(compact(*store_, Index(149)));
    EXPECT_FALSE(env_.exists(segment_path(1)));
    EXPECT_FALSE(store_->read(Index(1), Index(5), 1 << 20));
    const Index first = store_->outline().first;
    EXPECT_GT(first, Index(100));
    EXPECT_LE(first, Index(150));
    expect_entries(*store_, first.value, 201 - first.value);
    open();
    EXPECT_EQ(recovery_.first, first);
    ASSERT_TRUE(recovery_.compaction_point);
    EXPECT_EQ(recovery_.compaction_point->position, (Position{Epoch(1), Index(180)}));
    expect_entries(*store_, first.value, 201 - first.value);
    // Even if the application has applied everything, compaction stops at the compaction point.
    ASSERT_TRUE(compact(*store_, Index(100000)));
    EXPECT_LE(store_->first(), Index(181));
    EXPECT_TRUE(store_->read(Index(181), Index(200), 1));
}

TEST_F(LedgerStore, CanCompactAllEntries) {
    options_.segment_bytes = ledger::kMinSegmentBytes;
    open();
    for (uint64_t i = 1; i <= 100; ++i) write_and_sync(*store_, make_append_unit(i, 1));
    // This compaction point is large enough to need its own segment.
    write_and_sync(*store_, make_compaction_unit({Epoch(1), Index(100)}, 200));
    const auto on_disk = [this] {
        uint64_t bytes = 0;
        const auto names = env_.list(kDir);
        for (const std::string& name : *names) {
            if (!segment_number(name) && !spare_number(name)) continue;
            bytes += *(*env_.open(std::string(kDir) + "/" + name, Env::Access::read))->size();
        }
        return bytes;
    };
    EXPECT_EQ(store_->kept_bytes(), on_disk())
        << "the oversized segment must be counted with its actual size";
    ASSERT_TRUE(compact(*store_, Index(100)));
    EXPECT_EQ(store_->first(), Index(101));
    write_and_sync(*store_, make_compaction_unit({Epoch(1), Index(100)}, 200));
    ASSERT_TRUE(compact(*store_, Index(100)));
    EXPECT_EQ(store_->kept_bytes(), on_disk());
    open();
    EXPECT_EQ(store_->kept_bytes(), on_disk());
    EXPECT_EQ(recovery_.last, (Position{Epoch(1), Index(100)}));
    EXPECT_EQ(store_->first(), Index(101));
    ASSERT_TRUE(recovery_.compaction_point);
    EXPECT_EQ(recovery_.compaction_point->clients.clients.size(), 200u);
    write_and_sync(*store_, make_append_unit(101, 3));
    open();
    expect_entries(*store_, 101, 3);
}

TEST_F(LedgerStore, RetainsEntriesForLaggingPeers) {
    options_.segment_bytes = ledger::kMinSegmentBytes;
    options_.retain_bytes = 3 * kMinSegmentBytes - 1;
    open();
    for (uint64_t i = 1; i <= 300; ++i) write_and_sync(*store_, make_append_unit(i, 1));
    write_and_sync(*store_, make_compaction_unit({Epoch(1), Index(300)}));
    ASSERT_TRUE(compact(*store_, Index(10)));
    EXPECT_TRUE(store_->exceeds_retention()) << "the application still needs the oldest segment";
    ASSERT_TRUE(compact(*store_, Index(300)));
    EXPECT_FALSE(store_->exceeds_retention());
    uint64_t segment_count = 0;
    for (uint64_t n = 1; n < 100; ++n) segment_count += env_.exists(segment_path(n));
    // The count includes the current segment.
    EXPECT_GE(segment_count, 4u);
    // The count may also include the preallocated next segment.
    EXPECT_LE(segment_count, 5u);
    EXPECT_GT(store_->first(), Index(1));
    ASSERT_TRUE(compact(*store_, Index(300),
                        // A node that is low on space retains nothing for its peers.
                        true));
    EXPECT_GT(store_->first(), Index(280));
    EXPECT_LE(store_->kept_bytes(), 3 * kMinSegmentBytes);
    EXPECT_LE(env_.list(kDir)->size(), 2u + 1u + 3u);
}

// A node resets its ledger when its peers have compacted the entries that it lacks.
TEST_F(LedgerStore, ResetsToCompactionPoint) {
    options_.segment_bytes = ledger::kMinSegmentBytes;
    write_and_sync(open(), make_append_unit(1, 50));
    write_and_sync(*store_, make_accepted_index_unit(40));
    write_and_sync(*store_, make_compaction_unit({Epoch(3), Index(1000)}, 1, true));
    EXPECT_EQ(store_->first(), Index(1001));
    EXPECT_FALSE(store_->read(Index(50), Index(50), 1));
    open();
    EXPECT_EQ(recovery_.first, Index());
    EXPECT_EQ(recovery_.last, (Position{Epoch(3), Index(1000)}));
    EXPECT_EQ(recovery_.accepted_index, Index(1000));
    write_and_sync(*store_, make_append_unit(1001, 5, 4));
    write_and_sync(*store_, make_truncate_unit(1001));
    EXPECT_EQ(store_->outline().last, (Position{Epoch(3), Index(1000)}));
    write_and_sync(*store_, make_append_unit(1001, 2, 5));
    ASSERT_TRUE(compact(*store_, Index(1000)));
    open();
    expect_entries(*store_, 1001, 2, 5);
}

TEST_F(LedgerStore, IgnoresOldRecordsInReusedSegment) {
    options_.segment_bytes = ledger::kMinSegmentBytes;
    open();
    uint64_t last = 0;
    for (int round = 0; round < 40; ++round) {
        // All records have the same size, so that old records start exactly where new ones would.
        for (int i = 0; i < 30; ++i) write_and_sync(*store_, make_append_unit(++last, 1));
        write_and_sync(*store_, make_compaction_unit({Epoch(1), Index(last)}));
        ASSERT_TRUE(compact(*store_, Index(last)));
        store_.reset();
        env_.crash();
        open();
        ASSERT_EQ(recovery_.last, (Position{Epoch(1), Index(last)}));
        ASSERT_EQ(recovery_.torn_bytes, 0u);
    }
    EXPECT_LE(env_.list(kDir)->size(), 2u + 2u + 4u);
}

TEST_F(LedgerStore, BatchCanSpanSegments) {
    options_.segment_bytes = ledger::kMinSegmentBytes;
    std::vector<Persist> batch;
    for (uint64_t i = 0; i < 30; ++i) {
        batch.push_back(make_append_unit(1 + i * 10, 10));
        batch.back().accepted_index = Index(5 + i * 10);
    }
    ASSERT_TRUE(open().write(batch));
    ASSERT_TRUE(store_->sync());
    expect_entries(*store_, 1, 300);
    open();
    expect_entries(*store_, 1, 300);
    EXPECT_EQ(recovery_.accepted_index, Index(295));
}

TEST_F(LedgerStore, StoresEntriesLargerThanSegment) {
    options_.segment_bytes = ledger::kMinSegmentBytes;
    write_and_sync(open(), make_append_unit(1, 2));
    write_and_sync(*store_, make_append_unit(3, 3, 1, 100000));
    write_and_sync(*store_, make_append_unit(6, 2));
    open();
    const auto entries = read_all_entries(*store_);
    ASSERT_EQ(entries.size(), 7u);
    EXPECT_EQ(entries[3]->data.size(), 100001u);
    write_and_sync(*store_, make_compaction_unit({Epoch(1), Index(6)}));
    ASSERT_TRUE(compact(*store_, Index(6)));
    EXPECT_EQ(store_->outline().first, Index(6));
}

TEST_F(LedgerStore, StoresEntryOfMaximumSize) {
    Persist unit;
    auto entry = std::make_shared<Entry>(*test_entry(1));
    entry->data = std::string(64 << 20, 'y');
    unit.append.push_back(entry);
    write_and_sync(open(), unit);
    write_and_sync(*store_, make_append_unit(2, 1));
    open();
    EXPECT_EQ(recovery_.last.index, Index(2));
    auto read = store_->read(Index(1), Index(2), 1 << 30);
    ASSERT_TRUE(read) << read.error();
    ASSERT_EQ(read->size(), 1u) << "one read must not cross a segment boundary";
    EXPECT_EQ((*read)[0]->data, entry->data);
}

TEST_F(LedgerStore, FirstSegmentsDoubleAndAreRetainedAsOne) {
    options_.segment_bytes = options_.retain_bytes = 10 << 20;
    EXPECT_EQ(open().kept_bytes(), options_.segment_bytes / 4);
    uint64_t last = 0;
    const auto fill_segment = [&] {
        const uint32_t number = std::max(store_->write_position().first.number, 1u);
        while (store_->write_position().first.number <= number)
            write_and_sync(*store_, make_append_unit(++last, 1, 1, 2 << 20));
        write_and_sync(*store_, make_compaction_unit({Epoch(1), Index(last)}));
        EXPECT_TRUE(compact(*store_, Index(last)));
        return store_->write_position().first.capacity;
    };
    EXPECT_EQ(fill_segment(), options_.segment_bytes / 2);
    open();
    EXPECT_EQ(fill_segment(), options_.segment_bytes);
    EXPECT_EQ(store_->first(), Index(1));
    EXPECT_EQ(fill_segment(), options_.segment_bytes);
    EXPECT_EQ(store_->kept_bytes(), 2 * options_.segment_bytes);
}

TEST_F(LedgerStore, BusyLedgerPreallocatesInSmallStepsWithoutSyncsAndFinishesInTime) {
    options_.segment_bytes = 8 << 20;
    const std::string partial = std::string(kDir) + "/new";
    // A restart discards the partial segment, which must not cause one large step.
    write_and_sync(open(), make_append_unit(1, 1, 1, 700'000));
    open();
    for (uint64_t index = 2, zeroed = 0; !store_->is_segment_nearly_full(); ++index) {
        write_and_sync(*store_, make_append_unit(index, 1, 1, 10'000));
        if (!store_->needs_next_segment_urgently()) continue;
        const uint64_t syncs = store_->syncs();
        ASSERT_TRUE(store_->prepare_next_segment());
        const bool is_done = !env_.exists(partial);
        const uint64_t size = env_.contents(is_done ? segment_path(2) : partial).size();
        ASSERT_LE(size - std::exchange(zeroed, size), 96u << 10);
        ASSERT_TRUE(is_done || store_->syncs() == syncs);
    }
    EXPECT_TRUE(env_.exists(segment_path(2)));
}

TEST_F(LedgerStore, BusyLedgerNeedsFewerStepsIfTheyAreLarge) {
    options_.segment_bytes = 8 << 20;
    write_and_sync(open(), make_append_unit(1, 1, 1, 10'000));
    int steps = 0;
    for (uint64_t index = 2; !store_->is_segment_nearly_full(); ++index) {
        write_and_sync(*store_, make_append_unit(index, 1, 1, 10'000));
        if (!store_->needs_next_segment_urgently()) continue;
        ASSERT_TRUE(store_->prepare_next_segment(1 << 20));
        ++steps;
    }
    EXPECT_EQ(steps, 8);
    EXPECT_TRUE(env_.exists(segment_path(2)));
}

TEST_F(LedgerStore, SpareReplacesPartialSegment) {
    options_.segment_bytes = 256 << 10;
    write_and_sync(open(), make_append_unit(1, 3, 1, 100'000));
    ASSERT_TRUE(store_->prepare_next_segment());
    ASSERT_TRUE(env_.exists(std::string(kDir) + "/new"));
    write_and_sync(*store_, make_compaction_unit({Epoch(1), Index(3)}));
    ASSERT_TRUE(compact(*store_, Index(3), false));
    ASSERT_TRUE(store_->prepare_next_segment());
    EXPECT_TRUE(env_.exists(segment_path(3)));
    EXPECT_FALSE(env_.exists(std::string(kDir) + "/new"));
}

TEST_F(LedgerStore, PreallocatesNextSegmentInSteps) {
    options_.segment_bytes = 4 << 20;
    write_and_sync(open(), make_append_unit(1, 20, 1, 100000));
    ASSERT_TRUE(store_->needs_next_segment());
    int steps = 0;
    for (; store_->needs_next_segment(); ++steps) ASSERT_TRUE(store_->prepare_next_segment());
    EXPECT_EQ(steps, 128);
    EXPECT_TRUE(env_.exists(segment_path(2)));
    open();
    EXPECT_FALSE(store_->needs_next_segment());
    write_and_sync(*store_, make_append_unit(21, 40, 1, 100000));
    open();
    EXPECT_EQ(read_all_entries(*store_).size(), 60u);
}

TEST_F(LedgerStore, SyncsOncePerBatch) {
    open();
    write_and_sync(*store_, make_append_unit(1, 1));
    const uint64_t before = env_.operations(FaultEnv::Op::sync);
    std::vector<Persist> batch;
    for (uint64_t i = 2; i < 102; ++i) batch.push_back(make_append_unit(i, 1));
    ASSERT_TRUE(store_->write(batch));
    ASSERT_TRUE(store_->sync());
    EXPECT_EQ(env_.operations(FaultEnv::Op::sync), before + 1);
}

TEST_F(LedgerStore, LoneWriteNeedsOneWriteAndOneSyncAndLittleSpace) {
    open();
    const uint64_t writes = env_.operations(FaultEnv::Op::write);
    const uint64_t syncs = env_.operations(FaultEnv::Op::sync);
    for (uint64_t i = 1; i <= 200; ++i) write_and_sync(*store_, make_append_unit(i, 1, 1, 100));
    EXPECT_EQ(env_.operations(FaultEnv::Op::write), writes + 200);
    EXPECT_EQ(env_.operations(FaultEnv::Op::sync), syncs + 200);
    EXPECT_LT(store_->write_position().second - kFirstRecordOffset, store_->bytes() * 11 / 10);
}

TEST_F(LedgerStore, LocksDirectory) {
    open();
    EXPECT_NE(open_error_message(env_, options_).find("in use"), std::string::npos);
    ASSERT_TRUE(store_->close());
    EXPECT_EQ(open_error_message(env_, options_), "");
}

TEST_F(LedgerStore, InspectionVisitsRecords) {
    Persist unit = make_append_unit(1, 3);
    unit.accepted_index = Index(2);
    write_and_sync(open(), unit);
    write_and_sync(*store_, make_truncate_unit(3));
    ASSERT_TRUE(store_->close());
    std::string kinds;
    inspect_ledger(env_, kDir,
                   [&](const Segment&, uint32_t, const RecordHeader& h, std::string_view) {
                       kinds += std::string(name_of(h.kind)) + " ";
                   });
    EXPECT_EQ(kinds, "start entry entry accepted truncate close ");
}

// The store fills the current segment and then waits for space without losing data.
TEST_F(LedgerStore, WaitsForSpaceOnFullDisk) {
    open();
    unsigned waited = 0;
    store_->set_space_waiter([&](const std::string& reason) {
        EXPECT_NE(reason.find("MiB left"), std::string::npos) << reason;
        if (++waited == 3) env_.set_free_bytes(UINT64_MAX);
        return true;
    });
    env_.set_free_bytes(1000);
    write_and_sync(*store_, make_append_unit(1, 100, 1, 200));
    ASSERT_TRUE(store_->needs_next_segment());
    ASSERT_TRUE(store_->prepare_next_segment());
    EXPECT_NE(store_->shortage_reason(), "");
    EXPECT_FALSE(store_->is_segment_nearly_full());
    EXPECT_EQ(waited, 0u);
    for (uint64_t i = 101; i <= 400; i += 10)
        write_and_sync(*store_, make_append_unit(i, 10, 1, 200));
    EXPECT_EQ(waited, 3u);
    EXPECT_EQ(store_->shortage_reason(), "");
    open();
    EXPECT_EQ(read_all_entries(*store_).size(), 400u);
}

// The entire ledger was kept for a detached application. The application catches up while a write
// is waiting for space, so compaction can free that space.
TEST_F(LedgerStore, CompactsWhileWriteWaitsForSpace) {
    options_.segment_bytes = ledger::kMinSegmentBytes;
    open();
    for (uint64_t i = 1; i <= 100; ++i) write_and_sync(*store_, make_append_unit(i, 1));
    write_and_sync(*store_, make_compaction_unit({Epoch(1), Index(100)}));
    env_.set_free_bytes(0);
    unsigned waited = 0;
    store_->set_space_waiter([&](const std::string&) {
        store_->release(Index(100));
        if (++waited == 2 && !env_.exists(segment_path(1))) env_.set_free_bytes(UINT64_MAX);
        return waited < 5;
    });
    write_and_sync(*store_, make_append_unit(101, 100));
    EXPECT_FALSE(env_.exists(segment_path(1)));
    EXPECT_EQ(waited, 2u);
}

TEST_F(LedgerStore, FailedPreallocationReleasesItsSpace) {
    options_.segment_bytes = 4 << 20;
    open();
    store_->set_space_waiter([](const std::string&) { return true; });
    write_and_sync(*store_, make_append_unit(1, 20, 1, 100000));
    ASSERT_TRUE(store_->prepare_next_segment());
    EXPECT_TRUE(env_.exists(std::string(kDir) + "/new"));
    env_.set_free_bytes(1 << 20);
    for (int i = 0; i < 128 && store_->shortage_reason().empty(); ++i)
        ASSERT_TRUE(store_->prepare_next_segment());
    EXPECT_NE(store_->shortage_reason(), "");
    EXPECT_FALSE(env_.exists(std::string(kDir) + "/new"));
}

// The writes in flight can exceed the rest of a small segment.
TEST_F(LedgerStore, YoungLedgerSurvivesAnotherProgramFillingTheDisk) {
    constexpr size_t kEntryBytes = 1 << 20;
    options_.segment_bytes = 64 << 20;
    env_.set_free_bytes(kEntryBytes);
    EXPECT_PRED_FORMAT2(testing::IsSubstring, "free space", open_error_message(env_, options_));
    env_.set_free_bytes(UINT64_MAX);
    open().set_space_waiter([](const std::string&) { return false; });
    write_and_sync(*store_, make_append_unit(1, 1, 1, kEntryBytes));
    ASSERT_TRUE(store_->prepare_next_segment());
    env_.set_free_bytes(0);
    ASSERT_TRUE(store_->prepare_next_segment());
    EXPECT_NE(store_->shortage_reason(), "");
    EXPECT_FALSE(store_->is_segment_nearly_full());
    // The process stops while this write waits, and restarts on the full disk.
    EXPECT_FALSE(store_->write(std::vector{make_append_unit(2, 4, 1, kEntryBytes)}));
    env_.crash();
    expect_entries(open(), 1, 3, 1, kEntryBytes);
    EXPECT_FALSE(recovery_.state.rolled_back);
    // The ledger continues with much less space than a full segment needs.
    store_->set_space_waiter([this, waits = 0](const std::string&) mutable {
        env_.set_free_bytes(9 << 20);
        return ++waits == 1;
    });
    write_and_sync(*store_, make_append_unit(4, 2, 1, kEntryBytes));
    expect_entries(open(), 1, 5, 1, kEntryBytes);
}

// Unlike a failed write, a failed sync must never be retried (rule R4).
TEST_F(LedgerStore, DoesNotRetryFailedSync) {
    open();
    store_->set_space_waiter(
        [](const std::string&) -> bool { throw std::runtime_error("it waits"); });
    ASSERT_TRUE(store_->write(std::vector<Persist>{make_append_unit(1, 1)}));
    env_.fail(FaultEnv::Op::sync);
    EXPECT_FALSE(store_->sync());
    EXPECT_FALSE(store_->sync());
}

TEST_F(LedgerStore, RejectsInvalidRequestsWithoutDamage) {
    write_and_sync(open(), make_append_unit(1, 3));
    const Segment view = make_view(store_->write_position().first);
    EXPECT_FALSE(view.file->write_at(0, "x") || view.file->sync());
    Persist unit;
    unit.state = recovery_.state;
    unit.state->node = NodeId(8);
    EXPECT_FALSE(store_->write(std::span(&unit, 1)));
    EXPECT_FALSE(open().write(std::vector{make_append_unit(4, 1, 1, kMaxPayloadBytes)}));
    expect_entries(open(), 1, 3);
    options_.segment_bytes = kMinSegmentBytes - 1;
    EXPECT_FAILURE(open(), "invalid ledger segment size");
}

// Takes a ledger through every kind of write, compaction and restart.
class LedgerLifecycle {
  public:
    explicit LedgerLifecycle(FaultEnv& env) : env_(env) {}

    // Stops at the first error, and returns its message after checking what survives a crash.
    std::string run() {
        const std::string error = catch_failure([this] {
            write_every_kind_of_record();
            compact_and_restart();
        });
        env_.set_free_bytes(UINT64_MAX);
        env_.cancel_failures();
        if (error.empty()) return error;
        env_.crash();
        open();
        // If the error has prevented a new segment, the next attempt fails too.
        env_.fail(FaultEnv::Op::rename);
        catch_failure([this] { append(1); });
        env_.cancel_failures();
        open();
        append(1);
        return error;
    }

  private:
    static void require(const Result<void>& result) {
        if (!result) throw Failure(result.error());
    }
    void open() {
        store_.reset();
        RecoveryInfo recovery;
        store_ = Store::open(env_, options_, recovery);
        EXPECT_GE(recovery.last.index.value, last_);
        EXPECT_FALSE(recovery.state.rolled_back);
        last_ = recovery.last.index.value;
    }
    void write(const Persist& unit) { require(store_->write(std::span(&unit, 1))); }
    void append(int count) {
        for (; count > 0; --count, ++last_) {
            write(make_append_unit(last_ + 1, 1, 1, 400 + last_ % 5 * 300));
            require(store_->sync());
        }
    }
    void release_entries() {
        write(make_compaction_unit({Epoch(1), Index(last_)}));
        require(store_->seal());
        store_->release(Index(last_));
    }
    void write_every_kind_of_record() {
        open();
        append(10);
        LedgerRepair repair;
        repair.tail_copies = {kShadowOffset};
        require(store_->repair(repair));
        // Each of these batches is larger than a segment.
        std::vector<Persist> accepts, truncations;
        for (uint64_t i = 0; i < (options_.segment_bytes - kFirstRecordOffset) / kRecordHeaderBytes;
             ++i) {
            accepts.push_back(make_accepted_index_unit(1000 + i));
            truncations.push_back(make_truncate_unit(1000 - i));
        }
        require(store_->write(accepts));
        require(store_->write(truncations));
    }
    void compact_and_restart() {
        release_entries();
        require(store_->compact(false));
        require(remove_file_durably(env_, std::string(kDir) + "/" + StateFile::kNames[1]));
        // An interrupted preallocation leaves a segment that the state files do not list.
        env_.set_contents(segment_path(99), "");
        open();
        require(store_->compact(true));
        append(8);
        release_entries();
        env_.set_free_bytes(0);
        store_->set_space_waiter([this](const std::string&) {
            env_.set_free_bytes(UINT64_MAX);
            return true;
        });
        require(store_->prepare_next_segment());
        append(9);
        release_entries();
        require(store_->compact(false));
        // The spare segments no longer have the right size.
        options_.segment_bytes += kPageBytes;
        open();
        require(store_->close());
        inspect_ledger(env_, kDir, {});
    }

    FaultEnv& env_;
    LedgerOptions options_ = test_options(kFirstRecordOffset + 2 * kPageBytes);
    std::unique_ptr<Store> store_;
    // The index of the last durable entry.
    uint64_t last_ = 0;
};

TEST(LedgerErrors, EachFailedChangeIsReportedAndLosesNothing) {
    using enum FaultEnv::Op;
    FaultEnv healthy;
    ASSERT_EQ(LedgerLifecycle(healthy).run(), "");
    for (const FaultEnv::Op kind : {open, write, sync, rename, unlink, sync_dir}) {
        for (uint64_t nth = 1; nth <= healthy.operations(kind); ++nth) {
            SCOPED_TRACE(testing::Message() << "operation " << nth << " of kind " << int(kind));
            FaultEnv env(nth);
            env.fail(kind, nth);
            const std::string error = LedgerLifecycle(env).run();
            // A store that can wait retries the creation of a file.
            if (kind == open && error.empty()) continue;
            EXPECT_PRED_FORMAT2(testing::IsSubstring, "made to fail", error);
        }
    }
}

TEST(LedgerErrors, EachFailedQueryIsReportedAndLosesNothing) {
    // When the countdown ends, a listing fails, or a file is unusable as soon as it is open.
    struct UnreadableEnv : FaultEnv {
        Result<std::vector<std::string>> list(const std::string& dir) override {
            if (--countdown == 0) return Error{"cannot list " + dir};
            return FaultEnv::list(dir);
        }
        Result<std::unique_ptr<File>> open(const std::string& path, Access access) override {
            auto file = FaultEnv::open(path, access);
            if (--countdown == 0) crash(Loss::nothing);
            return file;
        }
        int countdown = 0;
    } healthy;
    ASSERT_EQ(LedgerLifecycle(healthy).run(), "");
    for (int nth = 1; nth <= -healthy.countdown; ++nth) {
        UnreadableEnv env;
        env.countdown = nth;
        EXPECT_NE(LedgerLifecycle(env).run(), "") << nth;
    }
}

}  // namespace
}  // namespace assent::ledger
