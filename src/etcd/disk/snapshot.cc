#include "etcd/disk/snapshot.h"

#include <google/protobuf/io/zero_copy_stream_impl.h>
#include <google/protobuf/util/delimited_message_util.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>

#include "etcd/disk/encoding.h"

namespace assent::etcd {

namespace {

constexpr int kSnapshotBufferBytes = 256 << 10;

Failure make_snapshot_failure(const char* action, int error) {
    return Failure(fmt::format("cannot {} the snapshot: {}. See STORAGE ERRORS in assent-etcd(8)",
                               action, std::strerror(error)));
}

bool is_sqlite_file(int fd) {
    constexpr char kMagic[] = "SQLite format 3";
    char start[sizeof kMagic];
    return ::pread(fd, start, sizeof start, 0) == ssize_t(sizeof start) &&
           std::memcmp(start, kMagic, sizeof start) == 0;
}

}  // namespace

// The file has no checksum of its own, because assentd adds one to every snapshot.
void write_snapshot(int fd, const StoreImage& image) {
    google::protobuf::io::FileOutputStream file(fd, kSnapshotBufferBytes);
    const auto check = [&file](bool is_written) {
        if (!is_written) throw make_snapshot_failure("write", file.GetErrno());
    };
    const auto write = [&](const google::protobuf::MessageLite& message) {
        check(google::protobuf::util::SerializeDelimitedToZeroCopyStream(message, &file));
    };
    pb::StoreHeader header;
    header.set_format(kDiskFormat);
    *header.mutable_metadata() = image.metadata;
    header.set_lease_count(image.leases.size());
    header.set_record_count(image.records.size());
    write(header);
    for (const pb::Lease& lease : image.leases) write(lease);
    pb::StoredRecord stored;
    for (const RecordPtr& record : image.records) {
        encode_record(*record, stored);
        write(stored);
    }
    check(file.Flush());
}

StoreImage read_snapshot(int fd, uint64_t length) {
    if (is_sqlite_file(fd)) {
        throw Failure(
            "the snapshot has the format of assent-etcd 0.9.0, which is no longer "
            "supported. See OLD DATA in assent-etcd(8)");
    }
    if (::lseek(fd, 0, SEEK_SET) != 0) throw make_snapshot_failure("read", errno);
    google::protobuf::io::FileInputStream file(fd, kSnapshotBufferBytes);
    google::protobuf::io::LimitingInputStream input(&file, int64_t(length));
    const auto read = [&](google::protobuf::MessageLite& message) {
        message.Clear();
        if (google::protobuf::util::ParseDelimitedFromZeroCopyStream(&message, &input, nullptr))
            return;
        if (file.GetErrno()) throw make_snapshot_failure("read", file.GetErrno());
        throw Failure("the snapshot is truncated or was not saved by this version of assent-etcd");
    };
    pb::StoreHeader header;
    read(header);
    check_format(header, "the snapshot");
    StoreImage image{header.metadata(), {}, {}};
    while (image.leases.size() < header.lease_count()) read(image.leases.emplace_back());
    pb::StoredRecord stored;
    while (image.records.size() < header.record_count()) {
        read(stored);
        image.records.push_back(decode_record(stored));
    }
    return image;
}

}  // namespace assent::etcd
