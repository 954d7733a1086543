#include "etcd/store/lease_table.h"

#include "etcd/store/checksum.h"

namespace assent::etcd {

void LeaseTable::put(pb::Lease lease) {
    const auto [entry, is_new] = leases_.try_emplace(lease.id());
    if (!is_new) digest_ -= hash_lease(entry->second.lease);
    if (is_new) ttls_us_.insert(get_ttl_us(lease));
    digest_ += hash_lease(lease);
    changed_.insert(lease.id());
    entry->second.lease = std::move(lease);
}

void LeaseTable::remove(int64_t id) {
    digest_ -= hash_lease(leases_.at(id).lease);
    ttls_us_.erase(ttls_us_.find(get_ttl_us(leases_.at(id).lease)));
    leases_.erase(id);
    changed_.insert(id);
}

void LeaseTable::move_key(const Record* from, const Record* to) {
    const int64_t old_lease = from ? from->lease : 0;
    const int64_t new_lease = to ? to->lease : 0;
    if (old_lease == new_lease) return;
    if (old_lease != 0) {
        LeaseState& state = leases_.at(old_lease);
        state.keys.erase(from->key);
        state.key_bytes -= from->key.size();
    }
    if (new_lease != 0) {
        LeaseState& state = leases_.at(new_lease);
        state.keys.insert(to->key);
        state.key_bytes += to->key.size();
    }
}

void LeaseTable::take_changes(StoreChanges& changes) {
    for (const int64_t id : changed_) {
        if (const LeaseState* state = find(id)) {
            changes.changed_leases.push_back(state->lease);
        } else {
            changes.removed_leases.push_back(id);
        }
    }
    changed_.clear();
}

const LeaseState* LeaseTable::find(int64_t id) const {
    const auto entry = leases_.find(id);
    return entry == leases_.end() ? nullptr : &entry->second;
}

}  // namespace assent::etcd
