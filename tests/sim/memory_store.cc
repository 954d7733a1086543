#include "memory_store.h"

#include <utility>

namespace assent::sim {

void MemoryStore::apply_changes(const Write& write, Keys& keys) {
    for (const Change& change : write.changes) {
        if (change.value) {
            keys[change.key] = *change.value;
        } else {
            keys.erase(change.key);
        }
    }
}

void MemoryStore::flush(size_t writes) {
    for (; writes > 0; --writes) {
        apply_changes(unflushed_.front(), disk_);
        durable_ = unflushed_.front().applied;
        unflushed_.pop_front();
    }
}

void MemoryStore::crash() {
    keys_ = disk_;
    unflushed_.clear();
    current_write_ = {};
    staged_.clear();
}

Result<void> MemoryStore::install(Index applied) {
    disk_ = std::exchange(staged_, {});
    durable_ = applied;
    crash();
    return {};
}

bool MemoryStore::get(std::string_view key, std::string& value) {
    const auto it = keys_.find(key);
    if (it == keys_.end()) return false;
    value = it->second;
    return true;
}

void MemoryStore::scan(std::string_view from, std::string_view end, const Visitor& each) {
    for (auto it = keys_.lower_bound(from); it != keys_.end() && it->first < end; ++it) {
        if (!each(it->first, it->second)) return;
    }
}

// Returns a full copy, which is affordable because simulated stores are small.
std::unique_ptr<kv::KvStore::View> MemoryStore::view() {
    struct Copy : View {
        MemoryStore store;
        void scan(std::string_view from, std::string_view end, const Visitor& each) override {
            store.scan(from, end, each);
        }
    };
    auto copy = std::make_unique<Copy>();
    copy->store.keys_ = keys_;
    return copy;
}

void MemoryStore::put(std::string_view key, std::string_view value) {
    current_write_.changes.push_back({std::string(key), std::string(value)});
    keys_[std::string(key)] = value;
}

void MemoryStore::erase(std::string_view key) {
    current_write_.changes.push_back({std::string(key), std::nullopt});
    keys_.erase(std::string(key));
}

void MemoryStore::commit(Index applied, uint64_t) {
    current_write_.applied = applied;
    unflushed_.push_back(std::move(current_write_));
    current_write_ = {};
}

}  // namespace assent::sim
