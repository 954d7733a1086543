#include "etcd/store/values.h"

#include <vector>

namespace assent::etcd {
namespace {

size_t measure_memory(const Value& value) {
    constexpr size_t kOverheadBytes = 96;
    return kOverheadBytes + (value ? value->size() : 0);
}

}  // namespace

uint64_t Values::push_newest(Value value) {
    if (value) added_bytes_.fetch_add(value->size(), std::memory_order_relaxed);
    const std::lock_guard lock(mutex_);
    recent_bytes_ += measure_memory(value);
    recent_.push_back(std::move(value));
    return first_recent_id_ + recent_.size() - 1;
}

void Values::pop_newest() {
    const std::lock_guard lock(mutex_);
    recent_bytes_ -= measure_memory(recent_.back());
    recent_.pop_back();
}

uint64_t Values::next_id() const {
    const std::lock_guard lock(mutex_);
    return first_recent_id_ + recent_.size();
}

void Values::mark_saved(uint64_t end_id, size_t cache_bytes) {
    // The values are freed after the lock has been released.
    std::vector<Value> evicted;
    const std::lock_guard lock(mutex_);
    for (; first_recent_id_ < end_id && recent_bytes_ > cache_bytes; ++first_recent_id_) {
        recent_bytes_ -= measure_memory(recent_.front());
        evicted.push_back(std::move(recent_.front()));
        recent_.pop_front();
    }
}

Value Values::find(const Record& record) const {
    static const Value empty = std::make_shared<const std::string>();
    if (record.value_size == 0) return empty;
    const std::lock_guard lock(mutex_);
    if (record.id >= first_recent_id_) return recent_.at(record.id - first_recent_id_);
    const auto found = cached_.find(record.id);
    return found == cached_.end() ? nullptr : found->second;
}

Value Values::read(const Record& record) const {
    if (Value value = find(record)) return value;
    return std::make_shared<const std::string>(read_(record));
}

Value Values::read_and_cache(const Record& record) const {
    if (Value value = find(record)) return value;
    Value value = std::make_shared<const std::string>(read_(record));
    const std::lock_guard lock(mutex_);
    if (!cached_.emplace(record.id, value).second) return value;
    cached_ids_.push_back(record.id);
    cached_bytes_ += measure_memory(value);
    for (; cached_bytes_ > kCacheBytes; cached_ids_.pop_front())
        cached_bytes_ -= measure_memory(cached_.extract(cached_ids_.front()).mapped());
    return value;
}

}  // namespace assent::etcd
