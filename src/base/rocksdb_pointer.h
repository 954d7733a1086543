// Hides a difference between RocksDB's versions. Only code that links RocksDB includes this file.
#pragma once

#include <rocksdb/db.h>
#include <rocksdb/version.h>

#include <memory>

namespace assent {

// The type through which rocksdb::DB::Open() returns the database. The caller owns the database,
// and should move the pointer into a std::unique_ptr, which works for both types.
#if ROCKSDB_MAJOR >= 10
using RocksdbPointer = std::unique_ptr<rocksdb::DB>;
#else
using RocksdbPointer = rocksdb::DB*;
#endif

}  // namespace assent
