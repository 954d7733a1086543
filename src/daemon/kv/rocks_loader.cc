#include "daemon/kv/rocks_loader.h"

#include <fmt/format.h>
#include <rocksdb/db.h>
#include <rocksdb/env.h>
#include <rocksdb/sst_file_writer.h>

#include <filesystem>
#include <utility>

#include "common/rocks/pointer.h"
#include "common/rocks/retrying_files.h"

namespace assent::kv {

namespace {

std::unique_ptr<rocksdb::Env> env_without_retries() {
    auto files = std::make_shared<rocks::RetryingFiles>();
    files->stop_retrying_after({});
    return rocksdb::NewCompositeEnv(files);
}

}  // namespace

rocksdb::Status ingest_sst_files(const std::vector<std::string>& paths, rocksdb::DB& db) {
    rocksdb::IngestExternalFileOptions options;
    options.move_files = true;
    options.write_global_seqno = false;
    return db.IngestExternalFile(paths, options);
}

RocksLoader::RocksLoader(std::string directory, rocksdb::Options options)
    : directory_(std::move(directory)), env_(env_without_retries()), options_(std::move(options)) {
    options_.env = env_.get();
    std::filesystem::remove_all(directory_);
    std::filesystem::create_directory(directory_);
}

RocksLoader::~RocksLoader() = default;

rocksdb::Status RocksLoader::put(std::string_view key, std::string_view value) {
    if (!file_) {
        // Use a name that RocksDB does not mistake for one of its own files.
        paths_.push_back(fmt::format("{}/loaded-{}", directory_, paths_.size()));
        file_ = std::make_unique<rocksdb::SstFileWriter>(rocksdb::EnvOptions(options_), options_);
        if (rocksdb::Status open_status = file_->Open(paths_.back()); !open_status.ok())
            return open_status;
    }
    const rocksdb::Status put = file_->Put({key.data(), key.size()}, {value.data(), value.size()});
    return put.ok() && file_->FileSize() >= options_.target_file_size_base ? end_file() : put;
}

rocksdb::Status RocksLoader::end_file() {
    const std::unique_ptr<rocksdb::SstFileWriter> file = std::move(file_);
    return file->Finish();
}

rocksdb::Status RocksLoader::finish() {
    if (file_) {
        if (rocksdb::Status ended = end_file(); !ended.ok()) return ended;
    }
    RocksdbPointer opened = nullptr;
    if (rocksdb::Status status = rocksdb::DB::Open(options_, directory_, &opened); !status.ok())
        return status;
    const std::unique_ptr<rocksdb::DB> db = take_database(opened);
    const rocksdb::Status ingest_status = ingest_sst_files(paths_, *db);
    return ingest_status.ok() ? db->Close() : ingest_status;
}

}  // namespace assent::kv
