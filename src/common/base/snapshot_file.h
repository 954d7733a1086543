// Reads and writes snapshot files, which consist of a header followed by the application's
// unmodified snapshot data. See doc/reference/snapshot-format.md.
#pragma once

#include <cstdint>
#include <string>

#include "common/base/failure.h"
#include "common/base/fd.h"
#include "common/base/snapshot_header.h"
#include "common/base/writeback.h"

namespace assent {

// SnapshotHeader::cluster_high of the data that "assent-etcd import" has converted: "etcd" twice.
constexpr uint64_t kConvertedEtcdCluster = 0x65746364'65746364;

// Writes a snapshot file under a temporary name in the directory of `path`. The destructor removes
// the temporary file unless finish() has renamed it.
class SnapshotWriter {
  public:
    SnapshotWriter(std::string path, const std::string& group);
    ~SnapshotWriter();
    SnapshotWriter(const SnapshotWriter&) = delete;
    SnapshotWriter& operator=(const SnapshotWriter&) = delete;

    // Creates the temporary file.
    Result<void> open();
    Result<void> append(const std::string& data);
    // Writes the header, syncs the file and renames it to its final name.
    Result<void> finish(uint64_t cluster_high, uint64_t cluster_low, uint64_t index,
                        const SnapshotHistory& history = {});
    const SnapshotHeader& header() const { return header_; }

  private:
    // Returns an error message that consists of `action`, the temporary file's name and errno.
    std::string describe_error(const char* action) const;

    const std::string path_;
    std::string temporary_path_;
    SnapshotHeader header_;
    Fd file_;
    Writeback writeback_;
    bool is_renamed_ = false;
};

// Reads and validates a snapshot file.
class SnapshotReader {
  public:
    // Opens the file, verifies its size and checksums by reading it completely, and returns its
    // header. If `start` is not 0, the snapshot begins at that offset, and other data may follow
    // it.
    Result<SnapshotHeader> open(const std::string& path, uint64_t start = 0);
    // Reads up to `size` bytes of snapshot data at `offset`. The result is shorter only at the end
    // of the data.
    Result<std::string> read(uint64_t offset, size_t size) const;

  private:
    Fd file_;
    uint64_t data_offset_ = 0;
    uint64_t data_bytes_ = 0;
};

}  // namespace assent
