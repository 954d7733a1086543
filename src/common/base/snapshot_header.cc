#include "common/base/snapshot_header.h"

#include <fmt/format.h>

#include "common/base/crc32c.h"
#include "common/base/unknown_format.h"

namespace assent {
namespace {

constexpr std::string_view kSnapshotMagic = "ASNTSNAP";
constexpr std::string_view kEtcdDatabaseMagic = "\xed\xda\x0c\xed";
constexpr size_t kEtcdDatabaseMagicOffset = 16;
// The size of the header fields that precede the group name.
constexpr size_t kFixedHeaderBytes = 56;
// The size of the history fields, which follow the group name.
constexpr size_t kHistoryBytes = 40;

void append_little_endian(std::string& out, uint64_t value, int bytes) {
    for (int i = 0; i < bytes; ++i) out.push_back(char(value >> (8 * i)));
}

uint64_t read_little_endian(std::string_view input, size_t offset, int bytes) {
    uint64_t value = 0;
    for (int i = 0; i < bytes; ++i)
        value |= uint64_t(uint8_t(input[offset + size_t(i)])) << (8 * i);
    return value;
}

}  // namespace

size_t encoded_header_size(const SnapshotHeader& header) {
    return kFixedHeaderBytes + header.group.size() + kHistoryBytes + 4;
}

std::string encode_snapshot_header(const SnapshotHeader& header) {
    std::string bytes(kSnapshotMagic);
    // Both formats have one size, because the version is known only after the data was written.
    const uint32_t version = header.history.application_version;
    append_little_endian(bytes, version ? kSnapshotVersion : kUnversionedSnapshotVersion, 4);
    append_little_endian(bytes, version ? version : encoded_header_size(header), 4);
    append_little_endian(bytes, header.cluster_high, 8);
    append_little_endian(bytes, header.cluster_low, 8);
    append_little_endian(bytes, header.index, 8);
    append_little_endian(bytes, header.bytes, 8);
    append_little_endian(bytes, header.checksum, 4);
    append_little_endian(bytes, header.group.size(), 4);
    bytes += header.group;
    append_little_endian(bytes, header.history.epoch, 8);
    append_little_endian(bytes, header.history.digest, 8);
    append_little_endian(bytes, header.history.epoch_digest, 8);
    append_little_endian(bytes, header.history.skip_digest, 8);
    append_little_endian(bytes, header.history.fencing_number, 8);
    append_little_endian(bytes, crc32c(bytes), 4);
    return bytes;
}

Result<SnapshotHeader> decode_snapshot_header(std::string_view bytes, size_t& header_bytes) {
    if (!bytes.starts_with(kSnapshotMagic) &&
        bytes.find(kEtcdDatabaseMagic) == kEtcdDatabaseMagicOffset)
        return Error{
            "the file is a snapshot of etcd; load it with 'assent-etcd import --snapshot'"};
    if (bytes.size() < kFixedHeaderBytes + 4 ||
        bytes.substr(0, kSnapshotMagic.size()) != kSnapshotMagic)
        return Error{"not an assent snapshot file"};
    const auto version = uint32_t(read_little_endian(bytes, 8, 4));
    const bool is_versioned = version == kSnapshotVersion;
    if (!is_versioned && version != kUnversionedSnapshotVersion)
        return Error{describe_unknown_format("the snapshot", version, kSnapshotVersion)};
    const uint64_t name_size = read_little_endian(bytes, 52, 4);
    const uint64_t checksummed_size = kFixedHeaderBytes + name_size + kHistoryBytes;
    const auto version_or_size = uint32_t(read_little_endian(bytes, 12, 4));
    if (name_size > kMaxGroupNameBytes ||
        (is_versioned ? version_or_size == 0 : version_or_size != checksummed_size + 4) ||
        bytes.size() < checksummed_size + 4)
        return Error{"the snapshot header is corrupt"};
    if (crc32c(bytes.substr(0, checksummed_size)) != read_little_endian(bytes, checksummed_size, 4))
        return Error{"the snapshot header is corrupt"};
    header_bytes = checksummed_size + 4;
    SnapshotHeader header;
    header.cluster_high = read_little_endian(bytes, 16, 8);
    header.cluster_low = read_little_endian(bytes, 24, 8);
    header.index = read_little_endian(bytes, 32, 8);
    header.bytes = read_little_endian(bytes, 40, 8);
    header.checksum = uint32_t(read_little_endian(bytes, 48, 4));
    header.group = bytes.substr(kFixedHeaderBytes, name_size);
    const size_t offset = kFixedHeaderBytes + name_size;
    header.history = {read_little_endian(bytes, offset, 8),
                      read_little_endian(bytes, offset + 8, 8),
                      read_little_endian(bytes, offset + 16, 8),
                      read_little_endian(bytes, offset + 24, 8),
                      read_little_endian(bytes, offset + 32, 8),
                      is_versioned ? version_or_size : 0};
    return header;
}

}  // namespace assent
