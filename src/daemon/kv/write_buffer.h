// An in-memory buffer of recently written keys. It absorbs repeated writes of a key, and it lets
// RocksDB receive changes in large sorted batches, which is much cheaper than individual writes.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <memory_resource>
#include <mutex>
#include <optional>
#include <string_view>
#include <vector>

#include "daemon/kv/prefetch.h"

namespace assent::kv {

class WriteBuffer {
  public:
    // An empty optional means that the key is deleted or does not exist.
    using Value = std::optional<std::string_view>;
    struct Change {
        // Eight bytes of the key, packed so that most comparisons need not read the key itself.
        uint64_t sort_prefix;
        std::string_view key;
        Value value;
        bool operator<(const Change& other) const {
            return sort_prefix != other.sort_prefix ? sort_prefix < other.sort_prefix
                                                    : key < other.key;
        }
    };

    // Preallocates `bytes` bytes. The buffer grows beyond that size if necessary.
    explicit WriteBuffer(size_t bytes)
        : initial_block_(new char[bytes]), arena_(initial_block_.get(), bytes) {}

    // Records a change that has not been written to RocksDB yet.
    void set(std::string_view key, Value value);
    // Starts loading the memory for a key that will be set after 2 * kPrefetchDistance other keys.
    void prepare_set(std::string_view key);
    static size_t hash(std::string_view key) { return std::hash<std::string_view>()(key); }
    // Returns null if the key is not in this buffer. The pointer is valid until the next non-const
    // call.
    const Value* find(std::string_view key, size_t hash) const {
        if (!filter_[hash % kFilterBits]) return nullptr;
        const Slot& slot = slots_[find_slot(key, hash)];
        return slot.entry ? &slot.entry->value : nullptr;
    }
    // Calls `visit` with each key and value, including those that have been marked as written.
    template <typename Fn> void for_each(const Fn& visit) const {
        for (const Entry* entry : entries_) visit(entry->key, entry->value);
    }
    bool has_changes() const { return !changed_entries_.empty(); }
    size_t change_count() const { return changed_entries_.size(); }
    // Returns the changes in key order. They are valid until the next non-const call.
    std::vector<Change> changes() const;
    // Returns the changes in no particular order. They are valid until the next non-const call.
    std::vector<Change> unsorted_changes() const;
    // Records that all changes have been written to RocksDB. The values remain cached.
    void mark_written();
    uint64_t bytes() const { return bytes_; }
    void clear();

  private:
    struct Entry {
        std::string_view key;
        Value value;
        bool changed = false;
    };
    // A slot of the hash table, which uses linear probing. Neither a lookup nor growing the table
    // has to access the entries of other keys, so an insertion costs about one cache miss. That
    // matters when a single write deletes all keys of a large lease.
    struct Slot {
        size_t hash = 0;
        // Null if the slot is free.
        Entry* entry = nullptr;
    };
    // The initial size of the hash table. It must be a power of two.
    static constexpr size_t kMinSlots = 1 << 10;
    // The size of a bit filter that rejects most absent keys without a cache miss in the hash
    // table.
    static constexpr size_t kFilterBits = 1 << 20;

    std::string_view copy(std::string_view bytes);
    size_t find_slot(std::string_view key, size_t hash) const;
    void grow_table();
    Entry& entry(std::string_view key);
    void assign(Entry& entry, Value value);

    const std::unique_ptr<char[]> initial_block_;
    std::pmr::monotonic_buffer_resource arena_;
    // The entries are allocated from arena_.
    std::vector<Entry*> entries_;
    std::vector<Slot> slots_ = std::vector<Slot>(kMinSlots);
    std::vector<Entry*> changed_entries_;
    std::vector<bool> filter_ = std::vector<bool>(kFilterBits);
    // A ring of the hashes from the latest calls of prepare_set().
    std::array<size_t, kPrefetchDistance> prepared_hashes_{};
    size_t prepared_count_ = 0;
    uint64_t bytes_ = 0;
};

// The changes of one write buffer at one point in time. The first reader sorts the changes, so that
// the application thread does not have to.
class FrozenChanges {
  public:
    // Copies the changes of a buffer that remains in use.
    explicit FrozenChanges(const WriteBuffer& buffer);
    // Shares a buffer that will never change again.
    explicit FrozenChanges(std::shared_ptr<const WriteBuffer> buffer)
        : shared_buffer_(std::move(buffer)), bytes_(shared_buffer_->bytes()) {}

    // Returns the changes in key order. Thread-safe.
    const std::vector<WriteBuffer::Change>& sorted() const;
    uint64_t bytes() const { return bytes_; }

  private:
    std::shared_ptr<const WriteBuffer> shared_buffer_;
    std::unique_ptr<char[]> data_;
    uint64_t bytes_ = 0;
    mutable std::once_flag sort_once_;
    mutable std::vector<WriteBuffer::Change> changes_;
};

}  // namespace assent::kv
