// Tests the kv application on a real file system that is full. The tests need root to create a
// private mount.
#include <gtest/gtest.h>

#include <fcntl.h>
#include <sys/resource.h>
#include <unistd.h>

#include <filesystem>
#include <thread>

#include "common/codec/kv_requests.h"
#include "common/rocks/retrying_files.h"
#include "daemon/kv/kv.h"
#include "tests/support/small_volume.h"

namespace assent::kv {
namespace {

namespace fs = std::filesystem;

constexpr uint64_t kValueBytes = 100'000;

std::string mount_small_disk() { return mount_small_volume("size=48m"); }

class FullDisk : public testing::Test {
  protected:
    void SetUp() override {
        if (mount_small_disk().empty())
            GTEST_SKIP() << "mounting a small file system requires root";
        options_.dir = mount_small_disk() + "/kv";
        open();
        apply(20);
    }
    void TearDown() override {
        kv_.reset();
        if (mount_small_disk().empty()) return;
        for (const auto& entry : fs::directory_iterator(mount_small_disk())) fs::remove_all(entry);
    }
    void open() {
        kv_.reset();
        kv_ = std::make_unique<Kv>(options_);
        next_ = kv_->durable_applied().value + 1;
    }
    void fill() { fill_volume(filler()); }
    void free_space() { fs::remove(filler()); }
    // Writes values of kValueBytes to new keys until the store is no longer ready. Returns their
    // number.
    int apply(int max_writes) {
        for (int n = 0; n < max_writes; ++n) {
            if (!wait_until_ready(std::chrono::milliseconds(500))) return n;
            auto entry = std::make_shared<Entry>();
            entry->index = Index(next_);
            entry->epoch = Epoch(1);
            entry->data = encode_put("key" + std::to_string(next_), std::string(kValueBytes, 'v'));
            std::vector<AppliedResult> results;
            kv_->apply({entry}, results);
            ++next_;
        }
        return max_writes;
    }
    bool has(uint64_t index) {
        const auto answer = kv_->query(encode_get("key" + std::to_string(index)), Index(next_ - 1));
        return answer && decode_get(*answer)->value.has_value();
    }
    bool wait_until_ready(std::chrono::milliseconds deadline = std::chrono::seconds(10)) {
        return wait_until([this] { return kv_->poll_ready(); }, deadline);
    }
    static bool wait_until(const std::function<bool()>& condition,
                           std::chrono::milliseconds deadline) {
        const auto end = std::chrono::steady_clock::now() + deadline;
        while (!condition()) {
            if (std::chrono::steady_clock::now() >= end) return false;
            std::this_thread::sleep_for(std::chrono::milliseconds(10));
        }
        return true;
    }
    // Only a store that is open for writing creates its reserve file.
    bool is_writable() { return kv_->poll_ready() && fs::exists(options_.dir + ".reserve"); }
    bool wait_until_writable() {
        return wait_until([this] { return is_writable(); }, std::chrono::seconds(10));
    }
    // Checks that the store accepts writes again and loses nothing, even after a restart.
    void expect_resumes_without_loss() {
        ASSERT_TRUE(wait_until_ready());
        EXPECT_EQ(apply(10), 10);
        const uint64_t last = next_ - 1;
        open();
        EXPECT_EQ(next_ - 1, last);
        EXPECT_TRUE(has(last));
    }
    static std::string filler() { return mount_small_disk() + "/filler"; }

