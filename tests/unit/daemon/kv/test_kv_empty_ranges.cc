// Tests that scans cross a range of deleted keys only once and never skip a live key.
#include <gtest/gtest.h>
#include <rocksdb/perf_context.h>
#include <rocksdb/perf_level.h>

#include <filesystem>
#include <map>
#include <random>
#include <set>

#include "daemon/kv/rocks_store.h"
#include "daemon/kv/scans.h"

namespace assent::kv {
namespace {

class EmptyRangesInStore : public testing::Test {
  protected:
    void SetUp() override {
        char directory[] = "/tmp/assent-gaps.XXXXXX";
        ASSERT_NE(::mkdtemp(directory), nullptr);
        directory_ = directory;
        RocksOptions options;
        options.dir = directory_ + "/kv";
        // Use a small buffer, so that much of the data is written to files.
        options.write_buffer_bytes = 20'000;
        // Cache every empty range, however fast the seek was.
        options.slow_seek_us = 0;
        // Use a low limit, so that views are created in every possible way.
        options.max_inline_changes = 60;
        store_ = std::make_unique<RocksStore>(options);
    }
    void TearDown() override {
        store_.reset();
        std::filesystem::remove_all(directory_);
    }
    // Returns keys that sort in the order of `n`.
    std::string key(unsigned n) const { return "key" + std::to_string(10'000 + n); }

    using Model = std::map<std::string, std::string, std::less<>>;
    static Model scan_range(KvStore::View& view, const std::string& from, const std::string& end) {
        Model all;
        view.scan(from, end, [&all](std::string_view key, std::string_view value) {
            all.emplace(key, value);
            return true;
        });
        return all;
    }

    std::string directory_;
    std::unique_ptr<RocksStore> store_;
};

// Scans views of several states repeatedly while keys are added and deleted.
TEST_F(EmptyRangesInStore, NeverHideLiveKeys) {
    std::mt19937 random(7);
    const auto below = [&random](unsigned n) { return unsigned(random() % n); };
    constexpr unsigned kKeys = 3'000;
    struct ExpectedView {
        std::unique_ptr<KvStore::View> view;
        Model model;
    };
    std::vector<ExpectedView> views;
    Model model;
    for (uint64_t index = 1; index <= 400; ++index) {
        for (unsigned changes = below(20); changes; --changes) {
            const unsigned first = below(kKeys);
            if (below(4) == 0) {
                store_->put(key(first), std::to_string(index));
                model.insert_or_assign(key(first), std::to_string(index));
                continue;
            }
            // Delete the first keys, as a consumer of a queue does.
            for (unsigned n = first; n < std::min(first + 30, kKeys); ++n) {
                store_->erase(key(n));
                model.erase(key(n));
            }
        }
        store_->commit(Index(index), 100);
        if (below(5) == 0) {
            if (views.size() == 4) views.erase(views.begin() + below(4));
            views.push_back({store_->view(), model});
        }
        if (views.empty()) continue;
        const ExpectedView& seen = views[below(unsigned(views.size()))];
        const std::string from = key(below(kKeys));
        const std::string end = below(2) ? "kez" : key(below(kKeys));
        if (from >= end) continue;
        const Model expected(seen.model.lower_bound(from), seen.model.lower_bound(end));
        ASSERT_EQ(scan_range(*seen.view, from, end), expected)
            << "at index " << index << " from " << from << " to " << end;
    }
}

// The thread that creates a view also applies writes, so it must not insert every recent change
// into RocksDB. RocksDB counts the key comparisons of each thread, which makes that work
// measurable.
TEST_F(EmptyRangesInStore, ViewDuringMassDeletionLeavesRocksDbWorkToOtherThreads) {
    constexpr unsigned kKeys = 20'000;
    RocksOptions options;
    options.dir = directory_ + "/large";
    store_ = std::make_unique<RocksStore>(options);
    for (unsigned n = 0; n < kKeys; ++n) store_->put(key(n), "value");
    store_->commit(Index(1), 100);
    store_.reset();
    store_ = std::make_unique<RocksStore>(options);
    for (unsigned n = 0; n < kKeys - 2; ++n) store_->erase(key(n));
    store_->commit(Index(2), 100);

    rocksdb::SetPerfLevel(rocksdb::PerfLevel::kEnableCount);
    rocksdb::get_perf_context()->Reset();
    const auto first = store_->view();
    store_->erase(key(kKeys - 2));
    store_->put(key(0), "");
    store_->commit(Index(3), 100);
    const auto second = store_->view();
    EXPECT_LT(rocksdb::get_perf_context()->user_key_comparison_count, 1'000u);

    EXPECT_EQ(scan_range(*first, "key", "kez"),
              (Model{{key(kKeys - 2), "value"}, {key(kKeys - 1), "value"}}));
    EXPECT_EQ(scan_range(*second, "key", "kez"), (Model{{key(0), ""}, {key(kKeys - 1), "value"}}));
}

TEST(Scans, LimitsBlocksOfSharedMemoryButNotTheirUsers) {
    struct SharingView : KvStore::View {
        explicit SharingView(const void* shared) : block(shared) {}
        const void* shared_memory() const override { return block; }
        void scan(std::string_view, std::string_view, const KvStore::Visitor&) override {}
        const void* block;
    };
    const char blocks[5] = {};
    Scans scans{ScanLimits()};
    for (uint64_t id = 1; id <= 10; ++id)
        scans.retain({id, Index(), std::make_shared<SharingView>(blocks)});
    for (uint64_t i = 1; i <= 3; ++i)
        scans.retain({10 + i, Index(), std::make_shared<SharingView>(blocks + i)});
    EXPECT_TRUE(scans.find(1).view);
    scans.retain({14, Index(), std::make_shared<SharingView>(blocks + 4)});
    for (uint64_t id = 1; id <= 14; ++id) EXPECT_EQ(bool(scans.find(id).view), id > 10) << id;
}

TEST(EmptyRangeCache, RangeDoesNotApplyToEarlierVersions) {
    EmptyRangeCache cache;
    const EmptyRangeCache::Version before = cache.add_reader();
    const EmptyRangeCache::Version now = cache.add_reader();
    cache.record_empty_range("a", "m", now);
    EXPECT_EQ(cache.skip_empty_range("a", now), "m");
    EXPECT_EQ(cache.skip_empty_range("c", now), "m");
    EXPECT_EQ(cache.skip_empty_range("m", now), "m");
    EXPECT_EQ(cache.skip_empty_range("a", before), "a")
        << "the earlier version may have had keys in the range";
    EXPECT_EQ(cache.skip_empty_range("a", cache.add_reader()), "m");
    cache.record_put("k");
    EXPECT_EQ(cache.skip_empty_range("a", now), "k");
    EXPECT_EQ(cache.skip_empty_range("k", now), "k");
}

// A key is put while a reader is scanning the earlier state.
TEST(EmptyRangeCache, RangeEndsAtConcurrentlyAddedKey) {
    EmptyRangeCache cache;
    const EmptyRangeCache::Version then = cache.add_reader();
    cache.record_put("k");
    cache.record_empty_range("a", "m", then);
    EXPECT_EQ(cache.skip_empty_range("a", cache.add_reader()), "k");
}

// SST files require sorted keys, and the sort compares most keys by only eight of their bytes.
TEST(WriteBuffer, ReturnsChangesInKeyOrder) {
    std::mt19937 random(1);
    const std::vector<std::string> begins = {
        "", "k", "kv/", "kv/long/common/part/", std::string("k\0", 2), "m:", "\xff"};
    for (int round = 0; round < 200; ++round) {
        WriteBuffer buffer(10'000);
        std::set<std::string> keys;
        for (int i = 0; i < 50; ++i) {
            std::string key = begins[random() % begins.size()];
            for (unsigned n = random() % 12; n > 0; --n) key += "\0a\x7f\x80\xff"[random() % 5];
            buffer.set(key, "value");
            keys.insert(std::move(key));
        }
        std::vector<std::string> scan_range;
        for (const WriteBuffer::Change& change : buffer.changes())
            scan_range.emplace_back(change.key);
        EXPECT_EQ(scan_range, std::vector<std::string>(keys.begin(), keys.end()));
    }
}

}  // namespace
}  // namespace assent::kv
