// A cache of the values that are stored in RocksDB. All stores of a daemon share one cache, and
// therefore one memory limit.
//
// RocksDB's own cache is not used, because its lookups wait for a mutex and update an LRU list.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace assent::kv {

// All methods are thread-safe.
class ValueCache {
  public:
    // An empty optional means that the key does not exist.
    using Value = std::optional<std::string_view>;
    struct Key {
        // A result of create_owner().
        uint64_t owner;
        std::string_view name;
        // The hash of `name`.
        size_t hash;
    };

    explicit ValueCache(uint64_t max_bytes) : max_shard_bytes_(max_bytes / kShardCount) {}

    // Returns the ID of a new, empty key space. The values of an abandoned one are evicted in time.
    uint64_t create_owner() { return ++last_owner_; }
    // Copies the value to `buffer` and returns it. Never waits, and therefore returns nothing both
    // if the key is not cached and if another thread is using the key's part of the cache.
    std::optional<Value> find(const Key& key, std::string& buffer);
    // Caches a value unless it is very large. If the cache is full, the value replaces others only
    // if `may_evict` is true.
    void insert(const Key& key, Value value, bool may_evict);
    // Records that a key has changed. The new value is cached only if there is room.
    void update(const Key& key, Value value);
    // Returns the memory that counts toward the limit.
    uint64_t measure_bytes();

  private:
    static constexpr size_t kShardCount = 16;

    struct Record;
    struct RecordDeleter {
        void operator()(Record* record) const;
    };
    using Link = std::unique_ptr<Record, RecordDeleter>;
    // A hash table with chaining and CLOCK eviction. The caller of its methods holds the mutex.
    struct Shard {
        Link& select_bucket(uint64_t owner, size_t hash);
        // Returns the link that points to the key's record, or null.
        Link* find(const Key& key);
        void add(const Key& key, Value value);
        void remove(Link& link);
        void grow();
        void advance_clock();

        std::mutex mutex;
        // The size is a power of two.
        std::vector<Link> buckets = std::vector<Link>(1);
        size_t record_count = 0;
        uint64_t bytes = 0;
        size_t clock_hand = 0;
    };

    Shard& select_shard(const Key& key) { return shards_[key.hash % kShardCount]; }
    void add_if_room(Shard& shard, const Key& key, Value value, bool may_evict) const;

    const uint64_t max_shard_bytes_;
    std::atomic<uint64_t> last_owner_ = 0;
    std::array<Shard, kShardCount> shards_;
};

}  // namespace assent::kv
