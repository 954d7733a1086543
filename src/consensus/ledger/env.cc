#include "consensus/ledger/env.h"

#include <dirent.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstring>

#include "common/base/directory.h"
#include "common/base/fd.h"
#include "common/base/spare_fds.h"
#include "consensus/ledger/direct_writer.h"

namespace assent::ledger {
namespace {

Error errno_fault(const std::string& action, const std::string& path, int error) {
    const bool is_shortage =
        error == ENOSPC || error == EDQUOT || error == EMFILE || error == ENFILE || error == ENOMEM;
    return {fmt::format("cannot {} {}: {}", action, path, std::strerror(error)), is_shortage};
}

class PosixFile : public File {
  public:
    PosixFile(Fd fd, std::string path) : fd_(std::move(fd)), path_(std::move(path)) {}

    Result<size_t> read_at(uint64_t offset, char* to, size_t size) override {
        size_t bytes_read = 0;
        while (bytes_read < size) {
            const ssize_t n =
                ::pread(fd_.get(), to + bytes_read, size - bytes_read, off_t(offset + bytes_read));
            if (n < 0 && errno == EINTR) continue;
            if (n < 0)
                return errno_fault(fmt::format("read at offset {} of", offset + bytes_read), path_,
                                   errno);
            if (n == 0) break;
            bytes_read += size_t(n);
        }
        return bytes_read;
    }

    Result<void> write_at(uint64_t offset, std::string_view bytes) override {
        while (!bytes.empty()) {
            const ssize_t n = ::pwrite(fd_.get(), bytes.data(), bytes.size(), off_t(offset));
            if (n < 0 && errno == EINTR) continue;
            if (n < 0)
                return errno_fault(fmt::format("write at offset {} of", offset), path_, errno);
            bytes.remove_prefix(size_t(n));
            offset += uint64_t(n);
        }
        return {};
    }

    Result<void> write_pages(uint64_t offset, std::string_view bytes) override {
        if (!direct_ && can_use_direct_io_) direct_ = DirectWriter::open(fd_.get());
        if (direct_ && direct_->write(offset, bytes)) return {};
        can_use_direct_io_ = false;
        direct_.reset();
        return write_at(offset, bytes);
    }

    void release_page_writer() override { direct_.reset(); }

    Result<void> write_zeros(uint64_t offset, size_t size) override {
        alignas(kPageBytes) static std::array<char, 1 << 20> zeros;
        const int flags = ::fcntl(fd_.get(), F_GETFL);
        if (::fcntl(fd_.get(), F_SETFL, flags | O_DIRECT) != 0)
            return File::write_zeros(offset, size);
        while (size > 0) {
            const ssize_t n =
                ::pwrite(fd_.get(), zeros.data(), std::min(size, zeros.size()), off_t(offset));
            if (n < 0 && errno == EINTR) continue;
            if (n <= 0) break;
            offset += uint64_t(n);
            size -= size_t(n);
        }
        (void)::fcntl(fd_.get(), F_SETFL, flags);
        // If the direct write failed, a buffered write either finishes the job or reports the
        // error.
        return size > 0 ? File::write_zeros(offset, size) : Result<void>();
    }

    Result<void> reserve(uint64_t size) override {
        // Any other error means that the call is unsupported, or recurs when the file is written.
        if (::fallocate(fd_.get(), 0, 0, off_t(size)) != 0 && (errno == ENOSPC || errno == EDQUOT))
            return errno_fault("allocate space for", path_, errno);
        return {};
    }

    Result<void> sync() override {
        // Never retry a failed sync, because the kernel reports a lost page only once.
        if (::fdatasync(fd_.get()) != 0) return errno_fault("sync", path_, errno);
        return {};
    }

    Result<uint64_t> size() override {
        struct stat info {};
        if (::fstat(fd_.get(), &info) != 0) return errno_fault("get the size of", path_, errno);
        return uint64_t(info.st_size);
    }

