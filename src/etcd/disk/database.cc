// The database has these keys. All numbers in keys are big-endian.
//
//   family "default"   'd' ID      pb::StoredRecord, which includes the value if that is small
//                      'h'         pb::StoreHeader
//                      'l' LEASE   pb::Lease
//                      'u'         pb::AuthState
//   family "values"    'd' ID      a large value, which RocksDB keeps in a blob file
//
// The large values have their own family, so that a start reads the records without them.
//
// The upper bits of a record's ID count the snapshots that the database has loaded. A new snapshot
// fills the next range of IDs, and one batch then moves the header to that range, which makes a
// replacement of any size atomic.
//
// RocksDB detects damage within a file, but can open a database from which whole files are missing.
// The header therefore contains a checksum of all other keys, and each record a hash of its value.
#include "etcd/disk/database.h"

#include <endian.h>
#include <unistd.h>

#include <atomic>
#include <cstring>
#include <unordered_map>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/rocks/options.h"
#include "common/rocks/space.h"
#include "etcd/disk/abort_scope.h"
#include "etcd/disk/database_files.h"
#include "etcd/disk/snapshot.h"
#include "etcd/store/checksum.h"
#include "etcd/store/format_check.h"

namespace assent::etcd {
namespace {

constexpr uint32_t kDatabaseFormat = 5;
constexpr size_t kMinLargeValueBytes = 1024;
constexpr uint64_t kIdsPerSnapshot = uint64_t{1} << 48;
// New records are written when their batch reaches this size.
constexpr size_t kBatchBytes = 4 << 20;
// A flush is due when it would turn this much data into garbage that can be freed.
constexpr uint64_t kMaxUnflushedRemovedBytes = 8 << 20;
constexpr int64_t kFullDiskFlushIntervalUs = 1'000'000;
constexpr int64_t kProgressIntervalUs = 2'000'000;

constexpr char kRecordPrefix = 'd';
constexpr char kLeasePrefix = 'l';
constexpr char kHeaderKey[] = "h";
constexpr char kAuthKey[] = "u";
constexpr char kDeletionReserveFile[] = "/DELETION-RESERVE";

std::string make_key(char prefix, uint64_t number) {
    number = htobe64(number);
    return std::string(1, prefix).append(reinterpret_cast<const char*>(&number), sizeof number);
}

std::string make_record_key(uint64_t id) { return make_key(kRecordPrefix, id); }

bool has_large_value(const Record& record) { return record.value_size >= kMinLargeValueBytes; }

// Returns the contribution of a record to StoreHeader.checksum.
uint64_t compute_checksum(const Record& record) {
    return hash_record(record) * (2 * record.id + 1) + record.sub_revision + record.value_size;
}

uint64_t estimate_disk_bytes(const Record& record) {
    return 64 + record.key.size() + record.value_size;
}

// Returns the contribution of a record to the space that deleting all keys and compacting the
// history needs before it frees any. A deletion adds a record, and a removal adds a tombstone.
int64_t estimate_deletion_bytes(const Record& record) {
    constexpr int64_t kTombstoneBytes = 16;
    const int64_t deletion = 64 + int64_t(record.key.size()) + kTombstoneBytes;
    return kTombstoneBytes + (record.is_deletion() ? -deletion : deletion);
}

void parse_stored(const DatabaseFiles& files, const rocksdb::Slice& value,
                  google::protobuf::MessageLite& message) {
    files.check_intact(message.ParseFromArray(value.data(), int(value.size())),
                       "an entry is malformed", StorageStep::read);
}

// Returns the record at an iterator. `stored` receives its encoded form.
Record parse_record(const DatabaseFiles& files, const rocksdb::Iterator& entry,
                    pb::StoredRecord& stored) {
    parse_stored(files, entry.value(), stored);
    Record record = Record::from(stored.kv());
    record.sub_revision = stored.sub_revision();
    record.value_size = stored.value_size();
    record.value_hash = stored.value_hash();
    std::memcpy(&record.id, entry.key().data() + 1,
                std::min(sizeof record.id, entry.key().size() - 1));
    record.id = be64toh(record.id);
    return record;
}

void verify_value(const DatabaseFiles& files, const Record& record, std::string_view value) {
    files.check_intact(hash_bytes(value) == record.value_hash,
                       "a value does not match its checksum", StorageStep::verify);
}

std::string read_stored_value(const DatabaseFiles& files, const Record& record,
                              const rocksdb::ReadOptions& options) {
    std::string value;
    const bool is_large = has_large_value(record);
    files.check(files.db().Get(options, is_large ? files.value_family() : files.main_family(),
                               make_record_key(record.id), &value),
                StorageStep::read);
    if (!is_large) {
        pb::StoredRecord stored;
        parse_stored(files, value, stored);
        value = std::move(*stored.mutable_kv()->mutable_value());
    }
    verify_value(files, record, value);
    return value;
}

}  // namespace

// The sums over a range of records.
struct RecordTotals {
    uint64_t checksum = 0;
    uint64_t bytes = 0;
    int64_t deletion_bytes = 0;

