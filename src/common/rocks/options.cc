#include "common/rocks/options.h"

#include <rocksdb/cache.h>
#include <rocksdb/env.h>
#include <rocksdb/filter_policy.h>
#include <rocksdb/table.h>

#include <array>
#include <cstdio>
#include <cstring>

#include "common/base/log.h"
#include "common/rocks/compactor.h"

namespace assent::rocks {

namespace {

// RocksDB's own log file would hide the warnings, and cannot be written on a full disk.
class ForwardingLogger : public rocksdb::Logger {
  public:
    explicit ForwardingLogger(const char* prefix) : Logger(rocksdb::WARN_LEVEL), prefix_(prefix) {}

    using Logger::Logv;
    // The header lists RocksDB's version and options, which are not warnings.
    void LogHeader(const char*, va_list) override {}
    void Logv(const char* format, va_list arguments) override {
        // A writer routinely waits for the previous flush, and slow disks are reported elsewhere.
        if (std::strstr(format, "immutable memtables")) return;
        // The store ingests most of its files, and RocksDB 7.8 warns when it opens the first one.
        if (std::strstr(format, "without unique ID to verify")) return;
        std::array<char, 480> line;
        std::vsnprintf(line.data(), line.size(), format, arguments);
        ASSENT_WARNING("{}: {}", prefix_, line.data());
    }

  private:
    const char* const prefix_;
};

}  // namespace

rocksdb::Options make_options(const char* log_prefix, const FileSystemSpace& space,
                              uint64_t cache_bytes) {
    rocksdb::BlockBasedTableOptions table;
    table.block_cache = rocksdb::NewLRUCache(cache_bytes, 0);
    table.filter_policy.reset(rocksdb::NewBloomFilterPolicy(10));
    // Each open file keeps its index and filter in memory, about 2 % of its size. Keeping them in
    // the block cache would make reads 50 % slower, and much slower still if they were evicted.
    table.cache_index_and_filter_blocks = false;
    // RocksDB 9 (Debian 13) defaults to version 6, which RocksDB 7.8 (Debian 12) cannot read.
    table.format_version = 5;

    rocksdb::Options options;
    options.create_if_missing = true;
    options.table_factory.reset(rocksdb::NewBlockBasedTableFactory(table));
    options.compression = rocksdb::kNoCompression;
    options.write_buffer_size = std::min<uint64_t>(16 << 20, space.file_bytes());
    options.target_file_size_base = options.blob_file_size = space.file_bytes();
    options.max_manifest_file_size = 1 << 20;
    // Reads become several times slower if a database has more files than this limit.
    options.max_open_files = 512;
    // The owner decides whether the state is complete enough for a final flush.
    options.avoid_flush_during_shutdown = true;
    options.stats_dump_period_sec = 0;
    options.stats_persist_period_sec = 0;
    options.info_log_level = rocksdb::WARN_LEVEL;
    options.info_log = std::make_shared<ForwardingLogger>(log_prefix);
    Compactor::configure(options);
    return options;
}

}  // namespace assent::rocks
