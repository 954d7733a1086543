// Tests the repair of damaged ledgers, both from local copies and from a peer (rule R25).
#include "core/digest.h"
#include "ledger_helpers.h"
#include "repair/damaged_ledger.h"
#include "repair/scrubber.h"

namespace assent::ledger {
namespace {

using Outcome = repair::DamagedLedger::Outcome;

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
        return {respond(request, {{}, Index(first), entries_.back()->position(), true, read})};
    }
    Outcome repair_closed(uint64_t first = 1) {
        repair::DamagedLedger damaged(*env_, kDir);
        return damaged.repair(ask(damaged.make_request(), first));
    }
    void expect_complete() {
        const auto found = read_all_entries(*store_);
        ASSERT_EQ(found.size(), entries_.size());
        for (size_t i = 0; i < found.size(); ++i)
            ASSERT_EQ(bytes_of(*found[i]), bytes_of(*entries_[i]));
        EXPECT_FALSE(recovery_.state.rolled_back);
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

    std::unique_ptr<FaultEnv> env_;
    LedgerOptions options_ = test_options(20 << 10);
    RecoveryInfo recovery_;
    size_t run_length_ = 1;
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
        repair::Scrubber scrubber(*env_, [this] { return store_->image(); });
        for (int passes = 0; passes < 2;) {
            const repair::Scrubber::Step step = scrubber.step(3000);
            passes += step.ends_pass;
            ASSERT_TRUE(store_->repair(step.repair));
            if (scrubber.damage().empty()) continue;
            ASSERT_TRUE(store_->repair(scrubber.plan_repair(ask(scrubber.make_request()))));
        }
        EXPECT_EQ(scrubber.damage(), "");
        expect_complete();
        append(3, 2);
        ASSERT_TRUE(open());
        expect_complete();
    });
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
    EXPECT_TRUE(env_->exists("/ledger/aside-damaged-" + std::to_string(recovery_.start_number - 1) +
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

TEST_F(LedgerRepairs, CutWithoutAnyCopyLeavesEvidenceOfTheLoss) {
    write_ledger();
    env_->destroy_block(segment_path(1), kFirstRecordOffset + kPageBytes, true);
    ASSERT_FALSE(open());
    env_->set_contents(std::string(kDir) + "/" + repair::kCutPermissionName, "");
    EXPECT_EQ(repair::DamagedLedger(*env_, kDir).repair({}), Outcome::cut);
    ASSERT_TRUE(open());
    EXPECT_EQ(recovery_.state.known_confirmed.position, entries_.back()->position());
}

}  // namespace
}  // namespace assent::ledger
