#include "daemon/kv/value_sizes.h"

#include <algorithm>

#include "proto/kv.pb.h"

namespace assent::kv {

void ValueSizes::record_if_large(std::string_view key, uint64_t bytes) {
    if (bytes <= kMaxSmallValueBytes) return;
    const uint64_t hash = std::hash<std::string_view>()(key);
    slots_[hash % kSlots] = (hash & ~kSizeMask) | std::min(bytes, kSizeMask);
    has_large_values_ = true;
}

void ValueSizes::record_write(std::string_view key, uint64_t bytes) {
    if (bytes > kMaxSmallValueBytes) return record_if_large(key, bytes);
    if (tracked_size(key)) slots_[std::hash<std::string_view>()(key) % kSlots] = 0;
}

void ValueSizes::record_read(std::string_view key, uint64_t bytes) {
    const uint64_t assumed_bytes = untracked_bytes_;
    const bool can_change = bytes > kMaxSmallValueBytes || assumed_bytes > kMaxSmallValueBytes;
    if (can_change && !tracked_size(key))
        untracked_bytes_ = std::max({bytes, assumed_bytes / 32 * 31, kMaxSmallValueBytes});
    record_if_large(key, bytes);
}

uint64_t ValueSizes::tracked_size(std::string_view key) const {
    if (!has_large_values_) return 0;
    const uint64_t hash = std::hash<std::string_view>()(key);
    const uint64_t slot = slots_[hash % kSlots];
    return (slot & ~kSizeMask) == (hash & ~kSizeMask) ? slot & kSizeMask : 0;
}

uint64_t ValueSizes::estimate_size(std::string_view key) const {
    const uint64_t bytes = tracked_size(key);
    return bytes ? bytes : untracked_bytes_.load();
}

uint64_t ValueSizes::estimate_work(const Write& write) {
    uint64_t work = write.kind == WriteKind::cas ? estimate_size(write.key) : 0;
    if (write.value) record_if_large(write.key, write.value->size());
    if (write.kind != WriteKind::txn) return work;
    uint64_t other_operations = 0;
    for (const pb::KvOp& op : write.parsed->txn().ops()) {
        if (op.kind() == pb::KvOp::PUT) record_if_large(op.key(), op.value().size());
        if (op.kind() == pb::KvOp::PUT || op.kind() == pb::KvOp::DELETE ||
            op.kind() == pb::KvOp::IF_HELD) {
            ++other_operations;
        } else {
            work += estimate_size(op.key());
        }
    }
    // A single operation costs no more than a plain put, which is not throttled.
    return work + (other_operations > 1 ? other_operations * kWorkPerKey : 0);
}

}  // namespace assent::kv
