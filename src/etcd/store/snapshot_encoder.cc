#include "etcd/store/snapshot_encoder.h"

#include <google/protobuf/io/zero_copy_stream_impl_lite.h>
#include <google/protobuf/util/delimited_message_util.h>

namespace assent::etcd {

std::string SnapshotEncoder::encode_part() {
    constexpr int kPartBytes = 256 << 10;
    std::string part;
    {
        google::protobuf::io::StringOutputStream stream(&part);
        google::protobuf::io::CodedOutputStream output(&stream);
        const auto append = [&output](const google::protobuf::MessageLite& message) {
            google::protobuf::util::SerializeDelimitedToCodedStream(message, &output);
        };
        if (!std::exchange(has_header_, true)) {
            pb::StoreHeader header;
            header.set_format(kSnapshotFormat);
            *header.mutable_metadata() = image_.metadata;
            *header.mutable_auth() = image_.auth;
            header.set_lease_count(image_.leases.size());
            header.set_record_count(image_.records.size());
            append(header);
        }
        while (lease_count_ < image_.leases.size() && output.ByteCount() < kPartBytes)
            append(image_.leases[lease_count_++]);
        pb::StoredRecord stored;
        while (record_count_ < image_.records.size() && output.ByteCount() < kPartBytes) {
            const Record& record = *image_.records[record_count_++];
            record.copy_to(*stored.mutable_kv());
            stored.mutable_kv()->set_value(image_.read_value(record));
            stored.set_sub_revision(record.sub_revision);
            append(stored);
        }
    }
    return part;
}

}  // namespace assent::etcd
