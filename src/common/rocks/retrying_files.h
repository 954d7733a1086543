// A file system wrapper for RocksDB that retries an operation until disk space or a file descriptor
// is available. RocksDB never receives these errors, because it does not reliably recover from
// them.
#pragma once

#include <rocksdb/file_system.h>

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <mutex>

namespace assent::rocks {

// This class is thread-safe.
class RetryingFiles : public rocksdb::FileSystemWrapper {
  public:
    RetryingFiles() : FileSystemWrapper(rocksdb::FileSystem::Default()) {}
    const char* Name() const override { return "RetryingFiles"; }

    // Returns whether an operation is currently waiting for a resource.
    bool is_waiting() const;
    // Returns the total number of bytes written to new files.
    uint64_t written_bytes() const { return written_bytes_; }
    void add_written_bytes(uint64_t bytes) { written_bytes_ += bytes; }
    // Stops retrying after `delay`, so that RocksDB receives the errors. Use this when
    // the database is about to be closed or can be rebuilt.
    void stop_retrying_after(std::chrono::milliseconds delay);
    // Leaves the final flush a few seconds to obtain space.
    void begin_shutdown() { stop_retrying_after(std::chrono::seconds(5)); }
    // Handles the errno value `error`. If it is a temporary shortage, sleeps briefly and returns
    // true so that the caller retries. Returns false for other errors and after the retry deadline.
    bool wait_for_retry(int error, const std::string& path);

    using IO = rocksdb::IOStatus;
    // Converts the return value of fsync or fdatasync to a status. After a failed sync, no file is
    // deleted, because a manifest that refers to the file may have reached the disk.
    IO check_sync_result(int result, const std::string& path);
    IO DeleteFile(const std::string& path, const rocksdb::IOOptions& options,
                  rocksdb::IODebugContext* debug) override;
    IO NewWritableFile(const std::string& path, const rocksdb::FileOptions& options,
                       std::unique_ptr<rocksdb::FSWritableFile>* file,
                       rocksdb::IODebugContext* debug) override;
    IO NewRandomAccessFile(const std::string& path, const rocksdb::FileOptions& options,
                           std::unique_ptr<rocksdb::FSRandomAccessFile>* file,
                           rocksdb::IODebugContext* debug) override;
    IO NewSequentialFile(const std::string& path, const rocksdb::FileOptions& options,
                         std::unique_ptr<rocksdb::FSSequentialFile>* file,
                         rocksdb::IODebugContext* debug) override;
    IO ReopenWritableFile(const std::string& path, const rocksdb::FileOptions& options,
                          std::unique_ptr<rocksdb::FSWritableFile>* file,
                          rocksdb::IODebugContext* debug) override;
    IO LinkFile(const std::string& from, const std::string& to, const rocksdb::IOOptions& options,
                rocksdb::IODebugContext* debug) override;
    IO NewDirectory(const std::string& path, const rocksdb::IOOptions& options,
                    std::unique_ptr<rocksdb::FSDirectory>* directory,
                    rocksdb::IODebugContext* debug) override;

  private:
    using Clock = std::chrono::steady_clock;
    template <typename Open> IO open_with_retry(const std::string& path, Open open);
    bool wait_if_out_of_descriptors(const std::string& path);

    std::atomic<bool> sync_failed_ = false;
    std::atomic<uint64_t> written_bytes_ = 0;
    mutable std::mutex mutex_;
    std::condition_variable wake_;
    // is_waiting() returns true until this time. Each retry extends it. Guarded by mutex_.
    Clock::time_point waiting_until_;
    // No operation is retried after this time. Guarded by mutex_.
    Clock::time_point retry_deadline_ = Clock::time_point::max();
};

}  // namespace assent::rocks
