// Tracks which keys have large values, so that the work of a compare-and-swap or txn can be
// estimated without reading the store. The data is only a hint: it is not persisted, and a key can
// be evicted by another key. Thread-safe.
#pragma once

#include <atomic>
#include <cstdint>
#include <string_view>
#include <vector>

#include "common/codec/kv_write.h"

namespace assent::kv {

class ValueSizes {
  public:
    // Values up to this size are not tracked, and are assumed to have exactly this size.
    static constexpr uint64_t kMaxSmallValueBytes = 16 << 10;

    // Records the new size of a value. For a deleted key, `bytes` is 0.
    void record_write(std::string_view key, uint64_t bytes);
    // Records the size of a value that was read. Only one thread may call this.
    void record_read(std::string_view key, uint64_t bytes);
    // Returns WriteTraits::work. Also records the sizes of the large values in
    // `write`, because later requests may be estimated before this one is applied.
    uint64_t estimate_work(const Write& write);

  private:
    static constexpr size_t kSlots = 16'384;
    static constexpr uint64_t kSizeMask = (1 << 24) - 1;

    // Returns 0 if the key is not tracked.
    uint64_t tracked_size(std::string_view key) const;
    uint64_t estimate_size(std::string_view key) const;
    void record_if_large(std::string_view key, uint64_t bytes);

    // Each slot holds the upper 40 bits of a key's hash, and the value's size in the lower 24 bits.
    std::vector<std::atomic<uint64_t>> slots_ = std::vector<std::atomic<uint64_t>>(kSlots);
    std::atomic<bool> has_large_values_ = false;
    // The value size that is assumed for untracked keys. It is a decaying maximum of the sizes that
    // were recently read for such keys. It starts high because nothing is known about the store
    // after a restart.
    std::atomic<uint64_t> untracked_bytes_ = 1 << 20;
};

}  // namespace assent::kv
