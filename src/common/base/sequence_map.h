// An ordered map for keys that are mostly added in increasing order and removed from the front,
// such as ledger indexes. Those operations, and lookups among consecutive keys, take constant time
// and do not allocate memory for each element. Changes in the middle take linear time.
//
// The functions behave like those of std::map, except that every change invalidates all iterators.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <type_traits>
#include <utility>

namespace assent {

// `Key` is an unsigned integer, or a type that wraps one in a member named `value`.
template <typename Key, typename Value> class SequenceMap {
  public:
    using Elements = std::deque<std::pair<Key, Value>>;
    using iterator = typename Elements::iterator;

    bool empty() const { return elements_.empty(); }
    size_t size() const { return elements_.size(); }
    iterator begin() { return elements_.begin(); }
    iterator end() { return elements_.end(); }
    auto rbegin() const { return elements_.rbegin(); }
    auto rend() const { return elements_.rend(); }

    iterator lower_bound(Key key) { return begin() + count_below(key); }
    iterator upper_bound(Key key) {
        const iterator it = lower_bound(key);
        return it != end() && it->first == key ? it + 1 : it;
    }
    iterator find(Key key) {
        const iterator it = lower_bound(key);
        return it != end() && it->first == key ? it : end();
    }
    size_t count(Key key) const {
        const auto it = elements_.begin() + count_below(key);
        return it != elements_.end() && it->first == key;
    }

    Value& operator[](Key key) {
        if (empty() || elements_.back().first < key)
            return elements_.emplace_back(key, Value()).second;
        const iterator it = lower_bound(key);
        return (it->first == key ? it : elements_.emplace(it, key, Value()))->second;
    }
    void erase(iterator it) { elements_.erase(it); }
    void erase(iterator first, iterator last) { elements_.erase(first, last); }
    void clear() { elements_.clear(); }

  private:
    static uint64_t to_number(Key key) {
        if constexpr (std::is_integral_v<Key>) {
            return key;
        } else {
            return key.value;
        }
    }

    // Returns the number of elements whose keys are lower than `key`.
    std::ptrdiff_t count_below(Key key) const {
        if (empty() || key <= elements_.front().first) return 0;
        if (key > elements_.back().first) return std::ptrdiff_t(size());
        const uint64_t offset = to_number(key) - to_number(elements_.front().first);
        if (offset < size() && elements_[offset].first == key) return std::ptrdiff_t(offset);
        const auto is_below = [key](const auto& element) { return element.first < key; };
        return std::partition_point(elements_.begin(), elements_.end(), is_below) -
               elements_.begin();
    }

    Elements elements_;
};

}  // namespace assent