    void add(const Record& record, int sign = 1) {
        checksum += uint64_t(sign) * compute_checksum(record);
        bytes += uint64_t(sign) * estimate_disk_bytes(record);
        deletion_bytes += sign * estimate_deletion_bytes(record);
    }
};

class Database::Contents {
  public:
    Contents(const std::string& directory, FaultInjector inject_fault)
        : files(std::make_shared<DatabaseFiles>(directory, std::move(inject_fault))) {}

    // Opens, loads and verifies the database, or creates it. Throws DamagedDatabase.
    void open() {
        header_.Clear();
        totals_ = {};
        other_checksums_.clear();
        loaded_image = {};
        if (files->has_database()) {
            // Only a verified database is opened for writing, because that rewrites files.
            const AbortScope scope(files->get_damage_marker_path());
            files->open(DatabaseFiles::OpenMode::read_only);
            load();
        }
        files->open(DatabaseFiles::OpenMode::read_write);
        *live_bytes_ = totals_.bytes;
        files->start_compactor([bytes = live_bytes_] { return bytes->load(); });
        files->create_reserve_file();
        flush_bytes_ = measure_space(files->directory()).file_bytes();
        if (header_.format() == 0) {
            write_with_header(Store().metadata(), {}, 0);
            flush();
        }
        durable_position = get_written_position();
        loaded_image.metadata = header_.metadata();
        loaded_image.next_id = header_.next_id();
        loaded_image.read_value = make_reader(readers_);
        // A crash may have left the records of an earlier or of an incomplete snapshot behind.
        may_have_unused_records = has_records_outside_range();
    }

    void write(const StoreChanges& changes, const Position& position) {
        std::erase_if(earlier_readers_, [](const auto& readers) { return readers.expired(); });
        if (earlier_readers_.empty() && may_have_unused_records.exchange(false)) {
            remove_records(0, header_.first_id());
            remove_records(get_staging_id(), UINT64_MAX);
        }
        for (const RecordPtr& record : changes.added_records) {
            put_record(*record, *changes.values->find(*record), totals_);
            // A huge batch would become a file that cannot be compacted on a full disk. New records
            // need not be atomic, because they are invalid until the header includes their IDs.
            if (!is_batch_full()) continue;
            reserve_space_for_deletions();
            write_batch();
        }
        for (const RecordPtr& record : changes.removed_records) {
            totals_.add(*record, -1);
            remove_record(*record);
        }
        for (const int64_t id : changes.removed_leases) remove_other(make_key(kLeasePrefix, id));
        for (const pb::Lease& lease : changes.changed_leases)
            put_other(make_key(kLeasePrefix, lease.id()), lease);
        if (changes.auth) put_other(kAuthKey, changes.auth->state());
        reserve_space_for_deletions();
        write_with_header(changes.metadata, position, changes.next_id);
    }

    void flush() {
        files->check(files->db().Flush({}, {files->main_family(), files->value_family()}),
                     StorageStep::sync);
        durable_position = get_written_position();
        unflushed_bytes_ = unflushed_removed_bytes_ = 0;
        last_flush_us_ = raw_now_us();
        files->compactor().wake();
        files->create_reserve_file();
    }

    bool is_flush_due() const {
        return unflushed_bytes_ >= flush_bytes_ ||
               unflushed_removed_bytes_ >= kMaxUnflushedRemovedBytes ||
               (files->compactor().is_space_short() &&
                raw_now_us() - last_flush_us_ >= kFullDiskFlushIntervalUs);
    }

    StoreImage stage_snapshot(int fd, uint64_t length) {
        staged_totals_ = {};
        may_have_unused_records = true;
        uint64_t next_id = get_staging_id();
        files->run_checked([&] { remove_records(next_id, UINT64_MAX); });
        // An invalid snapshot is not an error of the database, so only the writes are checked.
        StoreImage image = read_snapshot(fd, length, [&](Record& record, const std::string& value) {
            record.id = next_id++;
            files->run_checked([&] { put_record(record, value, staged_totals_); });
            if (!is_batch_full()) return;
            *live_bytes_ = totals_.bytes + staged_totals_.bytes;
            files->run_checked([&] { write_batch(); });
            check_space_for_snapshot();
        });
        files->run_checked([&] { write_batch(); });
        image.next_id = next_id;
        staged_readers_ = std::make_shared<bool>();
        image.read_value = make_reader(staged_readers_);
        return image;
    }

