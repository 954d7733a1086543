#include "etcd/disk/snapshot.h"

#include <google/protobuf/io/zero_copy_stream_impl.h>
#include <google/protobuf/util/delimited_message_util.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>

#include "etcd/store/checksum.h"
#include "etcd/store/format_check.h"
#include "etcd/store/snapshot_encoder.h"

namespace assent::etcd {

namespace {

constexpr int kSnapshotBufferBytes = 256 << 10;

Failure make_snapshot_failure(const char* action, int error) {
    return Failure(fmt::format("cannot {} the snapshot: {}. See STORAGE ERRORS in assent-etcd(8)",
                               action, std::strerror(error)));
}

}  // namespace

// The file has no checksum of its own, because assentd adds one to every snapshot.
void write_snapshot(int fd, const StoreImage& image) {
    SnapshotEncoder encoder(image);
    for (std::string part; !(part = encoder.encode_part()).empty();) {
        for (std::string_view rest = part; !rest.empty();) {
            const ssize_t size = ::write(fd, rest.data(), rest.size());
            if (size < 0 && errno != EINTR) throw make_snapshot_failure("write", errno);
            if (size > 0) rest.remove_prefix(size_t(size));
        }
    }
}

StoreImage read_snapshot(int fd, uint64_t length, const StoreValueFn& store_value) {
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
    check_format(header, kSnapshotFormat, "the snapshot");
    StoreImage image;
    image.metadata = header.metadata();
    image.auth = header.auth();
    while (image.leases.size() < header.lease_count()) read(image.leases.emplace_back());
    pb::StoredRecord stored;
    while (image.records.size() < header.record_count()) {
        read(stored);
        const std::string& value = stored.kv().value();
        Record record = Record::from(stored.kv());
        record.sub_revision = stored.sub_revision();
        record.value_size = uint32_t(value.size());
        record.value_hash = hash_bytes(value);
        store_value(record, value);
        image.records.push_back(std::make_shared<const Record>(std::move(record)));
    }
    return image;
}

}  // namespace assent::etcd
