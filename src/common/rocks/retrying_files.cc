#include "common/rocks/retrying_files.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "common/base/log.h"
#include "common/base/spare_fds.h"
#include "common/base/writeback.h"
#include "common/rocks/space.h"

namespace assent::rocks {

namespace {

using rocksdb::IODebugContext;
using rocksdb::IOOptions;
using rocksdb::IOStatus;
using rocksdb::Slice;

constexpr std::chrono::milliseconds kRetryInterval{200};
constexpr uint64_t kBlockBytes = 4096;

IOStatus errno_status(const char* action, const std::string& path, int error) {
    const std::string message = fmt::format("{} {}: {}", action, path, std::strerror(error));
    return error == ENOSPC || error == EDQUOT ? IOStatus::NoSpace(message)
                                              : IOStatus::IOError(message);
}

// Replaces RocksDB's writable file, which does not report how much of a write succeeded before the
// disk became full and therefore cannot resume the write.
class RetryingFile : public rocksdb::FSWritableFile {
  public:
    RetryingFile(RetryingFiles& files, Fd fd, std::string path)
        : files_(files), fd_(std::move(fd)), path_(std::move(path)) {}

    IOStatus Append(const Slice& data, const IOOptions&, IODebugContext*) override {
        size_t written_bytes = 0;
        while (written_bytes < data.size()) {
            // The kernel may cache a larger write as one unit, which a step could not divide.
            const size_t size =
                std::min<uint64_t>(data.size() - written_bytes, writeback_.step_bytes());
            SpaceReservation::release(size + (written_bytes == 0 ? kBlockBytes : 0));
            const ssize_t n = ::write(fd_.get(), data.data() + written_bytes, size);
            if (n < 0 && errno == EINTR) continue;
            if (n < 0) {
                const int error = errno;
                if (!files_.wait_for_retry(error, path_))
                    return errno_status("cannot write", path_, error);
                continue;
            }
            written_bytes += size_t(n);
            size_ += uint64_t(n);
            files_.add_written_bytes(uint64_t(n));
            if (!writeback_.advance(fd_.get(), size_)) return files_.check_sync_result(-1, path_);
        }
        return IOStatus::OK();
    }
    IOStatus Flush(const IOOptions&, IODebugContext*) override { return IOStatus::OK(); }
    IOStatus Sync(const IOOptions&, IODebugContext*) override {
        return files_.check_sync_result(::fdatasync(fd_.get()), path_);
    }
    IOStatus Fsync(const IOOptions&, IODebugContext*) override {
        return files_.check_sync_result(::fsync(fd_.get()), path_);
    }
    IOStatus Close(const IOOptions&, IODebugContext*) override {
        fd_.reset();
        return IOStatus::OK();
    }
    bool IsSyncThreadSafe() const override { return true; }
    uint64_t GetFileSize(const IOOptions&, IODebugContext*) override { return size_; }

    using FSWritableFile::Append;