    void commit_snapshot(const StoreImage& image, const Position& position) {
        while (!other_checksums_.empty())
            remove_other(std::string(other_checksums_.begin()->first));
        totals_ = staged_totals_;
        for (const pb::Lease& lease : image.leases)
            put_other(make_key(kLeasePrefix, lease.id()), lease);
        put_other(kAuthKey, image.auth);
        header_.set_first_id(get_staging_id());
        earlier_readers_.push_back(std::exchange(readers_, std::move(staged_readers_)));
        write_with_header(image.metadata, position, image.next_id);
        flush();
    }

    const std::shared_ptr<DatabaseFiles> files;
    StoreImage loaded_image;
    Position durable_position;
    std::atomic<bool> may_have_unused_records = false;

  private:
    Position get_written_position() const {
        return {header_.applied(), header_.cluster_high(), header_.cluster_low()};
    }
    uint64_t get_staging_id() const { return header_.first_id() + kIdsPerSnapshot; }

    // The function keeps `readers` alive, which shows that its range of IDs is still in use.
    ReadValueFn make_reader(const std::shared_ptr<bool>& readers) const {
        return [owner = files, readers](const Record& record) {
            std::string value;
            owner->run_checked([&] { value = read_stored_value(*owner, record, {}); });
            return value;
        };
    }

    // ---- Loading

    void load() {
        rocksdb::ReadOptions options;
        options.fill_cache = false;
        const std::unique_ptr<rocksdb::Iterator> entry(files->db().NewIterator(options));
        entry->Seek(kHeaderKey);
        files->check(entry->status(), StorageStep::read);
        if (!entry->Valid() || entry->key() != kHeaderKey) return check_headerless(*entry);
        parse_stored(*files, entry->value(), header_);
        check_format(header_, kDatabaseFormat, "the database in " + files->directory());
        files->check_intact(files->value_family(), "its values are missing", StorageStep::verify);
        files->check_value_files();
        for (entry->Next(); entry->Valid(); entry->Next()) {
            if (entry->key() == kAuthKey) {
                parse_stored(*files, entry->value(), loaded_image.auth);
            } else {
                parse_stored(*files, entry->value(), loaded_image.leases.emplace_back());
            }
            add_checksum(entry->key().ToString(), entry->value().ToString());
        }
        files->check(entry->status(), StorageStep::read);
        load_records(*entry);
        files->check_intact(totals_.checksum == header_.checksum(),
                            "its contents do not match its checksum", StorageStep::verify);
    }

    // Returns only if the database is empty, because its creation was interrupted.
    void check_headerless(rocksdb::Iterator& entry) const {
        entry.SeekToFirst();
        files->check(entry.status(), StorageStep::read);
        files->check_intact(!entry.Valid(), "its header is missing", StorageStep::verify);
    }

    void load_records(rocksdb::Iterator& entry) {
        const std::string end = make_record_key(header_.next_id());
        int64_t next_report_us = raw_now_us() + kProgressIntervalUs;
        pb::StoredRecord stored;
        for (entry.Seek(make_record_key(header_.first_id()));
             entry.Valid() && entry.key().compare(end) < 0; entry.Next()) {
            const Record& record = *loaded_image.records.emplace_back(
                std::make_shared<const Record>(parse_record(*files, entry, stored)));
            if (!has_large_value(record)) verify_value(*files, record, stored.kv().value());
            totals_.add(record);
            if (raw_now_us() < next_report_us) continue;
            next_report_us += kProgressIntervalUs;
            ASSENT_INFO("loading the database: {} records so far", loaded_image.records.size());
        }
        files->check(entry.status(), StorageStep::read);
    }

    bool has_records_outside_range() const {
        const std::unique_ptr<rocksdb::Iterator> entry(files->db().NewIterator({}));
        entry->SeekToFirst();
        if (entry->Valid() && entry->key().compare(make_record_key(header_.first_id())) < 0)
            return true;
        entry->Seek(make_record_key(get_staging_id()));
        files->check(entry->status(), StorageStep::read);
        return entry->Valid() && entry->key()[0] == kRecordPrefix;
    }

    // ---- Writing

