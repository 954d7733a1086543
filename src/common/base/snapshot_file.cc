#include "common/base/snapshot_file.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <filesystem>

#include "common/base/crc32c.h"
#include "common/base/directory.h"

namespace assent {

namespace {

constexpr size_t kReadBlockBytes = 1 << 20;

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

}  // namespace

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

Result<void> SnapshotWriter::open() {
    struct stat existing {};
    if (::lstat(path_.c_str(), &existing) == 0 && !S_ISREG(existing.st_mode))
        return Error{fmt::format(
            "cannot save the snapshot: {} exists and is not a regular file. Choose another name",
            path_)};
    temporary_path_ = path_ + ".XXXXXX";
    file_ = Fd(::mkostemp(temporary_path_.data(), O_CLOEXEC));
    if (!file_) return Error{describe_error("cannot create")};
    return {};
}

Result<void> SnapshotWriter::append(const std::string& data) {
    const uint64_t offset = encoded_header_size(header_) + header_.bytes;
    if (!write_all(file_.get(), data, offset) ||
        !writeback_.advance(file_.get(), offset + data.size()))
        return Error{describe_error("cannot write")};
    header_.checksum = crc32c(data, header_.checksum);
    header_.bytes += data.size();
    return {};
}

Result<void> SnapshotWriter::finish(uint64_t cluster_high, uint64_t cluster_low, uint64_t index,
                                    const SnapshotHistory& history) {
    header_.history = history;
    header_.cluster_high = cluster_high;
    header_.cluster_low = cluster_low;
    header_.index = index;
    if (!write_all(file_.get(), encode_snapshot_header(header_), 0) || ::fsync(file_.get()) != 0)
        return Error{describe_error("cannot write")};
    if (::rename(temporary_path_.c_str(), path_.c_str()) != 0)
        return Error{describe_error("cannot rename")};
    is_renamed_ = true;
    const Fd directory = open_directory(std::filesystem::path(path_).replace_filename("."));
    if (!directory || ::fsync(directory.get()) != 0)
        return Error{
            fmt::format("cannot sync the directory of {}: {}", path_, std::strerror(errno))};
    return {};
}

Result<SnapshotHeader> SnapshotReader::open(const std::string& path, uint64_t start) {
    const auto fail = [&path](std::string_view reason) {
        return Error{fmt::format("{}: {}", path, reason)};
    };
    file_ = Fd(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
    if (!file_) return fail(std::strerror(errno));
    auto header_bytes = read_at(file_.get(), start, encoded_header_size({}) + kMaxGroupNameBytes);
    if (!header_bytes) return fail(header_bytes.error());
    size_t header_size = 0;
    auto header = decode_snapshot_header(*header_bytes, header_size);
    if (!header) return fail(header.error());
    data_offset_ = start + header_size;
    data_bytes_ = header->bytes;
    struct stat status {};
    if (::fstat(file_.get(), &status) != 0) return fail(std::strerror(errno));
    const uint64_t available_bytes = uint64_t(status.st_size) - data_offset_;
    const bool may_have_more =
        start || uint64_t(status.st_size) == measure_etcd_snapshot_file(header_size + data_bytes_);
    if (may_have_more ? available_bytes < data_bytes_ : available_bytes != data_bytes_)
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

}  // namespace assent
