#include "daemon/kv/value_cache.h"

#include <algorithm>
#include <new>
#include <utility>

#include "daemon/kv/prefetch.h"

namespace assent::kv {

namespace {

// Bounds the duration of a lookup even if a client chooses keys whose hashes collide.
constexpr size_t kMaxChainLength = 16;
constexpr uint64_t kMinRecordsPerShard = 16;
constexpr uint64_t kMaxRecordBytes = 256 << 10;

}  // namespace

// The name and the value follow this header in the same allocation.
struct ValueCache::Record {
    // Returns the memory for a record, including its buckets and the allocator's usual rounding.
    static uint64_t estimate_bytes(std::string_view name, Value value) {
        return (sizeof(Record) + name.size() + value.value_or("").size()) * 9 / 8 +
               4 * sizeof(Link);
    }
    char* data() { return reinterpret_cast<char*>(this + 1); }
    std::string_view name() { return {data(), name_size}; }
    Value value() {
        return exists ? Value(std::in_place, data() + name_size, value_size) : std::nullopt;
    }

    Link next;
    uint64_t owner;
    size_t hash;
    uint32_t name_size;
    uint32_t value_size;
    bool exists;
    // Whether the record was read since the clock hand last passed it.
    bool was_read = false;
};

void ValueCache::RecordDeleter::operator()(Record* record) const {
    record->~Record();
    ::operator delete(record);
}

std::optional<ValueCache::Value> ValueCache::find(const Key& key, std::string& buffer) {
    Shard& shard = select_shard(key);
    const std::unique_lock lock(shard.mutex, std::try_to_lock);
    const Link* link = lock ? shard.find(key) : nullptr;
    if (!link) return std::nullopt;
    (*link)->was_read = true;
    const Value value = (*link)->value();
    return std::make_optional(value ? Value(buffer.assign(*value)) : Value());
}

void ValueCache::insert(const Key& key, Value value, bool may_evict) {
    Shard& shard = select_shard(key);
    const std::lock_guard lock(shard.mutex);
    if (Link* link = shard.find(key)) shard.remove(*link);
    add_if_room(shard, key, value, may_evict);
}

void ValueCache::update(const Key& key, Value value) {
    Shard& shard = select_shard(key);
    const std::lock_guard lock(shard.mutex);
    if (Link* link = shard.find(key)) {
        if (value && (*link)->exists && (*link)->value_size == value->size()) {
            value->copy((*link)->data() + key.name.size(), value->size());
            return;
        }
        shard.remove(*link);
    }
    if (value) add_if_room(shard, key, value, false);
}

uint64_t ValueCache::measure_bytes() {
    uint64_t bytes = 0;
    for (Shard& shard : shards_) {
        const std::lock_guard lock(shard.mutex);
        bytes += shard.bytes;
    }
    return bytes;
}

void ValueCache::add_if_room(Shard& shard, const Key& key, Value value, bool may_evict) const {
    const uint64_t bytes = Record::estimate_bytes(key.name, value);
    if (bytes > std::min(kMaxRecordBytes, max_shard_bytes_ / kMinRecordsPerShard)) return;
    while (shard.bytes + bytes > max_shard_bytes_) {
        if (!may_evict) return;
        shard.advance_clock();
    }
    shard.add(key, value);
}

ValueCache::Link& ValueCache::Shard::select_bucket(uint64_t owner, size_t hash) {
    return buckets[(hash / kShardCount + owner) & (buckets.size() - 1)];
}

ValueCache::Link* ValueCache::Shard::find(const Key& key) {
    for (Link* link = &select_bucket(key.owner, key.hash); *link; link = &(*link)->next) {
        Record& record = **link;
        prefetch_record(&record);
        if (record.hash == key.hash && record.owner == key.owner && record.name() == key.name)
            return link;
    }
    return nullptr;
}

void ValueCache::Shard::add(const Key& key, Value value) {
    if (2 * record_count >= buckets.size()) grow();
    Link* link = &select_bucket(key.owner, key.hash);
    for (size_t length = 1; *link; link = &(*link)->next) {
        if (++length > kMaxChainLength) return;
    }
    const std::string_view contents = value.value_or("");
    void* memory = ::operator new(sizeof(Record) + key.name.size() + contents.size());
    link->reset(new (memory) Record{nullptr, key.owner, key.hash, uint32_t(key.name.size()),
                                    uint32_t(contents.size()), value.has_value()});
    key.name.copy((*link)->data(), key.name.size());
    contents.copy((*link)->data() + key.name.size(), contents.size());
    ++record_count;
    bytes += Record::estimate_bytes(key.name, value);
}

void ValueCache::Shard::remove(Link& link) {
    const Link record = std::move(link);
    link = std::move(record->next);
    --record_count;
    bytes -= Record::estimate_bytes(record->name(), record->value());
}

void ValueCache::Shard::grow() {
    for (Link& chain : std::exchange(buckets, std::vector<Link>(2 * buckets.size()))) {
        while (Link record = std::move(chain)) {
            Link& bucket = select_bucket(record->owner, record->hash);
            chain = std::exchange(record->next, std::move(bucket));
            bucket = std::move(record);
        }
    }
}

// Evicts the records of the next bucket that have not been read since the previous visit.
void ValueCache::Shard::advance_clock() {
    for (Link* link = &buckets[clock_hand++ & (buckets.size() - 1)]; *link;) {
        if (std::exchange((*link)->was_read, false)) {
            link = &(*link)->next;
        } else {
            remove(*link);
        }
    }
}

}  // namespace assent::kv
