// Tests the simulated disk: it keeps synced data, may lose unsynced data, and damage is detected.
#include <gtest/gtest.h>

#include "disk.h"

namespace assent::sim {
namespace {

class SimDisk : public ::testing::Test {
  protected:
    void make(uint64_t seed, uint64_t segment_bytes = 64 << 10) {
        // Discard the actions that the previous disk scheduled.
        schedule_ = Schedule();
        disk_ = std::make_unique<Disk>(
            schedule_, seed, NodeId(1), Span{1'000, 1'000}, segment_bytes,
            Disk::Hooks{[this](const Persist&) { ++synced_; },
                        [this](PersistSeq last) { completed_.push_back(last); },
                        [this](Disk::ExitCause cause, const std::string& reason) {
                            exit_cause_ = cause;
                            exit_reason_ = reason;
                        },
                        [this](DiskSpace space) { spaces_.push_back(space); }});
    }
    Disk::OpenResult start() {
        exit_cause_.reset();
        return disk_->open(LedgerId(77));
    }
    void write(uint64_t index) {
        auto entry = std::make_shared<Entry>();
        entry->index = Index(index);
        entry->epoch = Epoch(1);
        entry->data = std::string(100, 'x') + std::to_string(index);
        Persist unit;
        unit.seq = PersistSeq(index);
        unit.append = {entry};
        unit.accepted_index = entry->index;
        disk_->submit(std::move(unit));
    }
    // Runs until the queued requests are written but not yet synced.
    void wake() {
        const int64_t until = schedule_.now() + 51;
        while (schedule_.run_one(until)) {
        }
    }
    void run() {
        while (!exit_cause_ && schedule_.run_one(schedule_.now() + 60'000'000)) {
        }
    }
    void write_and_run(uint64_t from, uint64_t last) {
        for (uint64_t i = from; i <= last && !exit_cause_; ++i) {
            write(i);
            run();
        }
    }