    Result<void> drop_cache() override {
        const int error = ::posix_fadvise(fd_.get(), 0, 0, POSIX_FADV_DONTNEED);
        // The call is only advisory, so a file system that does not support it is acceptable.
        if (error != 0 && error != EINVAL && error != ENOSYS)
            return errno_fault("drop the cache of", path_, error);
        return {};
    }

  private:
    Fd fd_;
    std::string path_;
    std::optional<DirectWriter> direct_;
    bool can_use_direct_io_ = true;
};

class PosixLock : public Env::Lock {
  public:
    explicit PosixLock(Fd fd) : fd_(std::move(fd)) {}

  private:
    Fd fd_;
};

class PosixEnv : public Env {
  public:
    Result<std::unique_ptr<File>> open(const std::string& path, Access access) override {
        const bool should_create = access == Access::create || access == Access::create_secret;
        const mode_t mode = access == Access::create_secret ? 0600 : 0640;
        int flags = O_CLOEXEC | O_NOFOLLOW | (access == Access::read ? O_RDONLY : O_RDWR);
        if (should_create) flags |= O_CREAT | O_TRUNC;
        Fd fd = SpareFds::instance().open([&] { return ::open(path.c_str(), flags, mode); });
        if (!fd) return errno_fault(should_create ? "create" : "open", path, errno);
        // Set the mode explicitly, so that the umask cannot remove the group's read permission.
        if (should_create && ::fchmod(fd.get(), mode) != 0)
            return errno_fault("set the mode of", path, errno);
        // The callers choose the size of each read. The kernel's read-ahead would occupy a slow disk
        // for much longer. The call is only advisory.
        (void)::posix_fadvise(fd.get(), 0, 0, POSIX_FADV_RANDOM);
        return std::unique_ptr<File>(std::make_unique<PosixFile>(std::move(fd), path));
    }

    Result<std::vector<std::string>> list(const std::string& dir) override {
        std::unique_ptr<DIR, int (*)(DIR*)> stream(::opendir(dir.c_str()), ::closedir);
        if (!stream) return errno_fault("open the directory", dir, errno);
        std::vector<std::string> names;
        for (;;) {
            errno = 0;
            const dirent* entry = ::readdir(stream.get());
            if (entry == nullptr) break;
            const std::string name = entry->d_name;
            if (name != "." && name != "..") names.push_back(name);
        }
        if (errno != 0) return errno_fault("list the directory", dir, errno);
        return names;
    }

    Result<void> rename(const std::string& from, const std::string& to) override {
        if (::rename(from.c_str(), to.c_str()) != 0)
            return errno_fault(fmt::format("rename {} to", from), to, errno);
        return {};
    }

    Result<void> unlink(const std::string& path) override {
        if (::unlink(path.c_str()) != 0) return errno_fault("remove", path, errno);
        return {};
    }

    Result<void> make_directory(const std::string& path) override {
        if (::mkdir(path.c_str(), 0750) != 0 && errno != EEXIST)
            return errno_fault("create the directory", path, errno);
        return {};
    }

    Result<void> sync_dir(const std::string& dir) override {
        if (!sync_directory(dir)) return errno_fault("sync the directory", dir, errno);
        return {};
    }

    FileSystemSpace space(const std::string& dir) override { return measure_space(dir); }

    bool is_missing(const std::string& path) override {
        struct stat info {};
        return ::stat(path.c_str(), &info) != 0 && errno == ENOENT;
    }

    Result<std::unique_ptr<Lock>> lock(const std::string& dir) override {
        Fd fd = lock_directory(dir);
        if (!fd) {
            if (errno != EWOULDBLOCK) return errno_fault("lock the directory", dir, errno);
            return Error{fmt::format(
                "the directory {} is in use by another process (is assentd already running?)",
                dir)};
        }
        return std::unique_ptr<Lock>(std::make_unique<PosixLock>(std::move(fd)));
    }
};

}  // namespace

Env& posix_env() {
    static PosixEnv env;
    return env;
}

}  // namespace assent::ledger
