// The database has these keys. All numbers in keys are big-endian.
//
//   GENERATION 'd' MOD_REVISION SUB_REVISION   a block of pb::StoredRecord, each after its length
//   GENERATION 'h'                             pb::StoreHeader
//   GENERATION 'l' ID                          pb::Lease
//
// A block contains consecutive records, and its key is the position of its last record. Blocks are
// used because RocksDB's cost for each key would otherwise be a fifth of the CPU time of a put.
//
// The records come first, so that the newest records are next to the header and the leases. A save
// then covers only the end of the key range, and RocksDB does not have to rewrite older files.
//
// GENERATION is 'A' or 'B', and exactly one of them has a header. replace() fills the other
// generation and then moves the header in one batch, which makes a replacement of any size atomic.
//
// RocksDB detects damage within a file, but can open a database from which whole files are missing.
// The header therefore contains a checksum of all other keys of its generation.
#include "etcd/disk/database.h"

#include <endian.h>
#include <google/protobuf/util/delimited_message_util.h>
#include <rocksdb/db.h>
#include <rocksdb/table.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <optional>
#include <span>
#include <unordered_map>

#include "base/clock.h"
#include "base/crc32c.h"
#include "base/directory.h"
#include "base/log.h"
#include "base/rocksdb_log.h"
#include "base/rocksdb_pointer.h"
#include "etcd/disk/abort_guard.h"
#include "etcd/disk/encoding.h"

namespace assent::etcd {

namespace {

constexpr size_t kWriteBufferBytes = 8 << 20;
// A block ends with the record that makes it reach this size.
constexpr size_t kBlockBytes = 32 << 10;
constexpr int64_t kProgressIntervalUs = 2'000'000;
// The file that records that RocksDB aborted while the database was being verified.
constexpr std::string_view kAbortMarker = "VERIFICATION-ABORTED";

void append_big_endian(std::string& key, uint64_t number) {
    number = htobe64(number);
    key.append(reinterpret_cast<const char*>(&number), sizeof number);
}

std::string make_header_key(char generation) { return {generation, 'h'}; }

std::string make_lease_key(char generation, int64_t id) {
    std::string key{generation, 'l'};
    append_big_endian(key, id);
    return key;
}

std::string make_record_key(char generation, const Record& record) {
    std::string key{generation, 'd'};
    append_big_endian(key, record.mod_revision);
    append_big_endian(key, record.sub_revision);
    return key;
}

using Records = std::span<const RecordPtr>;

bool is_earlier(const RecordPtr& a, const RecordPtr& b) {
    return std::pair(a->mod_revision, a->sub_revision) <
           std::pair(b->mod_revision, b->sub_revision);
}

// Removes and returns the records up to the position of `last`. `records` must be sorted.
Records take_through(Records& records, const RecordPtr& last) {
    const Records taken(records.begin(), std::ranges::upper_bound(records, last, is_earlier));
    records = records.subspan(taken.size());
    return taken;
}

// Returns the records that are in `stored` or `added` but not in `removed`. All are sorted.
std::vector<RecordPtr> merge_records(Records stored, Records added, Records removed) {
    std::vector<RecordPtr> all, kept;
    std::ranges::set_union(added, stored, std::back_inserter(all), is_earlier);
    std::ranges::set_difference(all, removed, std::back_inserter(kept), is_earlier);
    return kept;
}

// Returns `records` if they are sorted, which is usual, and otherwise a sorted copy in `buffer`.
Records sort_by_position(Records records, std::vector<RecordPtr>& buffer) {
    if (std::ranges::is_sorted(records, is_earlier)) return records;
    buffer.assign(records.begin(), records.end());
    std::ranges::sort(buffer, is_earlier);
    return buffer;
}

rocksdb::Options make_options() {
    rocksdb::Options options;
    options.create_if_missing = true;
    options.write_buffer_size = kWriteBufferBytes;
    options.compression = rocksdb::kNoCompression;
    options.level_compaction_dynamic_level_bytes = true;
    options.max_open_files = 128;
    options.info_log_level = rocksdb::WARN_LEVEL;
    options.info_log = std::make_shared<RocksdbLog>("database");
    options.stats_dump_period_sec = 0;
    // A cache would be useless, because the database is read only once, at startup.
    rocksdb::BlockBasedTableOptions table;
    table.no_block_cache = true;
    table.block_size = 64 << 10;
    options.table_factory.reset(rocksdb::NewBlockBasedTableFactory(table));
    return options;
}

// Throws Failure if the store of version 0.9.0 is next to `directory`, because a new database would
// appear to have lost that data.
void refuse_obsolete_store(const std::string& directory) {
    const size_t parent_length = directory.rfind('/', directory.find_last_not_of('/')) + 1;
    const std::string path = directory.substr(0, parent_length) + "store.sqlite";
    if (::access(path.c_str(), F_OK) != 0) return;
    throw Failure(fmt::format("cannot read {}: it has the format of assent-etcd 0.9.0, which is no "
                              "longer supported. See OLD DATA in assent-etcd(8)",
                              path),
                  kExitConfig);
}

// Returns the contribution of a block or a lease to StoreHeader.checksum.
uint64_t compute_checksum(const rocksdb::Slice& key, const rocksdb::Slice& value) {
    return crc32c(value.data(), value.size(), crc32c(key.data(), key.size()));
}

class DamagedDatabase : public Failure {
    using Failure::Failure;
};

bool is_data_file(std::string_view name) {
    return name.ends_with(".sst") || name.ends_with(".log");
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

// `strict` is like `read_only`, but an invalid record in the write-ahead log counts as damage. In
// the other modes, RocksDB ignores the log from that record on.
enum class OpenMode { strict, read_only, read_write };

}  // namespace

struct Database::Files {
    std::string directory;
    FaultInjector inject_fault;
    std::optional<Failure> failure;
    StoreImage loaded_image;
    Fd lock;
    std::unique_ptr<rocksdb::DB> db;
    char generation = 'A';
    pb::StoreHeader header;
    // The checksum for the next header, and the contribution of each lease to it, by key.
    uint64_t checksum = 0;
    std::unordered_map<std::string, uint64_t> lease_checksums;
    // The changes that the next commit() writes.
    rocksdb::WriteBatch batch;
    // These two buffers are reused to avoid allocations.
    pb::StoredRecord stored_record;
    std::string encoded_block;

