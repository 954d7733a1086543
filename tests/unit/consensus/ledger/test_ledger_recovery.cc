// Tests recovery from corruption, incomplete writes, and files that belong to another ledger.
#include "common/base/crc32c.h"
#include "ledger_helpers.h"

namespace assent::ledger {
namespace {

struct RecordLocation {
    uint64_t offset;
    uint64_t size;
    RecordKind kind;
};

// Like make_append_unit(), but the entries do not form a run.
Persist make_separate_records(uint64_t from, uint64_t count, uint64_t epoch = 1, size_t size = 20) {
    Persist unit = make_append_unit(from, count, epoch, size);
    for (EntryPtr& entry : unit.append) std::const_pointer_cast<Entry>(entry)->fencing_number *= 2;
    return unit;
}

class LedgerRecovery : public ::testing::Test {
  protected:
    Store& open() {
        store_.reset();
        store_ = Store::open(env_, options_, recovery_);
        return *store_;
    }
    // The store is not closed, which simulates a crash of the process.
    void stop() { store_.reset(); }
    // Stops the store, and leaves only one copy of each record, at its own offset.
    void stop_without_shadow() {
        open();
        stop();
        for (uint64_t number = 1; env_.exists(segment_path(number)); ++number)
            env_.damage(segment_path(number), kShadowOffset, std::string(kPageBytes, '\0'), true);
    }

    std::vector<RecordLocation> list_records(uint64_t segment) {
        std::vector<RecordLocation> found;
        inspect_ledger(env_, kDir,
                       [&](const Segment& s, uint32_t offset, const RecordHeader& h,
                           std::string_view) {
                           if (s.number == segment)
                               found.push_back({offset, record_bytes(h.payload_size), h.kind});
                       });
        return found;
    }
    std::string refusal() { return ledger::open_error_message(env_, options_); }
    void expect_refused_at(const std::string& path, uint64_t offset) {
        const std::string text = refusal();
        EXPECT_NE(text.find(path + " is damaged at offset " + std::to_string(offset) + ":"),
                  std::string::npos)
            << text;
        EXPECT_NE(text.find("What to do"), std::string::npos) << text;
        // Moving aside a ledger that other nodes need loses writes, so the message must state the
        // precondition before the instruction.
        EXPECT_LT(text.find("If the group accepts writes"), text.find(" move ")) << text;
        EXPECT_NE(text.find(" move "), std::string::npos) << text;
        EXPECT_LT(text.size(), 480u) << "the message must fit into one log line";
    }

