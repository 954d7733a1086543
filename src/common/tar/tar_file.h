// Writes and lists tar files with libarchive. All functions block, and throw Failure on errors.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <string_view>

#include "common/base/writeback.h"

struct archive;

namespace assent {

// Writes a GNU tar file whose entries only their owner can read.
class TarWriter {
  public:
    // The caller keeps `fd` open, and syncs it after finish(). `path` appears in errors.
    TarWriter(int fd, std::string path, bool uses_gzip);

    void add(const std::string& name, std::string_view contents);
    // Adds the contents of the file `source`, without holding them in memory. The tar file must
    // be a regular file.
    void add_file(const std::string& name, const std::string& source);
    void finish();

  private:
    void begin_entry(const std::string& name, uint64_t size);
    void write_data(std::string_view data);
    void require(bool has_succeeded) const;

    const int fd_;
    Writeback writeback_;
    const std::string path_;
    const std::unique_ptr<archive, int (*)(archive*)> archive_;
};

// The position of an entry's data in its tar file.
struct TarEntry {
    uint64_t offset = 0;
    uint64_t size = 0;
};

// Returns the regular entries of an uncompressed tar file by name, without reading their data.
std::map<std::string, TarEntry> list_tar_entries(int fd);

}  // namespace assent
