// The built-in key-value application, which combines the kv state machine with a RocksDB store.
#pragma once

#include "daemon/kv/digest.h"
#include "daemon/kv/machine.h"
#include "daemon/kv/rocks_store.h"

namespace assent::kv {

struct KvOptions : Limits, RocksOptions {};

class Kv : public KvApplicationBase {
  public:
    // Opens or creates the store, and verifies the checksums of all its files. Throws DamagedStore,
    // or Failure with the directory and recovery instructions for any other error.
    explicit Kv(const KvOptions& options) : store_(options), machine_(store_, options) {
        store_.set_initial_index(machine_.applied());
    }

    ClusterId cluster() const override { return machine_.cluster(); }
    Index durable_applied() const override { return store_.durable(); }
    Result<WriteTraits> inspect_write(std::string_view request) const override {
        return machine_.inspect_write(request, &store_.value_sizes());
    }
    bool poll_ready() override { return store_.poll_ready(); }
    int64_t last_progress_us() const override { return store_.last_progress_us(); }
    size_t apply(const std::vector<EntryPtr>& entries,
                 std::vector<AppliedResult>& results) override {
        return machine_.apply(entries, results);
    }
    Result<std::string> find_result(Index index) override { return machine_.find_result(index); }
    Result<std::string> query(std::string_view request, Index applied) override {
        return machine_.query(request, applied);
    }
    std::optional<std::string> query_from_memory(std::string_view request, Index applied) override {
        return machine_.query_from_memory(request, applied);
    }
    std::optional<Result<std::string>> query_from_store(std::string_view request,
                                                        Index applied) override {
        return machine_.query_from_store(request, applied);
    }
    std::optional<ScanJob> prepare_scan(std::string_view request, Index applied) override {
        return machine_.prepare_scan(request, applied);
    }
    void prefetch(const std::vector<std::string_view>& requests) override {
        machine_.prefetch(requests);
    }
    void end_prefetch() override { store_.end_prefetch(); }
    void request_flush() override { store_.request_flush(); }
    void begin_shutdown() override { store_.begin_shutdown(); }
    void take_lease_changes(std::vector<LeaseChange>& changes) override {
        machine_.take_lease_changes(changes);
    }
    std::optional<LeaseUsage> lease_usage() const override { return machine_.lease_usage(); }
    std::optional<WriteEffect> find_effect(Index index) const override {
        return machine_.find_effect(index);
    }
    uint64_t digest() override { return machine_.digest(); }
    DigestJob prepare_digest() override {
        return
            [view = std::shared_ptr<KvStore::View>(store_.view())](
                const std::atomic<bool>& cancelled) { return contents_digest(*view, cancelled); };
    }
    Result<SnapshotChunk> save_snapshot_chunk(size_t bytes) override {
        return machine_.save_snapshot_chunk(bytes);
    }
    void end_save() override { machine_.end_save(); }
    Result<void> load_snapshot_chunk(std::string_view bytes) override {
        return machine_.load_snapshot_chunk(bytes);
    }
    Result<void> check_snapshot(Index index, const ClusterId& cluster) const override {
        return machine_.check_snapshot(index, cluster);
    }
    Result<void> install_snapshot(Index index, const ClusterId& cluster) override {
        return machine_.install_snapshot(index, cluster);
    }
    void end_load() override { machine_.end_load(); }

  private:
    RocksStore store_;
    Machine machine_;
};

}  // namespace assent::kv
