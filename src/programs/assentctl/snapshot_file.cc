#include "programs/assentctl/snapshot_file.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <cstring>

#include "base/crc32c.h"

namespace assent::ctl {

namespace {

constexpr std::string_view kMagic = "ASNTSNAP";
// The size of the header fields that precede the group name.
constexpr size_t kFixedHeaderBytes = 56;
// The size of the history fields, which follow the group name.
constexpr size_t kHistoryBytes = 40;
constexpr size_t kVersion2HistoryBytes = 24;
constexpr size_t kReadBlockBytes = 1 << 20;

void append_little_endian(std::string& out, uint64_t value, int bytes) {
    for (int i = 0; i < bytes; ++i) out.push_back(char(value >> (8 * i)));
}

uint64_t read_little_endian(std::string_view input, size_t offset, int bytes) {
    uint64_t value = 0;
    for (int i = 0; i < bytes; ++i)
        value |= uint64_t(uint8_t(input[offset + size_t(i)])) << (8 * i);
    return value;
}

bool write_all(int fd, std::string_view bytes, uint64_t offset) {
    while (!bytes.empty()) {
        const ssize_t length = ::pwrite(fd, bytes.data(), bytes.size(), off_t(offset));
        if (length < 0 && errno == EINTR) continue;
        if (length <= 0) return false;
        bytes.remove_prefix(size_t(length));
        offset += uint64_t(length);
    }
    return true;
}

std::string parent_directory(const std::string& path) {
    const size_t slash = path.rfind('/');
    if (slash == std::string::npos) return ".";
    return slash == 0 ? "/" : path.substr(0, slash);
}

Result<std::string> read_at(int fd, uint64_t offset, size_t size) {
    std::string bytes(size, '\0');
    size_t total = 0;
    while (total < size) {
        const ssize_t length =
            ::pread(fd, bytes.data() + total, size - total, off_t(offset + total));
        if (length < 0 && errno == EINTR) continue;
        if (length < 0) return Error{std::strerror(errno)};
        if (length == 0) break;
        total += size_t(length);
    }
    bytes.resize(total);
    return bytes;
}

Result<SnapshotHeader> decode_snapshot_header(std::string_view bytes) {
    if (bytes.size() < kFixedHeaderBytes + 4 || bytes.substr(0, kMagic.size()) != kMagic)
        return Error{"not an assent snapshot file"};
    const auto version = uint32_t(read_little_endian(bytes, 8, 4));
    if (version < kMinSnapshotVersion || version > kSnapshotVersion)
        return Error{
            fmt::format("the snapshot has format version {}, but this assentctl supports only "
                        "versions {} to {}. Restore it with the {} version of assent that saved it",
                        version, kMinSnapshotVersion, kSnapshotVersion,
                        version < kSnapshotVersion ? "older" : "newer")};
    const uint64_t name_size = read_little_endian(bytes, 52, 4);
    const uint64_t checksummed_size =
        kFixedHeaderBytes + name_size + (version == 2 ? kVersion2HistoryBytes : kHistoryBytes);
    if (name_size > kMaxGroupNameBytes ||
        read_little_endian(bytes, 12, 4) != checksummed_size + 4 ||
        bytes.size() < checksummed_size + 4)
        return Error{"the snapshot header is corrupt"};
    if (crc32c(bytes.substr(0, checksummed_size)) != read_little_endian(bytes, checksummed_size, 4))
        return Error{"the snapshot header is corrupt"};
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
                      read_little_endian(bytes, offset + 16, 8)};
    if (version == 2) return header;
    header.history.skip_digest = read_little_endian(bytes, offset + 24, 8);
    header.history.fencing_number = read_little_endian(bytes, offset + 32, 8);
    return header;
}

}  // namespace

size_t encoded_header_size(const SnapshotHeader& header) {
    return kFixedHeaderBytes + header.group.size() + kHistoryBytes + 4;
}

