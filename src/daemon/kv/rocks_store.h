// The RocksDB implementation of KvStore (doc/reference/kv-format.md). RocksDB's write-ahead log is
// disabled because the ledger serves as the log: after a crash, the daemon applies the entries
// above durable() again.
//
// Writes go into the active WriteBuffer. When it is full, it becomes the previous buffer, and a
// background thread writes its changes to one sorted SST file, which RocksDB ingests atomically.
//
// A read searches the active buffer, the previous buffer, the ValueCache and then RocksDB.
// A write need not touch the cache, because the buffers hide the outdated value. The background
// thread updates the cache before the previous buffer is discarded.
//
// A snapshot is loaded into DIR.new, which is renamed to DIR.whole once it is durable. That rename
// is the commit point: if DIR.whole exists at startup, it replaces DIR.
//
// On a full disk, the store serves reads and accepts writes until its memory limit is reached. The
// file DIR.reserve is deleted if space is needed to open the database. If that is not enough, the
// database is opened read-only until space becomes available.
#pragma once

#include <algorithm>
#include <atomic>
#include <chrono>
#include <future>
#include <memory>

#include "common/base/file_system_space.h"
#include "daemon/kv/empty_range_cache.h"
#include "daemon/kv/store.h"
#include "daemon/kv/value_cache.h"
#include "daemon/kv/value_sizes.h"
#include "daemon/kv/write_buffer.h"

namespace rocksdb {
class DB;
class Env;
class Status;
class WriteBatch;
}  // namespace rocksdb

namespace assent::rocks {
class Compactor;
class RetryingFiles;
}  // namespace assent::rocks

namespace assent::kv {

class RocksLoader;

struct RocksOptions {
    // The database directory, which is created if necessary. Its parent must exist.
    std::string dir;
    // The size at which a write buffer is rotated and flushed.
    uint64_t write_buffer_bytes = 32 << 20;
    // A buffer is also flushed when the entries applied since the last flush reach this size.
    uint64_t flush_bytes = 16 << 20;
    // Scales both limits for the first buffer. Nodes use different values so that they do not all
    // flush at the same time.
    double first_buffer_scale = 1;
    // The amount of data that is still accepted into memory while the disk is full.
    uint64_t full_disk_buffer_bytes = 64 << 20;
    // Several stores can share one cache.
    std::shared_ptr<ValueCache> cache = std::make_shared<ValueCache>(32 << 20);
    // An empty key range is cached if skipping its deleted keys took at least this long.
    int64_t slow_seek_us = 2'000;
    // If false, closing the store loses unflushed changes, like a crash of the process.
    bool flush_on_close = true;
    // The maximum number of changes that view() writes to RocksDB on the calling thread.
    size_t max_inline_changes = 8'192;
    // See rocks::CompactorOptions.
    uint64_t min_leveled_bytes = 1 << 30;

    // Flushes less often if the ledger retains the unflushed entries anyway, so that the buffer
    // absorbs more overwrites. The maximum bounds the replay after a crash.
    void fit_to_ledger(uint64_t retain_bytes) {
        flush_bytes = std::clamp<uint64_t>(retain_bytes / 2, 16 << 20, 128 << 20);
    }
    // Makes the flushed files small enough to be compacted when the volume is full.
    void fit_to_volume(const FileSystemSpace& space) {
        if (space.file_bytes() < write_buffer_bytes)
            flush_bytes = std::min(flush_bytes, space.file_bytes());
    }
};

class RocksStore : public KvStore {
  public:
    // Opens or creates the store, and verifies the checksums of all its files. Throws DamagedStore,
    // or Failure with the directory and recovery instructions for any other error.
    explicit RocksStore(const RocksOptions& options);
    ~RocksStore() override;

    // Sets the applied index of the state that was found when the store was opened.
    void set_initial_index(Index applied);
    // Starts a flush if one is due. Returns false if the write buffer is full and cannot be flushed
    // yet, because the disk is full or too slow.
    bool poll_ready();
    // See Application::last_progress_us(). Thread-safe.
    int64_t last_progress_us() const { return last_progress_us_; }
    // Starts flushing the write buffer, unless a flush is already in progress.
    void request_flush();
    // Makes operations stop waiting for disk space after a few seconds. Thread-safe.
    void begin_shutdown();
    // The returned object is thread-safe.
    ValueSizes& value_sizes() const { return value_sizes_; }

    bool get(std::string_view key, std::string& value) override;
    CachedValue get_cached(std::string_view key) const override;
    bool get_concurrently(std::string_view key, std::string& value) override;
    void end_prefetch() override;
    void prefetch(const std::vector<std::string>& keys) override;
    void scan(std::string_view from, std::string_view end, const Visitor& visit) override;
    std::unique_ptr<View> view() override;
    void prepare_write(std::string_view key) override { active_buffer_->prepare_set(key); }
    void put(std::string_view key, std::string_view value) override;
    void erase(std::string_view key) override;
    void commit(Index applied, uint64_t entry_bytes) override;
    Index durable() const override { return Index(durable_.load()); }
    uint64_t estimated_bytes() const override;
    Result<void> load(std::string_view key, std::string_view value) override;
    Result<void> install(Index applied) override;
    void abort_load() override;
    std::string name() const override { return "the kv store in " + options_.dir; }

