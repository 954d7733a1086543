// The deterministic state machine of the kv application: a map of byte strings, client leases and
// the results of recent writes. The state depends only on the applied entries and is kept in a
// KvStore.
#pragma once

#include <deque>
#include <mutex>

#include "common/codec/kv_write.h"
#include "daemon/app/application.h"
#include "daemon/kv/effect_log.h"
#include "daemon/kv/format.h"
#include "daemon/kv/leases.h"
#include "daemon/kv/scans.h"
#include "daemon/kv/snapshot.h"
#include "daemon/kv/store.h"
#include "daemon/kv/value_sizes.h"

namespace assent::kv {

struct Limits : ScanLimits {
    // The maximum size of a value.
    uint64_t max_write_bytes = 1 << 20;
    // The maximum number of key-value pairs in one scan reply.
    uint32_t max_scan_entries = 10'000;
    // The maximum size of the keys and values in one scan reply. A reply can always hold one pair.
    uint64_t max_scan_bytes = 1 << 20;
};

// Limits on the stored non-empty results, which are kept for retried requests. The limits must be
// the same on every node and in every version, because the results are part of the replicated
// state.
constexpr size_t kMaxStoredResults = 65'536;
constexpr uint64_t kMaxStoredResultBytes = 64 << 20;

// Implements the methods of Application that only inspect a kv request and need no store.
class KvApplicationBase : public Application {
  public:
    const char* kind() const final { return "kv"; }
    uint32_t format() const final { return kFormat; }
    std::string encode_lease_end(const std::vector<Lease>& leases, int64_t wall_ms) const final {
        return Leases::encode_lease_end(leases, wall_ms);
    }
    bool is_lease_end(std::string_view request) const final {
        return kind_of(request) == WriteKind::end;
    }
    bool is_renewal(std::string_view request) const final {
        return kind_of(request) == WriteKind::renew;
    }
    bool is_point_query(std::string_view request) const final;
    bool is_secrets_query(std::string_view request) const final;
    std::optional<std::string> redact_secrets(std::string_view request,
                                              const SecretHasher& hash_secret) const final {
        return kv::redact_secrets(request, hash_secret);
    }
};

class Machine : public KvApplicationBase {
  public:
    // Resumes from the state in `store`. The estimate of a write's work comes from `sizes`, and is
    // 0 if that is null. Both must outlive this object.
    Machine(KvStore& store, const Limits& limits, ValueSizes* sizes = nullptr);

    ClusterId cluster() const override { return cluster_; }
    Index durable_applied() const override { return store_.durable(); }
    Index applied() const { return applied_index_; }
    Result<WriteTraits> inspect_write(std::string_view request) const override;
    size_t apply(const std::vector<EntryPtr>& entries,
                 std::vector<AppliedResult>& results) override;
    Result<std::string> find_result(Index index) override;
    Result<std::string> query(std::string_view request, Index applied) override;
    std::optional<std::string> query_from_memory(std::string_view request, Index applied) override;
    std::optional<Result<std::string>> query_from_store(std::string_view request,
                                                        Index applied) override;
    std::optional<ScanJob> prepare_scan(std::string_view request, Index applied) override;
    void prefetch(const std::vector<std::string_view>& requests) override;
    uint64_t digest() override;
    void take_lease_changes(std::vector<LeaseChange>& changes) override {
        leases_.take_changes(changes);
    }
    std::optional<LeaseUsage> lease_usage() const override;
    std::optional<WriteEffect> find_effect(Index index) const override {
        return effects_.find(index);
    }
    Result<SnapshotChunk> save_snapshot_chunk(size_t bytes) override;
    void end_save() override { serializer_.reset(); }
    Result<void> load_snapshot_chunk(std::string_view bytes) override;
    Result<void> check_snapshot(Index index, const ClusterId& cluster) const override;
    Result<void> install_snapshot(Index index, const ClusterId& cluster) override;
    void end_load() override;

  private:
    struct StoredResult {
        Index index;
        uint64_t bytes;
    };

    Result<void> check_sizes(const Write& write) const;
    void load_state();
    void check_format();
    Index load_number(std::string_view key);
    void publish_lease_usage();
    void load_cluster();
    void load_results();
    size_t decode(const std::vector<EntryPtr>& entries);
    void prefetch_compared_keys();
    std::string apply_write(const Write& write);
    std::string apply_extended_write(const pb::KvWrite& write);
    pb::KvResult apply_txn(const pb::KvTxn& txn);
    bool execute_reads(const pb::KvTxn& txn, pb::KvResult& result);
    void check_txn(const pb::KvTxn& txn, pb::KvResult& result);
    bool is_condition_met(const pb::KvOp& op);
    Result<std::string> query_txn(const pb::KvTxn& txn);
    void set(std::string_view key, std::optional<std::string_view> value);
    void store_value(std::string_view key, std::optional<std::string_view> value);
    std::optional<VersionedValue> read_record(std::string_view key);
    std::optional<std::string_view> read_value(std::string_view key);
    void apply_config(const Entry& entry);
    void store_result(Index index, const std::string& result);
    Scans::Scan find_or_start_scan(const pb::KvScan& scan, Index applied);
    std::string read_page(const pb::KvScan& scan, const Scans::Scan& cursor);
    std::string encode_scan_expired(Index applied) const;
    bool fill_page(const pb::KvScan& scan, KvStore::View& view, pb::KvAnswer& answer) const;

    KvStore& store_;
    const Limits limits_;
    ValueSizes* const sizes_;
    Index applied_index_;
    // The index of the entry that is being applied.
    Index current_index_;
    // The number of keys that were deleted with their leases in the current batch.
    size_t expired_key_count_ = 0;
    Leases leases_;
    EffectLog effects_;
    mutable std::mutex usage_mutex_;
    // A copy of leases_.usage() for other threads. Guarded by usage_mutex_.
    LeaseUsage usage_;
    ClusterId cluster_;
    // The highest index whose result has been discarded.
    Index discarded_results_index_;
    std::deque<StoredResult> results_;
    uint64_t result_bytes_ = 0;
    Scans scans_;
    std::optional<SnapshotSerializer> serializer_;
    std::optional<SnapshotLoader> loader_;

    // Scratch buffers, which are members so that their memory is reused.
    // The decoded writes of the current batch.
    std::vector<Write> writes_;
    std::string key_;
    std::string value_;
    std::string record_;
    // Used only by query_from_memory(), which runs on another thread.
    std::string memory_query_key_;
};

}  // namespace assent::kv
