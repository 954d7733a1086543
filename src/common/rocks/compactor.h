// Frees the space of overwritten and deleted data, in steps that fit on the disk.
//
// RocksDB's own compactions ignore the free space, and wait for a number of files whatever their
// garbage. This class instead sweeps the database (see layout.h) when about half of it may be
// garbage, and sooner when space is short. Under steady churn, the files therefore stay within
// three times the live data plus 64 MiB.
#pragma once

#include <rocksdb/db.h>

#include <atomic>
#include <chrono>
#include <functional>
#include <future>
#include <mutex>
#include <vector>

#include "common/base/file_system_space.h"
#include "common/base/worker.h"
#include "common/rocks/layout.h"

namespace assent::rocks {

// Returns the size of the current table and blob files. Unlike RocksDB's estimate-live-data-size,
// which counts only one of several overlapping files, it never understates the data. Thread-safe.
uint64_t measure_file_bytes(rocksdb::DB& db);

struct CompactorOptions {
    // Returns the size of the live data on any thread. Without it, every unswept write is assumed
    // to have replaced an older one.
    std::function<uint64_t()> count_live_bytes;
    // A database of this size is left to RocksDB's leveled compaction while space is ample, because
    // that rewrites less if the keys are written in random order.
    uint64_t min_leveled_bytes = UINT64_MAX;
};

// All methods are thread-safe. After an I/O error in a compaction, RocksDB fails the next write.
class Compactor {
  public:
    // Sets the options with which the database must be opened.
    static void configure(rocksdb::Options& options);

    // Starts a worker. The database and the handles must outlive this object.
    Compactor(rocksdb::DB& db, std::vector<rocksdb::ColumnFamilyHandle*> families,
              CompactorOptions options);
    ~Compactor();

    // Cancels all background work of the database, which can then no longer be flushed.
    void stop();
    // Makes the worker check the files now. Call it after a flush.
    void wake();
    // Reports that many keys of the first family were deleted between `from` and `to`, which slows
    // down scans until they have been compacted.
    void suggest_compaction(const rocksdb::Slice& from, const rocksdb::Slice& to);
    // Frees all garbage that has been flushed, and blocks until then. The error is NoSpace if a
    // step does not fit, and ShutdownInProgress after stop().
    rocksdb::Status sweep_completely();
    // Returns whether the owner should delay flushes, because compactions have fallen behind.
    bool is_overloaded() const;
    // Returns whether the volume was nearly full at the last check.
    bool is_space_short() const { return is_space_short_; }

  private:
    using Clock = std::chrono::steady_clock;
    using Family = rocksdb::ColumnFamilyHandle;

    void run();
    rocksdb::Status run_due_work(bool is_forced);
    FileSystemSpace refresh_space();
    rocksdb::Status set_leveled(bool is_leveled);
    bool is_sweep_due(const FileSystemSpace& space) const;
    rocksdb::Status sweep_family(Family* family, bool is_forced);
    rocksdb::Status merge_small_files(const Family* swept, size_t excluded);
    rocksdb::Status run_step(Family* family, const CompactionStep& step);
    Layout read_layout(Family* family) const;

    rocksdb::DB& db_;
    const std::vector<Family*> families_;
    const CompactorOptions options_;
    std::atomic<bool> is_leveled_ = false;
    std::atomic<bool> is_working_ = false;
    std::atomic<bool> is_space_short_ = false;
    std::atomic<bool> has_suggestion_ = false;
    // These four members belong to the worker.
    Clock::time_point last_step_end_;
    Clock::time_point last_sweep_end_;
    Clock::duration last_sweep_duration_{};
    bool has_lacked_space_ = false;

    // Guards the following two fields.
    std::mutex mutex_;
    bool is_stopping_ = false;
    std::vector<std::promise<rocksdb::Status>> requests_;
    // assent-etcd's AbortScope recognizes RocksDB's threads by the prefix of this name.
    Worker worker_{"rocksdb:sweep", [this] { run(); }};
};

}  // namespace assent::rocks
