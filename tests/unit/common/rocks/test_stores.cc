// Runs the same tests of space, formats and errors on the kv store and on assent-etcd's database.
// The tests need root to create a private mount.

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <fstream>
#include <future>
#include <map>
#include <random>
#include <thread>

#include "daemon/kv/rocks_store.h"
#include "etcd/disk/database.h"
#include "tests/support/small_volume.h"

namespace assent {
namespace {

namespace fs = std::filesystem;

constexpr uint64_t kMiB = 1 << 20;

bool wait_until(const std::function<bool()>& condition) {
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(60);
    while (!condition()) {
        if (std::chrono::steady_clock::now() >= deadline) return false;
        std::this_thread::sleep_for(std::chrono::milliseconds(2));
    }
    return true;
}

// In both adapters, an empty value stands for a missing key.
class KvAdapter {
  public:
    explicit KvAdapter(const std::string& directory) : store_(make_options(directory)) {}

    void set(const std::string& key, const std::string& value) {
        ASSERT_TRUE(wait_until([&] { return store_.poll_ready(); }));
        if (value.empty())
            store_.erase(key);
        else
            store_.put(key, value);
        store_.put("m:applied", std::to_string(++index_));
        store_.commit(Index(index_), key.size() + value.size());
    }
    std::string get(const std::string& key) {
        std::string value;
        return store_.get(key, value) ? value : "";
    }
    void flush() {
        ASSERT_TRUE(wait_until([&] {
            store_.request_flush();
            return store_.durable() == Index(index_);
        }));
    }
    uint64_t report_size() const { return store_.estimated_bytes(); }

  private:
    static kv::RocksOptions make_options(const std::string& directory) {
        kv::RocksOptions options{directory};
        options.fit_to_volume(measure_space(fs::path(directory).parent_path()));
        return options;
    }

    kv::RocksStore store_;
    uint64_t index_ = 0;
};

class EtcdAdapter {
  public:
    explicit EtcdAdapter(const std::string& directory)
        : database_(directory), store_(database_.take_image()) {}

    void set(const std::string& key, const std::string& value) {
        etcd::pb::Command command;
        if (value.empty()) {
            command.mutable_delete_range()->set_key(key);
        } else {
            command.mutable_put()->set_key(key);
            command.mutable_put()->set_value(value);
        }
        ASSERT_EQ(store_.apply(command, {++index_, 0}, nullptr), etcd::Status{});
        if (index_ % 8 == 0) compact_and_write();
        if (database_.is_flush_due()) database_.flush();
    }
    std::string get(const std::string& key) {
        const auto record = store_.find(key);
        return record ? *store_.values().read(*record) : "";
    }
    void flush() {
        compact_and_write();
        database_.flush();
    }
    uint64_t report_size() const { return database_.measure_disk_bytes(); }

  private:
    void compact_and_write() {
        etcd::pb::Command command;
        command.mutable_compact()->set_revision(store_.revision());
        store_.apply(command, {index_, 0}, nullptr);
        store_.collect_garbage(SIZE_MAX);
        ASSERT_TRUE(wait_until([&] { return !database_.is_overloaded(); }));
        do database_.write(store_.take_changes(), {index_, 1, 1});
        while (store_.has_removable_records());
    }

