// One version of one key, without its value.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "proto/etcd.pb.h"

namespace assent::etcd {

// A record is immutable, so any thread may read it. Its value is in Values, and remains readable
// for as long as a RecordPtr to the record exists, even after a compaction.
struct Record {
    std::string key;
    int64_t create_revision = 0;
    int64_t mod_revision = 0;
    // The number of puts since the key was created, or 0 if this record is a deletion.
    int64_t version = 0;
    int64_t lease = 0;
    // The position among the changes of `mod_revision`.
    uint32_t sub_revision = 0;
    uint32_t value_size = 0;
    // The result of hash_bytes() for the value.
    uint64_t value_hash = 0;
    // Numbers the records of this node in the order of their creation. It is not replicated.
    uint64_t id = 0;

    bool is_deletion() const { return version == 0; }
    // Sets all fields of `kv` except the value.
    void copy_to(pb::KeyValue& kv) const {
        kv.set_key(key);
        kv.set_create_revision(create_revision);
        kv.set_mod_revision(mod_revision);
        kv.set_version(version);
        kv.set_lease(lease);
    }
    static Record from(const pb::KeyValue& kv) {
        return {kv.key(), kv.create_revision(), kv.mod_revision(), kv.version(), kv.lease()};
    }
};

using RecordPtr = std::shared_ptr<const Record>;

// A range of keys as etcd describes it. An empty `end` selects only `first`, and an `end` of one
// zero byte selects all keys from `first` on.
struct KeyRange {
    std::string_view first;
    std::string_view end;

    bool is_unbounded() const { return end == std::string_view("\0", 1); }
    bool contains(std::string_view key) const {
        return end.empty() ? key == first : key >= first && (is_unbounded() || key < end);
    }
};

}  // namespace assent::etcd
