// Opens, syncs and locks directories. The functions are thread-safe, and set errno if they fail.
#pragma once

#include <fcntl.h>
#include <sys/file.h>

#include <string>

#include "common/base/fd.h"
#include "common/base/spare_fds.h"

namespace assent {

// Returns an invalid descriptor on failure.
inline Fd open_directory(const std::string& path) {
    return Fd(::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
}

// Makes the names in a directory durable, and returns whether that succeeded. It uses SpareFds, and
// is therefore not available in libassent.
[[nodiscard]] inline bool sync_directory(const std::string& path) {
    const Fd fd = SpareFds::instance().open([&path] { return open_directory(path).release(); });
    return fd && ::fsync(fd.get()) == 0;
}

// Opens a directory and locks it until the descriptor is closed. Does not wait. Returns an invalid
// descriptor on failure, with errno set to EWOULDBLOCK if the directory is already locked.
inline Fd lock_directory(const std::string& path) {
    Fd fd = open_directory(path);
    if (fd && ::flock(fd.get(), LOCK_EX | LOCK_NB) != 0) fd.reset();
    return fd;
}

}  // namespace assent