    etcd::Database database_;
    etcd::Store store_;
    uint64_t index_ = 0;
};

template <typename Adapter> class Stores : public testing::Test {
  protected:
    void SetUp() override {
        if (volume_.empty()) GTEST_SKIP() << "mounting a small file system requires root";
        store_.emplace(directory_);
    }
    void TearDown() override {
        store_.reset();
        if (volume_.empty()) return;
        for (const auto& entry : fs::directory_iterator(volume_)) fs::remove_all(entry);
    }

    void set(uint64_t number, size_t size) {
        const std::string key = fmt::format("d{:08}", number);
        const char letter = char('a' + random_() % 26);
        expected_[key] = {size, letter};
        store_->set(key, std::string(size, letter));
    }
    void reopen_and_verify() {
        store_->flush();
        store_.emplace(directory_);
        for (const auto& [key, value] : expected_)
            ASSERT_TRUE(store_->get(key) == std::string(value.first, value.second)) << key;
    }
    uint64_t count_live_bytes() const {
        uint64_t bytes = 0;
        for (const auto& [key, value] : expected_) bytes += value.first;
        return bytes;
    }
    FileSystemSpace space() const { return measure_space(volume_); }
    void leave_free(uint64_t bytes) {
        fill_volume(filler_);
        fs::resize_file(filler_, fs::file_size(filler_) - bytes);
    }
    std::vector<fs::path> list_tables() const {
        std::vector<fs::path> tables;
        for (const auto& file : fs::directory_iterator(directory_)) {
            if (file.path().extension() == ".sst") tables.push_back(file.path());
        }
        return tables;
    }

    // Writes 40 MB in scattered order, leaves room for only a quarter of a copy, and deletes every
    // second key, so that no file becomes entirely obsolete.
    void expect_recovery_of_full_volume(size_t value_size) {
        const uint64_t count = 40'000'000 / value_size;
        for (uint64_t n = 0; n < count; ++n) set(n * 7919 % count, value_size);
        store_->flush();
        store_.reset();
        leave_free(10 * kMiB);
        store_.emplace(directory_);
        for (uint64_t n = 0; n < count; n += 2) set(n, 0);
        store_->flush();
        // Each step has its own deadline, because the sweep is slow under ThreadSanitizer.
        for (uint64_t goal = 12 * kMiB; goal <= 24 * kMiB; goal += 4 * kMiB)
            ASSERT_TRUE(wait_until([&] { return space().free > goal; })) << space().free;
        reopen_and_verify();
    }

    const std::string volume_ = mount_small_volume("size=256m");
    const std::string directory_ = volume_ + "/db";
    const std::string filler_ = volume_ + "/filler";
    std::optional<Adapter> store_;
    std::map<std::string, std::pair<size_t, char>> expected_;
    std::mt19937 random_{1};
};

using Adapters = testing::Types<KvAdapter, EtcdAdapter>;
TYPED_TEST_SUITE(Stores, Adapters);

// The values that stay would each keep a file of garbage alive.
TYPED_TEST(Stores, ChurnStaysWithinThreeTimesTheLiveDataPlus64MiB) {
    for (uint64_t round = 0; round < 400; ++round) {
        for (int n = 0; n < 32; ++n) this->set(this->random_() % 320, 32 << 10);
        this->set(1000 + round, round % 2 ? 1500 : 500);
        const uint64_t limit = 3 * this->count_live_bytes() + 64 * kMiB;
        ASSERT_TRUE(wait_until([&] { return this->space().total - this->space().free <= limit; }));
    }
    this->reopen_and_verify();
}

TYPED_TEST(Stores, FullVolumeRecoversAfterLargeValuesAreDeleted) {
    this->expect_recovery_of_full_volume(20'000);
}

TYPED_TEST(Stores, FullVolumeRecoversAfterSmallValuesAreDeleted) {
    this->expect_recovery_of_full_volume(1'000);
}

TYPED_TEST(Stores, ShrinkingValuesFreeTheirSpace) {
    for (const size_t size : {100'000, 100}) {
        for (uint64_t n = 0; n < 800; ++n) this->set(n, size);
        this->store_->flush();
    }
    EXPECT_TRUE(wait_until([&] { return this->space().total - this->space().free < 64 * kMiB; }));
}

TYPED_TEST(Stores, FrequentSmallFlushesLeaveFewFiles) {
    for (uint64_t n = 0; n < 300; ++n) {
        this->set(n, 2000);
        this->store_->flush();
    }
    EXPECT_TRUE(wait_until([&] {
        return this->list_tables().size() < 40 &&
               std::distance(fs::directory_iterator(this->directory_), {}) < 300;
    }));
    this->reopen_and_verify();
}

// Each restart can interrupt a sweep.
TYPED_TEST(Stores, RandomChangesSurviveRestartsOnATightVolume) {
    this->leave_free(44 * kMiB);
    for (int restart = 0; restart < 10; ++restart) {
        for (int n = 0; n < 1500; ++n) {
            const size_t sizes[] = {0, 50, 900, 30'000};
            ASSERT_TRUE(wait_until([&] { return this->space().free > this->space().reserve(); }));
            this->set(this->random_() % 2500, sizes[this->random_() % 4]);
        }
        this->reopen_and_verify();
    }
}

TYPED_TEST(Stores, OpensOnAFullVolumeAndWaitsForSpace) {
    this->set(1, 100);
    this->store_->flush();
    this->store_.reset();
    this->leave_free(0);
    this->store_.emplace(this->directory_);
    this->leave_free(0);
    const uint64_t filler_bytes = fs::file_size(this->filler_);
    auto flushed = std::async(std::launch::async, [&] {
        // The store may still free its reservations, so the data must exceed all of its space.
        const uint64_t own_bytes = this->space().total - filler_bytes;
        for (uint64_t n = 0; n <= own_bytes / 100'000; ++n) this->set(2 + n, 100'000);
        this->store_->flush();
    });
    EXPECT_EQ(flushed.wait_for(std::chrono::milliseconds(300)), std::future_status::timeout);
    fs::remove(this->filler_);
    flushed.get();
    this->reopen_and_verify();
}

TYPED_TEST(Stores, ReportedSizeCountsOverlappingFiles) {
    for (uint64_t n = 0; n < 5000; ++n) {
        this->set(n * 7919 % 5000, 1000);
        if (n % 1000 == 0) this->store_->flush();
    }
    this->store_->flush();
    this->store_.emplace(this->directory_);
    EXPECT_GE(this->store_->report_size(), 5'000'000u);
    EXPECT_LE(this->store_->report_size(), 7'000'000u);
}

// RocksDB 7.8 (Debian 12) and 9.10 (Debian 13) must be able to read each other's files.
TYPED_TEST(Stores, WritesAnOldFormatAndRefusesANewerOneWithoutLosingIt) {
    this->set(1, 100);
    this->set(2, 5000);
    this->store_->flush();
    this->store_.reset();
    const auto replace_version = [this](int from, char to) {
        for (const fs::path& table : this->list_tables()) {
            // The format version precedes the magic number of 8 bytes.
            std::fstream file(table, std::ios::in | std::ios::out | std::ios::binary);
            EXPECT_EQ(file.seekg(-12, std::ios::end).get(), from);
            file.seekp(-12, std::ios::end).put(to);
        }
    };
    replace_version(5, 99);
    try {
        this->store_.emplace(this->directory_);
        FAIL() << "the newer format was not refused";
    } catch (const Failure& failure) {
        EXPECT_PRED_FORMAT2(testing::IsSubstring, "a newer RocksDB", failure.what());
        EXPECT_EQ(failure.exit_code(), kExitConfig);
    }
    replace_version(99, 5);
    this->store_.emplace(this->directory_);
    this->reopen_and_verify();
}

TYPED_TEST(Stores, DoesNotMistakeADestroyedFooterForANewerFormat) {
    this->set(1, 100);
    this->store_->flush();
    this->store_.reset();
    for (const fs::path& table : this->list_tables()) {
        std::fstream file(table, std::ios::in | std::ios::out | std::ios::binary);
        file.seekp(-64, std::ios::end) << std::string(64, '?');
    }
    try {
        this->store_.emplace(this->directory_);
    } catch (const std::exception& error) {
        EXPECT_PRED_FORMAT2(testing::IsNotSubstring, "a newer RocksDB", error.what());
    }
}

}  // namespace
}  // namespace assent
