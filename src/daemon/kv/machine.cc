#include "daemon/kv/machine.h"

#include <fmt/format.h>

#include "common/base/unknown_format.h"
#include "consensus/core/text.h"
#include "daemon/kv/format.h"
#include "daemon/kv/prefetch.h"
#include "proto/kv.pb.h"

namespace assent::kv {

namespace {

constexpr uint64_t kMaxResultBytesPerBatch = 4 << 20;
// A batch ends after this many txn operations, or after this many keys have been deleted with their
// leases. Reads can then be served between batches, and the application does not appear to hang.
constexpr size_t kMaxOperationsPerBatch = 8'192;
// The size limit for a KvOpen, which a valid one never reaches. Protobuf preserves a field with the
// wrong wire type as an unknown field. Without a limit, such a field would be stored again at each
// renewal and returned in each list of claims.
constexpr size_t kMaxTermsBytes = 512;

std::string encode_compare_failure(std::optional<std::string_view> current) {
    pb::KvResult result;
    result.set_status(pb::KV_COMPARE_FAILED);
    if (current) result.set_current(current->data(), current->size());
    return result.SerializeAsString();
}

}  // namespace

Machine::Machine(KvStore& store, const Limits& limits, ValueSizes* sizes)
    : store_(store), limits_(limits), sizes_(sizes), leases_(store), effects_(store),
      scans_(limits) {
    load_state();
}

// Initializes the in-memory state from the store.
void Machine::load_state() {
    cluster_ = ClusterId();
    results_.clear();
    result_bytes_ = 0;
    check_format();
    applied_index_ = load_number(kAppliedKey);
    discarded_results_index_ = load_number(kDiscardedResultsKey);
    load_cluster();
    load_results();
    leases_.load();
    effects_.load(applied_index_, load_number(kDiscardedEffectsKey));
    publish_lease_usage();
}

void Machine::publish_lease_usage() {
    const std::lock_guard guard(usage_mutex_);
    usage_ = leases_.usage();
}

std::optional<LeaseUsage> Machine::lease_usage() const {
    const std::lock_guard guard(usage_mutex_);
    return usage_;
}

void Machine::check_format() {
    std::string value;
    if (store_.get(kFormatKey, value)) {
        const auto format = read_number(value);
        if (!format) store_.throw_damaged("the format key is not a number");
        if (*format == kFormat) return;
        throw make_unknown_format_error(store_.name(), *format, kFormat);
    }
    store_.scan("", "\xff", [this](std::string_view, std::string_view) -> bool {
        store_.throw_damaged(
            "it contains data but no format key, so it was not created by assentd");
    });
    // Do not commit here, because the disk may be full. The key is committed with the first
    // entries.
    store_.put(kFormatKey, encode_number(kFormat));
}

Index Machine::load_number(std::string_view key) {
    std::string value;
    if (!store_.get(key, value)) return Index();
    const auto number = read_number(value);
    if (!number) store_.throw_damaged(fmt::format("the value of {} is not a number", key));
    return Index(*number);
}

void Machine::load_cluster() {
    std::string cluster;
    if (!store_.get(kClusterKey, cluster)) return;
    if (cluster.size() != 16) store_.throw_damaged("the value of 'm:cluster' is not 16 bytes long");
    cluster_ = {*read_number(std::string_view(cluster).substr(0, 8)),
                *read_number(std::string_view(cluster).substr(8))};
}

void Machine::load_results() {
    const std::string first(kResultPrefix);
    store_.scan(first, prefix_end(first), [this](std::string_view key, std::string_view value) {
        const auto index = read_number(key.substr(kResultPrefix.size()));
        if (!index)
            store_.throw_damaged("the key of a stored result does not contain a valid index");
        results_.push_back({Index(*index), value.size()});
        result_bytes_ += value.size();
        return true;
    });
}

// Returns an error if a write exceeds a size limit.
Result<void> Machine::check_sizes(const Write& write) const {
    if (write.parsed) {
        const pb::KvOpen& terms =
            write.parsed->has_open() ? write.parsed->open() : write.parsed->txn().open();
        if (terms.ByteSizeLong() > kMaxTermsBytes)
            return Error{
                "write rejected: its KvOpen message has fields of the wrong type. Encode it as "
                "kv.proto specifies"};
    }
    if (write.kind == WriteKind::txn) {
        uint64_t bytes = 0;
        for (const pb::KvOp& op : write.parsed->txn().ops()) bytes += op.value().size();
        if (bytes <= limits_.max_write_bytes) return {};
        return Error{
            fmt::format("the total size of the values in the transaction is {} bytes, but "
                        "max_write_bytes is {}",
                        bytes, limits_.max_write_bytes)};
    }
    const size_t bytes =
        std::max(write.value.value_or("").size(), write.old_value.value_or("").size());
    if (bytes <= limits_.max_write_bytes) return {};
    return Error{fmt::format("the value is {} bytes long, but max_write_bytes is {}", bytes,
                             limits_.max_write_bytes)};
}

Result<WriteTraits> Machine::inspect_write(std::string_view request) const {
    const auto write = decode_write(request);
    if (!write) return Error{write.error()};
    if (const Result<void> result = check_sizes(*write); !result) return result.failure();
    const bool is_renewal = write->kind == WriteKind::renew;
    const bool is_removal = write->kind == WriteKind::del || write->kind == WriteKind::end;
    return WriteTraits{
        .is_renewal = is_renewal,
        .has_empty_result = is_removal || write->kind == WriteKind::put,
        // Renewals must be accepted whenever writes that end leases are, because live holders would
        // otherwise lose their leases.
        .may_use_disk_reserve = is_removal || is_renewal || is_conditional_deletion(*write),
        .work = sizes_ ? sizes_->estimate_work(*write) : 0,
    };
}

size_t Machine::apply(const std::vector<EntryPtr>& entries, std::vector<AppliedResult>& results) {
    if (entries.empty()) return 0;
    const size_t decoded_count = decode(entries);
    prefetch_compared_keys();
    uint64_t bytes = 0;
    uint64_t result_bytes = 0;
    size_t next_write = 0;
    size_t applied_count = 0;
    expired_key_count_ = 0;
    // Limit the size of the results, because a failed comparison returns the current value, which
    // can be thousands of times larger than the request.
    while (applied_count < decoded_count && result_bytes < kMaxResultBytesPerBatch &&
           expired_key_count_ < kMaxOperationsPerBatch) {
        const EntryPtr& entry = entries[applied_count++];
        bytes += accounted_bytes(*entry);
        current_index_ = entry->index;
        if (entry->kind == EntryKind::config && entry->config) apply_config(*entry);
        if (entry->kind != EntryKind::write) continue;
        if (const size_t later = next_write + 2 * kPrefetchDistance; later < writes_.size())
            store_.prepare_write(key_.assign(kDataPrefix).append(writes_[later].key));
        leases_.begin_write(*entry);
        std::string result = apply_write(writes_[next_write++]);
        leases_.end_unused_leases();
        if (result.empty()) continue;
        result_bytes += result.size();
        store_result(entry->index, result);
        results.push_back({entry->index, std::move(result)});
    }
    publish_lease_usage();
    store_.end_prefetch();
    applied_index_ = entries[applied_count - 1]->index;
    effects_.set_applied(applied_index_);
    store_.put(kAppliedKey, encode_number(applied_index_.value));
    store_.commit(applied_index_, bytes);
    // Expire scans here, because an idle scan pins additional data only when keys are written.
    scans_.drop_expired();
    return applied_count;
}

// Fills writes_ from as many entries as fit into one batch, and returns the number of those
// entries. Throws before anything is changed if one of them cannot be applied.
size_t Machine::decode(const std::vector<EntryPtr>& entries) {
    writes_.clear();
    size_t decoded_count = 0;
    size_t txn_operations = 0;
    Index expected = next(applied_index_);
    for (const EntryPtr& entry : entries) {
        if (txn_operations >= kMaxOperationsPerBatch) break;
        ++decoded_count;
        if (const size_t later = decoded_count + kPrefetchDistance; later < entries.size())
            prefetch_record(entries[later]->data.data());
        if (entry->index != expected)
            throw Failure(fmt::format("the kv application received entry {} but expected entry {}",
                                      entry->index, expected));
        expected = next(expected);
        if (entry->kind != EntryKind::write) continue;
        auto write = decode_write(entry->data);
        // The master has validated this write, so a decoding error means that the master runs a
        // newer version. Skipping the write would make this node diverge from the others.
        if (!write)
            throw Failure(
                fmt::format("the kv application cannot apply entry {}: {}. Upgrade assentd on this "
                            "node to the newest version used in the cluster",
                            entry->index, write.error()));
        if (write->kind == WriteKind::txn)
            txn_operations += size_t(write->parsed->txn().ops_size());
        writes_.push_back(std::move(*write));
    }
    return decoded_count;
}

// Prefetches the keys of all compare-and-swap writes in the batch. In a large store, one batched
// read costs half as much as individual reads.
void Machine::prefetch_compared_keys() {
    std::vector<std::string> keys;
    for (const Write& write : writes_) {
        if (write.kind == WriteKind::cas)
            keys.push_back(std::string(kDataPrefix).append(write.key));
    }
    if (keys.size() > 1) store_.prefetch(keys);
}

// Applies one write and returns its encoded result, which is empty for a plain success.
std::string Machine::apply_write(const Write& write) {
    switch (write.kind) {
        case WriteKind::put: set(write.key, write.value); return {};
        // A delete does not report whether the key existed, because the lookup would dominate its
        // cost.
        case WriteKind::del: set(write.key, std::nullopt); return {};
        case WriteKind::cas: {
            const auto current_value = read_value(write.key);
            if (current_value != write.old_value) {
                std::string result = encode_compare_failure(current_value);
                effects_.record_refusal(current_index_);
                return result;
            }
            set(write.key, write.value);
            return {};
        }
        default: return apply_extended_write(*write.parsed);
    }
}

std::string Machine::apply_extended_write(const pb::KvWrite& write) {
    if (write.has_txn()) return apply_txn(write.txn()).SerializeAsString();
    if (write.has_open())
        return leases_.open(write.open(), current_index_, Leases::Opener::client)
            .SerializeAsString();
    if (write.has_renew()) return leases_.renew(write.renew(), current_index_).SerializeAsString();
    const std::vector<std::string> keys = leases_.end(write.end());
    for (const std::string& key : keys) store_value(key, std::nullopt);
    if (!keys.empty()) effects_.record_deletion(current_index_, keys);
    expired_key_count_ += keys.size();
    return {};
}

void Machine::set(std::string_view key, std::optional<std::string_view> value) {
    leases_.detach(key);
    store_value(key, value);
}

// Writes or deletes a key that has no lease. Its version is the write's fencing number, because
// indexes can repeat after a restore from backup.
void Machine::store_value(std::string_view key, std::optional<std::string_view> value) {
    key_.assign(kDataPrefix).append(key);
    if (!value) return store_.erase(key_);
    record_.clear();
    put_number(leases_.fencing_number(), record_);
    store_.put(key_, record_.append(*value));
}

// Returns the value and the version of a user key, if it exists. The view is valid until the next
// call.
std::optional<VersionedValue> Machine::read_record(std::string_view key) {
    key_.assign(kDataPrefix).append(key);
    if (!store_.get(key_, value_)) return {};
    return decode_record(value_);
}

std::optional<std::string_view> Machine::read_value(std::string_view key) {
    const auto record = read_record(key);
    return record ? std::optional(record->value) : std::nullopt;
}

void Machine::apply_config(const Entry& entry) {
    const Config& config = *entry.config;
    const ClusterId& cluster = config.cluster;
    if (cluster == cluster_ || !cluster) return;
    if (cluster_ && cluster_ != config.ancestor.cluster)
        store_.throw_damaged(
            fmt::format("it belongs to a different history than ledger entry {}", entry.index));
    // A restore creates its cluster in epoch 0, unlike a forced recovery.
    if (config.ancestor.cluster && !entry.epoch) leases_.record_restore(prior(entry.index));
    cluster_ = cluster;
    store_.put(kClusterKey, encode_number(cluster.high) + encode_number(cluster.low));
}

void Machine::store_result(Index index, const std::string& result) {
    store_.put(result_key(index.value), result);
    results_.push_back({index, result.size()});
    result_bytes_ += result.size();
    const Index previous_index = discarded_results_index_;
    while (results_.size() > kMaxStoredResults || result_bytes_ > kMaxStoredResultBytes) {
        discarded_results_index_ = results_.front().index;
        result_bytes_ -= results_.front().bytes;
        results_.pop_front();
        store_.erase(result_key(discarded_results_index_.value));
    }
    if (discarded_results_index_ != previous_index)
        store_.put(kDiscardedResultsKey, encode_number(discarded_results_index_.value));
}

Result<SnapshotChunk> Machine::save_snapshot_chunk(size_t bytes) {
    if (!serializer_) serializer_.emplace(store_, applied_index_);
    try {
        return SnapshotChunk{serializer_->index(), serializer_->next_chunk(bytes),
                             store_.estimated_bytes()};
    } catch (const KvStore::ReadTimeout& timeout) {
        return Error{timeout.what()};
    }
}

Result<void> Machine::load_snapshot_chunk(std::string_view bytes) {
    if (!loader_) loader_.emplace(store_);
    return loader_->add_chunk(bytes);
}

Result<void> Machine::check_snapshot(Index index, const ClusterId& cluster) const {
    if (!loader_) return Error{"cannot install the snapshot: no data was loaded"};
    return loader_->check_complete(index, cluster);
}

Result<void> Machine::install_snapshot(Index index, const ClusterId& cluster) {
    if (auto status = check_snapshot(index, cluster); !status) return status;
    serializer_.reset();
    scans_.clear();
    if (auto status = store_.install(index); !status) return status;
    loader_.reset();
    load_state();
    return {};
}

void Machine::end_load() {
    if (!loader_) return;
    loader_.reset();
    store_.abort_load();
}

Result<std::string> Machine::find_result(Index index) {
    std::string result;
    if (store_.get(result_key(index.value), result)) return result;
    if (index > discarded_results_index_ && index <= applied_index_) return std::string();
    return Error{fmt::format("the result of the write at index {} is {}", index,
                             index > applied_index_ ? "not known yet" : "no longer known")};
}

}  // namespace assent::kv
