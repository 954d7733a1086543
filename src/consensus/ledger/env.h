// The file system operations that the ledger needs. Tests and the simulator substitute an in-memory
// implementation that can inject faults.
#pragma once

#include <algorithm>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/failure.h"
#include "common/base/file_system_space.h"

namespace assent::ledger {

constexpr size_t kPageBytes = 4096;

// An open file, which is closed by the destructor. read_at() and drop_cache() are thread-safe. The
// other methods must be called by one thread at a time.
class File {
  public:
    virtual ~File() = default;
    // Reads up to `size` bytes and returns the number of bytes read, which is less than `size` only
    // at the end of the file.
    virtual Result<size_t> read_at(uint64_t offset, char* to, size_t size) = 0;
    // Writes all of `bytes` and extends the file if necessary. After an error, any part of the data
    // may have been written.
    virtual Result<void> write_at(uint64_t offset, std::string_view bytes) = 0;
    // Like write_at(), but may bypass the page cache. Use it for data that is synced immediately
    // and rarely read. The range must consist of whole pages that already exist in the file.
    virtual Result<void> write_pages(uint64_t offset, std::string_view bytes) {
        return write_at(offset, bytes);
    }
    // Releases the buffer and the file descriptor that write_pages() uses.
    virtual void release_page_writer() {}
    // Writes zeros, bypassing the page cache if the file system supports it. `offset` and `size`
    // must be multiples of the page size.
    virtual Result<void> write_zeros(uint64_t offset, size_t size) {
        const std::string zeros(std::min<size_t>(size, 1 << 20), '\0');
        Result<void> result;
        for (size_t done = 0; result && done < size; done += zeros.size())
            result = write_at(offset + done, std::string_view(zeros).substr(0, size - done));
        return result;
    }
    // Allocates the space for the first `size` bytes, if the file system supports that.
    virtual Result<void> reserve(uint64_t /*size*/) { return {}; }
    // Calls fdatasync. After an error, any earlier write may be lost, even if a retry succeeds.
    virtual Result<void> sync() = 0;
    virtual Result<uint64_t> size() = 0;
    // Drops the file's cached pages, so that later reads return what is on the disk and not what a
    // failed sync left in the cache. Call it after sync().
    virtual Result<void> drop_cache() = 0;
};

// The directory operations of a file system.
class Env {
  public:
    // How to open a file:
    // - read: the file must exist and is opened read-only.
    // - write: the file must exist.
    // - create: the file is created or truncated, and gets mode 0640.
    // - create_secret: like create, but with mode 0600.
    enum class Access { read, write, create, create_secret };
    // An exclusive lock on a directory, which is released by the destructor.
    class Lock {
      public:
        virtual ~Lock() = default;
    };

    virtual ~Env() = default;
    virtual Result<std::unique_ptr<File>> open(const std::string& path, Access access) = 0;
    // Returns the names in a directory, in unspecified order.
    virtual Result<std::vector<std::string>> list(const std::string& dir) = 0;
    virtual Result<void> rename(const std::string& from, const std::string& to) = 0;
    virtual Result<void> unlink(const std::string& path) = 0;
    // Creates a directory with mode 0750, unless it exists.
    virtual Result<void> make_directory([[maybe_unused]] const std::string& path) { return {}; }
    // Makes all earlier creations, renames and removals of files in `dir` durable.
    virtual Result<void> sync_dir(const std::string& dir) = 0;
    // Returns the size of the file system that contains `dir`, or unlimited space if it is unknown.
    virtual FileSystemSpace space(const std::string& dir) = 0;
    // Returns true only if `path` definitely no longer exists. A file can be deleted while it is
    // still open. This check works even if no file descriptor is available.
    virtual bool is_missing([[maybe_unused]] const std::string& path) { return false; }
    // Locks `dir` against use by another process. Returns an error if it is already locked.
    virtual Result<std::unique_ptr<Lock>> lock(const std::string& dir) = 0;
};

// Returns the implementation for the real file system. It is thread-safe.
Env& posix_env();

}  // namespace assent::ledger
