// Tests the kv application: the effects and results of writes, and that a crash loses nothing that
// was reported as durable.
#include <gtest/gtest.h>

#include <chrono>
#include <filesystem>
#include <fstream>
#include <map>
#include <random>
#include <thread>

#include "common/codec/kv_requests.h"
#include "daemon/kv/kv.h"

namespace assent::kv {
namespace {

namespace fs = std::filesystem;

EntryPtr make_entry(uint64_t index, EntryKind kind, std::string data = {}) {
    Entry e;
    e.index = Index(index);
    e.epoch = Epoch(1);
    e.kind = kind;
    e.data = std::move(data);
    return std::make_shared<Entry>(std::move(e));
}

EntryPtr config_entry(uint64_t index, ClusterId cluster) {
    Entry e;
    e.index = Index(index);
    e.kind = EntryKind::config;
    Config config;
    config.cluster = cluster;
    e.config = std::make_shared<Config>(std::move(config));
    return std::make_shared<Entry>(std::move(e));
}

class KvTest : public ::testing::Test {
  protected:
    KvTest() {
        std::string name = (fs::temp_directory_path() / "assent-kv-XXXXXX").string();
        if (!::mkdtemp(name.data())) throw std::runtime_error("no temporary folder");
        dir_ = name;
        options_.dir = dir_ + "/kv";
        open();
    }
    ~KvTest() override {
        kv_.reset();
        fs::remove_all(dir_);
    }

    void open() { kv_ = std::make_unique<Kv>(options_); }
    void reopen() {
        kv_.reset();
        open();
    }
    // Closes the store cleanly. From now on, closing it simulates a crash and loses unflushed
    // changes.
    void reopen_without_flush_on_close() {
        options_.flush_on_close = false;
        reopen();
    }
    void crash() {
        ASSERT_FALSE(options_.flush_on_close);
        reopen();
    }

    // Applies the writes as the next batch and returns their results by index.
    std::map<uint64_t, WriteResult> write(const std::vector<std::string>& requests) {
        std::vector<EntryPtr> entries;
        for (const std::string& request : requests)
            entries.push_back(
                make_entry(log_.size() + entries.size() + 1, EntryKind::write, request));
        return apply(entries);
    }
    std::map<uint64_t, WriteResult> apply(const std::vector<EntryPtr>& entries) {
        log_.insert(log_.end(), entries.begin(), entries.end());
        std::vector<AppliedResult> results;
        kv_->apply(entries, results);
        std::map<uint64_t, WriteResult> out;
        for (const auto& r : results) {
            EXPECT_FALSE(r.result.empty());
            auto result = decode_result(r.result);
            EXPECT_TRUE(result);
            out[r.index.value] = *result;
        }
        return out;
    }
    // Replays the entries as the daemon does after a restart, in batches of `step` entries.
    void replay(size_t step) {
        std::vector<AppliedResult> results;
        for (size_t at = kv_->durable_applied().value; at < log_.size(); at += step) {
            const auto end = log_.begin() + long(std::min(at + step, log_.size()));
            kv_->apply({log_.begin() + long(at), end}, results);
        }
    }
    std::optional<std::string> get(std::string_view key) {
        auto answer = kv_->query(encode_get(key), Index(log_.size()));
        EXPECT_TRUE(answer);
        auto out = decode_get(*answer);
        EXPECT_TRUE(out);
        EXPECT_EQ(out->index, Index(log_.size()));
        return out->value;
    }
    // Executes a query with the same calls as ApplicationRunner, but on the calling thread.
    Result<std::string> run_query(const std::string& request) {
        const Index applied(log_.size());
        const auto read = kv_->prepare_scan(request, applied);
        return read ? (*read)() : kv_->query(request, applied);
    }
    ScanAnswer scan(std::string_view prefix, uint32_t limit = 0,
                    std::optional<std::string_view> after = {}) {
        auto answer = run_query(encode_scan(prefix, limit, after));
        EXPECT_TRUE(answer);
        return *decode_scan(*answer);
    }
    ScanAnswer page(std::string_view prefix, uint64_t scan_id,
                    std::optional<std::string_view> after = {}, uint32_t limit = 0) {
        return *decode_scan(*run_query(encode_scan(prefix, limit, after, scan_id)));
    }
    // Starts a scan that has a second page.
    ScanAnswer begin_scan() {
        const ScanAnswer first = page("", 0);
        EXPECT_TRUE(first.has_more);
        EXPECT_NE(first.scan, 0u);
        return first;
    }
    void set_page_size(uint32_t entries) {
        options_.max_scan_entries = entries;
        reopen();
    }
    static std::string keys(const ScanAnswer& answer) {
        std::string out;
        for (const auto& [key, value] : answer.entries) out += (out.empty() ? "" : " ") + key;
        return out;
    }
    template <typename Fn> static std::string capture_failure(Fn fn) {
        try {
            fn();
        } catch (const Failure& failure) {
            return failure.what();
        }
        return "no failure";
    }
    // Returns random writes of every kind on a small set of keys.
    std::vector<std::string> random_writes(size_t count, size_t value_bytes = 8) {
        std::vector<std::string> out;
        for (size_t i = 0; i < count; ++i) {
            const std::string key = "key" + std::to_string(random_() % 50);
            const std::string value = std::string(value_bytes, char('a' + random_() % 3));
            const std::string other = std::string(value_bytes, char('a' + random_() % 3));
            switch (random_() % 4) {
                case 0: out.push_back(encode_del(key)); break;
                case 1: out.push_back(encode_cas(key, other, value)); break;
                case 2: out.push_back(encode_cas(key, {}, value)); break;
                default: out.push_back(encode_put(key, value)); break;
            }
        }
        return out;
    }

