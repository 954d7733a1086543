#include "etcd/disk/database_files.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <rocksdb/filter_policy.h>
#include <rocksdb/table.h>
#include <sys/stat.h>

#include <algorithm>
#include <cstdio>
#include <cstring>
#include <filesystem>

#include "base/directory.h"
#include "base/rocksdb_log.h"
#include "base/rocksdb_pointer.h"
#include "etcd/disk/abort_guard.h"

namespace assent::etcd {
namespace {

constexpr char kDamageMarker[] = "DAMAGED";
constexpr char kValueFamily[] = "values";

rocksdb::DBOptions make_database_options() {
    rocksdb::DBOptions options;
    options.create_if_missing = true;
    options.create_missing_column_families = true;
    // The ledger is the write-ahead log, so only a flush of both families makes a state durable.
    options.atomic_flush = true;
    options.avoid_flush_during_shutdown = true;
    // With one writer, the memtable inserts ascending keys without searching.
    options.allow_concurrent_memtable_write = false;
    // Removals must be compacted even while all values are being rewritten.
    options.max_background_jobs = 3;
    options.max_open_files = 1024;
    options.max_manifest_file_size = 8 << 20;
    options.info_log_level = rocksdb::WARN_LEVEL;
    options.info_log = std::make_shared<RocksdbLog>("database");
    options.stats_dump_period_sec = 0;
    options.stats_persist_period_sec = 0;
    return options;
}

rocksdb::ColumnFamilyOptions make_family_options(bool has_large_values) {
    rocksdb::ColumnFamilyOptions options;
    options.write_buffer_size = 16 << 20;
    options.compression = rocksdb::kNoCompression;
    // A quiet store flushes small files that overlap all older ones. Universal compaction merges
    // them with each other, whereas leveled compaction would rewrite large files each time.
    options.compaction_style = rocksdb::kCompactionStyleUniversal;
    options.level0_file_num_compaction_trigger = 8;
    options.level0_slowdown_writes_trigger = 128;
    options.level0_stop_writes_trigger = 256;
    // Compactions do not copy values in blob files. Database::defragment() frees their space.
    options.enable_blob_files = has_large_values;
    options.blob_file_size = 64 << 20;
    rocksdb::BlockBasedTableOptions table;
    table.block_cache = rocksdb::NewLRUCache(4 << 20, 0);
    table.filter_policy.reset(rocksdb::NewBloomFilterPolicy(10));
    options.table_factory.reset(rocksdb::NewBlockBasedTableFactory(table));
    return options;
}

bool is_data_file(std::string_view name) {
    return name.ends_with(".sst") || name.ends_with(".blob");
}

const char* describe_step(StorageStep step) {
    switch (step) {
        case StorageStep::lock: return "lock";
        case StorageStep::open: return "open";
        case StorageStep::read: return "read";
        case StorageStep::verify: return "verify";
        case StorageStep::write:
        case StorageStep::sync: return "write";
        case StorageStep::quarantine: return "set aside the damaged files of";
    }
    return "use";
}

}  // namespace

void DatabaseFiles::check(rocksdb::Status status, StorageStep step) const {
    if (const int error = status.ok() && inject_fault_ ? inject_fault_(step) : 0) {
        status = error == EBADMSG ? rocksdb::Status::Corruption(std::strerror(error))
                                  : rocksdb::Status::IOError(std::strerror(error));
    }
    if (status.ok()) return;
    const std::string message = fmt::format("cannot {} the database in {}: {}", describe_step(step),
                                            directory_, status.ToString());
    if (status.IsCorruption() || status.IsPathNotFound() || status.IsNotFound())
        throw DamagedDatabase(message);
    throw Failure(message);
}

void DatabaseFiles::check_intact(bool is_intact, const char* problem, StorageStep step) const {
    check(is_intact ? rocksdb::Status::OK() : rocksdb::Status::Corruption(problem), step);
}

void DatabaseFiles::check_call(bool has_succeeded, StorageStep step) const {
    check(has_succeeded ? rocksdb::Status::OK() : rocksdb::Status::IOError(std::strerror(errno)),
          step);
}

void DatabaseFiles::run_guarded(const std::function<void()>& work) {
    if (const std::optional<Failure> earlier = failure()) throw Failure(*earlier);
    std::string message;
    try {
        const AbortGuard guard;
        return work();
    } catch (const DamagedDatabase& damage) {
        // If the marker cannot be created, the background verification finds the damage again.
        const Fd marker(
            ::open(get_damage_marker_path().c_str(), O_WRONLY | O_CREAT | O_CLOEXEC, 0600));
        message = fmt::format("{}. The next start sets the damaged files aside", damage.what());
    } catch (const Failure& error) {
        // The message for an unsupported format has its own advice.
        if (error.exit_code() == kExitConfig) throw;
        message = error.what();
    } catch (const std::exception& error) {
        message = fmt::format("cannot use the database in {}: {}", directory_, error.what());
    }
    const std::lock_guard lock(mutex_);
    if (!failure_) failure_.emplace(message + ". See STORAGE ERRORS in assent-etcd(8)");
    throw Failure(*failure_);
}

std::optional<Failure> DatabaseFiles::failure() const {
    const std::lock_guard lock(mutex_);
    return failure_;
}

// RocksDB's own lock does not cover a read-only check, to which the changes of a running process
// would look like damage.
void DatabaseFiles::create_and_lock_directory() {
    const bool is_new = ::mkdir(directory_.c_str(), 0755) == 0;
    check_call(is_new ? sync_directory(directory_ + "/..") : errno == EEXIST, StorageStep::open);
    lock_ = lock_directory(directory_);
    if (!lock_ && errno == EWOULDBLOCK) {
        throw Failure(
            fmt::format("cannot open the database in {}: another assent-etcd is using it. "
                        "Stop that process first",
                        directory_));
    }
    check_call(bool(lock_), StorageStep::lock);
}

// Returns the names of the regular files. Throws std::filesystem::filesystem_error.
std::vector<std::string> DatabaseFiles::list_files() const {
    std::vector<std::string> names;
    for (const auto& entry : std::filesystem::directory_iterator(directory_)) {
        if (entry.is_regular_file()) names.push_back(entry.path().filename());
    }
    return names;
}

std::string DatabaseFiles::get_damage_marker_path() const {
    return directory_ + "/" + kDamageMarker;
}

bool DatabaseFiles::has_database() const {
    const std::vector<std::string> names = list_files();
    const bool has_current = std::ranges::count(names, "CURRENT") > 0;
    check_intact(std::ranges::count(names, kDamageMarker) == 0,
                 "an earlier run has found it to be damaged", StorageStep::open);
    check_intact(has_current || std::ranges::none_of(names, is_data_file),
                 "the file CURRENT is missing", StorageStep::open);
    return has_current;
}

void DatabaseFiles::open(OpenMode mode) {
    close();
    rocksdb::DBOptions options = make_database_options();
    options.listeners.push_back(gate_);
    std::vector<rocksdb::ColumnFamilyDescriptor> families{{rocksdb::kDefaultColumnFamilyName,
                                                           make_family_options(false)},
                                                          {kValueFamily,
                                                           make_family_options(true)}};
    RocksdbPointer opened = nullptr;
    rocksdb::Status status;
    if (mode == OpenMode::read_write) {
        status = rocksdb::DB::Open(options, directory_, families, &families_, &opened);
    } else {
        std::vector<std::string> names;
        check(rocksdb::DB::ListColumnFamilies(options, directory_, &names), StorageStep::open);
        if (std::ranges::count(names, kValueFamily) == 0) families.pop_back();
        status = rocksdb::DB::OpenForReadOnly(options, directory_, families, &families_, &opened);
    }
    db_ = take_database(opened);
    if (!db_) families_.clear();
    check(status, StorageStep::open);
}

void DatabaseFiles::close() {
    const AbortGuard guard;
    for (rocksdb::ColumnFamilyHandle* family : std::exchange(families_, {}))
        (void)db_->DestroyColumnFamilyHandle(family);
    db_.reset();
}

void DatabaseFiles::check_value_files() const {
    rocksdb::ColumnFamilyMetaData family;
    db_->GetColumnFamilyMetaData(value_family(), &family);
    for (const rocksdb::BlobMetaData& file : family.blob_files) {
        struct stat status {};
        const std::string path = directory_ + "/" + file.blob_file_name;
        check_call(::stat(path.c_str(), &status) == 0 || errno == ENOENT, StorageStep::verify);
        check_intact(uint64_t(status.st_size) == file.blob_file_size,
                     "a file of values is missing or has the wrong size", StorageStep::verify);
    }
}

// CURRENT is moved first and the data last, so that the next start completes an interrupted move.
std::string DatabaseFiles::quarantine_files() const {
    std::string target;
    for (int number = 1; target.empty() || std::filesystem::exists(target); ++number)
        target = fmt::format("{}/damaged-{}", directory_, number);
    check_call(::mkdir(target.c_str(), 0755) == 0, StorageStep::quarantine);
    std::vector<std::string> names = list_files();
    std::ranges::sort(names, {}, [](const std::string& name) {
        return std::pair(name != "CURRENT", is_data_file(name));
    });
    for (const std::string& name : names) {
        const std::string from = directory_ + "/" + name, to = target + "/" + name;
        check_call(::rename(from.c_str(), to.c_str()) == 0, StorageStep::quarantine);
    }
    check_call(sync_directory(target) && sync_directory(directory_), StorageStep::quarantine);
    return target;
}

}  // namespace assent::etcd