    FaultEnv env_;
    LedgerOptions options_ = test_options(kMinSegmentBytes);
    RecoveryInfo recovery_;
    std::unique_ptr<Store> store_;
};

TEST_F(LedgerRecovery, DiscardsTailTornAtAnyByte) {
    write_and_sync(open(), make_append_unit(1, 5));
    write_and_sync(*store_, make_append_unit(6, 1));
    stop_without_shadow();
    const RecordLocation last = list_records(1).back();
    const std::string intact = env_.contents(segment_path(1));
    for (uint64_t cut = 0; cut < last.size; ++cut) {
        std::string torn = intact;
        // The rest of the record is zeros or, for odd offsets, leftovers from a reused file.
        for (uint64_t i = last.offset + cut; i < torn.size(); ++i)
            torn[i] = cut % 2 ? '\xa5' : '\0';
        const bool same =
            torn.substr(0, last.offset + last.size) == intact.substr(0, last.offset + last.size);
        env_.set_contents(segment_path(1), torn);
        open();
        EXPECT_EQ(recovery_.last.index, Index(same ? 6 : 5)) << cut;
        EXPECT_TRUE(same || cut < kRecordHeaderBytes || recovery_.torn_bytes > 0) << cut;
        write_and_sync(*store_, make_append_unit(recovery_.last.index.value + 1, 2, 2));
        open();
        EXPECT_EQ(recovery_.last.epoch, Epoch(2)) << cut;
        EXPECT_EQ(recovery_.torn_bytes, 0u);
        stop();
    }
}

TEST_F(LedgerRecovery, ReportsOffsetOfAnyFlippedBitBeforeLastBatch) {
    write_and_sync(open(), make_separate_records(1, 2));
    write_and_sync(*store_, make_truncate_unit(2));
    write_and_sync(*store_, make_separate_records(2, 2));
    stop_without_shadow();
    const auto records = list_records(1);
    ASSERT_EQ(records.size(), 6u);
    const std::string intact = env_.contents(segment_path(1));
    for (const RecordLocation& place : records) {
        if (place.offset >= records[4].offset) break;
        for (uint64_t i = 0; i < place.size; ++i) {
            env_.set_contents(segment_path(1), intact);
            env_.flip_bit(segment_path(1), place.offset + i, i % 8);
            expect_refused_at(segment_path(1), place.offset);
        }
    }
}

TEST_F(LedgerRecovery, DetectsCorruptionOfLastBatchAfterCleanShutdown) {
    write_and_sync(open(), make_append_unit(1, 3));
    ASSERT_TRUE(store_->close());
    stop_without_shadow();
    const auto records = list_records(1);
    ASSERT_EQ(records.back().kind, RecordKind::close);
    env_.flip_bit(segment_path(1), records[records.size() - 2].offset + 60, 3);
    expect_refused_at(segment_path(1), records[records.size() - 2].offset);
}

TEST_F(LedgerRecovery, ToleratesIncompleteBatchThatLacksOnlyItsFirstRecord) {
    write_and_sync(open(), make_separate_records(1, 3));
    write_and_sync(*store_, make_separate_records(4, 5));
    stop_without_shadow();
    const auto records = list_records(1);
    // Damage entry 4.
    env_.flip_bit(segment_path(1), records[4].offset + 50, 0);
    open();
    EXPECT_EQ(recovery_.last.index, Index(3));
    EXPECT_GT(recovery_.torn_bytes, 0u);
    // Write the same entry again. The records after its first copy must not rejoin the chain.
    write_and_sync(*store_, make_separate_records(4, 1));
    open();
    EXPECT_EQ(recovery_.last.index, Index(4));
}

// Entry 4 ends at a page boundary, so that padding does not overwrite the stale records after it.
TEST_F(LedgerRecovery, StaleRecordsDoNotFollowRewrittenRecord) {
    options_.segment_bytes = 64 << 10;
    size_t size = 3000;
    for (bool aligned = false; !aligned; ++size) {
        SCOPED_TRACE(size);
        ASSERT_LT(size, 8000u);
        const auto names = env_.list(kDir);
        for (const std::string& name : *names)
            ASSERT_TRUE(env_.unlink(std::string(kDir) + "/" + name));
        write_and_sync(open(), make_separate_records(1, 3));
        stop();
        write_and_sync(open(), make_separate_records(4, 3, 1, size));
        stop();
        const RecordLocation place = list_records(1)[4];
        aligned = (place.offset + place.size) % 4096 == 0;
        if (!aligned) continue;
        env_.flip_bit(segment_path(1), place.offset + 50, 0);
        write_and_sync(open(), make_separate_records(4, 1, 1, size));
        EXPECT_EQ(store_->outline().last.index, Index(4));
        open();
        EXPECT_EQ(recovery_.last.index, Index(4));
    }
}

TEST_F(LedgerRecovery, RejectsDamageInOlderSegment) {
    open();
    for (uint64_t i = 1; i <= 100; ++i) write_and_sync(*store_, make_append_unit(i, 1));
    stop_without_shadow();
    const auto records = list_records(1);
    EXPECT_EQ(records.back().kind, RecordKind::end);
    const std::string intact = env_.contents(segment_path(1));
    for (const RecordLocation& place :
         {records[0], records[1], records[records.size() - 2], records.back()}) {
        env_.set_contents(segment_path(1), intact);
        env_.flip_bit(segment_path(1), place.offset + 8, 1);
        expect_refused_at(segment_path(1), place.offset);
    }
}

TEST_F(LedgerRecovery, RejectsDamagedMissingForeignOrTruncatedFiles) {
    open();
    for (uint64_t i = 1; i <= 100; ++i) write_and_sync(*store_, make_append_unit(i, 1));
    stop();
    const std::string path = segment_path(2), intact = env_.contents(path);
    env_.flip_bit(path, 20, 1);
    EXPECT_EQ(refusal(), "");
    EXPECT_EQ(env_.contents(path).substr(0, kPageBytes), intact.substr(0, kPageBytes));
    env_.set_contents(path, intact.substr(0, 3000));
    expect_refused_at(path, 3000);
    env_.set_contents(path, env_.contents(segment_path(1)));
    EXPECT_NE(refusal().find("copied or renamed"), std::string::npos);
    ASSERT_TRUE(env_.unlink(path));
    EXPECT_NE(refusal().find(path + " is missing"), std::string::npos);
    env_.set_contents(path, intact);
    // The third file to be opened is segment 1, after state-a and state-b.
    env_.fail(FaultEnv::Op::open, 3);
    EXPECT_NE(refusal().find(segment_path(1)), std::string::npos);
    EXPECT_EQ(refusal(), "");
}

// A crash left a segment that was prepared but not listed in the state. Its number will be used
// again, so keeping it as a spare would cause a name collision.
TEST_F(LedgerRecovery, UnlistedSegmentDoesNotBecomeSpare) {
    open();
    stop();
    env_.set_contents(segment_path(2), std::string(options_.segment_bytes, '\0'));
    open();
    EXPECT_FALSE(env_.exists(segment_path(2)));
    EXPECT_FALSE(env_.exists(std::string(kDir) + "/" + spare_name(2)));
}

TEST_F(LedgerRecovery, RejectsOtherFormatVersions) {
    open();
    stop();
    for (const std::string& path : {segment_path(1), std::string(kDir) + "/state-b"}) {
        const std::string old = env_.contents(path);
        for (const int change : {1, -1}) {
            std::string bytes = old;
            bytes[8] = char(bytes[8] + change);
            const uint32_t crc = crc32c(std::string_view(bytes).substr(0, kBlockBytes - 4));
            for (int i = 0; i < 4; ++i) bytes[kBlockBytes - 4 + i] = char(crc >> (8 * i));
            env_.set_contents(path, bytes);
            const std::string expected = fmt::format("{} has format {},", path, int(bytes[8]));
            EXPECT_NE(refusal().find(expected), std::string::npos) << refusal();
        }
        env_.set_contents(path, old);
    }
}

TEST_F(LedgerRecovery, RejectsLedgerOfAnotherNode) {
    open();
    stop();
    options_.node = NodeId(8);
    EXPECT_NE(refusal().find("belongs to node 7"), std::string::npos);
    // The message must not advise deleting the ledger, because two hosts with swapped IDs would
    // then destroy a majority of the ledgers.
    EXPECT_NE(refusal().find("set this host's nodeid back to 7"), std::string::npos) << refusal();
    EXPECT_EQ(refusal().find("aside"), std::string::npos) << refusal();
}

TEST_F(LedgerRecovery, OneValidCopyOfBallotIsSufficient) {
    Persist unit;
    unit.state = NodeState{{1, 2}, options_.new_ledger_id, NodeId(7), Epoch(9), NodeId(3), true};
    write_and_sync(open(), unit);
    for (const char* name : StateFile::kNames) {
        stop();
        const std::string path = std::string(kDir) + "/" + name;
        env_.flip_bit(path, 40, 2);
        open();
        EXPECT_EQ(recovery_.state, *unit.state);
        stop();
        ASSERT_TRUE(env_.unlink(path));
        open();
        EXPECT_EQ(recovery_.state, *unit.state);
        EXPECT_EQ(env_.contents(std::string(kDir) + "/state-a"),
                  env_.contents(std::string(kDir) + "/state-b"));
    }
}

TEST_F(LedgerRecovery, RejectsLedgerWithoutValidCopyOfBallot) {
    open();
    stop();
    const std::string a = std::string(kDir) + "/state-a", b = std::string(kDir) + "/state-b";
    const std::string old = env_.contents(a);
    env_.flip_bit(a, 100, 2);
    env_.set_contents(b, old.substr(0, 100));
    EXPECT_NE(refusal().find("no valid copy of the ballot"), std::string::npos);
    ASSERT_TRUE(env_.unlink(b));
    EXPECT_NE(refusal().find("no valid copy of the ballot"), std::string::npos);
    ASSERT_TRUE(env_.unlink(a));
    EXPECT_NE(refusal().find("are missing"), std::string::npos);
    env_.set_contents(a, old);
    EXPECT_EQ(refusal(), "");
}

// If only the two state files are restored from a backup, the newer segments that they do not list
// must not be deleted as unused.
TEST_F(LedgerRecovery, RejectsOldBallotWithNewerSegments) {
    open();
    const std::string a = std::string(kDir) + "/state-a", b = std::string(kDir) + "/state-b";
    const std::string old_a = env_.contents(a), old_b = env_.contents(b);
    for (uint64_t i = 1; i <= 200; ++i) write_and_sync(*store_, make_append_unit(i, 1));
    stop();
    const std::string new_a = env_.contents(a), new_b = env_.contents(b);
    env_.set_contents(a, old_a);
    env_.set_contents(b, old_b);
    EXPECT_NE(refusal().find("restored from an old backup"), std::string::npos) << refusal();
    env_.set_contents(a, new_a);
    env_.set_contents(b, new_b);
    open();
    EXPECT_EQ(recovery_.last.index, Index(200));
}

TEST_F(LedgerRecovery, TornBallotFallsBackToPreviousBallot) {
    open();
    NodeState state{{1, 2}, options_.new_ledger_id, NodeId(7), Epoch(9), NodeId(3), true};
    Persist unit;
    unit.state = state;
    write_and_sync(*store_, unit);
    unit.state->ballot = Epoch(10);
    env_.fail(FaultEnv::Op::sync);
    EXPECT_FALSE(store_->write(std::span(&unit, 1)));
    stop();
    env_.crash();
    const std::string a = std::string(kDir) + "/state-a";
    env_.set_contents(a, env_.contents(a).substr(0, 200) + std::string(312, '\0'));
    open();
    EXPECT_EQ(recovery_.state, state);
}

TEST_F(LedgerRecovery, RecoverySyncsEverythingItFinds) {
    write_and_sync(open(), make_append_unit(1, 3));
    const Persist unit = make_append_unit(4, 3);
    ASSERT_TRUE(store_->write(std::span(&unit, 1)));
    stop();
    // Only the process crashes, so its writes remain in the page cache.
    env_.crash(FaultEnv::Loss::nothing);
    open();
    EXPECT_EQ(recovery_.last.index, Index(6));
    stop();
    env_.crash(FaultEnv::Loss::everything);
    open();
    EXPECT_EQ(recovery_.last.index, Index(6));
}

TEST_F(LedgerRecovery, IgnoresCachedDataOfFailedSync) {
    for (int i = 0; i < 20; ++i) {
        const uint64_t last = open().outline().last.index.value;
        const Persist unit = make_append_unit(last + 1, 3);
        ASSERT_TRUE(store_->write(std::span(&unit, 1)));
        env_.fail(FaultEnv::Op::sync);
        EXPECT_FALSE(store_->sync());
        EXPECT_FALSE(store_->sync());
        stop();
        env_.crash(FaultEnv::Loss::nothing);
        const uint64_t found = open().outline().last.index.value;
        stop();
        env_.crash(FaultEnv::Loss::everything);
        EXPECT_EQ(open().outline().last.index.value, found);
    }
}

}  // namespace
}  // namespace assent::ledger
