// The values of a store's records. Only recent and frequently read values are in memory.
#pragma once

#include <atomic>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <unordered_map>

#include "etcd/store/record.h"

namespace assent::etcd {

using Value = std::shared_ptr<const std::string>;
// Reads a value from the disk and verifies it. Must be thread-safe, and throws Failure.
using ReadValueFn = std::function<std::string(const Record&)>;

// All methods are thread-safe.
class Values {
  public:
    // The limit for the saved values that were written last, and again for those that were read.
    static constexpr size_t kCacheBytes = 16 << 20;

    // `read` supplies the values of the records before `next_id`, and of those that are saved
    // later.
    Values(ReadValueFn read, uint64_t next_id)
        : read_(std::move(read)), first_recent_id_(next_id) {}

    // Stores the value of a new record, which is null if it is empty. Returns the record's ID.
    uint64_t push_newest(Value value);
    // Reverts the last push_newest().
    void pop_newest();
    uint64_t next_id() const;
    // Returns the total size of all values that push_newest() has received.
    uint64_t count_added_bytes() const { return added_bytes_; }
    // Allows the values of the records before `end_id` to leave memory.
    void mark_saved(uint64_t end_id, size_t cache_bytes = kCacheBytes);

    // Returns the value if it is in memory, and otherwise null.
    Value find(const Record& record) const;
    // Returns the value. Blocks if it is not in memory, and throws Failure if it cannot be read.
    Value read(const Record& record) const;
    // Like read(), but also keeps the value in memory for a while.
    Value read_and_cache(const Record& record) const;

  private:
    const ReadValueFn read_;
    std::atomic<uint64_t> added_bytes_ = 0;
    mutable std::mutex mutex_;
    // The values of the records from `first_recent_id_` on, which include all unsaved ones.
    std::deque<Value> recent_;
    uint64_t first_recent_id_;
    size_t recent_bytes_ = 0;
    // The values that read_and_cache() has read, and their IDs in the order of reading.
    mutable std::unordered_map<uint64_t, Value> cached_;
    mutable std::deque<uint64_t> cached_ids_;
    mutable size_t cached_bytes_ = 0;
};

}  // namespace assent::etcd
