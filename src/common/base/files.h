// Reads small files, such as settings and keys. Thread-safe.
#pragma once

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <optional>
#include <string>

#include "common/base/failure.h"
#include "common/base/fd.h"

namespace assent {

// Returns the contents of a regular file, or nullopt if the file does not exist. Returns an error
// that names `path` if the file is unreadable, has another type, or exceeds `max_bytes`.
inline Result<std::optional<std::string>> read_file(const std::string& path, size_t max_bytes) {
    const auto make_error = [&path](const std::string& cause) {
        return Error{"cannot read " + path + ": " + cause};
    };
    // O_NONBLOCK is necessary, because opening a FIFO would otherwise block.
    const Fd file(::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
    if (!file && errno == ENOENT) return std::optional<std::string>();
    struct stat status {};
    if (!file || ::fstat(file.get(), &status) != 0) return make_error(std::strerror(errno));
    if (!S_ISREG(status.st_mode)) return make_error("it is not a regular file");
    std::string contents;
    while (contents.size() <= max_bytes) {
        char buffer[16384];
        const ssize_t size = ::read(file.get(), buffer, sizeof buffer);
        if (size == 0) return std::optional(std::move(contents));
        if (size < 0 && errno != EINTR) return make_error(std::strerror(errno));
        if (size > 0) contents.append(buffer, size_t(size));
    }
    return make_error("it is larger than " + std::to_string(max_bytes >> 10) + " KiB");
}

// Like read_file(), but throws Failure with kExitConfig on an error or if the file is missing.
inline std::string require_file(const std::string& path, size_t max_bytes) {
    Result<std::optional<std::string>> contents = read_file(path, max_bytes);
    if (contents && *contents) return std::move(**contents);
    const std::string missing = "cannot read " + path + ": " + std::strerror(ENOENT);
    throw Failure((contents ? missing : contents.error()) + "; check its path and permissions",
                  kExitConfig);
}

}  // namespace assent