    void check_write(const rocksdb::Status& status) const {
        files->check(status, StorageStep::write);
    }

    void put_record(const Record& record, const std::string& value, RecordTotals& totals) {
        totals.add(record);
        const std::string key = make_record_key(record.id);
        record.copy_to(*stored_record_.mutable_kv());
        stored_record_.set_sub_revision(record.sub_revision);
        stored_record_.set_value_size(record.value_size);
        stored_record_.set_value_hash(record.value_hash);
        if (has_large_value(record)) {
            stored_record_.mutable_kv()->clear_value();
            check_write(batch_.Put(files->value_family(), key, value));
        } else {
            stored_record_.mutable_kv()->set_value(value);
        }
        stored_record_.SerializeToString(&encoded_record_);
        check_write(batch_.Put(key, encoded_record_));
    }

    void remove_record(const Record& record) {
        const std::string key = make_record_key(record.id);
        check_write(batch_.Delete(key));
        if (has_large_value(record)) check_write(batch_.Delete(files->value_family(), key));
        unflushed_removed_bytes_ += estimate_disk_bytes(record);
    }

    // Removes records outside the valid range, in batches of their own. A range deletion would be
    // faster, but its compaction could not be divided into steps.
    void remove_records(uint64_t first_id, uint64_t end_id) {
        // An invalid snapshot may have left records in the batch.
        batch_.Clear();
        const std::string end = make_record_key(end_id);
        const std::unique_ptr<rocksdb::Iterator> entry(files->db().NewIterator({}));
        for (entry->Seek(make_record_key(first_id));
             entry->Valid() && entry->key().compare(end) < 0; entry->Next()) {
            remove_record(parse_record(*files, *entry, stored_record_));
            if (batch_.GetDataSize() >= kBatchBytes / 16) write_batch();
        }
        files->check(entry->status(), StorageStep::read);
        write_batch();
    }

    // One small request can delete all keys, which the ledger's reserve alone might not hold.
    void reserve_space_for_deletions() const {
        const auto bytes = uint64_t(std::max<int64_t>(totals_.deletion_bytes, 0));
        rocks::resize_reserve_file(files->directory() + kDeletionReserveFile, bytes >> 18 << 18);
    }

    // Waiting would not help, because the incomplete snapshot occupies the space itself.
    void check_space_for_snapshot() const {
        if (const Result<void> fits = rocks::check_space_for_snapshot(files->directory()); !fits)
            throw Failure(fits.error());
    }

    void add_checksum(const std::string& key, const std::string& value) {
        const uint64_t checksum = hash_bytes(key + value);
        totals_.checksum += checksum - std::exchange(other_checksums_[key], checksum);
    }

    void put_other(const std::string& key, const google::protobuf::MessageLite& message) {
        const std::string value = message.SerializeAsString();
        add_checksum(key, value);
        check_write(batch_.Put(key, value));
    }

    void remove_other(const std::string& key) {
        if (const auto removed = other_checksums_.extract(key))
            totals_.checksum -= removed.mapped();
        check_write(batch_.Delete(key));
    }

    bool is_batch_full() const {
        return batch_.GetDataSize() >= std::min<uint64_t>(kBatchBytes, flush_bytes_ / 2);
    }

    void write_batch() {
        const rocksdb::Status status = files->db().Write(rocks::make_write_options(), &batch_);
        // RocksDB also flushes by itself, whenever its memory table is full.
        const uint64_t before = unflushed_bytes_.fetch_add(batch_.GetDataSize());
        if (unflushed_bytes_ / kBatchBytes != before / kBatchBytes) files->compactor().wake();
        if (batch_.GetDataSize() > 2 * kBatchBytes) batch_ = rocksdb::WriteBatch();
        batch_.Clear();
        check_write(status);
    }

    void write_with_header(const pb::StoreMetadata& metadata, const Position& position,
                           uint64_t next_id) {
        header_.set_format(kDatabaseFormat);
        *header_.mutable_metadata() = metadata;
        header_.set_applied(position.applied);
        header_.set_cluster_high(position.cluster_high);
        header_.set_cluster_low(position.cluster_low);
        header_.set_checksum(totals_.checksum);
        header_.set_next_id(next_id);
        check_write(batch_.Put(kHeaderKey, header_.SerializeAsString()));
        write_batch();
        *live_bytes_ = totals_.bytes;
    }

