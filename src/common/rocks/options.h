// The options with which every database is opened.
#pragma once

#include <rocksdb/options.h>

#include "common/base/file_system_space.h"

namespace assent::rocks {

// Returns the options for a database on a volume with `space`. A writable database needs a
// Compactor, because RocksDB's own compactions are disabled. `log_prefix` begins each of RocksDB's
// warnings in the program's log, and must outlive the database.
rocksdb::Options make_options(const char* log_prefix, const FileSystemSpace& space,
                              uint64_t cache_bytes);

// Returns the options for a write, which bypasses RocksDB's log because the ledger replaces that.
inline rocksdb::WriteOptions make_write_options() {
    rocksdb::WriteOptions options;
    options.disableWAL = true;
    return options;
}

}  // namespace assent::rocks
