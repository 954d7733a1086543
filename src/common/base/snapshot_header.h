// The header of a snapshot file. See doc/reference/snapshot-format.md.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "common/base/failure.h"

namespace assent {

// Identifies the history that a snapshot was saved from; see HistoryPoint in client.proto. All
// fields are 0 if the daemon did not report the history.
struct SnapshotHistory {
    uint64_t epoch = 0;
    uint64_t digest = 0;
    uint64_t epoch_digest = 0;
    uint64_t skip_digest = 0;
    uint64_t fencing_number = 0;
    // The lowest version of the application that may load the snapshot.
    uint32_t application_version = 0;
    bool operator==(const SnapshotHistory&) const = default;
};

// The format of a snapshot with an application version, and that of any other snapshot.
constexpr uint32_t kSnapshotVersion = 4, kUnversionedSnapshotVersion = 3;

struct SnapshotHeader {
    uint64_t cluster_high = 0;
    uint64_t cluster_low = 0;
    // The snapshot includes all writes up to this index.
    uint64_t index = 0;
    // The size of the snapshot data, excluding the header.
    uint64_t bytes = 0;
    // The CRC32C of the snapshot data.
    uint32_t checksum = 0;
    std::string group;
    SnapshotHistory history = {};
};

constexpr size_t kMaxGroupNameBytes = 255;

std::string encode_snapshot_header(const SnapshotHeader& header);
// Returns the size of the encoded header, which is the file offset of the snapshot data.
size_t encoded_header_size(const SnapshotHeader& header);
// Decodes the header at the start of `bytes`, and stores its encoded size in `header_bytes`.
Result<SnapshotHeader> decode_snapshot_header(std::string_view bytes, size_t& header_bytes);

// etcdctl saves only files that consist of blocks of 512 bytes and their SHA-256 hash. Returns the
// size of such a file for a header and data of `bytes` in total.
constexpr uint64_t measure_etcd_snapshot_file(uint64_t bytes) {
    return (bytes + 511) / 512 * 512 + 32;
}

}  // namespace assent
