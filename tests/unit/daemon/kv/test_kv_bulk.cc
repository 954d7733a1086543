// Deleting many keys must neither stall the store nor make it appear hung.
#include <gtest/gtest.h>
#include <rocksdb/perf_context.h>
#include <rocksdb/perf_level.h>

#include <filesystem>
#include <thread>

#include "common/base/clock.h"
#include "daemon/kv/background_steps.h"
#include "daemon/kv/rocks_store.h"

namespace assent::kv {
namespace {

class BulkChanges : public testing::Test {
  protected:
    static constexpr unsigned kKeys = 20'000;

    void SetUp() override {
        char directory[] = "/tmp/assent-bulk.XXXXXX";
        ASSERT_NE(::mkdtemp(directory), nullptr);
        directory_ = directory;
        options_.dir = directory_ + "/kv";
        reopen();
    }
    void TearDown() override {
        store_.reset();
        std::filesystem::remove_all(directory_);
    }
    // Closing the store flushes its changes on this thread.
    void reopen() {
        store_.reset();
        store_ = std::make_unique<RocksStore>(options_);
    }
    static std::string key(unsigned n) { return "key" + std::to_string(100'000 + n); }
    void put_keys() {
        for (unsigned n = 0; n < kKeys; ++n) store_->put(key(n), "value");
    }
    void erase_keys() {
        for (unsigned n = 0; n < kKeys; ++n) store_->erase(key(n));
    }
    bool wait_ready() {
        const int64_t deadline_us = raw_now_us() + 60'000'000;
        while (!store_->poll_ready()) {
            if (raw_now_us() > deadline_us) return false;
        }
        return true;
    }
    size_t count_keys() {
        size_t count = 0;
        store_->scan("key", "kez",
                     [&count](std::string_view, std::string_view) { return ++count; });
        return count;
    }

    std::string directory_;
    RocksOptions options_;
    std::unique_ptr<RocksStore> store_;
};

// With less than 4 GiB of free space, the store never leaves the compactions to RocksDB.
TEST_F(BulkChanges, SpaceIsFreedAcrossSwitchesToAndFromLeveledCompaction) {
    options_.min_leveled_bytes = 200'000;
    reopen();
    for (uint64_t index = 1; index <= 4; ++index) {
        const bool is_filled = index % 2;
        if (is_filled)
            put_keys();
        else
            erase_keys();
        store_->commit(Index(index), 100);
        const int64_t deadline_us = raw_now_us() + 60'000'000;
        while (store_->durable() < Index(index) ||
               (!is_filled && store_->estimated_bytes() > 50'000)) {
            ASSERT_LT(raw_now_us(), deadline_us) << store_->estimated_bytes();
            store_->request_flush();
            std::this_thread::sleep_for(std::chrono::milliseconds(1));
        }
        EXPECT_EQ(count_keys(), is_filled ? kKeys : 0);
    }
}

TEST_F(BulkChanges, CachedValueFollowsWritesAndSnapshots) {
    options_.flush_bytes = 1'000;
    reopen();
    Index index;
    // Three rotations remove a key from both buffers. A scan sends it through the memtable.
    const auto write_through = [&](std::string_view value, bool scans) {
        store_->put("key", value);
        if (scans) count_keys();
        for (int i = 0; i < 3; ++i) {
            store_->commit(index = next(index), options_.flush_bytes);
            ASSERT_TRUE(wait_ready());
        }
    };
    write_through("first", false);
    EXPECT_TRUE(store_->get_cached("key"));
    reopen();
    EXPECT_FALSE(store_->get_cached("key"));
    std::string value;
    ASSERT_TRUE(store_->get("key", value));
    EXPECT_TRUE(store_->get_cached("key"));
    for (const bool scans : {false, true}) {
        write_through(value += "+", scans);
        EXPECT_EQ(store_->get_cached("key").value().value(), value);
    }
    ASSERT_TRUE(store_->load("key", "restored"));
    ASSERT_TRUE(store_->install(Index(1)));
    ASSERT_TRUE(store_->get("key", value));
    EXPECT_EQ(value, "restored");
}

TEST_F(BulkChanges, FlushLooksUpFewDeletedKeysIfTheyExist) {
    put_keys();
    store_->commit(Index(1), 100);
    reopen();
    erase_keys();
    store_->commit(Index(2), 100);
    rocksdb::SetPerfLevel(rocksdb::PerfLevel::kEnableCount);
    rocksdb::get_perf_context()->Reset();
    reopen();
    EXPECT_GT(rocksdb::get_perf_context()->bloom_sst_hit_count, 0u);
    EXPECT_LT(rocksdb::get_perf_context()->bloom_sst_hit_count, kKeys / 10);
    EXPECT_EQ(count_keys(), 0u);
}

TEST_F(BulkChanges, FlushOmitsDeletionsOfKeysThatNeverExisted) {
    erase_keys();
    store_->commit(Index(1), 100);
    reopen();
    // The only table holds the deletion with which a new store raises its sequence number.
    for (const auto& file : std::filesystem::directory_iterator(options_.dir))
        EXPECT_TRUE(file.path().extension() != ".sst" || file.file_size() < 2000) << file;
}

TEST_F(BulkChanges, ReportsProgressOfFlushThatApplyingWaitsFor) {
    put_keys();
    store_->commit(Index(1), options_.flush_bytes);
    const int64_t before_us = raw_now_us();
    put_keys();
    store_->commit(Index(2), options_.flush_bytes);
    ASSERT_TRUE(wait_ready());
    EXPECT_GE(store_->last_progress_us(), before_us);
}

TEST_F(BulkChanges, ReportsProgressWithinOneLargeWrite) {
    const int64_t before_us = raw_now_us();
    erase_keys();
    EXPECT_GE(store_->last_progress_us(), before_us);
}

TEST(BackgroundSteps, LeaveLowPriorityThreadOnceUrgent) {
    std::atomic<bool> urgent = false;
    std::vector<int> niceness;
    std::vector<bool> on_caller;
    const std::thread::id caller = std::this_thread::get_id();
    run_background_steps(urgent, [&] {
        niceness.push_back(::getpriority(PRIO_PROCESS, 0));
        on_caller.push_back(std::this_thread::get_id() == caller);
        if (niceness.size() == 2) urgent = true;
        return niceness.size() < 4;
    });
    ASSERT_EQ(on_caller, (std::vector<bool>{false, false, true, true}));
    EXPECT_GE(niceness.front(), kBackgroundNiceness);
    EXPECT_EQ(niceness.back(), ::getpriority(PRIO_PROCESS, 0));
}

TEST(BackgroundSteps, PassOnExceptions) {
    const std::atomic<bool> urgent = false;
    EXPECT_THROW(run_background_steps(urgent, []() -> bool { throw Failure("cannot write"); }),
                 Failure);
}

TEST(WriteBuffer, FindsKeysAfterGrowthAndForgetsThemWhenCleared) {
    WriteBuffer buffer(1'000);
    const auto find = [&buffer](const std::string& key) {
        return buffer.find(key, WriteBuffer::hash(key));
    };
    for (const unsigned count : {50'000u, 10u, 5'000u}) {
        for (unsigned n = 0; n < count; ++n) buffer.set(std::to_string(n), "old");
        for (unsigned n = 0; n < count; n += 2) buffer.set(std::to_string(n), {});
        EXPECT_EQ(buffer.change_count(), count);
        for (unsigned n = 0; n < count; ++n) {
            const WriteBuffer::Value* value = find(std::to_string(n));
            ASSERT_TRUE(value);
            ASSERT_EQ(*value, n % 2 ? WriteBuffer::Value("old") : WriteBuffer::Value());
            ASSERT_FALSE(find(std::to_string(count + n)));
        }
        buffer.clear();
        EXPECT_FALSE(find("1"));
    }
}

}  // namespace
}  // namespace assent::kv