    ~Files() {
        const AbortGuard guard;
        db.reset();
    }

    // Throws DamagedDatabase or Failure unless the step has succeeded.
    void check(rocksdb::Status status, StorageStep step) const {
        if (const int error = status.ok() && inject_fault ? inject_fault(step) : 0) {
            status = error == EBADMSG ? rocksdb::Status::Corruption(std::strerror(error))
                                      : rocksdb::Status::IOError(std::strerror(error));
        }
        if (status.ok()) return;
        const std::string message = fmt::format("cannot {} the database in {}: {}",
                                                describe_step(step), directory, status.ToString());
        if (status.IsCorruption() || status.IsPathNotFound()) throw DamagedDatabase(message);
        throw Failure(message);
    }

    // Like check(), but for a call that sets errno.
    void check_call(bool has_succeeded, StorageStep step) const {
        check(has_succeeded ? rocksdb::Status::OK()
                            : rocksdb::Status::IOError(std::strerror(errno)),
              step);
    }

    // Runs `work`, and adds advice to a storage error. After any error, all later calls fail.
    void run_guarded(const std::function<void()>& work) {
        if (failure) throw *failure;
        try {
            const AbortGuard guard;
            return work();
        } catch (const Failure& error) {
            // The message for an unsupported format has its own advice.
            if (error.exit_code() == kExitConfig) throw;
            failure.emplace(fmt::format("{}. See STORAGE ERRORS in assent-etcd(8)", error.what()));
        } catch (const std::exception& error) {
            failure.emplace(fmt::format(
                "cannot use the database in {}: {}. See STORAGE ERRORS in assent-etcd(8)",
                directory, error.what()));
        }
        throw *failure;
    }

    // RocksDB's own lock does not cover a read-only check, to which the changes of a running
    // process would look like damage.
    void create_and_lock_directory() {
        const bool is_new = ::mkdir(directory.c_str(), 0755) == 0;
        check_call(is_new ? sync_directory(directory + "/..") : errno == EEXIST, StorageStep::open);
        lock = lock_directory(directory);
        if (!lock && errno == EWOULDBLOCK) {
            throw Failure(
                fmt::format("cannot open the database in {}: another assent-etcd is using it. Stop "
                            "that process first",
                            directory));
        }
        check_call(bool(lock), StorageStep::lock);
    }