    pb::StoreHeader header_;
    // The checksum also includes `other_checksums_`, which has the leases and the users, by key.
    RecordTotals totals_;
    std::unordered_map<std::string, uint64_t> other_checksums_;
    RecordTotals staged_totals_;
    // The compactor reads this size, and can outlive this object.
    const std::shared_ptr<std::atomic<uint64_t>> live_bytes_ =
        std::make_shared<std::atomic<uint64_t>>();
    uint64_t flush_bytes_ = 0;
    std::atomic<uint64_t> unflushed_bytes_ = 0;
    std::atomic<uint64_t> unflushed_removed_bytes_ = 0;
    std::atomic<int64_t> last_flush_us_ = 0;
    // See make_reader().
    std::shared_ptr<bool> readers_ = std::make_shared<bool>();
    std::shared_ptr<bool> staged_readers_;
    std::vector<std::weak_ptr<bool>> earlier_readers_;
    // The changes that the next write_batch() writes.
    rocksdb::WriteBatch batch_;
    // These two buffers are reused to avoid allocations.
    pb::StoredRecord stored_record_;
    std::string encoded_record_;
};

Database::Database(const std::string& directory, FaultInjector inject_fault)
    : contents_(std::make_unique<Contents>(directory, std::move(inject_fault))) {
    DatabaseFiles& files = *contents_->files;
    files.run_checked([&] {
        files.create_and_lock_directory();
        try {
            contents_->open();
        } catch (const DamagedDatabase& damage) {
            files.close();
            rocks::resize_reserve_file(directory + kDeletionReserveFile, 0);
            const std::string path = files.quarantine_files();
            ASSENT_ERROR(
                "{}. The files were moved to {}, and the data will be restored from the ledger "
                "or from another node. See FILES in assent-etcd(8)",
                damage.what(), path);
            contents_->open();
        }
    });
}

Database::~Database() = default;

Position Database::position() const { return contents_->durable_position; }

StoreImage Database::take_image() { return std::exchange(contents_->loaded_image, {}); }

std::optional<Failure> Database::failure() const { return contents_->files->failure(); }

void Database::write(const StoreChanges& changes, const Position& position) {
    contents_->files->run_checked([&] { contents_->write(changes, position); });
    changes.values->mark_saved(changes.next_id);
}

bool Database::may_have_unused_records() const { return contents_->may_have_unused_records; }

void Database::flush() {
    contents_->files->run_checked([&] { contents_->flush(); });
}

StoreImage Database::stage_snapshot(int fd, uint64_t length) {
    return contents_->stage_snapshot(fd, length);
}

void Database::commit_snapshot(const StoreImage& image, const Position& position) {
    contents_->files->run_checked([&] { contents_->commit_snapshot(image, position); });
}

uint64_t Database::verify_values(uint64_t first_id, size_t max_bytes) {
    DatabaseFiles& files = *contents_->files;
    uint64_t next_id = 0;
    files.run_checked([&] {
        rocksdb::ManagedSnapshot snapshot(&files.db());
        rocksdb::ReadOptions options;
        options.snapshot = snapshot.snapshot();
        options.fill_cache = false;
        const std::unique_ptr<rocksdb::Iterator> entry(files.db().NewIterator(options));
        pb::StoredRecord stored;
        size_t bytes = 0;
        for (entry->Seek(make_record_key(first_id));
             entry->Valid() && entry->key()[0] == kRecordPrefix && !next_id; entry->Next()) {
            const Record record = parse_record(files, *entry, stored);
            if (has_large_value(record)) {
                read_stored_value(files, record, options);
            } else {
                verify_value(files, record, stored.kv().value());
            }
            if ((bytes += estimate_disk_bytes(record)) >= max_bytes) next_id = record.id + 1;
        }
        files.check(entry->status(), StorageStep::read);
    });
    return next_id;
}

bool Database::is_flush_due() const { return contents_->is_flush_due(); }

bool Database::is_overloaded() const { return contents_->files->compactor().is_overloaded(); }

void Database::begin_shutdown() { contents_->files->file_system().begin_shutdown(); }

Result<void> Database::defragment() {
    DatabaseFiles& files = *contents_->files;
    const rocksdb::Status status = files.compactor().sweep_completely();
    if (status.IsShutdownInProgress()) return Error{"assent-etcd is stopping"};
    if (status.IsNoSpace()) {
        return Error{fmt::format("{}. Free that much space on the file system of {}",
                                 status.ToString(), files.directory())};
    }
    files.run_checked([&] { files.check(status, StorageStep::write); });
    return {};
}

void Database::stop_defragmenting() { contents_->files->compactor().stop(); }

uint64_t Database::measure_disk_bytes() const {
    return rocks::measure_file_bytes(contents_->files->db());
}

}  // namespace assent::etcd
