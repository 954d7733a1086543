#include "etcd/store/checksum.h"

#include <endian.h>
#define XXH_INLINE_ALL
#include <xxhash.h>

namespace assent::etcd {
namespace {

template <typename... Numbers> uint64_t hash_numbers(Numbers... numbers) {
    const uint64_t words[] = {htole64(static_cast<uint64_t>(numbers))...};
    return XXH3_64bits(words, sizeof words);
}

}  // namespace

uint64_t hash_bytes(std::string_view bytes) { return XXH3_64bits(bytes.data(), bytes.size()); }

uint64_t hash_record(const Record& record) {
    return hash_numbers(hash_bytes(record.key), record.value_hash, record.create_revision,
                        record.mod_revision, record.version, record.lease);
}

uint64_t hash_lease(const pb::Lease& lease) {
    return hash_numbers(lease.id(), lease.ttl_s(), lease.renewal_index(), lease.deadline_us());
}

uint64_t hash_metadata(const pb::StoreMetadata& metadata) {
    uint64_t lists = 0;
    for (const pb::Member& member : metadata.members())
        lists += hash_bytes(member.SerializeAsString());
    for (const pb::Fragment& fragment : metadata.fragments())
        lists += hash_numbers(fragment.id(), fragment.data().size());
    return hash_numbers(metadata.revision(), metadata.compact_revision(), metadata.quota_bytes(),
                        metadata.no_space_member(), metadata.version(), metadata.cluster_high(),
                        metadata.cluster_low(), metadata.time_us(), lists,
                        metadata.lease_time().now_us());
}

}  // namespace assent::etcd
