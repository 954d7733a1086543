// A small file system that only the calling process sees.
#pragma once

#include <fcntl.h>
#include <sched.h>
#include <sys/mount.h>
#include <unistd.h>

#include <filesystem>
#include <string>

#include "common/base/fd.h"

namespace assent {

// Mounts a tmpfs with `options` until the process exits. Returns its path, or an empty string
// without root's privileges. All calls return the same mount, because threads see it only if they
// start after it exists.
inline std::string mount_small_volume(const char* options) {
    static const std::string directory = [options] {
        static std::string name = std::filesystem::temp_directory_path() / "assent-full-XXXXXX";
        if (!::mkdtemp(name.data())) return std::string();
        std::atexit([] { ::umount(name.c_str()), ::rmdir(name.c_str()); });
        const bool is_mounted = ::unshare(CLONE_NEWNS) == 0 &&
                                ::mount("none", "/", nullptr, MS_REC | MS_PRIVATE, nullptr) == 0 &&
                                ::mount("tmpfs", name.c_str(), "tmpfs", 0, options) == 0;
        return is_mounted ? name : std::string();
    }();
    return directory;
}

// Extends the file `path` until its file system is full.
inline void fill_volume(const std::string& path) {
    const Fd fd(::open(path.c_str(), O_WRONLY | O_CREAT | O_APPEND, 0600));
    for (const size_t size : {size_t(1) << 20, size_t(4096)}) {
        const std::string block(size, 'x');
        while (::write(fd.get(), block.data(), size) > 0) continue;
    }
}

}  // namespace assent