    KvOptions options_;
    std::unique_ptr<Kv> kv_;
    uint64_t next_ = 1;
};

// When the disk is full, the store first buffers writes in memory. It then reports that it is not
// ready, but it remains readable.
TEST_F(FullDisk, BuffersWritesInMemoryAndThenStalls) {
    fill();
    const int accepted = apply(2000);
    EXPECT_GT(accepted, 480) << "the store must buffer the 48 MB that a ledger can have in flight";
    EXPECT_LT(accepted, 2000);
    EXPECT_TRUE(has(1));
    EXPECT_TRUE(has(next_ - 1));
    EXPECT_FALSE(kv_->poll_ready());
    // A scan also sees the changes that could not be written to RocksDB.
    const std::string last = "key" + std::to_string(next_ - 1);
    const auto page = kv_->query(encode_scan(last, 10), Index(next_ - 1));
    ASSERT_TRUE(page);
    ASSERT_EQ(decode_scan(*page)->entries.size(), 1u);
    EXPECT_EQ(decode_scan(*page)->entries[0].first, last);
}

TEST_F(FullDisk, FrequentSmallFlushesStartNoCompactionThatCannotFit) {
    ASSERT_EQ(apply(100), 100);
    open();
    fill();
    fs::resize_file(filler(), fs::file_size(filler()) - (4 << 20));
    const uint64_t first = next_;
    for (int n = 0; n < 30; ++n) {
        auto entry = std::make_shared<Entry>();
        entry->index = Index(next_++);
        entry->epoch = Epoch(1);
        entry->data = n % 2 ? encode_put("key" + std::to_string(first + n), "v")
                            : encode_del("key" + std::to_string(n + 1));
        std::vector<AppliedResult> results;
        kv_->apply({entry}, results);
        const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(20);
        while (kv_->durable_applied() < entry->index) {
            ASSERT_LT(std::chrono::steady_clock::now(), deadline) << "flush " << n;
            kv_->request_flush();
            std::this_thread::sleep_for(std::chrono::milliseconds(1));
        }
    }
    // A compaction that does fit reserves space until it ends.
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(20);
    while (fs::space(mount_small_disk()).available <= 3u << 20) {
        ASSERT_LT(std::chrono::steady_clock::now(), deadline);
        std::this_thread::sleep_for(std::chrono::milliseconds(1));
    }
    open();
    EXPECT_EQ(next_, first + 30);
    for (int n = 0; n < 30; ++n) EXPECT_EQ(has(n + 1), n % 2 == 1) << n;
    for (int n = 1; n < 30; n += 2) EXPECT_TRUE(has(first + n)) << n;
}

TEST_F(FullDisk, ReportsNoProgressWhileWaitingForSpace) {
    fill();
    ASSERT_LT(apply(2000), 2000);
    const int64_t progress_us = kv_->last_progress_us();
    EXPECT_FALSE(wait_until_ready(std::chrono::milliseconds(500)));
    EXPECT_EQ(kv_->last_progress_us(), progress_us);
}

// Each retained scan would hold its own copy of the buffered changes.
TEST_F(FullDisk, RetainsOnlyFewScans) {
    options_.max_scan_entries = 1;
    open();
    fill();
    ASSERT_LT(apply(2000), 2000);
    const auto page = [this](uint64_t scan) {
        return *decode_scan(*kv_->query(encode_scan("key", 0, {}, scan), Index(next_ - 1)));
    };
    const uint64_t first = page(0).scan;
    ASSERT_NE(first, 0u);
    for (int i = 0; i < 3; ++i) page(0);
    EXPECT_FALSE(page(first).is_expired);
    for (int i = 0; i < 4; ++i) page(0);
    EXPECT_TRUE(page(first).is_expired);
}

TEST_F(FullDisk, DeletesNoFileAfterFailedSync) {
    rocks::RetryingFiles files;
    const std::string path = mount_small_disk() + "/file";
    const Fd fd(::open(path.c_str(), O_WRONLY | O_CREAT, 0600));
    errno = EIO;
    EXPECT_FALSE(files.check_sync_result(-1, path).ok());
    EXPECT_FALSE(files.DeleteFile(path, {}, nullptr).ok());
    EXPECT_TRUE(fs::exists(path));
}

TEST_F(FullDisk, ResumesWhenSpaceIsAvailable) {
    options_.flush_bytes = 2 << 20;
    options_.full_disk_buffer_bytes = 4 << 20;
    open();
    fill();
    ASSERT_LT(apply(2000), 2000);
    free_space();
    expect_resumes_without_loss();
}

// When no file descriptor is available, RocksDB must not treat that as a disk failure.
TEST_F(FullDisk, ResumesWhenDescriptorsAreAvailable) {
    options_.flush_bytes = 2 << 20;
    options_.full_disk_buffer_bytes = 4 << 20;
    open();
    rlimit before{};
    ASSERT_EQ(::getrlimit(RLIMIT_NOFILE, &before), 0);
    // Lowering the limit does not affect descriptors that are already open.
    const rlimit none{3, before.rlim_max};
    ASSERT_EQ(::setrlimit(RLIMIT_NOFILE, &none), 0);
    const int accepted = apply(200);
    const bool read = has(next_ - 1);
    ASSERT_EQ(::setrlimit(RLIMIT_NOFILE, &before), 0);
    EXPECT_LT(accepted, 200);
    EXPECT_TRUE(read);
    expect_resumes_without_loss();
}

// Closing the store on a full disk loses the buffered changes, as a crash does. They are still in
// the ledger.
TEST_F(FullDisk, OpensOnFullDiskAndAcceptsWrites) {
    open();
    ASSERT_EQ(apply(20), 20);
    fill();
    open();
    EXPECT_EQ(next_, 21u);
    EXPECT_EQ(apply(20), 20);
    EXPECT_TRUE(has(1));
    EXPECT_TRUE(has(40));
}

// Another process has used even the space of the reserve file.
TEST_F(FullDisk, IsReadableWithNoFreeSpace) {
    open();
    fs::remove(options_.dir + ".reserve");
    fill();
    open();
    EXPECT_FALSE(is_writable());
    EXPECT_TRUE(has(1));
    EXPECT_EQ(apply(5), 5) << "the store must be able to replay the ledger";
    free_space();
    ASSERT_TRUE(wait_until_writable());
    expect_resumes_without_loss();
    EXPECT_TRUE(has(25));
}

// The database is reopened for writing between two pages of the scan.
TEST_F(FullDisk, ScanContinuesWhenStoreBecomesWritable) {
    options_.max_scan_entries = 2;
    open();
    ASSERT_EQ(apply(5), 5);
    fs::remove(options_.dir + ".reserve");
    fill();
    open();
    ASSERT_FALSE(is_writable());
    const auto first = decode_scan(*kv_->query(encode_scan("key", 0, {}, 0), Index(next_ - 1)));
    ASSERT_TRUE(first->has_more);
    free_space();
    ASSERT_TRUE(wait_until_writable());
    const auto second =
        decode_scan(*kv_->query(encode_scan("key", 0, first->entries.back().first, first->scan),
                                Index(next_ - 1)));
    EXPECT_EQ(second->entries.size(), 2u);
}

// A snapshot is loaded next to the current store. A load that runs out of space must release the
// space that it has used.
class SnapshotOnFullDisk : public FullDisk {
  protected:
    void SetUp() override {
        FullDisk::SetUp();
        if (IsSkipped()) return;
        KvOptions options;
        options.dir =
            (fs::temp_directory_path() / ("assent-other-" + std::to_string(::getpid()))).string();
        other_ = std::make_unique<Kv>(options);
        other_dir_ = options.dir;
        std::vector<AppliedResult> results;
        for (uint64_t i = 1; i <= 200; ++i) {
            auto entry = std::make_shared<Entry>();
            entry->index = Index(i);
            entry->epoch = Epoch(1);
            entry->data = encode_put("other" + std::to_string(i),
                                     std::string(kValueBytes, char('a' + i % 26)));
            other_->apply({entry}, results);
        }
    }
    void TearDown() override {
        other_.reset();
        for (const char* end : {"", ".reserve"}) fs::remove_all(other_dir_ + end);
        FullDisk::TearDown();
    }
    // Loads all chunks of the other store's snapshot, and returns the first error.
    Result<void> load_all() {
        for (;;) {
            const auto chunk = other_->save_snapshot_chunk(1 << 20);
            if (!chunk) return Error{chunk.error()};
            if (chunk->bytes.empty()) break;
            if (auto status = kv_->load_snapshot_chunk(chunk->bytes); !status) return status;
        }
        other_->end_save();
        return {};
    }

