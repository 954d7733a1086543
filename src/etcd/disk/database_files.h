// The directory of a RocksDB database: opening it, reporting its errors, and setting damaged files
// aside.
#pragma once

#include <rocksdb/db.h>

#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "common/base/failure.h"
#include "common/base/fd.h"
#include "common/rocks/compactor.h"
#include "common/rocks/retrying_files.h"
#include "etcd/disk/database.h"

namespace assent::etcd {

class DamagedDatabase : public Failure {
    using Failure::Failure;
};

// All methods block on the disk and throw Failure. Between open() and close(), they are
// thread-safe.
class DatabaseFiles {
  public:
    enum class OpenMode { read_only, read_write };

    DatabaseFiles(std::string directory, FaultInjector inject_fault)
        : directory_(std::move(directory)), inject_fault_(std::move(inject_fault)) {}
    ~DatabaseFiles();

    const std::string& directory() const { return directory_; }
    rocksdb::DB& db() const { return *db_; }
    // Exists only after start_compactor().
    rocks::Compactor& compactor() const { return *compactor_; }
    rocks::RetryingFiles& file_system() const { return *file_system_; }
    // The column family of the records, the leases and the header.
    rocksdb::ColumnFamilyHandle* main_family() const { return families_[0]; }
    // The column family of the large values. It is null in a read-only database that lacks it.
    rocksdb::ColumnFamilyHandle* value_family() const {
        return families_.size() > 1 ? families_[1] : nullptr;
    }

    void create_and_lock_directory();
    // Returns whether the directory contains a database. Throws DamagedDatabase if the database is
    // incomplete or has been marked as damaged.
    bool has_database() const;
    void open(OpenMode mode);
    // Starts to free garbage in a writable database. See rocks::CompactorOptions.
    void start_compactor(std::function<uint64_t()> count_live_bytes);
    void close();
    // Sets space aside with which the database can be opened on a full disk.
    void create_reserve_file() const;
    // Throws DamagedDatabase if a file of large values is missing or truncated.
    void check_value_files() const;
    // Returns the path of the file whose existence marks the database as damaged.
    std::string get_damage_marker_path() const;
    // Moves all files to a new subdirectory, and returns its path. The database must be closed.
    std::string quarantine_files() const;

    // Throws DamagedDatabase or Failure unless the step has succeeded.
    void check(rocksdb::Status status, StorageStep step) const;
    // Throws DamagedDatabase unless `is_intact`.
    void check_intact(bool is_intact, const char* problem, StorageStep step) const;
    // Runs `work`, and adds advice to a storage error. After any error, all later calls fail. After
    // damage, the next start sets the files aside.
    void run_checked(const std::function<void()>& work);
    // Returns the first error in run_checked().
    std::optional<Failure> failure() const;

  private:
    // Like check(), but for a call that sets errno.
    void check_call(bool has_succeeded, StorageStep step) const;
    std::vector<std::string> list_files() const;

    const std::string directory_;
    const FaultInjector inject_fault_;
    Fd lock_;
    const std::shared_ptr<rocks::RetryingFiles> file_system_ =
        std::make_shared<rocks::RetryingFiles>();
    const std::unique_ptr<rocksdb::Env> env_ = rocksdb::NewCompositeEnv(file_system_);
    std::unique_ptr<rocksdb::DB> db_;
    std::vector<rocksdb::ColumnFamilyHandle*> families_;
    std::unique_ptr<rocks::Compactor> compactor_;
    mutable std::mutex mutex_;
    std::optional<Failure> failure_;  // Guarded by mutex_.
};

}  // namespace assent::etcd
