// The encoding that the database and snapshots share.
#pragma once

#include <fmt/format.h>

#include "base/failure.h"
#include "etcd/store/store.h"

namespace assent::etcd {

inline constexpr uint32_t kDiskFormat = 1;

// Throws Failure unless this program can use the data that follows the header. `source` names the
// data in the message.
inline void check_format(const pb::StoreHeader& header, std::string_view source) {
    const uint32_t version = header.metadata().version();
    if (header.format() != kDiskFormat || version > kStoreVersion) {
        throw Failure(fmt::format("cannot read {}: it has format {} and store version {}, but this "
                                  "program supports format {} up to store version {}. Upgrade "
                                  "assent-etcd",
                                  source, header.format(), version, kDiskFormat, kStoreVersion),
                      kExitConfig);
    }
    if (version < kInitialStoreVersion) {
        throw Failure(fmt::format("cannot read {}: its group ran in the mode of assent-etcd 0.9.0, "
                                  "which is no longer supported. See OLD DATA in assent-etcd(8)",
                                  source),
                      kExitConfig);
    }
}

inline void encode_record(const Record& record, pb::StoredRecord& stored) {
    record.copy_to(*stored.mutable_kv());
    stored.set_sub_revision(record.sub_revision);
}

inline RecordPtr decode_record(const pb::StoredRecord& stored) {
    const pb::KeyValue& kv = stored.kv();
    return std::make_shared<const Record>(Record{kv.key(), kv.value(), kv.create_revision(),
                                                 kv.mod_revision(), kv.version(), kv.lease(),
                                                 stored.sub_revision()});
}

}  // namespace assent::etcd
