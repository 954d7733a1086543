// An LD_PRELOAD library that injects disk and clock faults into one process.
//
// Disk faults affect only files whose paths start with $ASSENT_SHIM_STATE. Every call reads the
// current settings from the mapped file $ASSENT_SHIM_CONTROL. The bytes that each write replaces
// are kept in $ASSENT_SHIM_UNDO until the next sync, so that the test can undo unsynced writes
// after it has killed the process. Renames, removals and file creations are treated as durable
// immediately.
#include "shim.h"

#include <dlfcn.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <map>
#include <mutex>
#include <string>
#include <utility>

namespace assent::shim {
namespace {

using Key = std::pair<dev_t, ino_t>;

const Control& control() {
    static const Control* mapped = [] {
        static const Control no_faults{};
        const char* path = getenv("ASSENT_SHIM_CONTROL");
        const int fd =
            path == nullptr ? -1 : int(syscall(SYS_openat, AT_FDCWD, path, O_RDONLY | O_CLOEXEC));
        if (fd < 0) return &no_faults;
        void* mapping = mmap(nullptr, sizeof(Control), PROT_READ, MAP_SHARED, fd, 0);
        syscall(SYS_close, fd);
        return mapping == MAP_FAILED ? &no_faults : static_cast<const Control*>(mapping);
    }();
    return *mapped;
}

std::string from_environment(const char* name) {
    const char* value = getenv(name);
    return value == nullptr ? "" : value;
}

// Tracks the files in the state directory and their undo files. The instance is never destroyed,
// because other threads may still use it while the process exits.
class Files {
  public:
    static Files& instance() {
        static auto* files = new Files;
        return *files;
    }

    bool is_tracked(int fd) {
        struct stat st {};
        return is_tracked(fd, st);
    }

    // Saves the bytes that a write or truncation at `offset` is about to replace. An offset of -1
    // means the end of the file.
    void save_undo(int fd, off_t offset, size_t size) {
        struct stat st {};
        if (!is_tracked(fd, st) || !S_ISREG(st.st_mode)) return;
        const auto file_size = uint64_t(st.st_size);
        Undo undo{offset < 0 ? file_size : uint64_t(offset), file_size, 0};
        undo.size = undo.offset < file_size ? std::min<uint64_t>(size, file_size - undo.offset) : 0;
        std::string bytes(sizeof undo + undo.size, '\0');
        // Reopen the file for reading, because `fd` may be write-only.
        const std::string path = "/proc/self/fd/" + std::to_string(fd);
        const int reader =
            undo.size == 0 ? -1
                           : int(syscall(SYS_openat, AT_FDCWD, path.c_str(), O_RDONLY | O_CLOEXEC));
        if (reader >= 0) {
            undo.size =
                uint64_t(std::max<long>(0, syscall(SYS_pread64, reader, bytes.data() + sizeof undo,
                                                   undo.size, undo.offset)));
            syscall(SYS_close, reader);
        }
        memcpy(bytes.data(), &undo, sizeof undo);
        const std::lock_guard guard(mutex_);
        syscall(SYS_write, undo_fd_for({st.st_dev, st.st_ino}), bytes.data(),
                sizeof undo + undo.size);
    }

    // Returns whether `fd` is a ledger segment. The check uses the current name, because the file
    // may have been renamed since it was created.
    bool is_segment(int fd) {
        return is_tracked(fd) && name_of(fd).find("/segment-") != std::string::npos;
    }

    void handle_sync(int fd) {
        struct stat st {};
        if (is_tracked(fd, st)) discard_undo({st.st_dev, st.st_ino});
    }

    // Discards the undo records when the last link of a file is removed, because its inode number
    // can be reused.
    void handle_removal(const struct stat& st) {
        if (st.st_nlink <= 1) discard_undo({st.st_dev, st.st_ino});
    }

  private:
    static std::string name_of(int fd) {
        char path[4096];
        const ssize_t size =
            readlink(("/proc/self/fd/" + std::to_string(fd)).c_str(), path, sizeof path);
        return std::string(path, size > 0 ? size_t(size) : 0);
    }

    bool is_tracked(int fd, struct stat& st) {
        if (state_.empty() || fstat(fd, &st) != 0 || !(S_ISREG(st.st_mode) || S_ISDIR(st.st_mode)))
            return false;
        const std::lock_guard guard(mutex_);
        const auto known = undo_fds_.find({st.st_dev, st.st_ino});
        if (known != undo_fds_.end()) return known->second >= 0;
        const std::string name = name_of(fd);
        // RocksDB's informational log is excluded because it is never synced.
        const bool tracked =
            name.compare(0, state_.size(), state_) == 0 && name.find("/LOG") == std::string::npos;
        undo_fds_[{st.st_dev, st.st_ino}] = tracked ? 0 : -1;
        return tracked;
    }

    int undo_fd_for(Key key) {
        int& fd = undo_fds_[key];
        if (fd > 0) return fd;
        const std::string path = undo_ + "/" + std::to_string(key.second);
        const auto open_undo_file = [&path] {
            return int(syscall(SYS_openat, AT_FDCWD, path.c_str(),
                               O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600));
        };
        fd = open_undo_file();
        // The test has exhausted the descriptor limit of the process. Raise the limit temporarily,
        // because the shim's own descriptor must not count against it.
        if (fd < 0 && errno == EMFILE) {
            rlimit limit{};
            getrlimit(RLIMIT_NOFILE, &limit);
            const rlimit raised{limit.rlim_max, limit.rlim_max};
            setrlimit(RLIMIT_NOFILE, &raised);
            fd = open_undo_file();
            setrlimit(RLIMIT_NOFILE, &limit);
        }
        if (fd <= 0) abort();
        return fd;
    }

