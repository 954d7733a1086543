// An ordered map from the sequence numbers of one client, which mostly arrive and leave in
// ascending order. Those operations take constant amortized time, and any other change takes linear
// time. Every change invalidates all iterators. The items are in a vector, because a deque would
// need more than 500 bytes for each of the many clients that have only one write.
#pragma once

#include <algorithm>
#include <cstdint>
#include <utility>
#include <vector>

namespace assent {

template <typename Value> class SequenceWindow {
  public:
    using Item = std::pair<uint64_t, Value>;
    using Iterator = typename std::vector<Item>::const_iterator;

    Iterator begin() const { return items_.begin() + std::ptrdiff_t(removed_); }
    Iterator end() const { return items_.end(); }
    size_t size() const { return items_.size() - removed_; }
    bool empty() const { return size() == 0; }

    // Returns the first item whose key is above `key`.
    Iterator upper_bound(uint64_t key) const {
        if (empty() || key >= items_.back().first) return end();
        if (key == begin()->first) return begin() + 1;
        return std::partition_point(begin(), end(),
                                    [key](const Item& item) { return item.first <= key; });
    }
    Iterator find(uint64_t key) const {
        const Iterator after = upper_bound(key);
        return after != begin() && after[-1].first == key ? after - 1 : end();
    }

    // Does nothing if `key` is present.
    void insert(uint64_t key, const Value& value) {
        const Iterator after = upper_bound(key);
        if (after == begin() || after[-1].first != key) items_.emplace(after, key, value);
    }
    void erase(Iterator item) {
        if (item == begin()) {
            ++removed_;
        } else {
            items_.erase(item);
        }
        if (removed_ < size()) return;
        items_.erase(items_.begin(), begin());
        removed_ = 0;
        // The owner limits the number of items, so the capacity must follow that number.
        if (items_.capacity() > 8 * (size() + 1)) items_.shrink_to_fit();
    }

  private:
    std::vector<Item> items_;
    // The number of leading elements of `items_` that are no longer part of the map.
    size_t removed_ = 0;
};

}  // namespace assent