    std::string dir_;
    KvOptions options_;
    std::unique_ptr<Kv> kv_;
    std::vector<EntryPtr> log_;
    std::mt19937 random_{7};
};

// A thousand small writes can each return a large value, so they must be split into batches.
TEST_F(KvTest, LargeResultsSplitBatch) {
    constexpr size_t kValue = 1 << 20;
    write({encode_put("key", std::string(kValue, 'v'))});
    std::vector<EntryPtr> entries;
    for (uint64_t i = 0; i < 20; ++i)
        entries.push_back(make_entry(2 + i, EntryKind::write, encode_cas("key", "x", "y")));
    size_t all = 0;
    while (!entries.empty()) {
        std::vector<AppliedResult> results;
        const size_t done = kv_->apply(entries, results);
        ASSERT_EQ(results.size(), done);
        ASSERT_LE(done, 5u);
        ASSERT_GT(done, 0u);
        all += done;
        entries.erase(entries.begin(), entries.begin() + long(done));
    }
    EXPECT_EQ(all, 20u);
    EXPECT_EQ(kv_->find_result(Index(21))->size(), kv_->find_result(Index(2))->size());
}

// Copies a snapshot from one store to another in chunks. The test can corrupt the last chunk.
Result<void> copy_snapshot(Kv& from, Kv& to, Index index, bool damage = false) {
    for (;;) {
        auto chunk = from.save_snapshot_chunk(1000);
        if (!chunk) return Error{chunk.error()};
        if (chunk->bytes.empty()) break;
        EXPECT_EQ(chunk->index, index);
        if (damage) chunk->bytes[chunk->bytes.size() / 2] ^= 1;
        if (auto status = to.load_snapshot_chunk(chunk->bytes); !status) return status;
    }
    from.end_save();
    return to.install_snapshot(index, {1, 2});
}

TEST_F(KvTest, SnapshotReplacesState) {
    std::vector<std::string> requests;
    for (int i = 0; i < 200; ++i)
        requests.push_back(encode_put("key" + std::to_string(i), std::string(50, 'v')));
    apply({config_entry(1, {1, 2})});
    write(requests);
    write({encode_del("key7"), encode_del("none")});
    KvOptions other = options_;
    other.dir = dir_ + "/other";
    auto to = std::make_unique<Kv>(other);
    std::vector<AppliedResult> results;
    to->apply({config_entry(1, {1, 2}), make_entry(2, EntryKind::write, encode_put("old", "x"))},
              results);

    const Index index(log_.size());
    EXPECT_FALSE(copy_snapshot(*kv_, *to, index, true));
    to->end_load();
    kv_->end_save();
    ASSERT_TRUE(copy_snapshot(*kv_, *to, index));
    EXPECT_EQ(to->digest(), kv_->digest());
    EXPECT_EQ(to->durable_applied(), index);
    EXPECT_FALSE(fs::exists(other.dir + ".new") || fs::exists(other.dir + ".whole"));
    ASSERT_TRUE(to->find_result(index));
    EXPECT_EQ(*to->find_result(index), *kv_->find_result(index));
    // The store continues from the snapshot and still has it after a restart.
    to->apply({make_entry(index.value + 1, EntryKind::write, encode_put("new", "y"))}, results);
    to.reset();
    to = std::make_unique<Kv>(other);
    EXPECT_EQ(to->durable_applied(), next(index));
}

// The snapshot is large enough to need several SST files.
TEST_F(KvTest, LargeSnapshotReplacesState) {
    for (int i = 0; i < 70; ++i)
        write({encode_put("key" + std::to_string(i), std::string(1 << 20, char('0' + i)))});
    KvOptions other = options_;
    other.dir = dir_ + "/other";
    Kv to(other);
    ASSERT_TRUE(copy_snapshot(*kv_, to, Index(log_.size())));
    EXPECT_EQ(to.digest(), kv_->digest());
}

// A value that was read from disk just before the installation must not enter the cache.
TEST_F(KvTest, InstallingSnapshotDiscardsPendingReads) {
    apply({config_entry(1, {1, 2})});
    write({encode_put("a", "old")});
    reopen();
    KvOptions other = options_;
    other.dir = dir_ + "/other";
    Kv from(other);
    std::vector<AppliedResult> results;
    from.apply({config_entry(1, {1, 2}), make_entry(2, EntryKind::write, encode_put("a", "new"))},
               results);
    ASSERT_TRUE(kv_->query_from_store(encode_get("a"), Index(2)));
    ASSERT_TRUE(copy_snapshot(from, *kv_, Index(2)));
    EXPECT_EQ(get("a"), "new");
}

// Simulates a power loss after the snapshot was complete but before its final rename.
TEST_F(KvTest, RestartFinishesInstallingCompleteSnapshot) {
    write({encode_put("a", "1")});
    kv_.reset();
    fs::rename(options_.dir, options_.dir + ".whole");
    fs::create_directory(options_.dir);
    std::ofstream(options_.dir + "/CURRENT") << "half removed";
    fs::create_directory(options_.dir + ".new");
    open();
    EXPECT_EQ(get("a"), "1");
    EXPECT_FALSE(fs::exists(options_.dir + ".whole") || fs::exists(options_.dir + ".new"));
}

// Simulates a power loss while the snapshot was being loaded.
TEST_F(KvTest, RestartDiscardsIncompleteSnapshot) {
    write({encode_put("a", "1")});
    kv_.reset();
    fs::create_directory(options_.dir + ".new");
    std::ofstream(options_.dir + ".new/CURRENT") << "half written";
    open();
    EXPECT_EQ(get("a"), "1");
    EXPECT_FALSE(fs::exists(options_.dir + ".new"));
}

TEST_F(KvTest, PutGetAndDelete) {
    EXPECT_TRUE(write({encode_put("a", "1"), encode_put("b", ""), encode_put("a", "2")}).empty());
    EXPECT_EQ(get("a"), "2");
    EXPECT_EQ(get("b"), "");
    EXPECT_EQ(get("c"), std::nullopt);
    EXPECT_TRUE(write({encode_del("a")}).empty());
    EXPECT_EQ(get("a"), std::nullopt);
    EXPECT_STREQ(kv_->kind(), "kv");
}

TEST_F(KvTest, DeletingAbsentKeySucceeds) {
    EXPECT_TRUE(
        write({encode_del("a"), encode_put("a", "1"), encode_del("a"), encode_del("a")}).empty());
    EXPECT_EQ(get("a"), std::nullopt);
}

TEST_F(KvTest, CasSeesEarlierWritesOfSameBatch) {
    const auto results =
        write({encode_put("a", "1"), encode_cas("a", "1", "2"), encode_cas("a", "1", "3"),
               encode_del("a"), encode_cas("a", "2", "4"), encode_cas("a", {}, "5"),
               encode_cas("a", {}, "6")});
    ASSERT_EQ(results.size(), 3u);
    EXPECT_FALSE(results.at(3).done);
    EXPECT_EQ(results.at(3).current, "2");
    EXPECT_FALSE(results.at(5).done);
    EXPECT_EQ(results.at(5).current, std::nullopt);
    EXPECT_EQ(results.at(7).current, "5");
    EXPECT_EQ(get("a"), "5");
}

TEST_F(KvTest, CasSeesEarlierBatches) {
    write({encode_put("a", ""), encode_put("b", "x")});
    EXPECT_TRUE(write({encode_cas("a", "", "1")}).empty());
    EXPECT_EQ(get("a"), "1");
    EXPECT_EQ(write({encode_cas("a", {}, "2")}).at(4).current, "1");
    EXPECT_EQ(write({encode_cas("c", "", "2")}).at(5).current, std::nullopt);
    EXPECT_TRUE(write({encode_cas("b", "x", {})}).empty());
    EXPECT_EQ(get("b"), std::nullopt);
    EXPECT_TRUE(write({encode_cas("b", {}, {})}).empty());
    EXPECT_EQ(get("b"), std::nullopt);
}

TEST_F(KvTest, OutcomeIsIndependentOfBatching) {
    const auto writes = random_writes(2000);
    std::map<uint64_t, WriteResult> one_by_one;
    for (const auto& w : writes) one_by_one.merge(write({w}));
    const uint64_t digest = kv_->digest();
    std::vector<EntryPtr> log;
    log.swap(log_);

    options_.dir += "2";
    reopen();
    const auto from_memory = apply(log);
    EXPECT_EQ(kv_->digest(), digest);
    ASSERT_EQ(from_memory.size(), one_by_one.size());
    for (const auto& [index, result] : one_by_one) {
        EXPECT_EQ(from_memory.at(index).done, result.done) << index;
        EXPECT_EQ(from_memory.at(index).current, result.current) << index;
    }
}

TEST_F(KvTest, RejectsRepeatedOrSkippedEntries) {
    write({encode_put("a", "1")});
    std::vector<AppliedResult> results;
    EXPECT_NE(capture_failure([&] {
                  kv_->apply({log_[0]}, results);
              }).find("entry 1 but expected entry 2"),
              std::string::npos);
    EXPECT_NE(capture_failure([&] {
                  kv_->apply({make_entry(3, EntryKind::epoch)}, results);
              }).find("entry 3 but expected entry 2"),
              std::string::npos);
    EXPECT_NE(capture_failure([&] {
                  kv_->apply({make_entry(2, EntryKind::write, encode_put("a", "2")),
                              make_entry(4, EntryKind::epoch)},
                             results);
              }).find("entry 4 but expected entry 3"),
              std::string::npos);
    EXPECT_EQ(get("a"), "1");
    write({encode_put("a", "2")});
    EXPECT_EQ(get("a"), "2");
}

TEST_F(KvTest, NonWriteEntriesOnlyAdvanceIndex) {
    const ClusterId cluster{5, 0xffffffffffffffff};
    apply({config_entry(1, cluster), make_entry(2, EntryKind::epoch),
           make_entry(3, EntryKind::cancel)});
    write({encode_put("a", "1")});
    EXPECT_EQ(kv_->cluster(), cluster);
    reopen();
    EXPECT_EQ(kv_->cluster(), cluster);
    EXPECT_EQ(kv_->durable_applied(), Index(4));
    std::vector<AppliedResult> results;
    EXPECT_NE(capture_failure([&] {
                  kv_->apply({config_entry(5, {6, 6})}, results);
              }).find("different history"),
              std::string::npos);
}

TEST_F(KvTest, OriginalResultsSurviveRestart) {
    write({encode_put("a", "1"), encode_cas("a", "0", "2"), encode_cas("b", "1", {})});
    for (int round = 0; round < 2; ++round) {
        EXPECT_EQ(*kv_->find_result(Index(1)), "");
        EXPECT_EQ(decode_result(*kv_->find_result(Index(2)))->current, "1");
        EXPECT_EQ(decode_result(*kv_->find_result(Index(3)))->current, std::nullopt);
        EXPECT_FALSE(kv_->find_result(Index(4)));
        reopen();
    }
}

TEST_F(KvTest, DiscardedResultsAreReportedAsUnknown) {
    write({encode_put("z", "1")});
    const std::string failing = encode_cas("a", "1", "2");
    write(std::vector<std::string>(kMaxStoredResults, failing));
    EXPECT_TRUE(kv_->find_result(Index(2)));
    EXPECT_EQ(*kv_->find_result(Index(1)), "");
    write({failing, encode_put("z", "2")});
    for (int round = 0; round < 2; ++round) {
        EXPECT_FALSE(kv_->find_result(Index(1)));
        EXPECT_FALSE(kv_->find_result(Index(2)));
        EXPECT_NE(*kv_->find_result(Index(3)), "");
        EXPECT_NE(*kv_->find_result(Index(kMaxStoredResults + 2)), "");
        EXPECT_EQ(*kv_->find_result(Index(kMaxStoredResults + 3)), "");
        reopen();
    }
}

TEST_F(KvTest, LimitsBytesOfStoredResults) {
    const std::string large(1 << 20, 'x');
    write({encode_put("a", large)});
    for (int i = 0; i < 80; ++i) write({encode_cas("a", "", "")});
    EXPECT_FALSE(kv_->find_result(Index(2)));
    EXPECT_EQ(decode_result(*kv_->find_result(Index(81)))->current, large);
}

TEST_F(KvTest, CrashRevertsToDurableState) {
    write(random_writes(300));
    reopen_without_flush_on_close();
    EXPECT_EQ(kv_->durable_applied(), Index(300));
    const uint64_t at_300 = kv_->digest();
    write(random_writes(200));
    const uint64_t at_500 = kv_->digest();
    EXPECT_EQ(kv_->durable_applied(), Index(300));
    const auto result = kv_->find_result(Index(420));

    crash();
    EXPECT_EQ(kv_->durable_applied(), Index(300));
    EXPECT_EQ(kv_->digest(), at_300);
    replay(7);
    EXPECT_EQ(kv_->digest(), at_500);
    EXPECT_EQ(*kv_->find_result(Index(420)), *result);
}

TEST_F(KvTest, CrashBeforeFirstFlushRevertsToEmptyStore) {
    reopen_without_flush_on_close();
    write(random_writes(20));
    const uint64_t digest = kv_->digest();
    crash();
    EXPECT_EQ(kv_->durable_applied(), Index(0));
    replay(3);
    EXPECT_EQ(kv_->digest(), digest);
}

TEST_F(KvTest, FlushesOnRequest) {
    write({encode_put("a", "1")});
    EXPECT_EQ(kv_->durable_applied(), Index(0));
    kv_->request_flush();
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(60);
    while (kv_->durable_applied() == Index(0) && std::chrono::steady_clock::now() < deadline)
        std::this_thread::yield();
    EXPECT_EQ(kv_->durable_applied(), Index(1));
}

// Flushes run concurrently with writes. After a crash, the store must be at or above the last
// reported durable index and must have exactly the state of its index.
TEST_F(KvTest, StateReportedAsDurableSurvivesCrash) {
    options_.write_buffer_bytes = 16 << 10;
    options_.flush_bytes = 128 << 10;
    reopen_without_flush_on_close();
    std::vector<uint64_t> digests{kv_->digest()};
    for (int round = 0; round < 4; ++round) {
        const Index before = kv_->durable_applied();
        while (kv_->durable_applied().value < before.value + 300) {
            write(random_writes(1 + random_() % 9, 900));
            digests.resize(log_.size() + 1);
            digests.back() = kv_->digest();
        }
        const Index durable = kv_->durable_applied();
        crash();
        EXPECT_GE(kv_->durable_applied(), durable);
        const uint64_t at = kv_->durable_applied().value;
        ASSERT_LT(at, digests.size());
        ASSERT_NE(digests[at], 0u) << "the applied index is in the middle of a batch";
        EXPECT_EQ(kv_->digest(), digests[at]);
        replay(5);
        EXPECT_EQ(kv_->digest(), digests.back());
    }
}

// Keys move constantly between the write buffers, the cache and RocksDB during this test.
TEST_F(KvTest, BehavesLikeReferenceMap) {
    options_.write_buffer_bytes = 4 << 10;
    options_.cache = std::make_shared<ValueCache>((32 << 10) + 300 * kVersionBytes);
    options_.flush_bytes = 64 << 10;
    reopen();
    std::map<std::string, std::string> model;
    int from_memory = 0, learned = 0;
    for (int n = 0; n < 20'000; ++n) {
        const std::string key = "key" + std::to_string(random_() % 300);
        const auto known = model.find(key);
        const std::optional<std::string> expected =
            known == model.end() ? std::nullopt : std::optional(known->second);
        if (const auto quick = kv_->query_from_memory(encode_get(key), Index(log_.size()))) {
            ++from_memory;
            ASSERT_EQ(decode_get(*quick)->value, expected) << key;
        }
        if (n % 5 == 0) {
            const std::vector<std::string> together = {encode_get("key" + std::to_string(n % 300)),
                                                       encode_get(key), encode_get("none")};
            if (n % 10 == 0) kv_->prefetch({together.begin(), together.end()});
            const auto from_store = kv_->query_from_store(encode_get(key), Index(log_.size()));
            ASSERT_TRUE(from_store && *from_store);
            ASSERT_EQ(decode_get(**from_store)->value, expected) << key;
            kv_->end_prefetch();
            learned += kv_->query_from_memory(encode_get(key), Index(log_.size())).has_value();
        }
        ASSERT_EQ(get(key), expected) << key;
        if (n % 3 == 0) continue;
        const std::string value(random_() % 60, char('a' + n % 26));
        if (n % 7 == 0)
            model.erase(key);
        else
            model[key] = value;
        write({n % 7 == 0 ? encode_del(key) : encode_put(key, value)});
        if (n % 1000 != 1) continue;
        const auto all = scan("key").entries;
        ASSERT_EQ((std::map<std::string, std::string>(all.begin(), all.end())), model);
    }
    EXPECT_GT(learned, 3'000);
    EXPECT_GT(from_memory, 1000);
    EXPECT_LT(from_memory, 19'000);
    EXPECT_FALSE(kv_->query_from_memory(encode_scan("key", 0), Index(log_.size())));
}

TEST_F(KvTest, DurableIndexAdvancesWithoutDataChanges) {
    options_.flush_bytes = 64 << 10;
    reopen();
    write({encode_put("a", "1")});
    const std::string large(1000, 'x');
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(20);
    while (kv_->durable_applied() == Index(0) && std::chrono::steady_clock::now() < deadline)
        write({encode_cas("a", large, large)});
    EXPECT_GT(kv_->durable_applied(), Index(0));
    EXPECT_GE(log_.size(), 30u);
}

TEST_F(KvTest, ScanResumesAfterLastKey) {
    write({encode_put("a", "1"), encode_put("b1", "2"), encode_put("b2", "3"),
           encode_put("b3", "4"), encode_put("c", "5"), encode_put("b\xff\xff", "6"),
           encode_put(std::string("b2\0", 3), "7")});
    EXPECT_EQ(keys(scan("")), std::string("a b1 b2 b2\0 b3 b\xff\xff c", 20));
    EXPECT_EQ(keys(scan("b")), std::string("b1 b2 b2\0 b3 b\xff\xff", 16));
    EXPECT_EQ(keys(scan("b\xff")), "b\xff\xff");
    EXPECT_EQ(keys(scan("d")), "");
    ScanAnswer part = scan("b", 2);
    EXPECT_EQ(keys(part), "b1 b2");
    EXPECT_TRUE(part.has_more);
    part = scan("b", 3, "b2");
    EXPECT_EQ(keys(part), std::string("b2\0 b3 b\xff\xff", 10));
    EXPECT_FALSE(part.has_more);
    EXPECT_EQ(keys(scan("b", 0, "a")), keys(scan("b")));
    EXPECT_EQ(keys(scan("b", 0, "c")), "");
}

TEST_F(KvTest, ScanPageIsLimitedByCountAndBytes) {
    options_.max_scan_entries = 10;
    options_.max_scan_bytes = 1000;
    reopen();
    std::vector<std::string> writes;
    for (int i = 10; i < 40; ++i) writes.push_back(encode_put("s" + std::to_string(i), "v"));
    for (int i = 10; i < 20; ++i)
        writes.push_back(encode_put("t" + std::to_string(i), std::string(300, 'v')));
    writes.push_back(encode_put("u", std::string(5000, 'v')));
    write(writes);
    EXPECT_EQ(scan("s", 1000).entries.size(), 10u);
    EXPECT_EQ(scan("t").entries.size(), 3u);
    EXPECT_TRUE(scan("t").has_more);
    EXPECT_EQ(scan("u").entries.size(), 1u);
    EXPECT_FALSE(scan("u").has_more);

    size_t seen = 0;
    std::optional<std::string> after;
    for (bool more = true; more;) {
        const ScanAnswer part = scan("", 0, after);
        seen += part.entries.size();
        after = part.entries.back().first;
        more = part.has_more;
    }
    EXPECT_EQ(seen, 41u);
}

// A scan must not miss a key that moves from the unread range to the range already read.
TEST_F(KvTest, AllPagesOfScanComeFromOneState) {
    set_page_size(2);
    write({encode_put("b", "1"), encode_put("c", "2"), encode_put("d", "3"), encode_put("e", "4"),
           encode_put("moves", "5")});
    ScanAnswer part = begin_scan();
    std::string all = keys(part);
    const uint64_t scan = part.scan;
    while (part.has_more) {
        write({encode_put("a", "5"), encode_del("moves"), encode_put("d", "new"),
               encode_put("f", "new")});
        part = page("", scan, part.entries.back().first);
        EXPECT_EQ(part.index, Index(5));
        all += " " + keys(part);
        EXPECT_NE(part.entries[0].second, "new");
    }
    EXPECT_EQ(all, "b c d e moves");
    EXPECT_EQ(part.scan, 0u);
    EXPECT_TRUE(page("", scan).is_expired) << "a completed scan must not be retained";
    EXPECT_EQ(keys(page("", 0)), "a b");
}

TEST_F(KvTest, ScanIsRetainedOnlyIfItHasMorePages) {
    set_page_size(3);
    write({encode_put("a", "1"), encode_put("b", "2"), encode_put("c", "3"), encode_put("d", "4")});
    EXPECT_EQ(page("", 0, {}, 2).scan, 0u) << "the scan reached the client's limit";
    EXPECT_TRUE(page("", 0, {}, 2).has_more);
    EXPECT_EQ(page("x", 0).scan, 0u) << "the range is empty";
    EXPECT_EQ(scan("").scan, 0u) << "the client did not request a retained scan";
    EXPECT_TRUE(page("", 4711).is_expired) << "the scan ID was never issued";
}

TEST_F(KvTest, ScanExpiresAtRestart) {
    set_page_size(1);
    write({encode_put("a", "1"), encode_put("b", "2")});
    const uint64_t scan = begin_scan().scan;
    EXPECT_FALSE(page("", scan).is_expired);
    reopen();
    EXPECT_TRUE(page("", scan).is_expired);
}

TEST_F(KvTest, LimitsNumberOfRetainedScans) {
    options_.max_scans = 3;
    set_page_size(1);
    write({encode_put("a", "1"), encode_put("b", "2"), encode_put("c", "3")});
    const uint64_t used = begin_scan().scan;
    const uint64_t idle = begin_scan().scan;
    begin_scan();
    EXPECT_FALSE(page("", used).is_expired);
    begin_scan();
    EXPECT_TRUE(page("", idle).is_expired);
    EXPECT_FALSE(page("", used).is_expired);
}

TEST_F(KvTest, LimitsLifetimeOfRetainedScans) {
    options_.scan_idle_timeout_us = -1;
    set_page_size(1);
    write({encode_put("a", "1"), encode_put("b", "2")});
    const uint64_t scan = begin_scan().scan;
    EXPECT_FALSE(page("", scan).is_expired) << "an idle scan expires only when keys are written";
    write({encode_put("c", "3")});
    EXPECT_TRUE(page("", scan).is_expired);
}

TEST_F(KvTest, ValidatesRequests) {
    options_.max_write_bytes = 100;
    reopen();
    EXPECT_TRUE(kv_->inspect_write(encode_put(std::string(4096, 'k'), std::string(100, 'v'))));
    EXPECT_TRUE(kv_->inspect_write(encode_cas("k", "", {})));
    EXPECT_NE(kv_->inspect_write(encode_put("k", std::string(101, 'v')))
                  .error()
                  .find("max_write_bytes is 100"),
              std::string::npos);
    EXPECT_FALSE(kv_->inspect_write(encode_cas("k", std::string(101, 'v'), "v")));
    EXPECT_FALSE(kv_->inspect_write(encode_cas("k", {}, std::string(101, 'v'))));
    EXPECT_NE(kv_->inspect_write(encode_put("", "v")).error().find("1 to 4096 bytes"),
              std::string::npos);
    EXPECT_NE(
        kv_->inspect_write(encode_del(std::string(4097, 'k'))).error().find("1 to 4096 bytes"),
        std::string::npos);
    EXPECT_FALSE(kv_->inspect_write(""));
    EXPECT_FALSE(kv_->inspect_write("hello"));
    EXPECT_FALSE(kv_->inspect_write(encode_put("k", "v").substr(0, 5)));
    EXPECT_FALSE(kv_->inspect_write(encode_put("k", "v") + encode_put("k", "v")));
    // An operation from a future version.
    EXPECT_FALSE(kv_->inspect_write(std::string("\x22\x03\x0a\x01k", 5)));
    // A field from a future version.
    EXPECT_FALSE(kv_->inspect_write(std::string("\x12\x05\x0a\x01k\x18\x01", 7)));
    // A delete with two keys.
    EXPECT_FALSE(kv_->inspect_write(std::string("\x12\x06\x0a\x01k\x0a\x01l", 8)));
    EXPECT_FALSE(kv_->query("hello", Index(0)));
    EXPECT_FALSE(kv_->query("", Index(0)));
    EXPECT_FALSE(kv_->query(encode_get(""), Index(0)));
}

TEST_F(KvTest, UndecodableEntryFailsWithoutChangingState) {
    write({encode_put("a", "1")});
    std::vector<AppliedResult> results;
    const std::string message = capture_failure([&] {
        kv_->apply({make_entry(2, EntryKind::write, encode_put("a", "2")),
                    make_entry(3, EntryKind::write, "hello")},
                   results);
    });
    EXPECT_NE(message.find("cannot apply entry 3"), std::string::npos) << message;
    EXPECT_EQ(get("a"), "1");
}

TEST_F(KvTest, DigestDistinguishesStates) {
    const uint64_t empty = kv_->digest();
    write({encode_put("ab", "c")});
    const uint64_t one = kv_->digest();
    EXPECT_NE(one, empty);
    reopen();
    EXPECT_EQ(kv_->digest(), one);
    options_.dir += "2";
    log_.clear();
    reopen();
    write({encode_put("a", "bc")});
    EXPECT_NE(kv_->digest(), one);
}

TEST_F(KvTest, RejectsDirectoryInUse) {
    const std::string message = capture_failure([&] { Kv second(options_); });
    EXPECT_NE(message.find(options_.dir + " is in use"), std::string::npos) << message;
}

TEST_F(KvTest, DamagedStoreReportsRecoveryInstructions) {
    write(random_writes(100));
    kv_.reset();
    for (const auto& file : fs::directory_iterator(options_.dir)) {
        if (file.path().filename().string().starts_with("MANIFEST"))
            fs::resize_file(file.path(), 10);
    }
    const std::string message = capture_failure([&] { open(); });
    EXPECT_NE(message.find(options_.dir), std::string::npos) << message;
    EXPECT_NE(message.find("replaces damaged files"), std::string::npos) << message;
}

TEST_F(KvTest, DamagedValueIsFoundWhenTheStoreIsOpened) {
    write({encode_put("large", std::string(100'000, 'x'))});
    kv_.reset();
    for (const auto& table : fs::directory_iterator(options_.dir)) {
        if (table.path().extension() != ".sst" || table.file_size() < 100'000) continue;
        std::fstream(table.path(), std::ios::in | std::ios::out).seekp(50'000).put('y');
    }
    EXPECT_THROW(open(), DamagedStore);
}

TEST_F(KvTest, MissingFileIsReportedAsDamageAndDestroysNoData) {
    write(random_writes(100));
    const uint64_t digest = kv_->digest();
    for (const std::string_view name : {"CURRENT", "MANIFEST"}) {
        kv_.reset();
        fs::path missing;
        for (const auto& file : fs::directory_iterator(options_.dir)) {
            if (file.path().filename().string().starts_with(name)) missing = file.path();
            if (file.path().extension() == ".log") fs::remove(file.path());
        }
        fs::rename(missing, options_.dir + ".missing");
        ASSERT_THROW(open(), DamagedStore) << name;
        fs::rename(options_.dir + ".missing", missing);
        open();
        EXPECT_EQ(kv_->digest(), digest);
    }
}

TEST_F(KvTest, MissingFileReportsRecoveryInstructions) {
    write(random_writes(100));
    kv_.reset();
    for (const auto& file : fs::directory_iterator(options_.dir)) {
        if (file.path().extension() == ".sst") fs::remove(file.path());
    }
    const std::string message = capture_failure([&] { open(); });
    EXPECT_NE(message.find("replaces damaged files"), std::string::npos) << message;
}

TEST_F(KvTest, ReportsInvalidPath) {
    std::ofstream(dir_ + "/file") << "x";
    options_.dir = dir_ + "/file/kv";
    const std::string message = capture_failure([&] { Kv second(options_); });
    EXPECT_NE(message.find(options_.dir), std::string::npos) << message;
}

TEST(KvRequests, RejectsRepliesOfOtherApplications) {
    EXPECT_FALSE(decode_result("hello"));
    // A status from a future version.
    EXPECT_FALSE(decode_result(std::string("\x08\x09", 2)));
    EXPECT_FALSE(decode_get("hello"));
    EXPECT_FALSE(decode_scan("hello"));
    EXPECT_TRUE(decode_result("")->done);
}

}  // namespace
}  // namespace assent::kv