  private:
    RetryingFiles& files_;
    Fd fd_;
    const std::string path_;
    uint64_t size_ = 0;
    Writeback writeback_;
};

}  // namespace

bool RetryingFiles::is_waiting() const {
    const std::lock_guard guard(mutex_);
    return Clock::now() < waiting_until_;
}

void RetryingFiles::stop_retrying_after(std::chrono::milliseconds delay) {
    {
        const std::lock_guard guard(mutex_);
        retry_deadline_ = std::min(retry_deadline_, Clock::now() + delay);
    }
    wake_.notify_all();
}

bool RetryingFiles::wait_for_retry(int error, const std::string& path) {
    if (error != ENOSPC && error != EDQUOT && error != EMFILE && error != ENFILE && error != ENOMEM)
        return false;
    std::unique_lock lock(mutex_);
    const auto now = Clock::now();
    if (now >= retry_deadline_) return false;
    if (now >= waiting_until_)
        ASSENT_WARNING("waiting to access {}: {}", path, std::strerror(error));
    waiting_until_ = now + 3 * kRetryInterval;
    wake_.wait_until(lock, std::min(retry_deadline_, now + kRetryInterval));
    return true;
}

// Waits until a file descriptor is available and then calls `open`, a RocksDB function that opens a
// file. Tries several times, because another thread may take the descriptor first.
template <typename Open>
RetryingFiles::IO RetryingFiles::open_with_retry(const std::string& path, Open open) {
    constexpr int kMaxAttempts = 3;
    for (int attempt = 1;; ++attempt) {
        while (wait_if_out_of_descriptors(path)) continue;
        IO status = open();
        if (status.ok() || attempt == kMaxAttempts) return status;
    }
}

bool RetryingFiles::wait_if_out_of_descriptors(const std::string& path) {
    const Fd fd =
        SpareFds::instance().open([] { return ::open("/dev/null", O_RDONLY | O_CLOEXEC); });
    return !fd && wait_for_retry(errno, path);
}

RetryingFiles::IO RetryingFiles::NewWritableFile(const std::string& path,
                                                 const rocksdb::FileOptions&,
                                                 std::unique_ptr<rocksdb::FSWritableFile>* file,
                                                 IODebugContext*) {
    for (;;) {
        Fd fd = SpareFds::instance().open(
            [&] { return ::open(path.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0640); });
        const int error = errno;
        if (fd) {
            *file = std::make_unique<RetryingFile>(*this, std::move(fd), path);
            return IO::OK();
        }
        if (!wait_for_retry(error, path)) return errno_status("cannot create", path, error);
    }
}

RetryingFiles::IO RetryingFiles::NewRandomAccessFile(
    const std::string& path, const rocksdb::FileOptions& options,
    std::unique_ptr<rocksdb::FSRandomAccessFile>* file, IODebugContext* debug) {
    return open_with_retry(path, [&] {
        return target()->NewRandomAccessFile(path, options, file, debug);
    });
}

RetryingFiles::IO RetryingFiles::NewSequentialFile(const std::string& path,
                                                   const rocksdb::FileOptions& options,
                                                   std::unique_ptr<rocksdb::FSSequentialFile>* file,
                                                   IODebugContext* debug) {
    return open_with_retry(path,
                           [&] { return target()->NewSequentialFile(path, options, file, debug); });
}

RetryingFiles::IO RetryingFiles::ReopenWritableFile(const std::string& path,
                                                    const rocksdb::FileOptions& options,
                                                    std::unique_ptr<rocksdb::FSWritableFile>* file,
                                                    IODebugContext* debug) {
    return open_with_retry(path, [&] {
        return target()->ReopenWritableFile(path, options, file, debug);
    });
}

RetryingFiles::IO RetryingFiles::check_sync_result(int result, const std::string& path) {
    if (result == 0) return IO::OK();
    const int error = errno;
    sync_failed_ = true;
    return errno_status("cannot sync", path, error);
}

RetryingFiles::IO RetryingFiles::DeleteFile(const std::string& path, const IOOptions& options,
                                            IODebugContext* debug) {
    if (sync_failed_) return IO::IOError(path + " was not deleted because an earlier sync failed");
    return target()->DeleteFile(path, options, debug);
}

RetryingFiles::IO RetryingFiles::LinkFile(const std::string& from, const std::string& to,
                                          const IOOptions&, IODebugContext*) {
    while (::link(from.c_str(), to.c_str()) != 0) {
        const int error = errno;
        // NotSupported makes RocksDB copy the file instead.
        if (error == EXDEV || error == EPERM) return IO::NotSupported("cannot link", to);
        if (!wait_for_retry(error, to)) return errno_status("cannot link", to, error);
    }
    return IO::OK();
}

RetryingFiles::IO RetryingFiles::NewDirectory(const std::string& path, const IOOptions& options,
                                              std::unique_ptr<rocksdb::FSDirectory>* directory,
                                              IODebugContext* debug) {
    return open_with_retry(path,
                           [&] { return target()->NewDirectory(path, options, directory, debug); });
}

}  // namespace assent::rocks
