// The values of the store and the durable copy of its other data, in RocksDB.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "common/base/failure.h"
#include "etcd/store/position.h"
#include "etcd/store/store.h"

namespace assent::etcd {

enum class StorageStep { lock, open, read, verify, write, sync, quarantine };
// Lets tests inject errors. Returns the errno value with which a step fails, or 0. EBADMSG stands
// for damaged data.
using FaultInjector = std::function<int(StorageStep)>;

// All methods block on the disk and throw Failure on errors. One thread at a time may call those
// that are not marked as thread-safe. The files stay open while an image's `read_value` exists.
// On a full disk, writes wait for space. Garbage is freed in the background once it is flushed.
class Database {
  public:
    // Opens or creates the database in `directory`, locks it against other processes, and loads and
    // verifies everything except large values. Data in an unsupported format is refused before any
    // file is changed. The files of a damaged database are moved to the subdirectory "damaged-N",
    // and an empty database takes their place.
    explicit Database(const std::string& directory, FaultInjector inject_fault = {});
    ~Database();

    // Returns the position that is durable, which is zero in a new database.
    Position position() const;
    // Returns the state that the constructor has loaded, which is an empty store in a new database.
    // Call it only once.
    StoreImage take_image();
    // Returns the first error of any method or of reading a value. All later calls then fail,
    // because the state of the disk is unknown. Thread-safe.
    std::optional<Failure> failure() const;

    // Writes the changes and the position atomically, and lets their values leave memory. They are
    // not durable before the next flush().
    void write(const StoreChanges& changes, const Position& position);
    void flush();
    // Returns whether an early flush would let the ledger or the database free needed space.
    // Thread-safe.
    bool is_flush_due() const;
    // Returns whether write() should be delayed until compactions have caught up. Thread-safe.
    bool is_overloaded() const;
    // Makes writes fail if they still lack disk space after a few seconds. Thread-safe.
    void begin_shutdown();
    // Returns whether a later write() has to remove the records of another snapshot. Thread-safe.
    bool may_have_unused_records() const;

    // Copies the records of a snapshot to an unused range of IDs, and returns its image. The
    // current state is unaffected, also if the snapshot is invalid.
    StoreImage stage_snapshot(int fd, uint64_t length);
    // Makes the staged snapshot the current state, atomically and durably. `image` is the result of
    // stage_snapshot() and needs no records. The previous values stay readable.
    void commit_snapshot(const StoreImage& image, const Position& position);

    // Reads and verifies about `max_bytes` of values, starting at the record `first_id`. Returns
    // the ID at which to continue, or 0 at the end. Thread-safe.
    uint64_t verify_values(uint64_t first_id, size_t max_bytes);
    // Frees the space of all records whose removal has been flushed. Returns an error if not even a
    // step fits on the disk, or after stop_defragmenting(). Thread-safe.
    Result<void> defragment();
    // No flush is possible afterwards. Thread-safe.
    void stop_defragmenting();
    // Returns the size of the files. Thread-safe.
    uint64_t measure_disk_bytes() const;

  private:
    class Contents;
    std::unique_ptr<Contents> contents_;
};

}  // namespace assent::etcd
