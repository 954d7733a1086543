// Disk space that a database sets aside, so that it can still work when the volume is full.
#pragma once

#include <cstdint>
#include <string>

#include "common/base/failure.h"
#include "common/base/fd.h"

namespace assent::rocks {

// Creates a reserve file of a few MiB at `path`, if it is missing and space is ample. Errors are
// ignored.
void create_reserve_file(const std::string& path);
// Makes the file `path` occupy `wanted_bytes` if that space could soon run out, and otherwise
// deletes the file. Call it regularly, because errors are ignored.
void resize_reserve_file(const std::string& path, uint64_t wanted_bytes);
// Returns whether there is enough space to open a database for writing. Deletes the reserve file if
// its space is needed for that.
bool make_room_to_open(const std::string& reserve_path);
// Returns an error if the loading of a snapshot into `directory` must be abandoned, because the
// current data and the ledger need the remaining space.
Result<void> check_space_for_snapshot(const std::string& directory);

// Occupies disk space for the files that the creating thread is about to write. A compaction frees
// its input only at its end, so it would wait indefinitely if other writers took the last space.
class SpaceReservation {
  public:
    // Reserves nothing if the file system has no means for it.
    SpaceReservation(const std::string& directory, uint64_t bytes);
    SpaceReservation(const SpaceReservation&) = delete;
    ~SpaceReservation();

    // Returns whether the space was unavailable.
    bool has_failed() const { return has_failed_; }
    // Frees up to `bytes` of the calling thread's reservation, if it has one.
    static void release(uint64_t bytes);

  private:
    const Fd file_;
    uint64_t bytes_;
    bool has_failed_ = false;
};

}  // namespace assent::rocks
