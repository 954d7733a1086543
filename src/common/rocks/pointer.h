// Hides a difference between RocksDB's versions.
#pragma once

#include <rocksdb/db.h>
#include <rocksdb/version.h>

#include <memory>
#include <utility>

namespace assent {

// The type through which rocksdb::DB::Open() returns the database.
#if ROCKSDB_MAJOR >= 10
using RocksdbPointer = std::unique_ptr<rocksdb::DB>;
#else
using RocksdbPointer = rocksdb::DB*;
#endif

// Takes ownership of the database, and sets `opened` to null.
inline std::unique_ptr<rocksdb::DB> take_database(RocksdbPointer& opened) {
    return std::unique_ptr<rocksdb::DB>(std::exchange(opened, nullptr));
}

}  // namespace assent
