// Tests the repair of damaged ledgers, both from local copies and from a peer (rule R25).
#include "consensus/core/digest.h"
#include "consensus/ledger/offline_ledger.h"
#include "consensus/repair/damaged_ledger.h"
#include "consensus/repair/scrubber.h"
#include "consensus/wire/compaction_point_codec.h"
#include "tests/unit/consensus/ledger/ledger_helpers.h"

namespace assent::ledger {
namespace {

using Outcome = repair::DamagedLedger::Outcome;
using Op = FaultEnv::Op;

class LedgerRepairs : public ::testing::Test {
  protected:
    // Writes several segments with a truncation and accepted indexes.
    void write_ledger(uint64_t seed = 1) {
        store_.reset();
        env_ = std::make_unique<FaultEnv>(seed);
        entries_.clear();
        open();
        append(100, 1);
        entries_.resize(97);
        write_and_sync(*store_, make_truncate_unit(98));
        append(80, 2);
        ASSERT_TRUE(store_->seal());
    }
    void append(int count, uint64_t epoch) {
        Persist unit;
        for (int i = 0; i < count; ++i) {
            auto entry = std::make_shared<Entry>(*test_entry(entries_.size() + 1, epoch, 130));
            entry->digest = compute_digest(entries_.empty() ? 0 : entries_.back()->digest, *entry);
            unit.append.push_back(entries_.emplace_back(entry));
            unit.accepted_index = Index(entries_.size() - (i + 1) % 2);
            // The last entry has its own record, because only a successor identifies an entry.
            if (unit.append.size() == run_length_ || i + 2 >= count)
                write_and_sync(*store_, std::exchange(unit, {}));
        }
    }
    bool open() {
        store_.reset();
        options_.watermark->erase();
        try {
            store_ = Store::open(*env_, options_, recovery_);
        } catch (const LedgerDamage&) {
            return false;
        }
        return true;
    }
    // Returns the response of a peer that has the entries from `first` on.
    std::vector<repair::Response> ask(const repair::Request& request, uint64_t first = 1) const {
        const auto read = [this](Index index) { return std::vector{entries_[index.value - 1]}; };
        auto response =
            respond(request, {{}, Index(first), entries_.back()->position(), true, read});
        response.sender = NodeId(1);
        response.holders = holders_;
        return {response};
    }
    Outcome repair_alone(uint64_t durable, bool awaits_peers = false) {
        store_.reset();
        return repair::DamagedLedger(*env_, kDir).repair({}, Index(durable), awaits_peers);
    }
    // Closes the store and truncates a segment. The size 0 deletes the file.
    void truncate_segment(uint32_t number, uint64_t size) {
        store_.reset();
        const std::string path = segment_path(number);
        if (size != 0) return env_->set_contents(path, env_->contents(path).substr(0, size));
        ASSERT_TRUE(env_->unlink(path) && env_->sync_dir(kDir));
    }
    Outcome repair_closed(uint64_t first = 1) {
        repair::DamagedLedger damaged(*env_, kDir);
        return damaged.repair(ask(damaged.make_request(), first));
    }
    // Returns false if the store fails or damage remains.
    bool repair_open() {
        repair::Scrubber scrubber(*env_, [this] { return store_->image(); });
        for (int passes = 0; passes < 2;) {
            const repair::Scrubber::Step step = scrubber.step(3000);
            passes += step.ends_pass;
            if (!store_->repair(step.repair)) return false;
            if (scrubber.damage().empty()) continue;
            if (!store_->repair(scrubber.plan_repair(ask(scrubber.make_request())))) return false;
        }
        return scrubber.damage().empty();
    }
    // Opens the ledger like assentd, with a peer that has the entries from `first` on.
    void open_with_repairs(uint64_t first = 1) {
        for (int attempts = 0; !open(); repair_closed(first))
            if (++attempts > 2) throw std::logic_error("the repairs make no progress");
    }
    void expect_complete() {
        const auto found = read_all_entries(*store_);
        ASSERT_EQ(found.size(), entries_.size());
        for (size_t i = 0; i < found.size(); ++i)
            ASSERT_EQ(bytes_of(*found[i]), bytes_of(*entries_[i]));
        EXPECT_FALSE(recovery_.state.rolled_back);
    }
    void expect_no_unnoticed_loss() {
        for (const EntryPtr& entry : read_all_entries(*store_))
            ASSERT_EQ(bytes_of(*entry), bytes_of(*entries_.at(entry->index.value - 1)));
        EXPECT_TRUE(recovery_.state.rolled_back || recovery_.last.index == Index(entries_.size()));
    }
    // Calls `check` on a new ledger for each block of each file, after destroying that block.
    void for_each_destroyed_block(const std::function<void()>& check) {
        for (const size_t run_length : {1, 7, 100}) {
            SCOPED_TRACE(run_length_ = run_length);
            destroy_each_block(check);
        }
    }
    void destroy_each_block(const std::function<void()>& check) {
        write_ledger();
        uint64_t seed = 0;
        for (const auto& [path, contents] : env_->durable()) {
            for (uint64_t offset = 0; offset < contents.size(); offset += kPageBytes) {
                SCOPED_TRACE(path + " at " + std::to_string(offset));
                write_ledger(++seed);
                env_->destroy_block(path, offset, false);
                check();
            }
        }
    }
    // Runs the three functions on a new ledger for each file operation of `action`, which fails.
    void fail_each_operation(const std::function<void()>& prepare,
                             const std::function<void()>& action,
                             const std::function<void()>& check,
                             const std::vector<Op>& kinds = {Op::open, Op::write, Op::sync,
                                                             Op::rename, Op::unlink,
                                                             Op::sync_dir}) {
        for (const Op kind : kinds) {
            for (uint64_t nth = 1; nth == 1 || env_->failed(); ++nth) {
                SCOPED_TRACE(testing::Message() << "operation " << nth << " of kind " << int(kind));
                run_length_ = 7;
                write_ledger(nth);
                prepare();
                env_->fail(kind, nth);
                try {
                    action();
                } catch (const Failure& failure) {
                    EXPECT_PRED_FORMAT2(testing::IsSubstring, "made to fail", failure.what());
                }
                env_->cancel_failures();
                check();
            }
        }
    }
    void destroy_blocks_of_every_kind() {
        write_and_sync(*store_, make_compaction_unit(entries_[9]->position()));
        ASSERT_TRUE(store_->seal());
        env_->destroy_block(std::string(kDir) + "/" + StateFile::kNames[0], 0, true);
        env_->destroy_block(segment_path(1), kFirstRecordOffset + kPageBytes, true);
        env_->destroy_block(segment_path(2), 0, true);
        const auto [segment, offset] = store_->write_position();
        env_->destroy_block(segment.path, offset, true);
    }

