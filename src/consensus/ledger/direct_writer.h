// Writes to a file with O_DIRECT, bypassing the page cache. For data that is synced immediately and
// rarely read back, this halves the CPU time and avoids waiting for the disk twice.
#pragma once

#include <cstdint>
#include <memory>
#include <new>
#include <optional>
#include <string_view>

#include "common/base/fd.h"
#include "consensus/ledger/env.h"

namespace assent::ledger {

// This class is not thread-safe.
class DirectWriter {
  public:
    // Reopens the file that `fd` refers to for direct I/O. This works even if the file has been
    // renamed. Returns nothing if the file system does not support O_DIRECT or no file descriptor
    // is available.
    static std::optional<DirectWriter> open(int fd);

    // Overwrites existing pages. `offset` and the size of `bytes` must be multiples of the page
    // size. Returns false on failure, in which case any part may have been written. The caller must
    // then repeat the write with buffered I/O, which reports the actual error.
    bool write(uint64_t offset, std::string_view bytes);

  private:
    // The maximum size of one pwrite() call.
    static constexpr size_t kChunkBytes = 256 << 10;

    struct AlignedDeleter {
        void operator()(char* pages) const {
            ::operator delete[](pages, std::align_val_t(kPageBytes));
        }
    };
    explicit DirectWriter(Fd fd)
        : fd_(std::move(fd)),
          buffer_(static_cast<char*>(::operator new[](kChunkBytes, std::align_val_t(kPageBytes)))) {
    }

    Fd fd_;
    std::unique_ptr<char[], AlignedDeleter> buffer_;
};

}  // namespace assent::ledger
