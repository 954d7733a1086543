// The snapshot files that a migration reads and writes.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "common/base/fd.h"

namespace assent::etcd {

// A file that can end with the SHA-256 hash of its other bytes. All methods block and throw
// Failure.
class DumpFile {
  public:
    enum class Mode {
        // Opens the existing file `path`.
        read,
        // Creates a private file whose name begins with `path`, and unlinks it at once.
        temporary,
        // Creates the private file `path`.part, which is deleted unless it is published.
        create,
    };

    DumpFile(const std::string& path, Mode mode);
    DumpFile(const DumpFile&) = delete;
    DumpFile& operator=(const DumpFile&) = delete;
    ~DumpFile();

    int fd() const { return file_.get(); }
    void write_at(uint64_t offset, std::string_view bytes);
    // Maps the file into memory. The result is valid until the file changes or is destroyed.
    std::string_view map_contents();
    void append_hash();
    // Maps the file, and returns whether it ends with the correct hash.
    bool verify_hash();
    // Makes a file of Mode::create durable under its final name.
    void publish();

  private:
    void require(bool condition, const char* action) const;
    void unmap();

    const std::string path_;
    // Empty unless an unpublished file must be deleted.
    std::string partial_path_;
    Fd file_;
    std::string_view mapping_;
};

}  // namespace assent::etcd
