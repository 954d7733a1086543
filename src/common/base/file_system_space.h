// The space on a file system, and the rules by which the ledgers and the stores share it.
#pragma once

#include <sys/statvfs.h>

#include <algorithm>
#include <cstdint>
#include <string>

namespace assent {

// All sizes are in bytes.
struct FileSystemSpace {
    uint64_t free = UINT64_MAX;
    uint64_t total = UINT64_MAX;

    // Returns the amount of free space below which new writes are refused. The reserve leaves room
    // for writes that are in flight, for deletions, and for the compactions that free space.
    uint64_t reserve() const { return std::min<uint64_t>(total / 20, 256 << 20); }
    // Returns whether writes are refused or soon will be.
    bool is_short() const { return free < 2 * reserve(); }
    // Returns the size for ledger segments and table files. The reserve holds at least four.
    uint64_t file_bytes() const { return std::clamp<uint64_t>(total / 128, 64 << 10, 64 << 20); }
};

// Returns the space of the file system that contains `path`, or unlimited space if that is unknown.
// May block on the disk.
inline FileSystemSpace measure_space(const std::string& path) {
    struct statvfs fs {};
    if (::statvfs(path.c_str(), &fs) != 0 || fs.f_blocks == 0) return {};
    return {uint64_t(fs.f_bavail) * fs.f_frsize, uint64_t(fs.f_blocks) * fs.f_frsize};
}

}  // namespace assent
