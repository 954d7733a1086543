#include "daemon/kv/empty_range_cache.h"

#include <algorithm>
#include <utility>

namespace assent::kv {

void EmptyRangeCache::record_put(std::string_view key) {
    if (!is_active_) return;
    const std::lock_guard lock(mutex_);
    trim(key);
    if (reader_count_) log_put(key);
}

void EmptyRangeCache::log_put(std::string_view key) {
    const auto size = [](std::string_view logged_key) {
        return sizeof(std::string) + logged_key.size();
    };
    put_log_.emplace_back(key);
    for (bytes_ += size(key); bytes_ > kMaxPutLogBytes; ++first_version_) {
        bytes_ -= size(put_log_.front());
        put_log_.pop_front();
    }
}

// Shortens the range that contains `key` to the part before the key, which is still empty.
void EmptyRangeCache::trim(std::string_view key) {
    auto range = ranges_.upper_bound(key);
    if (range == ranges_.begin() || (--range)->second.end <= key) return;
    if (range->first == key) {
        ranges_.erase(range);
    } else {
        range->second.end = key;
    }
}

EmptyRangeCache::Version EmptyRangeCache::add_reader() {
    const std::lock_guard lock(mutex_);
    ++reader_count_;
    is_active_ = true;
    // Advance the version, because keys may have been deleted since the previous reader was added.
    log_put({});
    return first_version_ + put_log_.size();
}

void EmptyRangeCache::remove_reader() {
    const std::lock_guard lock(mutex_);
    if (--reader_count_) return;
    first_version_ += put_log_.size();
    put_log_.clear();
    bytes_ = 0;
    is_active_ = !ranges_.empty();
}

void EmptyRangeCache::clear() {
    const std::lock_guard lock(mutex_);
    ranges_.clear();
    // Skip one version, so that existing readers can no longer record ranges.
    first_version_ += put_log_.size() + 1;
    put_log_.clear();
    bytes_ = 0;
}

std::string EmptyRangeCache::skip_empty_range(std::string_view from, Version version) const {
    const std::lock_guard lock(mutex_);
    auto range = ranges_.upper_bound(from);
    if (range == ranges_.begin()) return std::string(from);
    --range;
    return range->second.since_version <= version && range->second.end > from ? range->second.end
                                                                              : std::string(from);
}

void EmptyRangeCache::record_empty_range(std::string_view from, std::string_view end_key,
                                         Version version) {
    const std::lock_guard lock(mutex_);
    // Give up if some of the puts since that version have been dropped from the log.
    if (version < first_version_) return;
    for (auto key = put_log_.begin() + ptrdiff_t(version - first_version_); key != put_log_.end();
         ++key) {
        if (*key >= from && *key < end_key) end_key = *key;
    }
    std::string first(from);
    std::string end(end_key);
    // Either merge the new range with the preceding one or start it after that one, because trim()
    // assumes that ranges do not overlap.
    if (auto previous = ranges_.upper_bound(from);
        previous != ranges_.begin() && (--previous)->second.end >= from)
        first = previous->second.since_version <= version ? previous->first : previous->second.end;
    if (first >= end) return;
    ranges_.erase(ranges_.lower_bound(first), ranges_.lower_bound(end));
    if (ranges_.size() >= kMaxRanges)
        ranges_.erase(std::ranges::min_element(ranges_, {}, [](const auto& item) {
            return item.second.since_version;
        }));
    ranges_.emplace(std::move(first), EmptyRange{std::move(end), version});
    is_active_ = true;
}

}  // namespace assent::kv
