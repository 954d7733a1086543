// The checks that etcd applies to a request without looking at its state.
#pragma once

#include <cstddef>
#include <cstdint>

#include "etcd/store/status.h"
#include "proto/etcd_store.pb.h"

namespace assent::etcd {

// The limits that a node applies to its clients. The defaults equal etcd's.
struct RequestLimits {
    static constexpr size_t kHighestBytes = 32 << 20;
    static constexpr int kHighestOperations = 65'536;

    // The maximum size of an encoded request.
    size_t max_bytes = 1536 << 10;
    int max_txn_operations = 128;
};

// The highest revision or version that a command may set. It leaves room for later increments.
inline constexpr int64_t kMaxRevision = int64_t{1} << 62;

// These functions are pure and thread-safe.
Status validate_range(const pb::RangeRequest& request);
Status validate_command(const pb::Command& command, const RequestLimits& limits = {});
// Like validate_command(), but with the highest limits. Store::apply() uses it, because the nodes
// may have different limits.
Status validate_contents(const pb::Command& command);
// Checks a key from a snapshot of etcd, including its size.
Status validate_imported_key(const pb::KeyValue& kv);

// Returns whether neither branch of the transaction contains a put or a delete, at any depth.
bool is_read_only(const pb::TxnRequest& request);
// Returns whether either branch of the transaction contains a put, at any depth.
bool contains_put(const pb::TxnRequest& request);

}  // namespace assent::etcd
