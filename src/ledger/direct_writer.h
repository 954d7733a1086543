// Writes to a file with O_DIRECT, bypassing the page cache. For data that is synced immediately and
// rarely read back, this halves the CPU time and avoids waiting for the disk twice.
#pragma once

#include <cstdint>
#include <memory>
#include <new>
#include <optional>
#include <string_view>

#include "base/fd.h"
#include "ledger/env.h"

namespace assent::ledger {

// This class is not thread-safe.
class DirectWriter {
  public:
    // Reopens the file that `fd` refers to for direct I/O. This works even if the file has been
    // renamed. Returns nothing if the file system does not support O_DIRECT or no file descriptor
    // is available.
    static std::optional<DirectWriter> open(int fd);

    // Overwrites existing data at `offset`. The range must end on a page boundary. Bytes before
    // `offset` in the first page are preserved. Returns false on failure, in which case any part
    // may have been written. The caller must then repeat the write with buffered I/O, which reports
    // the actual error.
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
          buffer_(static_cast<char*>(
              ::operator new[](kChunkBytes + kPageBytes, std::align_val_t(kPageBytes)))) {}
    // Returns the cached copy of the last page written, which is stored after the write buffer.
    char* cached_page() const { return buffer_.get() + kChunkBytes; }
    bool read_page(uint64_t page_offset);

    Fd fd_;
    std::unique_ptr<char[], AlignedDeleter> buffer_;
    // The file offset of the cached page, or UINT64_MAX if no page is cached.
    uint64_t cached_page_offset_ = UINT64_MAX;
};

}  // namespace assent::ledger
