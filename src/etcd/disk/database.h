// The durable copy of the store, in RocksDB.
#pragma once

#include <memory>
#include <string>

#include "etcd/store/position.h"
#include "etcd/store/store.h"

namespace assent::etcd {

// All methods block on the disk and throw Failure on errors. One thread at a time may call them.
class Database {
  public:
    // Opens or creates the database in `directory`, and locks it against other processes. Data in
    // an unsupported format is refused before any file is changed. The files of a damaged database
    // are moved to the subdirectory "damaged-N", and an empty database takes their place.
    explicit Database(const std::string& directory);
    ~Database();

    // Returns the position of the last write() or replace(), which is zero in a new database.
    Position position() const;
    // Returns the stored state, and logs the progress. A new database contains an empty store.
    StoreImage read() const;
    // Writes the changes and the position atomically. They are durable when the call returns.
    void write(const StoreChanges& changes, const Position& position);
    // Replaces the entire state atomically and durably.
    void replace(const StoreImage& image, const Position& position);

  private:
    struct Files;
    std::unique_ptr<Files> files_;
};

}  // namespace assent::etcd
