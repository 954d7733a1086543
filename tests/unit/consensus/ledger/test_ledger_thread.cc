// Tests the ledger with its writer thread, on real files and with injected faults.
#include <poll.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/stat.h>

#include <atomic>
#include <condition_variable>
#include <filesystem>
#include <future>
#include <random>

#include "common/base/fd.h"
#include "common/base/log.h"
#include "consensus/ledger/directory.h"
#include "ledger_helpers.h"

namespace assent::ledger {
namespace {

constexpr int kDeadlineMs = 60000;

class TemporaryDirectory {
  public:
    TemporaryDirectory() {
        char name[] = "/tmp/assent-ledger-XXXXXX";
        if (::mkdtemp(name) == nullptr) throw Failure("no folder for the test");
        path_ = name;
    }
    ~TemporaryDirectory() { std::filesystem::remove_all(path_); }
    const std::string& path() const { return path_; }

  private:
    std::string path_;
};

// Waits on the ledger's eventfd, as the event loop does.
bool wait_for(Ledger& ledger, uint64_t seq) {
    while (ledger.completed() < PersistSeq(seq)) {
        pollfd p{ledger.event_fd(), POLLIN, 0};
        if (::poll(&p, 1, kDeadlineMs) <= 0) return false;
    }
    return true;
}

Persist with_sequence(uint64_t seq, Persist unit) {
    unit.seq = PersistSeq(seq);
    return unit;
}

class LedgerThread : public ::testing::Test {
  protected:
    LedgerThread() {
        options_.dir = directory_.path();
        options_.segment_bytes = 256 << 10;
    }

