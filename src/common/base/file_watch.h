// Detects changes to a file by comparing its metadata.
#pragma once

#include <sys/stat.h>

#include <array>
#include <cstdint>
#include <string>
#include <utility>

namespace assent {

class FileWatch {
  public:
    explicit FileWatch(std::string path) : path_(std::move(path)) {}
    // Returns true at the first call, and if the file was created, changed or removed since the
    // last call.
    bool take_change() {
        struct stat status {};
        ::stat(path_.c_str(), &status);  // All fields stay zero if the file is missing.
        const std::array<int64_t, 4> metadata{int64_t(status.st_ino), status.st_size,
                                              status.st_ctim.tv_sec, status.st_ctim.tv_nsec};
        return std::exchange(last_seen_, metadata) != metadata;
    }
    // Returns whether take_change() would return true.
    bool has_change() const { return FileWatch(*this).take_change(); }

  private:
    std::string path_;
    std::array<int64_t, 4> last_seen_{-1};
};

}  // namespace assent