std::string encode_snapshot_header(const SnapshotHeader& header) {
    std::string bytes(kMagic);
    append_little_endian(bytes, kSnapshotVersion, 4);
    append_little_endian(bytes, encoded_header_size(header), 4);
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

SnapshotWriter::SnapshotWriter(std::string path, const std::string& group)
    : path_(std::move(path)) {
    header_.group = group;
}

SnapshotWriter::~SnapshotWriter() {
    if (file_ && !is_renamed_) ::unlink(temporary_path_.c_str());
}

std::string SnapshotWriter::describe_error(const char* action) const {
    return fmt::format("{} {}: {}", action, temporary_path_, std::strerror(errno));
}

std::string SnapshotWriter::open() {
    struct stat existing {};
    if (::lstat(path_.c_str(), &existing) == 0 && !S_ISREG(existing.st_mode))
        return fmt::format(
            "cannot save the snapshot: {} exists and is not a regular file. Choose another name",
            path_);
    temporary_path_ = path_ + ".XXXXXX";
    file_ = Fd(::mkostemp(temporary_path_.data(), O_CLOEXEC));
    return file_ ? std::string() : describe_error("cannot create");
}

std::string SnapshotWriter::append(const std::string& data) {
    if (!write_all(file_.get(), data, encoded_header_size(header_) + header_.bytes))
        return describe_error("cannot write");
    header_.checksum = crc32c(data, header_.checksum);
    header_.bytes += data.size();
    return {};
}

std::string SnapshotWriter::finish(uint64_t cluster_high, uint64_t cluster_low, uint64_t index,
                                   const SnapshotHistory& history) {
    header_.history = history;
    header_.cluster_high = cluster_high;
    header_.cluster_low = cluster_low;
    header_.index = index;
    if (!write_all(file_.get(), encode_snapshot_header(header_), 0) || ::fsync(file_.get()) != 0)
        return describe_error("cannot write");
    if (::rename(temporary_path_.c_str(), path_.c_str()) != 0)
        return describe_error("cannot rename");
    is_renamed_ = true;
    const Fd directory(::open(parent_directory(path_).c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    if (!directory || ::fsync(directory.get()) != 0)
        return fmt::format("cannot sync the directory of {}: {}", path_, std::strerror(errno));
    return {};
}

Result<SnapshotHeader> SnapshotReader::open(const std::string& path, uint64_t start) {
    const auto fail = [&path](std::string_view reason) {
        return Error{fmt::format("{}: {}", path, reason)};
    };
    file_ = Fd(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
    if (!file_) return fail(std::strerror(errno));
    auto header_bytes =
        read_at(file_.get(), start, kFixedHeaderBytes + kMaxGroupNameBytes + kHistoryBytes + 4);
    if (!header_bytes) return fail(header_bytes.error());
    auto header = decode_snapshot_header(*header_bytes);
    if (!header) return fail(header.error());
    data_offset_ = start + read_little_endian(*header_bytes, 12, 4);
    data_bytes_ = header->bytes;
    struct stat status {};
    if (::fstat(file_.get(), &status) != 0) return fail(std::strerror(errno));
    const uint64_t available_bytes = uint64_t(status.st_size) - data_offset_;
    if (start ? available_bytes < data_bytes_ : available_bytes != data_bytes_)
        return fail(fmt::format("the file has {} bytes, but its header specifies {}",
                                status.st_size, data_offset_ + header->bytes));
    uint32_t checksum = 0;
    for (uint64_t offset = 0; offset < header->bytes; offset += kReadBlockBytes) {
        auto block = read(offset, kReadBlockBytes);
        if (!block) return fail(block.error());
        checksum = crc32c(*block, checksum);
    }
    if (checksum != header->checksum) return fail("the snapshot is corrupt (checksum mismatch)");
    return header;
}

Result<std::string> SnapshotReader::read(uint64_t offset, size_t size) const {
    return read_at(file_.get(), data_offset_ + offset,
                   size_t(std::min<uint64_t>(size, data_bytes_ - std::min(offset, data_bytes_))));
}

}  // namespace assent::ctl
