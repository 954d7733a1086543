// Detects whether the program has closed the library's descriptors, as daemons often do at startup.
// The descriptor number alone proves nothing, because it may have been reused. The sentinel is an
// empty file with a unique offset. Querying an offset is cheap, and is harmless for any other file.
#pragma once

#include <fmt/format.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cerrno>
#include <cstdint>
#include <cstring>

#include "common/base/failure.h"
#include "common/base/fd.h"

namespace assent::lib {

class SentinelFile {
  public:
    // Throws Failure when the process has no file descriptors left.
    SentinelFile() : file_(::memfd_create("libassent", MFD_CLOEXEC)) {
        if (!file_ || ::lseek64(file_.get(), offset(), SEEK_SET) < 0)
            throw Failure(fmt::format("cannot create a file descriptor: {}", std::strerror(errno)));
    }
    SentinelFile(const SentinelFile&) = delete;

    bool is_open() const { return ::lseek64(file_.get(), 0, SEEK_CUR) == offset(); }
    void abandon() { (void)file_.release(); }

  private:
    // The address distinguishes the sentinels of a process, and the 4 TiB exceed ordinary offsets.
    off64_t offset() const {
        return (off64_t(1) << 42) + off64_t(reinterpret_cast<uintptr_t>(this) / sizeof *this);
    }

    Fd file_;
};

}  // namespace assent::lib