    Schedule schedule_;
    std::unique_ptr<Disk> disk_;
    uint64_t synced_ = 0;
    std::vector<PersistSeq> completed_;
    std::optional<Disk::ExitCause> exit_cause_;
    std::string exit_reason_;
    std::vector<DiskSpace> spaces_;
};

TEST_F(SimDisk, RequestsDuringSyncAreBatchedIntoNextSync) {
    make(1);
    ASSERT_TRUE(start().open);
    write(1);
    wake();
    write(2);
    write(3);
    EXPECT_TRUE(disk_->read(Index(1), Index(3), 1'000).error().size());
    run();
    EXPECT_EQ(completed_, (std::vector{PersistSeq(1), PersistSeq(3)}));
    EXPECT_EQ(synced_, 3u);
    EXPECT_EQ(disk_->read(Index(1), Index(3), 100'000)->size(), 3u);
}

TEST_F(SimDisk, PowerLossDiscardsOnlyUnsyncedData) {
    uint64_t kept = 0;
    for (uint64_t seed = 1; seed <= 40; ++seed) {
        make(seed, ledger::kMinSegmentBytes);
        ASSERT_TRUE(start().open);
        write_and_run(1, 30);
        // This entry is never synced.
        write(31);
        wake();
        disk_->power_loss();
        const Disk::OpenResult found = start();
        ASSERT_TRUE(found.open) << found.reason;
        EXPECT_EQ(found.violation, "");
        EXPECT_GE(found.content.entries.size(), 30u);
        kept += found.content.entries.size() - 30;
    }
    EXPECT_GT(kept, 0u);
    EXPECT_LT(kept, 40u);
}

TEST_F(SimDisk, KilledProcessKeepsUnsyncedWrites) {
    make(1);
    ASSERT_TRUE(start().open);
    write(1);
    wake();
    disk_->kill();
    EXPECT_EQ(start().content.entries.size(), 1u);
}

TEST_F(SimDisk, DamageIsDetectedOrHarmless) {
    uint64_t refused = 0;
    for (uint64_t seed = 1; seed <= 200; ++seed) {
        make(seed, ledger::kMinSegmentBytes);
        ASSERT_TRUE(start().open);
        write_and_run(1, 40);
        const std::string damage = disk_->damage();
        disk_->power_loss();
        const Disk::OpenResult found = start();
        EXPECT_EQ(found.violation, "") << "seed " << seed << ": " << damage;
        EXPECT_TRUE(found.open || found.reason.find("/ledger/") != std::string::npos)
            << found.reason;
        refused += !found.open;
    }
    EXPECT_GT(refused, 10u);
    EXPECT_LT(refused, 200u);
}

TEST_F(SimDisk, IoErrorStopsDaemonWithoutLosingData) {
    const auto faults = {+[](Disk& d) { d.fail(ledger::FaultEnv::Op::sync, 3); },
                         +[](Disk& d) { d.fail(ledger::FaultEnv::Op::write, 3); }};
    for (const auto& fault : faults) {
        make(1, ledger::kMinSegmentBytes);
        ASSERT_TRUE(start().open);
        write_and_run(1, 10);
        fault(*disk_);
        write_and_run(11, 80);
        ASSERT_EQ(exit_cause_, Disk::ExitCause::failure);
        const uint64_t completed = completed_.back().value;
        disk_->kill();
        disk_->clear_faults();
        const Disk::OpenResult found = start();
        ASSERT_TRUE(found.open) << found.reason;
        EXPECT_EQ(found.violation, "");
        EXPECT_GE(found.content.entries.size(), completed);
        completed_.clear();
    }
}

TEST_F(SimDisk, WaitsForSpaceEvenAfterRestart) {
    make(1, ledger::kMinSegmentBytes);
    ASSERT_TRUE(start().open);
    write_and_run(1, 10);
    disk_->fill(0, 3'000'000);
    const auto waits = [&] {
        const uint64_t next = disk_->synced().entries.size() + 1;
        for (uint64_t i = next; i <= next + 70; ++i) write(i);
        const int64_t until = schedule_.now() + 1'000'000;
        while (schedule_.run_one(until)) {
        }
        EXPECT_EQ(spaces_.back(), DiskSpace::exhausted);
        spaces_.clear();
        return completed_.back() < PersistSeq(next + 70);
    };
    EXPECT_TRUE(waits());
    disk_->kill();
    ASSERT_TRUE(start().open);
    EXPECT_TRUE(waits());
    run();
    EXPECT_EQ(completed_.back().value, disk_->synced().entries.size());
    EXPECT_EQ(spaces_, std::vector{DiskSpace::sufficient});
    EXPECT_FALSE(exit_cause_) << exit_reason_;
}

TEST_F(SimDisk, RecoversFromCrashDuringAnyOperation) {
    for (uint64_t nth = 1; nth <= 60; ++nth) {
        make(nth, ledger::kMinSegmentBytes);
        ASSERT_TRUE(start().open);
        disk_->crash_at(nth, nth % 2 ? Disk::ExitCause::power : Disk::ExitCause::kill);
        write_and_run(1, 80);
        ASSERT_EQ(exit_cause_, nth % 2 ? Disk::ExitCause::power : Disk::ExitCause::kill);
        if (nth % 2)
            disk_->power_loss();
        else
            disk_->kill();
        const Disk::OpenResult found = start();
        ASSERT_TRUE(found.open) << found.reason;
        EXPECT_EQ(found.violation, "");
    }
}

TEST_F(SimDisk, WipeCreatesNewLedgerId) {
    make(1);
    ASSERT_TRUE(start().open);
    write_and_run(1, 3);
    disk_->wipe();
    const Disk::OpenResult found = disk_->open(LedgerId(78));
    EXPECT_EQ(found.violation, "");
    EXPECT_EQ(found.content.state.ledger, LedgerId(78));
    EXPECT_TRUE(found.content.entries.empty());
}

}  // namespace
}  // namespace assent::sim
