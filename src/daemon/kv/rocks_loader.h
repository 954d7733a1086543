// Builds a new RocksDB database from a snapshot. The keys arrive in order, so they are written
// directly to SST files, which RocksDB ingests without compaction.
//
// Unlike the live store, the loader does not wait for disk space, because a load can be restarted.
#pragma once

#include <rocksdb/options.h>

#include <memory>
#include <string>
#include <string_view>
#include <vector>

namespace rocksdb {
class DB;
class Env;
class SstFileWriter;
}  // namespace rocksdb

namespace assent::kv {

// Moves files that an SstFileWriter has created into the database.
rocksdb::Status ingest_sst_files(const std::vector<std::string>& paths, rocksdb::DB& db);

class RocksLoader {
  public:
    // Creates the database in `directory` and deletes any previous contents.
    RocksLoader(std::string directory, rocksdb::Options options);
    ~RocksLoader();

    rocksdb::Status put(std::string_view key, std::string_view value);
    // Makes the database durable and ready to be opened. put() must not be called afterwards.
    rocksdb::Status finish();

  private:
    rocksdb::Status end_file();

    const std::string directory_;
    const std::unique_ptr<rocksdb::Env> env_;
    rocksdb::Options options_;
    std::vector<std::string> paths_;
    std::unique_ptr<rocksdb::SstFileWriter> file_;
};

}  // namespace assent::kv
