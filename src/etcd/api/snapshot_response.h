// Encodes the responses of etcd's Snapshot call.
#pragma once

#include "common/base/snapshot_header.h"
#include "etcd/api/response_streamer.h"
#include "etcd/store/store.h"

namespace assent::etcd {

// Returns a producer of a file that `etcdctl snapshot save` and `assentctl restore` both accept. It
// sets the size and the checksum in `file_header`, for which it reads all values twice.
Producer make_snapshot_producer(pb::ResponseHeader header, SnapshotHeader file_header,
                                FrozenStore store);

}  // namespace assent::etcd
