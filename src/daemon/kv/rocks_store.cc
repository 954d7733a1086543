#include "daemon/kv/rocks_store.h"

#include <fmt/format.h>
#include <rocksdb/db.h>
#include <rocksdb/sst_file_writer.h>
#include <rocksdb/write_batch.h>

#include <pthread.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <iterator>
#include <utility>

#include "common/base/clock.h"
#include "common/base/directory.h"
#include "common/base/log.h"
#include "common/rocks/compactor.h"
#include "common/rocks/errors.h"
#include "common/rocks/options.h"
#include "common/rocks/pointer.h"
#include "common/rocks/retrying_files.h"
#include "common/rocks/space.h"
#include "daemon/kv/background_steps.h"
#include "daemon/kv/format.h"
#include "daemon/kv/rocks_loader.h"

namespace assent::kv {

namespace {

// The free space that the final flush needs in addition to the buffered data.
constexpr uint64_t kMinFreeBytesToClose = 8 << 20;
// The free space is checked each time this many bytes of a snapshot have been loaded.
constexpr uint64_t kSpaceCheckIntervalBytes = 1 << 20;
// The maximum total size of the values that one prefetch reads.
constexpr uint64_t kMaxPrefetchBytes = 1 << 20;
// The number of changes between two progress reports.
constexpr size_t kChangesPerStep = 1'024;
constexpr uint64_t kMaxMemtableBytes = 32 << 20;
constexpr size_t kReadFilterBits = 1 << 20;

// The fraction of a range's keys that must be deleted before the range is compacted. It is high
// because a compaction rewrites all remaining keys.
constexpr double kCompactionThreshold = 0.5;

std::string reserve_file(const RocksOptions& options) { return options.dir + ".reserve"; }
std::string changes_file(const RocksOptions& options) { return options.dir + ".changes"; }

void sync_directory_or_throw(const std::filesystem::path& directory) {
    if (!sync_directory(directory))
        throw Failure(fmt::format("cannot sync the directory {}: {}", directory.string(),
                                  std::strerror(errno)));
}

// Filters out deletions of keys that do not exist in RocksDB, because every deletion counts in the
// estimate of the garbage and would cause needless compactions.
//
// Looking up an existing key costs several times as much as writing its deletion. After a run of
// existing keys, the following keys are therefore assumed to exist. That is safe, because an
// unnecessary deletion affects only the estimate.
class DeletionFilter {
  public:
    explicit DeletionFilter(rocksdb::DB& db) : db_(db) {}

    // Returns whether the change must be written. Call it in key order.
    bool admit(const WriteBuffer::Change& change) {
        if (change.value) return true;
        const bool exists = run_length_ >= kCheckedKeysPerRun ||
                            db_.KeyMayExist(rocksdb::ReadOptions(), change.key, &value_);
        run_length_ = exists ? (run_length_ + 1) % kMaxRunLength : 0;
        return exists;
    }

  private:
    static constexpr size_t kCheckedKeysPerRun = 32;
    static constexpr size_t kMaxRunLength = 512;

    rocksdb::DB& db_;
    // The number of consecutive keys that exist or are assumed to exist.
    size_t run_length_ = 0;
    std::string value_;
};

rocksdb::Options store_options(const RocksOptions& options, rocksdb::Env* env) {
    // The ValueCache and the kernel's page cache make a block cache unnecessary.
    rocksdb::Options out = rocks::make_options("kv store", measure_space(options.dir), 0);
    out.write_buffer_size = std::min(2 * options.write_buffer_bytes, kMaxMemtableBytes);
    out.env = env;
    return out;
}

}  // namespace

// The result of one MultiGet, which costs about half as much per key as individual reads.
struct RocksStore::PrefetchedValues {
    std::vector<std::string> keys;
    std::vector<rocksdb::PinnableSlice> values;
    std::vector<rocksdb::Status> found;
    size_t next = 0;