    // Returns the names of the regular files. Throws std::filesystem::filesystem_error.
    std::vector<std::string> list_files() const {
        std::vector<std::string> names;
        for (const auto& entry : std::filesystem::directory_iterator(directory)) {
            if (entry.is_regular_file()) names.push_back(entry.path().filename());
        }
        return names;
    }

    std::string create_quarantine_directory() const {
        std::string target;
        for (int number = 1; target.empty() || std::filesystem::exists(target); ++number)
            target = fmt::format("{}/damaged-{}", directory, number);
        check_call(::mkdir(target.c_str(), 0755) == 0, StorageStep::quarantine);
        return target;
    }

    // Links all files into a new subdirectory, because the part of the log that RocksDB is about to
    // delete may be the only copy of some writes. The database stays in use, because a power
    // failure can leave an invalid last record on all nodes at once.
    void keep_files_of_damaged_log(const std::string& damage) const {
        const std::string target = create_quarantine_directory();
        for (const std::string& name : list_files()) {
            const std::string from = directory + "/" + name, to = target + "/" + name;
            check_call(::link(from.c_str(), to.c_str()) == 0, StorageStep::quarantine);
        }
        check_call(sync_directory(target) && sync_directory(directory), StorageStep::quarantine);
        ASSENT_ERROR(
            "{}. The writes after index {} will be restored from the ledger or from another node, "
            "and the files are kept in {}. See FILES in assent-etcd(8)",
            damage, header.applied(), target);
    }

    // Moves all files to a new subdirectory, and returns its path. CURRENT is moved first and the
    // data last, so that the next start completes an interrupted move.
    std::string quarantine_files() const {
        const std::string target = create_quarantine_directory();
        std::vector<std::string> names = list_files();
        std::ranges::sort(names, {}, [](const std::string& name) {
            return std::pair(name != "CURRENT", is_data_file(name));
        });
        for (const std::string& name : names) {
            const std::string from = directory + "/" + name, to = target + "/" + name;
            check_call(::rename(from.c_str(), to.c_str()) == 0, StorageStep::quarantine);
        }
        check_call(sync_directory(target) && sync_directory(directory), StorageStep::quarantine);
        return target;
    }

    void parse(const rocksdb::Slice& value, google::protobuf::MessageLite& message) const {
        if (!message.ParseFromArray(value.data(), int(value.size())))
            check(rocksdb::Status::Corruption("a value is malformed"), StorageStep::read);
    }

    void open(OpenMode mode) {
        db.reset();
        RocksdbPointer opened = nullptr;
        rocksdb::Options options = make_options();
        if (mode == OpenMode::strict)
            options.wal_recovery_mode = rocksdb::WALRecoveryMode::kTolerateCorruptedTailRecords;
        const rocksdb::Status status =
            mode == OpenMode::read_write
                ? rocksdb::DB::Open(options, directory, &opened)
                : rocksdb::DB::OpenForReadOnly(options, directory, &opened);
        db = std::unique_ptr<rocksdb::DB>(std::move(opened));
        check(status, StorageStep::open);
    }

    // Sets `header` and `generation`, unless the database is new.
    void load_header() {
        for (const char candidate : {'A', 'B'}) {
            std::string value;
            const rocksdb::Status status = db->Get({}, make_header_key(candidate), &value);
            if (status.IsNotFound()) continue;
            check(status, StorageStep::read);
            parse(value, header);
            check_format(header, "the database in " + directory);
            generation = candidate;
        }
    }

    // Reads the current generation into `loaded_image`, verifies it, and sets the checksums.
    void load_generation() {
        if (header.applied() && !header.has_checksum()) {
            throw Failure(fmt::format("cannot read the database in {}: an older version wrote it "
                                      "without a checksum. See FILES in assent-etcd(8)",
                                      directory),
                          kExitConfig);
        }
        const std::string prefix(1, generation);
        const std::unique_ptr<rocksdb::Iterator> entry(db->NewIterator({}));
        int64_t next_report_us = raw_now_us() + kProgressIntervalUs;
        uint64_t bytes = 0;
        for (entry->Seek(prefix); entry->Valid() && entry->key().starts_with(prefix);
             entry->Next()) {
            if (entry->key() == make_header_key(generation)) continue;
            const uint64_t entry_checksum = compute_checksum(entry->key(), entry->value());
            checksum += entry_checksum;
            if (entry->key().starts_with(prefix + 'l')) {
                lease_checksums[entry->key().ToString()] = entry_checksum;
                parse(entry->value(), loaded_image.leases.emplace_back());
            } else {
                parse_block(entry->value(), loaded_image.records);
            }
            bytes += entry->value().size();
            if (raw_now_us() < next_report_us) continue;
            next_report_us += kProgressIntervalUs;
            ASSENT_INFO("loading the database: {} MiB so far", bytes >> 20);
        }
        check(entry->status(), StorageStep::read);
        check(checksum == header.checksum()
                  ? rocksdb::Status::OK()
                  : rocksdb::Status::Corruption("its contents do not match its checksum"),
              StorageStep::verify);
    }

