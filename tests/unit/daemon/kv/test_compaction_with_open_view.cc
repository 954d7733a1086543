// Bug: a store that contained only ingested files, as after loading a snapshot, was scanned while
// keys were being deleted. RocksDB's compaction then dropped keys that had never been deleted.
// Fix: the store starts with one write of its own (RocksStore::ensure_nonzero_sequence_number).
#include <gtest/gtest.h>

#include <filesystem>

#include "daemon/kv/rocks_store.h"

namespace assent::kv {
namespace {

// Returns a key that sorts in the order of `n`.
std::string key(int n) { return "key" + std::to_string(100'000 + n); }

class RocksStoreWithOpenViewTest : public testing::Test {
  protected:
    void SetUp() override {
        char directory[] = "/tmp/assent-merged.XXXXXX";
        ASSERT_NE(::mkdtemp(directory), nullptr);
        options_.dir = std::string(directory) + "/kv";
        options_.write_buffer_bytes = 100'000;
    }
    void TearDown() override {
        std::filesystem::remove_all(std::filesystem::path(options_.dir).parent_path());
    }

    RocksOptions options_;
};

TEST_F(RocksStoreWithOpenViewTest, CompactionOfIngestedFilesLosesNoKeys) {
    constexpr int kKeys = 20'000;
    RocksStore store(options_);
    for (int n = 0; n < kKeys; ++n) ASSERT_TRUE(store.load(key(n), "loaded"));
    ASSERT_TRUE(store.install(Index(1)));
    const std::unique_ptr<KvStore::View> view = store.view();
    uint64_t index = 1;
    for (int n = 0; n < kKeys; ++n) {
        if (n % 3) store.erase(key(n));
        if (n % 100 == 99) store.commit(Index(++index), 10'000);
    }
    int lost = 0;
    std::string value;
    for (int n = 0; n < kKeys; n += 3) lost += !store.get(key(n), value);
    EXPECT_EQ(lost, 0);
    int seen = 0;
    view->scan("", "z", [&seen](std::string_view, std::string_view) { return ++seen, true; });
    EXPECT_EQ(seen, kKeys);
}

}  // namespace
}  // namespace assent::kv