    std::unique_ptr<FaultEnv> env_;
    LedgerOptions options_ = test_options(20 << 10);
    RecoveryInfo recovery_;
    size_t run_length_ = 1;
    std::vector<NodeId> holders_{NodeId(1)};
    std::unique_ptr<Store> store_;
    std::vector<EntryPtr> entries_;
};

TEST_F(LedgerRepairs, AnyBlockIsRepairedAtStartup) {
    for_each_destroyed_block([this] {
        if (!open()) {
            ASSERT_EQ(repair_closed(), Outcome::repaired);
            ASSERT_TRUE(open());
        }
        expect_complete();
    });
}

TEST_F(LedgerRepairs, AnyBlockIsRepairedWhileOpen) {
    for_each_destroyed_block([this] {
        ASSERT_TRUE(repair_open());
        expect_complete();
        append(3, 2);
        ASSERT_TRUE(open());
        expect_complete();
    });
}

class IdleLedger : public LedgerRepairs {
  protected:
    // Writes `count` entries, and saves the confirmation of each, as a mostly idle node does.
    void write_sporadically(int count) {
        store_.reset();
        env_ = std::make_unique<FaultEnv>(count);
        entries_.clear();
        open();
        // An additional batch determines which copy of the last page receives the close records.
        append(count % 2, 1);
        for (int i = 0; i < count; ++i) {
            append(1, 1);
            save_confirmed(entries_.back()->position());
        }
        ASSERT_TRUE(store_->seal());
    }
    void save_confirmed(Position position) {
        Persist unit;
        unit.state = store_->state();
        unit.state->known_confirmed = {position, 5};
        write_and_sync(*store_, unit);
    }
    // Destroys a state file (0 and 1), the shadow page (2) or the last page (3).
    void destroy_copy(int copy) {
        const auto [segment, offset] = store_->write_position();
        if (copy < 2)
            return env_->destroy_block(std::string(kDir) + "/" + StateFile::kNames[copy], 0, true);
        env_->destroy_block(segment.path, copy == 2 ? kShadowOffset : offset, true);
    }
    void expect_last_entry_confirmed() {
        ASSERT_TRUE(open());
        EXPECT_EQ(recovery_.state.known_confirmed, (EntryId{entries_.back()->position(), 5}));
    }
};

TEST_F(IdleLedger, OccasionalWriteCostsTwoSyncsAndAThirdIfNoneFollows) {
    write_sporadically(1);
    const uint64_t before = store_->syncs();
    append(1, 1);
    save_confirmed(entries_.back()->position());
    EXPECT_EQ(store_->syncs() - before, 2u);
    EXPECT_TRUE(store_->should_seal());
    ASSERT_TRUE(store_->seal());
    EXPECT_FALSE(store_->should_seal());
    EXPECT_EQ(store_->syncs() - before, 3u);
}

TEST_F(IdleLedger, CloseRecordAloneSavesConfirmationAndProtectsEntries) {
    for (int copy = 0; copy < 4; ++copy) {
        write_sporadically(1);
        append(1, 1);
        save_confirmed(entries_.back()->position());
        destroy_copy(copy);
        if (copy < 2) expect_last_entry_confirmed();
        ASSERT_TRUE(open());
        expect_complete();
    }
}

TEST_F(IdleLedger, EntriesAndConfirmationSurviveLossOfAnyCopy) {
    for (int count = 1; count < 45; ++count) {
        for (int copy = 0; copy < 4; ++copy) {
            SCOPED_TRACE(testing::Message() << count << " writes, copy " << copy);
            write_sporadically(count);
            repair::Scrubber scrubber(*env_, [this] { return store_->image(); });
            ASSERT_TRUE(scrubber.step(UINT64_MAX).repair.is_empty());
            destroy_copy(copy);
            expect_last_entry_confirmed();
            expect_complete();
        }
    }
}

TEST_F(IdleLedger, ScrubberRestoresEachCopyBeforeTheOtherIsLost) {
    for (const int count : {2, 3}) {
        for (int copy = 0; copy < 4; ++copy) {
            write_sporadically(count);
            destroy_copy(copy);
            ASSERT_TRUE(repair_open());
            destroy_copy(copy ^ 1);
            expect_last_entry_confirmed();
            expect_complete();
        }
    }
}

TEST_F(IdleLedger, ConfirmationOutlivesBothCopiesOfLastPage) {
    write_sporadically(2);
    destroy_copy(2);
    destroy_copy(3);
    expect_last_entry_confirmed();
}

TEST_F(IdleLedger, CloseRecordDoesNotOverrideLaterState) {
    write_sporadically(2);
    save_confirmed(entries_.front()->position());
    ASSERT_TRUE(open());
    EXPECT_EQ(recovery_.state.known_confirmed.position, entries_.front()->position());
}

TEST_F(LedgerRepairs, DamagedLedgerServesNoEntryOfARunThatWasReplaced) {
    run_length_ = 100;
    write_ledger();
    store_.reset();
    const auto served =
        repair::DamagedLedger(*env_, kDir).respond({{}, Index(150), 1 << 20}).entries;
    ASSERT_EQ(served.size(), 150u);
    for (size_t i = 0; i < served.size(); ++i)
        EXPECT_EQ(bytes_of(*served[i]), bytes_of(*entries_[i]));
}

TEST_F(LedgerRepairs, RunsFitIntoAGapAtTheBeginningOfACompactedLedger) {
    for (run_length_ = 1; run_length_ < 70; run_length_ += 3) {
        SCOPED_TRACE(run_length_);
        write_ledger();
        write_and_sync(*store_, make_compaction_unit(entries_[89]->position()));
        ASSERT_TRUE(compact(*store_, Index(90), true));
        const Index first = store_->first();
        ASSERT_GT(first, Index(1));
        env_->destroy_block(store_->image().files.begin()->second.path, kFirstRecordOffset, true);
        ASSERT_FALSE(open());
        ASSERT_EQ(repair_closed(), Outcome::repaired);
        ASSERT_TRUE(open());
        EXPECT_LE(store_->first(), first);
        for (const EntryPtr& entry : read_all_entries(*store_))
            ASSERT_EQ(bytes_of(*entry), bytes_of(*entries_[entry->index.value - 1]));
    }
}

TEST_F(LedgerRepairs, NothingChangesWithoutMatchingEntries) {
    write_ledger();
    env_->destroy_block(segment_path(1), kFirstRecordOffset + kPageBytes, true);
    ASSERT_FALSE(open());
    const auto before = env_->durable();
    repair::DamagedLedger damaged(*env_, kDir);
    std::vector<repair::Response> responses = ask(damaged.make_request());
    responses[0].intact_last.index = Index(50);
    auto forged = std::make_shared<Entry>(*responses[0].entries.rbegin()[2]);
    forged->data[0] = '!';
    responses[0].entries.rbegin()[2] = forged;
    EXPECT_EQ(damaged.repair(responses), Outcome::unchanged);
    EXPECT_TRUE(env_->durable() == before);
    // The entries after the damage are still served to the peers.
    EXPECT_FALSE(damaged.respond({{}, Index(150), 1000}).entries.empty());
}

TEST_F(LedgerRepairs, IsCutIfRecentPeerHasCompactedTheEntries) {
    write_ledger();
    env_->destroy_block(segment_path(1), kFirstRecordOffset + kPageBytes, true);
    ASSERT_FALSE(open());
    EXPECT_EQ(repair_closed(150), Outcome::cut);
    ASSERT_TRUE(open());
    EXPECT_TRUE(recovery_.state.rolled_back);
    EXPECT_TRUE(env_->exists("/ledger/aside-damaged-" + std::to_string(recovery_.start_number - 2) +
                             "/" + segment_name(2)));
    entries_.resize(recovery_.last.index.value);
    append(100, 3);
    ASSERT_TRUE(open());
    EXPECT_EQ(read_all_entries(*store_).size(), entries_.size());
}

TEST_F(LedgerRepairs, OpensAfterOneCutIfLastSegmentIsZeroed) {
    write_ledger();
    const std::string path = store_->write_position().first.path;
    store_.reset();
    env_->set_contents(path, std::string(env_->contents(path).size(), '\0'));
    ASSERT_FALSE(open());
    EXPECT_EQ(repair_closed(), Outcome::cut);
    EXPECT_TRUE(open());
}

TEST_F(LedgerRepairs, IncompleteSegmentNeedsAPeerUnlessNoRecordIsLost) {
    write_ledger();
    const uint32_t last = store_->write_position().first.number;
    ASSERT_GE(last, 3u);
    for (uint32_t number = 1; number <= last; ++number) {
        for (uint64_t size = 0; size < options_.segment_bytes; size += 1'861) {
            SCOPED_TRACE(testing::Message() << "segment " << number << " with size " << size);
            write_ledger();
            truncate_segment(number, size);
            const auto before = env_->durable();
            ASSERT_FALSE(open());
            Outcome outcome = repair_alone(entries_.size());
            if (outcome == Outcome::unchanged) {
                EXPECT_TRUE(env_->durable() == before);
                outcome = repair_closed();
                EXPECT_EQ(outcome, number == last ? Outcome::cut : Outcome::repaired);
            }
            ASSERT_TRUE(open());
            if (outcome == Outcome::cut)
                expect_no_unnoticed_loss();
            else
                expect_complete();
        }
    }
}

TEST_F(LedgerRepairs, UnusedSegmentIsRecreatedWithoutAPeer) {
    write_ledger();
    ASSERT_TRUE(store_->prepare_next_segment());
    truncate_segment(store_->write_position().first.number + 1, 0);
    EXPECT_EQ(repair_alone(0), Outcome::repaired);
    ASSERT_TRUE(open());
    expect_complete();
}

TEST_F(LedgerRepairs, LedgerWithUnknownEndIsNotCutUntilAllHoldersRespond) {
    write_ledger();
    truncate_segment(store_->write_position().first.number, 0);
    holders_ = {};
    EXPECT_EQ(repair_closed(), Outcome::unchanged);
    holders_ = {NodeId(1), NodeId(2)};
    EXPECT_EQ(repair_closed(), Outcome::unchanged);
    env_->set_contents(std::string(kDir) + "/" + repair::kCutPermissionName, "");
    EXPECT_EQ(repair_closed(), Outcome::cut);
    ASSERT_TRUE(open());
    EXPECT_GT(recovery_.state.known_confirmed.position, recovery_.last);
}

TEST_F(LedgerRepairs, FilledGapDoesNotConcealATruncation) {
    write_ledger();
    while (store_->write_position().second < kFirstRecordOffset + 2 * kPageBytes) append(1, 2);
    const uint32_t last = store_->write_position().first.number;
    truncate_segment(last, kFirstRecordOffset + kPageBytes);
    env_->damage(segment_path(last), kShadowOffset, std::string(kPageBytes + 100, '?'), true);
    open_with_repairs();
    EXPECT_TRUE(recovery_.state.rolled_back);
}

TEST_F(LedgerRepairs, FailedCutAtAMissingSegmentCausesNoUnnoticedLoss) {
    fail_each_operation([this] { truncate_segment(store_->write_position().first.number, 0); },
                        [this] { open_with_repairs(); },
                        [this] {
                            env_->crash();
                            open_with_repairs();
                            expect_no_unnoticed_loss();
                        });
}

TEST_F(LedgerRepairs, PrefixIsDroppedOnlyIfAppliedAndCoveredByACompactionPoint) {
    constexpr uint64_t kPoint = 120;
    for (const uint64_t index : {1, 50, 110, 120, 121, 170}) {
        SCOPED_TRACE(index);
        write_ledger();
        write_and_sync(*store_, make_compaction_unit(entries_[kPoint - 1]->position()));
        append(40, 2);
        const Location location = replay(kDir, store_->image().make_views()).table[Index(index)];
        env_->damage(segment_path(location.segment), kShadowOffset, pad_to_page("?"), true);
        env_->damage(segment_path(location.segment), location.offset, "????", true);
        const auto before = env_->durable();
        EXPECT_EQ(repair_alone(index - 1), Outcome::unchanged);
        EXPECT_EQ(repair_alone(index, true), Outcome::unchanged);
        EXPECT_TRUE(env_->durable() == before);
        EXPECT_EQ(repair_alone(index), index <= kPoint ? Outcome::dropped : Outcome::unchanged);
        ASSERT_EQ(open(), index <= kPoint);
        if (!store_) continue;
        EXPECT_EQ(store_->first(), Index(index + 1));
        EXPECT_FALSE(recovery_.state.rolled_back);
        EXPECT_TRUE(repair_open());
        expect_no_unnoticed_loss();
    }
}

TEST_F(LedgerRepairs, FailedDropLosesNoLaterEntry) {
    const auto prepare = [this] {
        write_and_sync(*store_, make_compaction_unit(entries_[169]->position()));
        truncate_segment(1, 0);
        env_->destroy_block(segment_path(2), kFirstRecordOffset, true);
    };
    const auto drop = [this] { repair_alone(170); };
    fail_each_operation(prepare, drop, [&] {
        env_->crash();
        drop();
        ASSERT_TRUE(open());
        EXPECT_FALSE(recovery_.state.rolled_back);
        expect_no_unnoticed_loss();
    });
}

TEST_F(LedgerRepairs, CutWithoutAnyCopyLeavesEvidenceOfTheLoss) {
    write_ledger();
    env_->destroy_block(segment_path(1), kFirstRecordOffset + kPageBytes, true);
    ASSERT_FALSE(open());
    env_->set_contents(std::string(kDir) + "/" + repair::kCutPermissionName, "");
    EXPECT_EQ(repair::DamagedLedger(*env_, kDir).repair({}), Outcome::cut);
    ASSERT_TRUE(open());
    EXPECT_EQ(recovery_.state.known_confirmed.position, entries_.back()->position());
}

TEST_F(LedgerRepairs, FailedRepairLosesNothing) {
    const auto prepare = [this] { destroy_blocks_of_every_kind(); };
    const auto check = [this] {
        env_->crash();
        open_with_repairs();
        expect_complete();
    };
    fail_each_operation(
        prepare, [this] { repair_open(); }, check);
    fail_each_operation(
        prepare, [this] { open_with_repairs(); }, check);
}

// Without the compaction point, the node would not know the voters.
TEST_F(LedgerRepairs, FailedCutKeepsTheCompactionPointAndAllSegments) {
    Segments segments;
    bool destroys_segment = false;
    const auto prepare = [&] {
        append(60, 2);
        write_and_sync(*store_, make_compaction_unit(entries_[89]->position()));
        ASSERT_TRUE(compact(*store_, Index(90), true));
        segments = store_->image().files;
        const Segment& first = segments.begin()->second;
        env_->destroy_block(first.path, kFirstRecordOffset + kPageBytes, true);
        if (destroys_segment) env_->set_contents(first.path, std::string(first.bytes, '\0'));
    };
    const auto cut = [this] { open_with_repairs(entries_.size()); };
    const auto check = [&] {
        env_->crash();
        cut();
        EXPECT_TRUE(recovery_.state.rolled_back);
        EXPECT_TRUE(recovery_.compaction_point);
        for (const auto& [path, contents] : env_->durable()) {
            if (path.starts_with("/ledger/aside-"))
                segments.erase(uint32_t(segment_number(path.substr(path.rfind('/') + 1))));
        }
        EXPECT_TRUE(segments.empty());
    };
    fail_each_operation(prepare, cut, check);
    destroys_segment = true;
    fail_each_operation(prepare, cut, check, {Op::rename, Op::sync_dir});
    // A peer that has all entries can still close the gap after the interruption.
    const auto check_with_other_peer = [this] {
        env_->crash();
        open_with_repairs();
        EXPECT_TRUE(recovery_.compaction_point);
        expect_no_unnoticed_loss();
    };
    fail_each_operation(prepare, cut, check_with_other_peer, {Op::sync});
}

TEST_F(LedgerRepairs, LackOfSpaceNeitherFailsTheStoreNorLeaksAFile) {
    const auto prepare = [this] {
        destroy_blocks_of_every_kind();
        env_->fail_with_shortages();
        store_->set_space_waiter([](const std::string&) { return true; });
        run_length_ = 50;
    };
    const auto repair_and_reuse_segments = [this] {
        repair_open();
        write_and_sync(*store_, make_compaction_unit(entries_[89]->position()));
        ASSERT_TRUE(compact(*store_, Index(90)));
        append(160, 2);
    };
    const auto check = [this] {
        ASSERT_TRUE(store_->close());
        const uint64_t segments = store_->kept_bytes() / options_.segment_bytes;
        EXPECT_EQ(env_->list(kDir)->size(), std::size(StateFile::kNames) + segments);
        ASSERT_TRUE(open());
        EXPECT_EQ(recovery_.last.index, Index(entries_.size()));
    };
    fail_each_operation(prepare, repair_and_reuse_segments, check, {Op::write, Op::rename});
}

// The scrubber requests the repair again and again, and elections need the rest of the segment.
TEST_F(LedgerRepairs, RepairAppendsNothingWhileTheDiskIsFull) {
    write_ledger();
    destroy_blocks_of_every_kind();
    env_->set_free_bytes(kPageBytes);
    const uint64_t bytes = store_->bytes();
    EXPECT_FALSE(repair_open());
    EXPECT_EQ(store_->bytes(), bytes);
    env_->set_free_bytes(UINT64_MAX);
    EXPECT_TRUE(repair_open());
}

TEST_F(LedgerRepairs, LedgerThatWasReplacedDuringTheRepairIsUnchanged) {
    write_ledger();
    destroy_blocks_of_every_kind();
    ASSERT_FALSE(open());
    repair::DamagedLedger damaged(*env_, kDir);
    env_->wipe();
    EXPECT_THROW(repair_closed(), Failure);
    ASSERT_TRUE(open() && store_->close());
    const auto before = env_->durable();
    EXPECT_THROW(damaged.repair(ask(damaged.make_request())), Failure);
    EXPECT_TRUE(env_->durable() == before);
}

TEST_F(LedgerRepairs, IntactRecordThatContradictsTheLedgerIsRefused) {
    using enum RecordKind;
    for (const RecordKind kind : {start, entry, truncate, compaction_point, begin}) {
        SCOPED_TRACE(name_of(kind));
        write_ledger();
        repair::RecordWriter writer(store_->image().files.at(1), {}, 0);
        writer.append(start, {}, encode_start(Index()));
        writer.append(kind, {});
        env_->damage(segment_path(1), kFirstRecordOffset, writer.bytes(), true);
        store_.reset();
        const auto before = env_->durable();
        EXPECT_PRED_FORMAT2(testing::IsSubstring, "inconsistent",
                            open_error_message(*env_, options_));
        EXPECT_TRUE(env_->durable() == before);
    }
}

TEST_F(LedgerRepairs, TwoDestroyedBlocksCauseNoUnnoticedLoss) {
    run_length_ = 7;
    write_ledger();
    std::vector<std::pair<std::string, uint64_t>> blocks;
    for (const LedgerImage image = store_->image(); const auto& [number, segment] : image.files)
        for (uint64_t offset = kFirstRecordOffset; offset < segment.bytes; offset += kPageBytes)
            blocks.emplace_back(segment.path, offset);
    for (size_t second = 0; second < blocks.size(); ++second) {
        for (size_t first = 0; first < second; ++first) {
            SCOPED_TRACE(testing::Message() << first << " and " << second);
            write_ledger(first + second);
            for (const auto& [path, offset] : {blocks[first], blocks[second]})
                env_->destroy_block(path, offset, true);
            open_with_repairs();
            expect_no_unnoticed_loss();
        }
    }
}

TEST_F(LedgerRepairs, GapWithoutLaterEntryIsCut) {
    // The later records either stay in the damaged segment or continue in the next one.
    for (const int count : {200, 450}) {
        write_ledger();
        const auto [segment, offset] = store_->write_position();
        for (int i = 0; i < count; ++i)
            write_and_sync(*store_, make_accepted_index_unit(1 + i % 2));
        env_->destroy_block(segment.path, offset, true);
        open_with_repairs();
        EXPECT_TRUE(recovery_.state.rolled_back);
    }
}

TEST_F(LedgerRepairs, RepairThatLosesTheAcceptedIndexCountsAsARollback) {
    write_ledger();
    const auto [segment, offset] = store_->write_position();
    for (int i = 0; i < 60; ++i) {
        auto entry = std::make_shared<Entry>(*test_entry(entries_.size() + 1, 2, 10));
        entry->digest = compute_digest(entries_.back()->digest, *entry);
        Persist unit;
        unit.append = {entries_.emplace_back(entry)};
        write_and_sync(*store_, unit);
    }
    env_->destroy_block(segment.path, offset, true);
    open_with_repairs();
    EXPECT_EQ(read_all_entries(*store_).size(), entries_.size());
    EXPECT_TRUE(recovery_.state.rolled_back);
}

TEST_F(LedgerRepairs, FailureToCreateASegmentDuringARepairLosesNothing) {
    for (const bool has_compaction_point : {false, true}) {
        write_ledger();
        if (has_compaction_point)
            write_and_sync(*store_, make_compaction_unit(entries_[9]->position(), 200));
        LedgerRepair repair;
        repair.patch.emplace().segment = 1;
        // Each attempt appends records, and then fails to copy the segment.
        for (int attempts = 0; env_->fail(Op::open), store_->repair(repair);)
            ASSERT_LT(++attempts, 1000);
        ASSERT_TRUE(open());
        expect_complete();
    }
}

TEST_F(LedgerRepairs, IntactRecordWithInvalidContentsIsRefused) {
    using enum RecordKind;
    std::string run, point;
    wire::encode_run(make_append_unit(5, 1).append, run);
    wire::encode_compaction_point(*make_compaction_unit({Epoch(1), Index(5)}).compaction_point,
                                  point);
    const std::tuple<RecordKind, uint64_t, std::string, const char*> cases[] = {
        {entry, 5, run, "lacks the entries before 5"},
        {entry, 1, run, "contains a different entry"},
        {begin, 4, point, "does not match the record header"}};
    for (const auto& [kind, index, payload, expected] : cases) {
        store_.reset();
        env_ = std::make_unique<FaultEnv>();
        ASSERT_TRUE(open() && open());
        repair::RecordWriter writer(store_->write_position().first, {}, 0);
        writer.append(start, {}, encode_start(Index()));
        writer.append(kind, {Epoch(1), Index(index)}, payload);
        env_->damage(segment_path(1), kFirstRecordOffset, writer.bytes(), true);
        store_.reset();
        EXPECT_FAILURE(OfflineLedger(*env_, kDir), expected);
        EXPECT_FAILURE(read_all_entries(*Store::open(*env_, options_, recovery_)), expected);
    }
    EXPECT_FAILURE(OfflineLedger(*env_, "/empty"), "there is no ledger");
}

TEST(OfflineLedger, FindsLastWriteThatMayBeConfirmed) {
    // The ledger has writes at 1 and 2, and perhaps at 5. Only the first two are known as decided.
    const auto find_write = [](bool has_undecided_write) {
        FaultEnv env;
        RecoveryInfo recovery;
        auto store = Store::open(env, test_options(), recovery);
        Persist unit = make_append_unit(1, 2);
        for (const EntryKind kind : {EntryKind::epoch, EntryKind::history}) {
            auto entry = std::make_shared<Entry>();
            entry->index = Index(entry->fencing_number = unit.append.size() + 1);
            entry->epoch = Epoch(2);
            entry->kind = kind;
            entry->announced = {Index(2), Index(2)};
            unit.append.push_back(entry);
        }
        if (has_undecided_write) unit.append.push_back(test_entry(5, 2));
        write_and_sync(*store, unit);
        store.reset();
        return OfflineLedger(env, kDir).find_last_write().position;
    };
    const Position second{Epoch(1), Index(2)}, last{Epoch(2), Index(5)};
    EXPECT_EQ(find_write(false), second) << "entries 3 and 4 are no writes";
    EXPECT_EQ(find_write(true), last) << "the host may have stopped just after confirming it";
}

}  // namespace
}  // namespace assent::ledger
