// Helpers for the messages of proto/restore.proto.
#pragma once

#include <algorithm>

#include "consensus/core/types.h"
#include "proto/restore.pb.h"

namespace assent::restore {

// The longest time for which a restore waits until a claim or a lease has expired.
constexpr uint64_t kMaxHolderWaitUs = 120'000'000;
constexpr int kMaxListedLeases = 20;

using ClusterKeys = google::protobuf::RepeatedPtrField<pb::ClusterKey>;

inline ClusterId to_id(const pb::ClusterKey& key) { return {key.high(), key.low()}; }

inline pb::ClusterKey to_key(const ClusterId& id) {
    pb::ClusterKey key;
    key.set_high(id.high);
    key.set_low(id.low);
    return key;
}

inline bool contains(const ClusterKeys& keys, const ClusterId& id) {
    return std::ranges::any_of(keys, [&](const auto& key) { return to_id(key) == id; });
}

// Appends `id` unless it is zero or present. A full list loses its oldest item.
inline void add_cluster(ClusterKeys& keys, const ClusterId& id) {
    constexpr int kMaxClusters = 64;
    if (!id || contains(keys, id)) return;
    *keys.Add() = to_key(id);
    if (keys.size() > kMaxClusters) keys.erase(keys.begin());
}

inline void add_clusters(ClusterKeys& keys, const ClusterKeys& more) {
    for (const pb::ClusterKey& key : more) add_cluster(keys, to_id(key));
}

inline void add_holder(pb::LeaseHolders& holders, const pb::LastingLease& lease) {
    if (lease.ttl_us() <= kMaxHolderWaitUs)
        holders.set_wait_us(std::max(holders.wait_us(), lease.ttl_us()));
    else if (holders.lasting_size() < kMaxListedLeases)
        *holders.add_lasting() = lease;
}

inline pb::SavedState make_saved_state(const ClusterId& cluster, uint64_t index) {
    pb::SavedState state;
    *state.mutable_cluster() = to_key(cluster);
    state.set_index(index);
    return state;
}

}  // namespace assent::restore