    void discard_undo(Key key) {
        if (state_.empty()) return;
        const std::lock_guard guard(mutex_);
        if (undo_fds_.count(key) != 0 && undo_fds_[key] < 0) return;
        syscall(SYS_ftruncate, undo_fd_for(key), 0);
    }

    std::string state_ = from_environment("ASSENT_SHIM_STATE");
    std::string undo_ = from_environment("ASSENT_SHIM_UNDO");
    std::mutex mutex_;
    // The descriptor of each file's undo file: 0 if it is not open yet, or -1 for an untracked
    // file.
    std::map<Key, int> undo_fds_;
};

int sync(int fd, long call) {
    if (!Files::instance().is_tracked(fd)) return int(syscall(call, fd));
    const Control& settings = control();
    if (settings.sync_delay_us > 0) usleep(settings.sync_delay_us);
    if (settings.sync == sync_fails) {
        errno = EIO;
        return -1;
    }
    if (settings.sync == sync_skipped) return 0;
    const int result = int(syscall(call, fd));
    if (result == 0) Files::instance().handle_sync(fd);
    return result;
}

// Saves undo data for a write. Returns false and sets errno if the write must fail.
bool prepare_write(int fd, off_t offset, size_t size) {
    if (!Files::instance().is_tracked(fd)) return true;
    if (control().write_error != 0) {
        errno = int(control().write_error);
        return false;
    }
    Files::instance().save_undo(fd, offset, size);
    return true;
}

off_t write_position(int fd) {
    if ((fcntl(fd, F_GETFL) & O_APPEND) != 0) return -1;
    return lseek(fd, 0, SEEK_CUR);
}

// Returns the simulated time of a clock that reported `base` at the real time `from` and has run
// `ppm` parts per million faster since then.
int64_t scale_time(int64_t now, int64_t from, int64_t base, int32_t ppm) {
    return base + (now - from) + int64_t(__int128(now - from) * ppm / 1'000'000);
}

int64_t adjust_time(clockid_t id, int64_t now) {
    const Control& settings = control();
    for (;;) {
        const uint32_t version = settings.version.load(std::memory_order_acquire);
        if (version == 0) return now;
        int64_t result = now;
        if (id == CLOCK_REALTIME) result = now + settings.wall_offset_ns;
        if (id == CLOCK_MONOTONIC_RAW)
            result =
                scale_time(now, settings.raw_from_ns, settings.raw_simulated_ns, settings.rate_ppm);
        if (id == CLOCK_BOOTTIME)
            result = scale_time(now, settings.boot_from_ns, settings.boot_simulated_ns,
                                settings.rate_ppm);
        std::atomic_thread_fence(std::memory_order_acquire);
        if (version % 2 == 0 && version == settings.version.load(std::memory_order_relaxed))
            return result;
    }
}

void prepare_removal(const char* path) {
    struct stat st {};
    const int saved = errno;
    if (lstat(path, &st) == 0 && S_ISREG(st.st_mode)) Files::instance().handle_removal(st);
    errno = saved;
}

}  // namespace
}  // namespace assent::shim

using namespace assent::shim;

extern "C" {

int fsync(int fd) { return sync(fd, SYS_fsync); }
int fdatasync(int fd) { return sync(fd, SYS_fdatasync); }

ssize_t pread(int fd, void* to, size_t size, off_t offset) {
    const uint32_t delay_us = control().read_delay_us;
    if (delay_us > 0 && Files::instance().is_segment(fd)) usleep(delay_us);
    return syscall(SYS_pread64, fd, to, size, offset);
}

ssize_t pread64(int fd, void* to, size_t size, off64_t offset) {
    return pread(fd, to, size, offset);
}

ssize_t write(int fd, const void* bytes, size_t size) {
    if (fd > 2 && !prepare_write(fd, write_position(fd), size)) return -1;
    return syscall(SYS_write, fd, bytes, size);
}

ssize_t pwrite(int fd, const void* bytes, size_t size, off_t offset) {
    if (!prepare_write(fd, offset, size)) return -1;
    return syscall(SYS_pwrite64, fd, bytes, size, offset);
}

ssize_t pwrite64(int fd, const void* bytes, size_t size, off64_t offset) {
    return pwrite(fd, bytes, size, offset);
}

int ftruncate(int fd, off_t size) noexcept {
    if (!prepare_write(fd, size, SIZE_MAX)) return -1;
    return int(syscall(SYS_ftruncate, fd, size));
}

int ftruncate64(int fd, off64_t size) noexcept { return ftruncate(fd, size); }

int unlink(const char* path) noexcept {
    prepare_removal(path);
    return unlinkat(AT_FDCWD, path, 0);
}

int rename(const char* from, const char* to) noexcept {
    prepare_removal(to);
    return renameat(AT_FDCWD, from, AT_FDCWD, to);
}

int clock_gettime(clockid_t id, timespec* t) noexcept {
    static const auto real =
        reinterpret_cast<int (*)(clockid_t, timespec*)>(dlsym(RTLD_NEXT, "clock_gettime"));
    const int result = real != nullptr ? real(id, t) : int(syscall(SYS_clock_gettime, id, t));
    if (result != 0 || (id != CLOCK_REALTIME && id != CLOCK_MONOTONIC_RAW && id != CLOCK_BOOTTIME))
        return result;
    const int64_t now = adjust_time(id, t->tv_sec * 1'000'000'000ll + t->tv_nsec);
    t->tv_sec = now / 1'000'000'000;
    t->tv_nsec = now % 1'000'000'000;
    return 0;
}
}