    TemporaryDirectory directory_;
    LedgerOptions options_ = test_options();
    RecoveryInfo recovery_;
};

// Writes as the ledger does: each batch starts where the previous one ended, and its last page is
// padded with zeros.
TEST(PosixFile, WritePagesMatchesWriteAt) {
    constexpr size_t kSize = 4 << 20;
    const TemporaryDirectory directory;
    std::string expected(kSize, 'x');
    std::mt19937 random(1);
    for (int run = 0; run < 3; ++run) {
        auto file = posix_env().open(directory.path() + "/f",
                                     run == 0 ? Env::Access::create : Env::Access::write);
        ASSERT_TRUE(file);
        if (run == 0) {
            ASSERT_TRUE((*file)->write_at(0, expected));
        }
        for (size_t end = run * kPageBytes, number = 0; end + (700 << 10) < kSize; ++number) {
            const size_t size = number % 7 == 6 ? 600 << 10 : 1 + random() % 9000;
            std::string bytes(size, char('a' + number % 26));
            bytes.resize((end + size + kPageBytes - 1) / kPageBytes * kPageBytes - end, '\0');
            expected.replace(end, bytes.size(), bytes);
            ASSERT_TRUE((*file)->write_pages(end, bytes));
            std::string read(bytes.size() + std::min<size_t>(end, 5000), '\0');
            const size_t from = end + bytes.size() - read.size();
            ASSERT_EQ(*(*file)->read_at(from, read.data(), read.size()), read.size());
            ASSERT_TRUE(read == expected.substr(from, read.size()))
                << "run " << run << ", write " << number;
            end += size / kPageBytes * kPageBytes;
            if (number % 11 == 10) (*file)->release_page_writer();
        }
    }
    std::string all(kSize, '\0');
    const auto file = posix_env().open(directory.path() + "/f", Env::Access::read);
    ASSERT_EQ(*(*file)->read_at(0, all.data(), kSize), kSize);
    EXPECT_TRUE(all == expected);
}

TEST(PosixFile, ReportsErrorsAndRecognizesALackOfSpace) {
    Env& env = posix_env();
    const auto full = env.open("/dev/full", Env::Access::write);
    EXPECT_TRUE((*full)->write_pages(0, pad_to_page("x")).failure().is_shortage);
    EXPECT_TRUE((*full)->write_zeros(0, kPageBytes).failure().is_shortage);
    const TemporaryDirectory directory;
    const std::string missing = directory.path() + "/missing/file";
    for (const auto& result : {env.rename(missing, missing), env.unlink(missing),
                               env.make_directory(missing), env.sync_dir(missing)})
        EXPECT_FALSE(result.failure().is_shortage) << result.error();
    EXPECT_FALSE(env.open(missing, Env::Access::create));
    EXPECT_FALSE(map_watermark(missing));
    EXPECT_FALSE(map_watermark("/dev/full"));
    EXPECT_FALSE(make_durable_directory(env, missing, 0700));
    const std::string fifo = directory.path() + "/fifo";
    ASSERT_EQ(::mkfifo(fifo.c_str(), 0600), 0);
    EXPECT_FALSE((*env.open(fifo, Env::Access::write))->drop_cache());
    EXPECT_FALSE(read_page(**env.open(directory.path(), Env::Access::read), 0));
}

TEST_F(LedgerThread, StoresUnitsDuringConcurrentReadsAndCompaction) {
    constexpr uint64_t kUnits = 2000, kEach = 5;
    {
        auto ledger = Ledger::open(posix_env(), options_, recovery_);
        uint64_t seen = 0;
        for (uint64_t seq = 1; seq <= kUnits; ++seq) {
            Persist unit = make_append_unit(1 + (seq - 1) * kEach, kEach, 1, 250);
            if (seq % 32 == 0)
                unit.compaction_point =
                    make_compaction_unit({Epoch(1), Index((seq - 1) * kEach)}).compaction_point;
            ledger->submit(with_sequence(seq, std::move(unit)));
            const uint64_t done = ledger->completed().value;
            ASSERT_GE(done, seen);
            seen = done;
            if (seq % 64 == 0) {
                ASSERT_TRUE(wait_for(*ledger, seq - 32));
                auto read = ledger->read(Index((seq - 32) * kEach), Index(seq * kEach), 4096);
                ASSERT_TRUE(read) << read.error();
                EXPECT_EQ((*read)[0]->index, Index((seq - 32) * kEach));
                ledger->release(Index((seq - 40) * kEach));
                ledger->stats();
            }
        }
        ASSERT_TRUE(wait_for(*ledger, kUnits));
        const LedgerStats stats = ledger->stats();
        EXPECT_EQ(stats.oldest_pending_us, 0);
        EXPECT_GT(stats.bytes, kUnits * kEach * 250);
        EXPECT_GT(stats.syncs, 0u);
        EXPECT_GT(stats.batches, 0u);
    }
    auto ledger = Ledger::open(posix_env(), options_, recovery_);
    EXPECT_EQ(recovery_.last.index, Index(kUnits * kEach));
    EXPECT_GT(recovery_.first, Index(1));
    uint64_t expected = recovery_.first.value;
    ledger->for_each(Index(1),
                     [&](const EntryPtr& entry) { EXPECT_EQ(entry->index.value, expected++); });
    EXPECT_EQ(expected, kUnits * kEach + 1);
}

TEST_F(LedgerThread, HidesEntriesThatAreBeingTruncated) {
    auto ledger = Ledger::open(posix_env(), options_, recovery_);
    ledger->submit(with_sequence(1, make_append_unit(1, 10)));
    ASSERT_TRUE(wait_for(*ledger, 1));
    Persist unit = make_append_unit(5, 1, 2);
    unit.truncate_from = Index(5);
    ledger->submit(with_sequence(2, unit));
    for (bool done = false; !done;) {
        done = ledger->completed() == PersistSeq(2);
        auto read = ledger->read(Index(4), Index(10), 1 << 20);
        ASSERT_TRUE(read);
        for (const EntryPtr& entry : *read)
            EXPECT_TRUE(entry->index < Index(5) || entry->epoch == Epoch(2));
        EXPECT_TRUE(!done || read->size() == 2);
    }
}

TEST_F(LedgerThread, FilesAreReadableOnlyByOwnerAndGroup) {
    auto ledger = Ledger::open(posix_env(), options_, recovery_);
    for (const auto& file : std::filesystem::directory_iterator(directory_.path())) {
        struct stat st {};
        ASSERT_EQ(::stat(file.path().c_str(), &st), 0);
        EXPECT_EQ(st.st_mode & 0777, 0640u) << file.path();
    }
    EXPECT_THROW(Ledger::open(posix_env(), options_, recovery_), Failure);
}

class LedgerFailure : public ::testing::TestWithParam<FaultEnv::Op> {};

TEST_P(LedgerFailure, IsReportedOnceAndStopsCompletions) {
    FaultEnv env;
    RecoveryInfo recovery;
    std::mutex mutex;
    std::condition_variable changed;
    std::vector<std::string> messages;
    auto ledger = Ledger::open(env, test_options(), recovery);
    ledger->on_failure([&](const std::string& message) {
        const std::lock_guard guard(mutex);
        messages.push_back(message);
        changed.notify_all();
    });
    ledger->submit(with_sequence(1, make_append_unit(1, 1)));
    ASSERT_TRUE(wait_for(*ledger, 1));
    env.fail(GetParam());
    ledger->submit(with_sequence(2, make_append_unit(2, 1)));
    {
        std::unique_lock lock(mutex);
        ASSERT_TRUE(changed.wait_for(lock, std::chrono::milliseconds(kDeadlineMs),
                                     [&] { return !messages.empty(); }));
    }
    ledger->submit(with_sequence(3, make_append_unit(3, 1)));
    EXPECT_EQ(ledger->completed(), PersistSeq(1));
    EXPECT_FALSE(ledger->read(Index(2), Index(2), 1));
    EXPECT_NE(ledger->stats().oldest_pending_us, 0);
    ledger.reset();
    EXPECT_EQ(messages.size(), 1u);
    EXPECT_NE(messages[0].find("made to fail"), std::string::npos);
}

TEST(LedgerMaintenance, FailedPreallocationOrCompactionIsReported) {
    for (const bool compacts : {false, true}) {
        FaultEnv env;
        RecoveryInfo recovery;
        std::promise<std::string> message;
        auto failure = message.get_future();
        auto ledger = Ledger::open(env, test_options(), recovery);
        ledger->on_failure([&](const std::string& text) { message.set_value(text); });
        // The ledger keeps two dropped segments as spares, and deletes the others.
        env.fail(compacts ? FaultEnv::Op::unlink : FaultEnv::Op::rename);
        ledger->release(Index(30));
        ledger->submit(with_sequence(1, make_append_unit(1, 30, 1, compacts ? 10'000 : 1000)));
        ledger->submit(with_sequence(2, make_compaction_unit({Epoch(1), Index(30)})));
        ASSERT_EQ(failure.wait_for(std::chrono::milliseconds(kDeadlineMs)),
                  std::future_status::ready);
        EXPECT_PRED_FORMAT2(testing::IsSubstring, "made to fail", failure.get());
    }
}

// The ledger reports low space while writes still fit, and recovers when the application releases
// the retained entries.
TEST_F(LedgerThread, ReachingQuotaIsNotFailure) {
    options_.quota_bytes = 8 * options_.segment_bytes;
    auto ledger = Ledger::open(posix_env(), options_, recovery_);
    const auto wait_for_space_status = [&](DiskSpace wanted) {
        for (int i = 0; i < kDeadlineMs / 10 && ledger->space().space != wanted; ++i)
            ::poll(nullptr, 0, 10);
        return ledger->space();
    };
    uint64_t last = 0, seq = 0;
    while (ledger->space().space == DiskSpace::sufficient && last < 20'000) {
        ledger->submit(with_sequence(++seq, make_append_unit(last + 1, 100, 1, 250)));
        ASSERT_TRUE(wait_for(*ledger, seq));
        last += 100;
        if (ledger->stats().kept_bytes + options_.segment_bytes >= options_.quota_bytes)
            wait_for_space_status(DiskSpace::low);
    }
    EXPECT_EQ(ledger->space().space, DiskSpace::low);
    EXPECT_NE(ledger->space().reason.find("assent.ledger_quota_bytes"), std::string::npos)
        << ledger->space().reason;
    // This unit represents writes that were already in flight.
    ledger->submit(with_sequence(++seq, make_append_unit(last + 1, 100, 1, 250)));
    ASSERT_TRUE(wait_for(*ledger, seq));
    Persist unit;
    unit.compaction_point = make_compaction_unit({Epoch(1), Index(last)}).compaction_point;
    ledger->submit(with_sequence(++seq, std::move(unit)));
    ledger->release(Index(last));
    EXPECT_EQ(wait_for_space_status(DiskSpace::sufficient).space, DiskSpace::sufficient);
}

// Entries that are acknowledged after the files were deleted would be lost at the next restart.
TEST_F(LedgerThread, FailsIfFilesAreDeleted) {
    auto ledger = Ledger::open(posix_env(), options_, recovery_);
    std::promise<std::string> messages;
    ledger->on_failure([&](const std::string& message) { messages.set_value(message); });
    std::filesystem::remove_all(directory_.path());
    auto message = messages.get_future();
    ASSERT_EQ(message.wait_for(std::chrono::milliseconds(kDeadlineMs)), std::future_status::ready);
    EXPECT_NE(message.get().find("its files were deleted"), std::string::npos);
}

INSTANTIATE_TEST_SUITE_P(Operations, LedgerFailure,
                         ::testing::Values(FaultEnv::Op::write, FaultEnv::Op::sync));

TEST(LedgerFailureDeathTest, DefaultHandlerTerminatesProcess) {
    ::testing::FLAGS_gtest_death_test_style = "threadsafe";
    EXPECT_EXIT(
        {
            log_open({.foreground = true});
            FaultEnv env;
            RecoveryInfo recovery;
            auto ledger = Ledger::open(env, test_options(), recovery);
            env.fail(FaultEnv::Op::sync);
            ledger->submit(with_sequence(1, make_append_unit(1, 1)));
            wait_for(*ledger, 1);
        },
        ::testing::ExitedWithCode(1), "error   the ledger in /ledger failed: .*What to do");
}

// When connections have used up all file descriptors, new segments use the reserved descriptors.
TEST_F(LedgerThread, ContinuesWithoutFreeDescriptors) {
    auto ledger = Ledger::open(posix_env(), options_, recovery_);
    rlimit before{};
    ASSERT_EQ(::getrlimit(RLIMIT_NOFILE, &before), 0);
    const rlimit few{256, before.rlim_max};
    ASSERT_EQ(::setrlimit(RLIMIT_NOFILE, &few), 0);
    std::vector<Fd> taken;
    for (Fd fd(::dup(0)); fd; fd = Fd(::dup(0))) taken.push_back(std::move(fd));
    EXPECT_EQ(errno, EMFILE);
    // Each unit fills one segment.
    for (uint64_t seq = 1; seq <= 4; ++seq) {
        ledger->submit(with_sequence(seq, make_append_unit(seq * 100 - 99, 100, 1, 2500)));
        EXPECT_TRUE(wait_for(*ledger, seq));
    }
    EXPECT_TRUE(std::filesystem::exists(directory_.path() + "/" + segment_name(4)));
    ::setrlimit(RLIMIT_NOFILE, &before);
}

TEST(LedgerOnFullDisk, ReportsShortageAndResumes) {
    FaultEnv env;
    RecoveryInfo recovery;
    auto ledger = Ledger::open(env, test_options(), recovery);
    const auto wait_for = [&](auto condition) {
        while (!condition()) {
            pollfd p{ledger->event_fd(), POLLIN, 0};
            ASSERT_GT(::poll(&p, 1, 60'000), 0);
            (void)ledger->completed();
        }
    };
    EXPECT_EQ(ledger->space().space, DiskSpace::sufficient);
    env.set_free_bytes(0);
    // This unit is larger than a segment.
    Persist unit = make_append_unit(1, 500, 1, 200);
    unit.seq = PersistSeq(1);
    ledger->submit(std::move(unit));
    wait_for([&] { return ledger->space().space == DiskSpace::exhausted; });
    EXPECT_NE(ledger->space().reason, "");
    EXPECT_EQ(ledger->completed(), PersistSeq(0));
    env.set_free_bytes(UINT64_MAX);
    wait_for([&] { return ledger->completed() == PersistSeq(1); });
    wait_for([&] { return ledger->space().space == DiskSpace::sufficient; });
}

// Writes in flight need the rest of the segment. If the shortage were reported later, the writer
// thread would block in the middle of a write and could not persist a ballot.
TEST(LedgerOnFullDisk, ReportsShortageWhileSegmentStillHasRoom) {
    FaultEnv env;
    RecoveryInfo recovery;
    auto ledger = Ledger::open(env, test_options(), recovery);
    env.set_free_bytes(0);
    uint64_t seq = 0, last = 0;
    const auto write = [&](uint64_t bytes) {
        for (const uint64_t end_index = last + bytes / 200; last < end_index; last += 10) {
            ledger->submit(with_sequence(++seq, make_append_unit(last + 1, 10, 1, 130)));
            ASSERT_TRUE(wait_for(*ledger, seq));
        }
    };
    while (ledger->space().space == DiskSpace::sufficient && last < 160) write(2000);
    EXPECT_EQ(ledger->space().space, DiskSpace::low);
    write(32 << 10);
}

// The destructor must not wait for disk space.
TEST(LedgerOnFullDisk, ClosesWithoutWaitingForSpace) {
    FaultEnv env;
    RecoveryInfo recovery;
    auto ledger = Ledger::open(env, test_options(), recovery);
    ledger->on_failure([](const std::string& message) { ADD_FAILURE() << message; });
    env.set_free_bytes(0);
    Persist unit = make_append_unit(1, 500, 1, 200);
    unit.seq = PersistSeq(1);
    ledger->submit(std::move(unit));
    while (ledger->space().space != DiskSpace::exhausted) {
        pollfd p{ledger->event_fd(), POLLIN, 0};
        ASSERT_GT(::poll(&p, 1, 60'000), 0);
        (void)ledger->completed();
    }
    ledger.reset();
}

}  // namespace
}  // namespace assent::ledger