    // Returns the status of a prefetched key and copies its value, or returns null if the key was
    // not read. Keys must be requested in order, and skipped keys are no longer found.
    const rocksdb::Status* take(std::string_view key, std::string& value) {
        const auto at = std::find(keys.begin() + ptrdiff_t(next), keys.end(), key);
        if (at == keys.end()) return nullptr;
        next = size_t(at - keys.begin()) + 1;
        const rocksdb::Status& status = found[next - 1];
        if (status.ok()) value.assign(values[next - 1].data(), values[next - 1].size());
        // MultiGet reports Aborted for the keys that it skipped after reaching its size limit.
        return status.IsAborted() ? nullptr : &status;
    }
};

RocksStore::RocksStore(const RocksOptions& options)
    : options_(options), files_(std::make_shared<rocks::RetryingFiles>()),
      env_(rocksdb::NewCompositeEnv(files_)), batch_(std::make_unique<rocksdb::WriteBatch>()),
      active_buffer_(std::make_shared<WriteBuffer>(options.write_buffer_bytes)),
      previous_buffer_(std::make_shared<WriteBuffer>(options.write_buffer_bytes)) {
    // All stores in this process share RocksDB's threads for flushes. Provide one per store,
    // because each store can block a thread while it waits for disk space.
    static std::atomic<int> store_count = 0;
    env_->IncBackgroundThreadsIfNeeded(++store_count, rocksdb::Env::HIGH);
    buffer_scale_ = options.first_buffer_scale;
    read_filter_.resize(kReadFilterBits);
    open(true);
}

void RocksStore::begin_shutdown() { files_->begin_shutdown(); }

RocksStore::~RocksStore() {
    if (!db_) return;
    begin_shutdown();
    flush_is_urgent_ = true;
    // Errors are only logged, because unflushed changes are applied again from the ledger.
    try {
        wait_for_flush();
        if (options_.flush_on_close && is_committed_ && !read_only_ &&
            measure_space(options_.dir).free >=
                kMinFreeBytesToClose + 2 * active_buffer_->bytes()) {
            flush_buffer(*active_buffer_, applied_, memtable_is_dirty_);
        }
    } catch (const std::exception& e) {
        ASSENT_WARNING("{}", e.what());
    }
    if (compactor_) compactor_->stop();
    files_->stop_retrying_after(std::chrono::seconds(0));
}

void RocksStore::set_initial_index(Index applied) {
    applied_ = applied;
    durable_ = applied.value;
}

void RocksStore::check(const rocksdb::Status& status, const char* operation) const {
    if (status.ok()) return;
    const rocks::ErrorClass error = rocks::classify_error(status);
    if (error == rocks::ErrorClass::newer_format)
        throw rocks::make_newer_format_failure(name(), status);
    // A directory that could not be created is also reported as a missing path.
    if (error == rocks::ErrorClass::damaged && std::filesystem::exists(options_.dir))
        throw_damaged(fmt::format("{}: {}", operation, status.ToString()));
    if (error == rocks::ErrorClass::locked) {
        throw Failure(
            fmt::format("{} is in use by another process ({}). Stop the other assentd that uses "
                        "this state directory",
                        name(), status.ToString()));
    }
    throw Failure(
        fmt::format("{} failed while {}: {}. Check the free disk space, the permissions and the "
                    "kernel log, then restart assentd. No confirmed writes will be lost",
                    name(), operation, status.ToString()));
}

// Replaces the store with DIR.whole if that directory exists. If this is interrupted by a crash, it
// is repeated at the next startup.
void RocksStore::finish_pending_install() const {
    namespace fs = std::filesystem;
    const std::string complete_dir = options_.dir + ".whole";
    try {
        if (!loader_) fs::remove_all(options_.dir + ".new");
        if (!fs::exists(complete_dir)) return;
        fs::remove_all(options_.dir);
        fs::rename(complete_dir, options_.dir);
        sync_directory_or_throw(fs::path(options_.dir).parent_path());
    } catch (const fs::filesystem_error& e) {
        throw Failure(
            fmt::format("{} cannot be replaced by {}: {}. What to do: check the disk and the "
                        "permissions, then restart assentd",
                        name(), complete_dir, e.what()));
    }
}

void RocksStore::open(bool verifies_files) {
    finish_pending_install();
    std::error_code ignored_error;
    // Remove the temporary file that a killed process may have left behind, because its space may
    // be needed.
    std::filesystem::remove(changes_file(options_), ignored_error);
    // RocksDB would also create the directory, but it would log an error first.
    std::filesystem::create_directory(options_.dir, ignored_error);
    if (rocks::has_lost_current_file(options_.dir)) throw_damaged("the file CURRENT is missing");
    RocksdbPointer db = nullptr;
    rocksdb::Options options = store_options(options_, env_.get());
    read_only_ = !rocks::make_room_to_open(reserve_file(options_));
    if (read_only_ && !std::filesystem::exists(options_.dir + "/CURRENT")) {
        throw Failure(fmt::format(
            "{} cannot be created: the disk is full. Free some space and restart assentd", name()));
    }
    if (read_only_) {
        ASSENT_WARNING("{} is read-only because the disk is full", name());
        // Keep all files open, because a scan may still use them after a reopened database deletes
        // them.
        options.max_open_files = -1;
    }
    const rocksdb::Status status = read_only_
                                       ? rocksdb::DB::OpenForReadOnly(options, options_.dir, &db)
                                       : rocksdb::DB::Open(options, options_.dir, &db);
    check(status, "opening it");
    db_ = take_database(db);
    if (verifies_files) {
        rocksdb::ReadOptions verification;
        verification.fill_cache = false;
        check(db_->VerifyChecksum(verification), "verifying it");
    }
    // The directory may be new, and it must be durable before the ledger drops applied entries.
    sync_directory_or_throw(options_.dir + "/..");
    if (read_only_) return;
    ensure_nonzero_sequence_number();
    rocks::create_reserve_file(reserve_file(options_));
    compactor_ =
        std::make_unique<rocks::Compactor>(*db_, std::vector{db_->DefaultColumnFamily()},
                                           rocks::CompactorOptions{{}, options_.min_leveled_bytes});
}

// Works around facebook/rocksdb#13155. Ingesting files may leave the sequence number at 0, and
// while a snapshot with that number exists, RocksDB before 9.10 drops keys of those files during
// compaction. Deleting an unused key raises the number. That write need not be durable, because
// this function runs each time the database is opened.
void RocksStore::ensure_nonzero_sequence_number() {
    if (db_->GetLatestSequenceNumber()) return;
    check(db_->Delete(rocks::make_write_options(), ""), "writing");
    // RocksDB orders the files of level 0 by their sequence numbers, so this write must be flushed
    // before any file is ingested.
    memtable_is_dirty_ = true;
}

bool RocksStore::poll_ready() {
    const auto is_below = [this](double part) {
        return double(active_buffer_->bytes()) <
                   part * double(scaled_limit(options_.write_buffer_bytes)) &&
               double(applied_entry_bytes_) < part * double(scaled_limit(options_.flush_bytes));
    };
    if (!is_below(0.5)) flush_is_urgent_ = true;
    if (!read_only_ && is_below(1)) return true;
    const bool is_ready =
        rotate_write_buffer(can_defer_flush() ? std::chrono::milliseconds(0) : kFlushWait) ||
        can_defer_flush();
    record_background_progress();
    return is_ready;
}

// Records whether the background work that rotate_write_buffer() is waiting for has made progress.
// That work is the flush if one is running, and otherwise the compaction. Neither makes progress
// while the disk is hung or full.
void RocksStore::record_background_progress() {
    const uint64_t work = flush_.valid() ? flush_steps_.load() : files_->written_bytes();
    if (std::exchange(last_background_work_, work) != work) last_progress_us_ = raw_now_us();
}

void RocksStore::request_flush() {
    if (is_committed_ && (active_buffer_->has_changes() || memtable_is_dirty_))
        (void)rotate_write_buffer({});
}

// Returns whether more changes may be buffered in memory although a flush is due. That is allowed,
// up to a limit, while the disk is full. A read-only store needs this to replay the ledger, without
// which it cannot serve reads.
bool RocksStore::can_defer_flush() const {
    return (read_only_ || files_->is_waiting()) &&
           active_buffer_->bytes() < options_.full_disk_buffer_bytes &&
           applied_entry_bytes_ < options_.full_disk_buffer_bytes;
}

// Starts a new write buffer and flushes the previous one in the background. Returns false if the
// previous flush does not finish within `timeout` or RocksDB cannot accept another file.
bool RocksStore::rotate_write_buffer(std::chrono::milliseconds timeout) {
    prefetched_.reset();
    if (flush_.valid() && flush_.wait_for(timeout) != std::future_status::ready) return false;
    wait_for_flush();
    if (read_only_ && !try_reopen_writable()) return false;
    if (active_buffer_->has_changes() && compactor_->is_overloaded()) return false;
    clear_previous_buffer();
    std::swap(active_buffer_, previous_buffer_);
    active_copy_.reset();
    applied_entry_bytes_ = 0;
    deletes_since_rotation_ = 0;
    buffer_scale_ = 1;
    if (previous_buffer_->has_changes() || memtable_is_dirty_) {
        flush_is_urgent_ = false;
        flush_ = std::async(std::launch::async,
                            [this, recent = previous_buffer_.get(), applied = applied_,
                             memtable_is_dirty = memtable_is_dirty_] {
                                ::pthread_setname_np(::pthread_self(), "kv changes");
                                update_cache(*recent);
                                flush_buffer(*recent, applied, memtable_is_dirty);
                            });
        memtable_is_dirty_ = false;
    }
    return true;
}

void RocksStore::clear_previous_buffer() {
    if (std::exchange(is_previous_buffer_shared_, false)) {
        previous_buffer_ = std::make_shared<WriteBuffer>(options_.write_buffer_bytes);
    } else {
        previous_buffer_->clear();
    }
}

// A concurrent read cannot cache an older value of these keys, because it finds them in the buffer.
void RocksStore::update_cache(const WriteBuffer& buffer) const {
    buffer.for_each([this](std::string_view key, WriteBuffer::Value value) {
        options_.cache->update(make_cache_key(key), value);
    });
}

void RocksStore::wait_for_flush() {
    if (!flush_.valid()) return;
    flush_is_urgent_ = true;
    flushing_changes_.reset();
    // If get() throws, is_committed_ remains false, so that no later state is flushed.
    const bool was_committed = std::exchange(is_committed_, false);
    flush_.get();
    is_committed_ = was_committed;
}

// Reopens a read-only database for writing if there is space now. Returns whether it is writable.
bool RocksStore::try_reopen_writable() {
    if (!read_only_) return true;
    if (!rocks::make_room_to_open(reserve_file(options_))) return false;
    db_.reset();
    open();
    if (!read_only_)
        ASSENT_NOTICE("{} is accepting writes again because disk space is available", name());
    return !read_only_;
}

KvStore::CachedValue RocksStore::get_cached(std::string_view key) const {
    return find(key, cached_value_);
}

// Looks up a key in memory. The result may point into `buffer`.
KvStore::CachedValue RocksStore::find(std::string_view key, std::string& buffer) const {
    const ValueCache::Key cache_key = make_cache_key(key);
    for (const WriteBuffer* recent : {active_buffer_.get(), previous_buffer_.get()}) {
        if (const WriteBuffer::Value* value = recent->find(key, cache_key.hash))
            return std::make_optional(*value);
    }
    return options_.cache->find(cache_key, buffer);
}

void RocksStore::prefetch(const std::vector<std::string>& keys) {
    prefetched_.reset();
    auto prefetched = std::make_unique<PrefetchedValues>();
    std::string ignored_value;
    std::ranges::copy_if(keys, std::back_inserter(prefetched->keys),
                         [&](const std::string& key) { return !find(key, ignored_value); });
    const size_t count = prefetched->keys.size();
    if (count < 2) return;
    const std::vector<rocksdb::Slice> slices(prefetched->keys.begin(), prefetched->keys.end());
    prefetched->values.resize(count);
    prefetched->found.resize(count);
    rocksdb::ReadOptions options;
    options.value_size_soft_limit = kMaxPrefetchBytes;
    options.fill_cache = false;
    db_->MultiGet(options, db_->DefaultColumnFamily(), count, slices.data(),
                  prefetched->values.data(), prefetched->found.data());
    prefetched_ = std::move(prefetched);
}

bool RocksStore::get_concurrently(std::string_view key, std::string& value) {
    if (const CachedValue cached = find(key, value)) {
        if (*cached) value = **cached;
        return cached->has_value();
    }
    const rocksdb::Status* read = prefetched_ ? prefetched_->take(key, value) : nullptr;
    rocksdb::ReadOptions options;
    options.fill_cache = false;
    const rocksdb::Status status = read ? *read : db_->Get(options, key, &value);
    const bool found = !status.IsNotFound();
    if (found) check(status, "reading");
    options_.cache->insert(make_cache_key(key), found ? ValueCache::Value(value) : std::nullopt,
                           check_and_record_repeated_read(key));
    return found;
}

// Records a read of `key` and returns whether the key was probably read recently. Only such keys
// enter a full cache, because keys that are read once would evict useful ones.
bool RocksStore::check_and_record_repeated_read(std::string_view key) {
    auto bit = read_filter_[WriteBuffer::hash(key) % kReadFilterBits];
    if (bit) return true;
    bit = true;
    if (++read_filter_count_ > kReadFilterBits / 4) {
        read_filter_.assign(kReadFilterBits, false);
        read_filter_count_ = 0;
    }
    return false;
}

void RocksStore::end_prefetch() { prefetched_.reset(); }

bool RocksStore::get(std::string_view key, std::string& value) {
    const bool found = get_concurrently(key, value);
    if (key.starts_with(kDataPrefix))
        value_sizes_.record_read(key.substr(kDataPrefix.size()),
                                 found ? decode_record(value).value.size() : 0);
    return found;
}

uint64_t RocksStore::estimated_bytes() const {
    uint64_t memory_bytes = 0;
    db_->GetIntProperty(rocksdb::DB::Properties::kCurSizeAllMemTables, &memory_bytes);
    return rocks::measure_file_bytes(*db_) + memory_bytes + active_buffer_->bytes();
}

void RocksStore::put(std::string_view key, std::string_view value) {
    is_committed_ = false;
    empty_ranges_.record_put(key);
    if (key.starts_with(kDataPrefix))
        value_sizes_.record_write(key.substr(kDataPrefix.size()),
                                  decode_record(value).value.size());
    active_buffer_->set(key, value);
}

void RocksStore::erase(std::string_view key) {
    is_committed_ = false;
    // A single write can delete all keys of a large lease.
    if (++deletes_since_rotation_ % kChangesPerStep == 0) last_progress_us_ = raw_now_us();
    if (key.starts_with(kDataPrefix)) value_sizes_.record_write(key.substr(kDataPrefix.size()), 0);
    active_buffer_->set(key, {});
}

void RocksStore::commit(Index applied, uint64_t entry_bytes) {
    applied_ = applied;
    applied_entry_bytes_ += entry_bytes;
    is_committed_ = true;
    (void)poll_ready();
}

// Writes the buffer's changes to RocksDB's memtable in one atomic batch, so that a flush cannot
// persist a partial state. Returns false if RocksDB is stalling writes.
bool RocksStore::write_to_memtable(const WriteBuffer& buffer) {
    batch_->Clear();
    DeletionFilter filter(*db_);
    for (const WriteBuffer::Change& change : buffer.changes()) {
        if (!filter.admit(change)) continue;
        check(change.value ? batch_->Put(change.key, *change.value) : batch_->Delete(change.key),
              "writing");
    }
    rocksdb::WriteOptions no_wal_options = rocks::make_write_options();
    no_wal_options.no_slowdown = true;
    const rocksdb::Status write_status = db_->Write(no_wal_options, batch_.get());
    if (write_status.IsIncomplete()) return false;
    check(write_status, "writing");
    return memtable_is_dirty_ = true;
}

// Requests a compaction once a large enough share of the keys in the affected range has been
// deleted. Only a compaction removes the tombstones that slow down scans.
void RocksStore::compact_deleted_range(const std::vector<WriteBuffer::Change>& changes) {
    for (const WriteBuffer::Change& change : changes) {
        if (change.value) continue;
        if (!deletes_since_compaction_++ || change.key < deleted_from_) deleted_from_ = change.key;
        if (change.key > deleted_to_) deleted_to_ = change.key;
    }
    if (!deletes_since_compaction_) return;
    const rocksdb::Slice from(deleted_from_);
    const rocksdb::Slice to(deleted_to_);
    const rocksdb::Range deleted_range(from, to);
    uint64_t bytes = 0;
    db_->GetApproximateSizes(&deleted_range, 1, &bytes);
    uint64_t all_keys = 0;
    db_->GetIntProperty(rocksdb::DB::Properties::kEstimateNumKeys, &all_keys);
    // Add the deleted keys back, because RocksDB has already subtracted them from its estimate.
    const double keys_in_range = double(all_keys + deletes_since_compaction_ + 1) * double(bytes) /
                                 double(rocks::measure_file_bytes(*db_) + 1);
    if (double(deletes_since_compaction_) < kCompactionThreshold * keys_in_range) return;
    compactor_->suggest_compaction(from, to);
    deletes_since_compaction_ = 0;
    deleted_from_.clear();
    deleted_to_.clear();
}

// Writes the buffer's changes to a synced SST file, except for deletions of keys that do not exist.
// Returns the written changes in key order. Creates no file if there are none.
std::vector<WriteBuffer::Change> RocksStore::write_changes_file(const WriteBuffer& buffer) {
    constexpr size_t kBytesPerStep = 1 << 20;
    const std::string path = changes_file(options_);
    rocksdb::SstFileWriter file(rocksdb::EnvOptions(db_->GetDBOptions()), db_->GetOptions());
    DeletionFilter filter(*db_);
    std::vector<WriteBuffer::Change> changes;
    size_t next = 0;
    size_t written_count = 0;
    run_background_steps(flush_is_urgent_, [&] {
        if (next == 0) changes = buffer.changes();
        const size_t end = std::min(next + kChangesPerStep, changes.size());
        for (size_t bytes = 0; next < end && bytes < kBytesPerStep; ++next) {
            const WriteBuffer::Change change = changes[next];
            if (next + kPrefetchDistance < changes.size())
                prefetch_record(changes[next + kPrefetchDistance].key.data());
            if (!filter.admit(change)) continue;
            if (written_count == 0) {
                // A killed process may have left this path behind as a hard link to one of
                // RocksDB's files.
                std::filesystem::remove(path);
                check(file.Open(path), "writing");
            }
            check(change.value ? file.Put(change.key, *change.value) : file.Delete(change.key),
                  "writing");
            bytes += change.key.size() + change.value.value_or("").size();
            changes[written_count++] = change;
        }
        ++flush_steps_;
        return next < changes.size();
    });
    changes.resize(written_count);
    if (written_count) check(file.Finish(), "writing");
    ++flush_steps_;
    return changes;
}

// Makes the state at `applied` durable. Flushes the memtable first, because it holds older changes,
// and then ingests the buffer's changes atomically as one file.
void RocksStore::flush_buffer(const WriteBuffer& buffer, Index applied, bool memtable_is_dirty) {
    rocks::create_reserve_file(reserve_file(options_));
    if (memtable_is_dirty) {
        rocksdb::FlushOptions flush_options;
        // A write stall is harmless, because no other thread writes during a flush.
        flush_options.allow_write_stall = true;
        check(db_->Flush(flush_options), "flushing");
    }
    const std::vector<WriteBuffer::Change> changes = write_changes_file(buffer);
    if (!changes.empty()) check(ingest_sst_files({changes_file(options_)}, *db_), "writing");
    durable_ = applied.value;
    compact_deleted_range(changes);
    compactor_->wake();
}

// ---- Loading a snapshot

Result<void> RocksStore::load(std::string_view key, std::string_view value) {
    bytes_since_space_check_ += key.size() + value.size();
    if (!loader_ || bytes_since_space_check_ >= kSpaceCheckIntervalBytes) {
        if (const Result<void> result = rocks::check_space_for_snapshot(options_.dir); !result)
            return result.failure();
        bytes_since_space_check_ = 0;
    }
    if (!loader_)
        loader_ = std::make_unique<RocksLoader>(options_.dir + ".new",
                                                store_options(options_, env_.get()));
    return to_load_result(loader_->put(key, value));
}

// Converts a loader status to a Result. An error does not affect the live store.
Result<void> RocksStore::to_load_result(const rocksdb::Status& status) const {
    if (status.ok()) return {};
    return Error{
        fmt::format("cannot write the snapshot to {}.new: {}", options_.dir, status.ToString())};
}

Result<void> RocksStore::install(Index applied) {
    if (const Result<void> result = rocks::check_space_for_snapshot(options_.dir); !result)
        return result.failure();
    if (auto finished = to_load_result(loader_->finish()); !finished) return finished;
    loader_.reset();
    prefetched_.reset();
    wait_for_flush();
    active_buffer_->clear();
    clear_previous_buffer();
    cache_owner_ = options_.cache->create_owner();
    applied_entry_bytes_ = 0;
    compactor_.reset();
    db_.reset();
    empty_ranges_.clear();
    const std::filesystem::path parent = std::filesystem::path(options_.dir).parent_path();
    std::filesystem::rename(options_.dir + ".new", options_.dir + ".whole");
    sync_directory_or_throw(parent);
    memtable_is_dirty_ = false;
    open();
    active_copy_.reset();
    set_initial_index(applied);
    return {};
}

void RocksStore::abort_load() {
    loader_.reset();
    std::error_code ignored_error;
    std::filesystem::remove_all(options_.dir + ".new", ignored_error);
}

}  // namespace assent::kv
