// A node's application: the kv state machine on an in-memory store, which also tracks the last
// write to each key. built_in_app.h and process.h connect it to the daemon.
#pragma once

#include <algorithm>
#include <functional>
#include <map>
#include <memory>

#include "daemon/app/application.h"
#include "daemon/kv/machine.h"
#include "memory_store.h"
#include "random.h"

namespace assent::sim {

struct AppValue {
    // Empty if the key does not exist.
    std::string value;
    bool found = false;
    // The index of the last write that targeted the key, whatever its result, or 0.
    Index written;
};

struct AppBehaviour {
    // The application rejects certain writes deterministically, the same ones on every node.
    bool has_rules = false;
    // The probability of rejecting a write at random. The write may be accepted when it is prepared
    // again.
    uint32_t random_reject_permille = 0;
    // The probability of deferring the response to a Prepare.
    uint32_t late_permille = 0;
};

class App : public kv::KvApplicationBase {
  public:
    struct Checks {
        // Called for each applied entry. A cancelled write is replaced by a placeholder.
        std::function<void(const Entry&)> on_apply;
        // Reports a value that must be equal on all nodes: the digest of the state after an index,
        // or of the result at that index.
        std::function<void(Index, bool is_state, uint64_t digest)> compare;
        // Returns the index and key of each confirmed write up to an index.
        std::function<std::vector<std::pair<Index, std::string>>(Index last_index)> writes;
    };
    App(Random& random, Checks checks);

    ClusterId cluster() const override { return machine_->cluster(); }
    Index durable_applied() const override { return std::max(store_.durable(), loaded_); }
    Result<WriteTraits> inspect_write(std::string_view request) const override {
        return machine_->inspect_write(request);
    }
    size_t apply(const std::vector<EntryPtr>& entries,
                 std::vector<AppliedResult>& results) override;
    Result<std::string> find_result(Index index) override { return machine_->find_result(index); }
    Result<std::string> query(std::string_view request, Index applied) override {
        return machine_->query(request, applied);
    }
    void take_lease_changes(std::vector<LeaseChange>& changes) override {
        machine_->take_lease_changes(changes);
    }
    uint64_t digest() override { return machine_->digest(); }
    Result<SnapshotChunk> save_snapshot_chunk(size_t bytes) override {
        Result<SnapshotChunk> chunk = machine_->save_snapshot_chunk(bytes);
        if (chunk) chunk->index = std::max(chunk->index, loaded_);
        return chunk;
    }
    void end_save() override { machine_->end_save(); }
    Result<void> load_snapshot_chunk(std::string_view bytes) override {
        return machine_->load_snapshot_chunk(bytes);
    }
    Result<void> check_snapshot(Index index, const ClusterId& cluster) const override {
        return machine_->check_snapshot(index, cluster);
    }
    Result<void> install_snapshot(Index index, const ClusterId& cluster) override;
    void end_load() override { machine_->end_load(); }

    Index applied() const { return std::max(machine_->applied(), loaded_); }
    AppValue get(const std::string& key) const;
    bool has_claims() const;

    // Records, together with the next entries, that the application has omitted a step. The record
    // is part of the store and of its snapshots, but not of its digest.
    void record_skip(WriteStep step) { store_.put("m:skip" + to_string(step), ""); }
    bool has_skipped(WriteStep step) {
        std::string value;
        return store_.get("m:skip" + to_string(step), value);
    }

    // Reverts to the durable state, as after a restart of the process or host.
    void crash();
    // Discards the entire store.
    void wipe();
    struct Copy {
        MemoryStore store;
        std::vector<std::pair<Index, std::string>> writes;
        Index loaded;
    };
    Copy copy() const { return {store_, writes_, loaded_}; }
    void restore(const Copy& copy);

  private:
    void open();

    Random& random_;
    const Checks checks_;
    MemoryStore store_;
    // The index of the loaded snapshot, which may be higher than the index of its last write.
    Index loaded_;
    std::unique_ptr<kv::Machine> machine_;
    // The index and key of each applied write.
    std::vector<std::pair<Index, std::string>> writes_;
    std::map<std::string, Index> written_;
};

// Returns a placeholder for an entry that has no effect on the application.
EntryPtr make_placeholder_entry(Index index);

}  // namespace assent::sim
