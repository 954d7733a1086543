// The checksums from which the digest of a store is summed. They are the same on every platform.
#pragma once

#include <cstdint>

#include "etcd/store/record.h"
#include "proto/etcd_store.pb.h"

namespace assent::etcd {

uint64_t hash_bytes(std::string_view bytes);
// Covers the value through its hash. Ignores `sub_revision` and `id`, which differ between
// replicas.
uint64_t hash_record(const Record& record);
uint64_t hash_lease(const pb::Lease& lease);
uint64_t hash_metadata(const pb::StoreMetadata& metadata);

}  // namespace assent::etcd
