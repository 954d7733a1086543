// An in-memory store for the kv application that behaves like RocksDB: writes become durable later
// and in order, and a crash discards the writes that are not durable yet.
#pragma once

#include <deque>
#include <map>
#include <optional>
#include <vector>

#include "daemon/kv/store.h"

namespace assent::sim {

class MemoryStore : public kv::KvStore {
  public:
    // Makes the oldest `writes` unflushed writes durable.
    void flush(size_t writes);
    size_t unflushed() const { return unflushed_.size(); }
    Index durable() const override { return durable_; }
    void crash();

    bool get(std::string_view key, std::string& value) override;
    void scan(std::string_view from, std::string_view end, const Visitor& each) override;
    std::unique_ptr<View> view() override;
    void put(std::string_view key, std::string_view value) override;
    void erase(std::string_view key) override;
    void commit(Index applied, uint64_t weight) override;
    uint64_t estimated_bytes() const override { return 0; }
    Result<void> load(std::string_view key, std::string_view value) override {
        staged_[std::string(key)] = value;
        return {};
    }
    Result<void> install(Index applied) override;
    void abort_load() override { staged_.clear(); }
    std::string name() const override { return "the kv store of the simulator"; }

  private:
    using Keys = std::map<std::string, std::string, std::less<>>;
    struct Change {
        std::string key;
        std::optional<std::string> value;
    };
    struct Write {
        Index applied;
        std::vector<Change> changes;
    };
    static void apply_changes(const Write& write, Keys& keys);

    Keys keys_;
    Keys disk_;
    Keys staged_;
    Index durable_;
    Write current_write_;
    std::deque<Write> unflushed_;
};

}  // namespace assent::sim
