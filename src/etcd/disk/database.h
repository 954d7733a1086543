// The durable copy of the store, in RocksDB.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "etcd/store/position.h"
#include "etcd/store/store.h"

namespace assent::etcd {

enum class StorageStep { lock, open, read, verify, write, sync, quarantine };
// Lets tests inject errors. Returns the errno value with which a step fails, or 0. EBADMSG stands
// for damaged data.
using FaultInjector = std::function<int(StorageStep)>;

// All methods block on the disk and throw Failure on errors. One thread at a time may call them.
class Database {
  public:
    // Loads or creates the database in `directory`, and locks it against other processes. Data in
    // an unsupported format is refused before any file is changed. The files of a damaged database
    // are moved to the subdirectory "damaged-N", and an empty database takes their place.
    explicit Database(const std::string& directory, FaultInjector inject_fault = {});
    ~Database();

    // Returns the position of the last write() or replace(), which is zero in a new database.
    Position position() const;
    // Returns the state that the constructor has loaded, which is an empty store in a new database.
    // Call it only once.
    StoreImage take_image();
    // Returns whether write() or replace() has failed. Both then always fail, because it is unknown
    // whether the disk has the old or the new state.
    bool has_failed() const;
    // Writes the changes and the position atomically. They are durable when the call returns.
    void write(const StoreChanges& changes, const Position& position);
    // Replaces the entire state atomically and durably.
    void replace(const StoreImage& image, const Position& position);

  private:
    struct Files;
    std::unique_ptr<Files> files_;
};

}  // namespace assent::etcd