    std::unique_ptr<Kv> other_;
    std::string other_dir_;
};

TEST_F(SnapshotOnFullDisk, AbortsLoadAndReleasesSpace) {
    fill();
    fs::resize_file(filler(), fs::file_size(filler()) - (10 << 20));
    const auto loaded = load_all();
    ASSERT_FALSE(loaded);
    EXPECT_NE(loaded.error().find("does not have enough space for a snapshot"), std::string::npos)
        << loaded.error();
    kv_->end_load();
    other_->end_save();
    EXPECT_FALSE(fs::exists(options_.dir + ".new"));
    EXPECT_TRUE(has(1));
    EXPECT_EQ(apply(5), 5);
    free_space();
    ASSERT_TRUE(load_all());
    ASSERT_TRUE(kv_->install_snapshot(Index(200), {}));
    EXPECT_EQ(kv_->digest(), other_->digest());
}

// The disk fills up while the snapshot's files are being written. Waiting would never end, because
// those files occupy the space themselves.
TEST_F(SnapshotOnFullDisk, AbortsLoadWithNoFreeSpace) {
    ASSERT_TRUE(load_all());
    fill();
    const auto installed = kv_->install_snapshot(Index(200), {});
    ASSERT_FALSE(installed);
    EXPECT_NE(installed.error().find("does not have enough space for a snapshot"),
              std::string::npos)
        << installed.error();
    kv_->end_load();
    EXPECT_FALSE(fs::exists(options_.dir + ".new"));
    EXPECT_TRUE(has(1));
    EXPECT_EQ(apply(5), 5);
}

TEST_F(FullDisk, CreatingStoreReportsFullDisk) {
    kv_.reset();
    fs::remove_all(options_.dir);
    fs::remove(options_.dir + ".reserve");
    fill();
    try {
        open();
        FAIL();
    } catch (const Failure& e) {
        EXPECT_NE(std::string(e.what()).find("the disk is full"), std::string::npos) << e.what();
    }
}

}  // namespace
}  // namespace assent::kv