    // Opens, loads and verifies the database, or creates it. Throws DamagedDatabase.
    void open_verified() {
        generation = 'A';
        header.Clear();
        *header.mutable_metadata() = Store().metadata();
        checksum = 0;
        lease_checksums.clear();
        loaded_image = {};
        const std::vector<std::string> names = list_files();
        if (std::ranges::count(names, kAbortMarker))
            check(rocksdb::Status::Corruption("RocksDB aborted while reading it"),
                  StorageStep::open);
        if (std::ranges::count(names, "CURRENT")) {
            // Only a verified database is opened for writing, because that rewrites files.
            const AbortGuard guard(fmt::format("{}/{}", directory, kAbortMarker));
            std::string log_damage;
            try {
                open(OpenMode::strict);
            } catch (const DamagedDatabase& damage) {
                log_damage = damage.what();
                open(OpenMode::read_only);
            }
            load_header();
            load_generation();
            if (!log_damage.empty()) keep_files_of_damaged_log(log_damage);
        } else if (std::ranges::any_of(names, is_data_file)) {
            check(rocksdb::Status::Corruption("the file CURRENT is missing"), StorageStep::open);
        }
        loaded_image.metadata = header.metadata();
        open(OpenMode::read_write);
    }

    void put_lease(char target, const pb::Lease& lease) {
        const std::string key = make_lease_key(target, lease.id());
        const std::string value = lease.SerializeAsString();
        const uint64_t lease_checksum = compute_checksum(key, value);
        checksum += lease_checksum - std::exchange(lease_checksums[key], lease_checksum);
        check(batch.Put(key, value), StorageStep::write);
    }

    void remove_lease(int64_t id) {
        const std::string key = make_lease_key(generation, id);
        if (const auto removed = lease_checksums.extract(key)) checksum -= removed.mapped();
        remove(key);
    }

    // Appends the records of a block, of which there is at least one, to `records`.
    void parse_block(const rocksdb::Slice& value, std::vector<RecordPtr>& records) const {
        google::protobuf::io::ArrayInputStream input(value.data(), int(value.size()));
        do {
            pb::StoredRecord stored;
            if (!google::protobuf::util::ParseDelimitedFromZeroCopyStream(&stored, &input, nullptr))
                check(rocksdb::Status::Corruption("a block of records is malformed"),
                      StorageStep::read);
            records.push_back(decode_record(stored));
        } while (size_t(input.ByteCount()) < value.size());
    }

    // Writes the leading records as one block, and removes them from the non-empty `records`.
    void put_block(char target, Records& records) {
        size_t count = 0;
        encoded_block.clear();
        {
            google::protobuf::io::StringOutputStream stream(&encoded_block);
            google::protobuf::io::CodedOutputStream output(&stream);
            while (count < records.size() && size_t(output.ByteCount()) < kBlockBytes) {
                encode_record(*records[count++], stored_record);
                google::protobuf::util::SerializeDelimitedToCodedStream(stored_record, &output);
            }
        }
        const std::string key = make_record_key(target, *records[count - 1]);
        checksum += compute_checksum(key, encoded_block);
        check(batch.Put(key, encoded_block), StorageStep::write);
        records = records.subspan(count);
    }

    void put_blocks(Records records) {
        while (!records.empty()) put_block(generation, records);
    }

