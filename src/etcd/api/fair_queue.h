// A queue in which the clients take turns.
#pragma once

#include <algorithm>
#include <deque>
#include <optional>
#include <unordered_map>

#include "etcd/api/fair_share.h"

namespace assent::etcd {

// Each client's items keep their order, and no client can fill the queue. Not thread-safe.
template <typename Client, typename Item> class FairQueue {
  public:
    explicit FairQueue(size_t capacity) : capacity_(capacity) {}

    bool is_empty() const { return size_ == 0; }

    // Returns false, and leaves `item` unchanged, if the client has used its share.
    bool push(const Client& client, Item&& item) {
        const auto found = items_.find(client);
        const size_t own_count = found == items_.end() ? 0 : found->second.size();
        if (!is_within_fair_share(own_count, size_, capacity_)) return false;
        if (own_count == 0) turns_.push_back(client);
        items_[client].push_back(std::move(item));
        ++size_;
        return true;
    }

    // Removes the oldest item of the next client for which `is_eligible` returns true.
    template <typename Predicate> std::optional<Item> pop_if(const Predicate& is_eligible) {
        const auto turn = std::ranges::find_if(turns_, is_eligible);
        if (turn == turns_.end()) return std::nullopt;
        const auto entry = items_.find(*turn);
        turns_.erase(turn);
        Item item = std::move(entry->second.front());
        entry->second.pop_front();
        --size_;
        if (entry->second.empty()) {
            items_.erase(entry);
        } else {
            turns_.push_back(entry->first);
        }
        return item;
    }

    // The queue must not be empty.
    Item pop() {
        return *pop_if([](const Client&) { return true; });
    }

  private:
    const size_t capacity_;
    size_t size_ = 0;
    std::unordered_map<Client, std::deque<Item>> items_;
    // The clients that have items, in the order in which they will be served.
    std::deque<Client> turns_;
};

}  // namespace assent::etcd