  private:
    // How long poll_ready() waits for the previous flush.
    static constexpr std::chrono::milliseconds kFlushWait{20};

    class RocksView;
    struct PrefetchedValues;
    void open(bool verifies_files = false);
    void finish_pending_install() const;
    void ensure_nonzero_sequence_number();
    Result<void> to_load_result(const rocksdb::Status& status) const;
    bool try_reopen_writable();
    bool can_defer_flush() const;
    bool rotate_write_buffer(std::chrono::milliseconds timeout);
    void wait_for_flush();
    void compact_deleted_range(const std::vector<WriteBuffer::Change>& changes);
    void record_background_progress();
    std::vector<WriteBuffer::Change> write_changes_file(const WriteBuffer& buffer);
    void flush_buffer(const WriteBuffer& buffer, Index applied, bool memtable_is_dirty);
    bool write_to_memtable(const WriteBuffer& buffer);
    ValueCache::Key make_cache_key(std::string_view key) const {
        return {cache_owner_, key, WriteBuffer::hash(key)};
    }
    CachedValue find(std::string_view key, std::string& buffer) const;
    void update_cache(const WriteBuffer& buffer) const;
    void clear_previous_buffer();
    bool check_and_record_repeated_read(std::string_view key);
    uint64_t scaled_limit(uint64_t bytes) const { return uint64_t(buffer_scale_ * double(bytes)); }
    void check(const rocksdb::Status& status, const char* operation) const;

    const RocksOptions options_;
    std::shared_ptr<rocks::RetryingFiles> files_;
    std::unique_ptr<rocksdb::Env> env_;
    std::shared_ptr<rocksdb::DB> db_;
    // Null while the database is read-only.
    std::unique_ptr<rocks::Compactor> compactor_;
    std::unique_ptr<rocksdb::WriteBatch> batch_;
    std::shared_ptr<WriteBuffer> active_buffer_;
    std::shared_ptr<WriteBuffer> previous_buffer_;
    // True if a view may refer to previous_buffer_, which then cannot be reused.
    bool is_previous_buffer_shared_ = false;
    // Identifies the current contents in the cache. It changes when a snapshot is installed.
    uint64_t cache_owner_ = options_.cache->create_owner();
    // Holds the result of get_cached().
    mutable std::string cached_value_;
    // A hash-indexed bitmap of the keys that were recently read from RocksDB.
    std::vector<bool> read_filter_;
    size_t read_filter_count_ = 0;
    // The values that prefetch() has read.
    std::unique_ptr<PrefetchedValues> prefetched_;
    // The background flush of the previous buffer. Nothing else may write to RocksDB while it is
    // running.
    std::future<void> flush_;
    // True if the application thread is waiting for flush_ or is about to.
    std::atomic<bool> flush_is_urgent_ = false;
    std::atomic<uint64_t> flush_steps_ = 0;
    uint64_t last_background_work_ = 0;
    // Only the application thread sets this, so it does not advance if that thread is stuck.
    std::atomic<int64_t> last_progress_us_ = 0;
    // The changes that flush_ is writing, which views share. Null until a view needs them.
    std::shared_ptr<const FrozenChanges> flushing_changes_;
    // A copy of the changes in active_buffer_ as of index active_copy_index_. It is shared between
    // views and is null until a view needs it.
    std::shared_ptr<const FrozenChanges> active_copy_;
    Index active_copy_index_;
    std::atomic<uint64_t> durable_ = 0;
    mutable EmptyRangeCache empty_ranges_;
    mutable ValueSizes value_sizes_;
    // True if RocksDB's memtable contains changes for which no flush has been started.
    bool memtable_is_dirty_ = false;
    // The applied index, including the changes in active_buffer_.
    Index applied_;
    // The size of the entries that were applied since the last rotation.
    uint64_t applied_entry_bytes_ = 0;
    double buffer_scale_ = 1;
    // True if no batch is partially applied, so that the state can be flushed.
    bool is_committed_ = true;
    std::unique_ptr<RocksLoader> loader_;
    uint64_t bytes_since_space_check_ = 0;
    bool read_only_ = false;
    // The number of keys deleted since the last rotation.
    uint64_t deletes_since_rotation_ = 0;
    // The number of keys that were deleted since compact_deleted_range() last requested a
    // compaction, and the range that they span.
    uint64_t deletes_since_compaction_ = 0;
    std::string deleted_from_;
    std::string deleted_to_;
};

}  // namespace assent::kv