    // Rewrites each stored block that the sorted changes affect, and appends the later records.
    void change_records(Records added, Records removed) {
        const std::unique_ptr<rocksdb::Iterator> block(db->NewIterator({}));
        while (!added.empty() || !removed.empty()) {
            const bool is_addition_next =
                removed.empty() || (!added.empty() && is_earlier(added[0], removed[0]));
            block->Seek(make_record_key(generation, is_addition_next ? *added[0] : *removed[0]));
            check(block->status(), StorageStep::read);
            if (!block->Valid() || !block->key().starts_with(std::string{generation, 'd'})) {
                if (removed.empty()) return put_blocks(added);
                return put_blocks(merge_records({}, added, removed));
            }
            std::vector<RecordPtr> stored;
            parse_block(block->value(), stored);
            const std::string key = make_record_key(generation, *stored.back());
            if (block->key() != key)
                check(rocksdb::Status::Corruption("a block of records has a wrong key"),
                      StorageStep::read);
            checksum -= compute_checksum(key, block->value());
            remove(key);
            put_blocks(merge_records(stored, take_through(added, stored.back()),
                                     take_through(removed, stored.back())));
        }
    }

    void remove(const std::string& key) { check(batch.Delete(key), StorageStep::write); }

    void remove_generation(char target) {
        check(batch.DeleteRange(std::string(1, target), std::string(1, char(target + 1))),
              StorageStep::write);
    }

    void commit() {
        rocksdb::WriteOptions options;
        options.sync = true;
        const rocksdb::Status status = db->Write(options, &batch);
        batch = rocksdb::WriteBatch();
        check(status, StorageStep::sync);
    }

    void commit_with_header(char target, const pb::StoreMetadata& metadata,
                            const Position& position) {
        pb::StoreHeader next;
        next.set_format(kDiskFormat);
        *next.mutable_metadata() = metadata;
        next.set_applied(position.applied);
        next.set_cluster_high(position.cluster_high);
        next.set_cluster_low(position.cluster_low);
        next.set_checksum(checksum);
        check(batch.Put(make_header_key(target), next.SerializeAsString()), StorageStep::write);
        commit();
        header = next;
        generation = target;
    }
};

Database::Database(const std::string& directory, FaultInjector inject_fault)
    : files_(std::make_unique<Files>()) {
    Files& files = *files_;
    files.directory = directory;
    files.inject_fault = std::move(inject_fault);
    if (::access((directory + "/CURRENT").c_str(), F_OK) != 0) refuse_obsolete_store(directory);
    files.run_guarded([&] {
        files.create_and_lock_directory();
        try {
            files.open_verified();
        } catch (const DamagedDatabase& damage) {
            files.db.reset();
            const std::string path = files.quarantine_files();
            ASSENT_ERROR(
                "{}. The files were moved to {}, and the data will be restored from the ledger "
                "or from another node. See FILES in assent-etcd(8)",
                damage.what(), path);
            files.open_verified();
        }
    });
}

Database::~Database() = default;

Position Database::position() const {
    const pb::StoreHeader& header = files_->header;
    return {header.applied(), header.cluster_high(), header.cluster_low()};
}

StoreImage Database::take_image() { return std::move(files_->loaded_image); }

bool Database::has_failed() const { return files_->failure.has_value(); }

void Database::write(const StoreChanges& changes, const Position& position) {
    Files& files = *files_;
    files.run_guarded([&] {
        const char generation = files.generation;
        std::vector<RecordPtr> added_buffer, removed_buffer;
        files.change_records(sort_by_position(changes.added_records, added_buffer),
                             sort_by_position(changes.removed_records, removed_buffer));
        for (const int64_t id : changes.removed_leases) files.remove_lease(id);
        for (const pb::Lease& lease : changes.changed_leases) files.put_lease(generation, lease);
        files.commit_with_header(generation, changes.metadata, position);
    });
}

void Database::replace(const StoreImage& image, const Position& position) {
    Files& files = *files_;
    files.run_guarded([&] {
        const char target = files.generation == 'A' ? 'B' : 'A';
        // An interrupted replacement may have left keys behind.
        files.remove_generation(target);
        files.commit();
        files.checksum = 0;
        files.lease_checksums.clear();
        for (Records records = image.records; !records.empty();) {
            files.put_block(target, records);
            if (files.batch.GetDataSize() >= kWriteBufferBytes) files.commit();
        }
        for (const pb::Lease& lease : image.leases) files.put_lease(target, lease);
        files.remove_generation(files.generation);
        files.commit_with_header(target, image.metadata, position);
    });
}

}  // namespace assent::etcd
