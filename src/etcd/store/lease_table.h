// The leases of a store and the keys that are attached to them. Not thread-safe.
#pragma once

#include <cstdint>
#include <map>
#include <set>

#include "etcd/store/store.h"

namespace assent::etcd {

// The size that a lease counts against the quota, which is the least that etcd's database needs. It
// is part of the replicated format.
inline constexpr uint64_t kLeaseBytes = 28;

class LeaseTable {
  public:
    // Adds a lease, or replaces it and keeps its keys. The TTL must not change.
    void put(pb::Lease lease);
    // The lease must exist and have no keys.
    void remove(int64_t id);
    // Records that the version `to` of a key replaces `from`. Either may be null. Their leases must
    // exist.
    void move_key(const Record* from, const Record* to);
    // Moves the changes since the previous call to `changes`.
    void take_changes(StoreChanges& changes);

    // Returns null if the lease does not exist.
    const LeaseState* find(int64_t id) const;
    const std::map<int64_t, LeaseState>& leases() const { return leases_; }
    uint64_t size_bytes() const { return leases_.size() * kLeaseBytes; }
    uint64_t digest() const { return digest_; }
    // Returns 0 if there are no leases.
    int64_t longest_ttl_us() const { return ttls_us_.empty() ? 0 : *ttls_us_.rbegin(); }

  private:
    std::map<int64_t, LeaseState> leases_;
    std::set<int64_t> changed_;
    std::multiset<int64_t> ttls_us_;
    uint64_t digest_ = 0;
};

}  // namespace assent::etcd
