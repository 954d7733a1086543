#include "etcd/disk/database_files.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>

#include <algorithm>
#include <cstdio>
#include <cstring>
#include <filesystem>

#include "common/base/directory.h"
#include "common/rocks/errors.h"
#include "common/rocks/options.h"
#include "common/rocks/pointer.h"
#include "common/rocks/space.h"
#include "etcd/disk/abort_scope.h"

namespace assent::etcd {
namespace {

constexpr char kDamageMarker[] = "DAMAGED";
constexpr char kValueFamily[] = "values";
constexpr char kReserveFile[] = "/RESERVE";

rocksdb::Options make_database_options(const std::string& directory, rocksdb::Env* env) {
    rocksdb::Options options = rocks::make_options("database", measure_space(directory), 8 << 20);
    options.env = env;
    options.create_missing_column_families = true;
    // The ledger is the write-ahead log, so only a flush of both families makes a state durable.
    // Only the writing thread may flush, because RocksDB 7.8 selects the families before it stops
    // the writers (see its pull request 11148).
    options.atomic_flush = true;
    // With one writer, the memtable inserts ascending keys without searching.
    options.allow_concurrent_memtable_write = false;
    // Blob files are smaller than table files.
    options.max_open_files = 1024;
    return options;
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

DatabaseFiles::~DatabaseFiles() {
    file_system_->stop_retrying_after({});
    close();
}

void DatabaseFiles::check(rocksdb::Status status, StorageStep step) const {
    if (const int error = status.ok() && inject_fault_ ? inject_fault_(step) : 0) {
        status = error == EBADMSG ? rocksdb::Status::Corruption(std::strerror(error))
                                  : rocksdb::Status::IOError(std::strerror(error));
    }
    if (status.ok()) return;
    const std::string message = fmt::format("cannot {} the database in {}: {}", describe_step(step),
                                            directory_, status.ToString());
    const rocks::ErrorClass error = rocks::classify_error(status);
    if (error == rocks::ErrorClass::newer_format)
        throw rocks::make_newer_format_failure("the database in " + directory_, status);
    if (error == rocks::ErrorClass::damaged) throw DamagedDatabase(message);
    throw Failure(message);
}

void DatabaseFiles::check_intact(bool is_intact, const char* problem, StorageStep step) const {
    check(is_intact ? rocksdb::Status::OK() : rocksdb::Status::Corruption(problem), step);
}

void DatabaseFiles::check_call(bool has_succeeded, StorageStep step) const {
    check(has_succeeded ? rocksdb::Status::OK() : rocksdb::Status::IOError(std::strerror(errno)),
          step);
}

void DatabaseFiles::run_checked(const std::function<void()>& work) {
    if (const std::optional<Failure> earlier = failure()) throw Failure(*earlier);
    std::string message;
    try {
        const AbortScope scope;
        return work();
    } catch (const DamagedDatabase& damage) {
        // If the marker cannot be created, the background verification finds the damage again.
        const Fd marker(
            ::open(get_damage_marker_path().c_str(), O_WRONLY | O_CREAT | O_CLOEXEC, 0600));
        message = fmt::format("{}. The next start sets the damaged files aside", damage.what());
    } catch (const Failure& error) {
        // The message for an unsupported format has its own advice.
        if (error.exit_code() == kExitConfig) {
            const std::lock_guard lock(mutex_);
            if (!failure_) failure_.emplace(error);
            throw;
        }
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
    const bool has_current = std::ranges::contains(names, "CURRENT");
    check_intact(!std::ranges::contains(names, kDamageMarker),
                 "an earlier run has found it to be damaged", StorageStep::open);
    check_intact(!rocks::has_lost_current_file(directory_), "the file CURRENT is missing",
                 StorageStep::open);
    return has_current;
}

void DatabaseFiles::open(OpenMode mode) {
    close();
    const rocksdb::Options options = make_database_options(directory_, env_.get());
    std::vector<rocksdb::ColumnFamilyDescriptor> families{{rocksdb::kDefaultColumnFamilyName,
                                                           options},
                                                          {kValueFamily, options}};
    // Most compactions do not copy the values in blob files.
    families.back().options.enable_blob_files = true;
    RocksdbPointer opened = nullptr;
    rocksdb::Status status;
    if (mode == OpenMode::read_write) {
        if (!rocks::make_room_to_open(directory_ + kReserveFile))
            check(rocksdb::Status::NoSpace("the disk is full"), StorageStep::open);
        status = rocksdb::DB::Open(options, directory_, families, &families_, &opened);
    } else {
        std::vector<std::string> names;
        check(rocksdb::DB::ListColumnFamilies(options, directory_, &names), StorageStep::open);
        if (!std::ranges::contains(names, kValueFamily)) families.pop_back();
        status = rocksdb::DB::OpenForReadOnly(options, directory_, families, &families_, &opened);
    }
    db_ = take_database(opened);
    if (!db_) families_.clear();
    check(status, StorageStep::open);
}

void DatabaseFiles::start_compactor(std::function<uint64_t()> count_live_bytes) {
    compactor_ =
        std::make_unique<rocks::Compactor>(*db_, families_,
                                           rocks::CompactorOptions{std::move(count_live_bytes)});
}

void DatabaseFiles::create_reserve_file() const {
    rocks::create_reserve_file(directory_ + kReserveFile);
}

void DatabaseFiles::close() {
    const AbortScope scope;
    compactor_.reset();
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
        return std::pair(name != "CURRENT", rocks::is_data_file(name));
    });
    for (const std::string& name : names) {
        const std::string from = directory_ + "/" + name, to = target + "/" + name;
        check_call(::rename(from.c_str(), to.c_str()) == 0, StorageStep::quarantine);
    }
    check_call(sync_directory(target) && sync_directory(directory_), StorageStep::quarantine);
    return target;
}

}  // namespace assent::etcd
