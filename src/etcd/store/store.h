// The replicated state of assent-etcd: keys with their history, leases, the quota and the alarm.
//
// The store is deterministic and performs no I/O. The same commands in the same order produce the
// same state on every node. It is not thread-safe.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <vector>

#include "etcd/store/record.h"
#include "etcd/store/status.h"
#include "etcd/store/work_meter.h"
#include "proto/etcd_store.pb.h"

namespace assent::etcd {

// The application version that this program announces. A feature of a new version may be used only
// when StoreMetadata.version has reached that version.
inline constexpr uint32_t kStoreVersion = 2;
// The version of a new store. It must be the same in all programs that can share a group.
inline constexpr uint32_t kInitialStoreVersion = 2;
inline constexpr uint64_t kDefaultQuotaBytes = uint64_t{2} << 30;
// The maximum size of the keys and values in the result of a transaction or a delete.
inline constexpr uint64_t kMaxResultBytes = uint64_t{256} << 20;

// A change of one key.
struct Event {
    RecordPtr record;
    // The version that `record` replaced. It is null if the key did not exist, and for an event at
    // the compacted revision.
    RecordPtr previous;
};

struct LeaseState {
    pb::Lease lease;
    std::set<std::string> keys;
    // The total length of `keys`.
    uint64_t key_bytes = 0;

    // Returns the units of work that ending the lease takes.
    uint64_t measure_revocation() const { return measure_key_changes(keys.size(), key_bytes); }
};

// The complete state of a store. It shares only immutable records with the store, so another thread
// may use it.
struct StoreImage {
    pb::StoreMetadata metadata;
    // Sorted by (mod_revision, sub_revision). The records may include some that a compaction has
    // made obsolete. A store that loads the image reports those as removed.
    std::vector<RecordPtr> records;
    std::vector<pb::Lease> leases;
};

// The changes that turn an earlier image into a later one. Apply `added_records` before
// `removed_records`, and `removed_leases` before `changed_leases`.
struct StoreChanges {
    pb::StoreMetadata metadata;
    std::vector<RecordPtr> added_records;
    std::vector<RecordPtr> removed_records;
    std::vector<pb::Lease> changed_leases;
    std::vector<int64_t> removed_leases;
};

// The properties of the ledger entry that contains a command.
struct EntryContext {
    uint64_t index = 0;
    // The master's time in microseconds since 1970, or 0 if the entry has no time.
    uint64_t time_us = 0;
    // A command fails if the keys and values in its result would exceed this size.
    uint64_t max_result_bytes = kMaxResultBytes;
};

// The result of a range request before the values are copied, so that another thread can encode a
// large response.
struct RangeResult {
    std::vector<RecordPtr> records;
    int64_t count = 0;
    bool has_more = false;
    bool is_keys_only = false;

    // Fills in all fields except the header.
    void copy_to(pb::RangeResponse& response) const;
};

class Store {
  public:
    // Creates an empty store at revision 1 with the default quota.
    Store();
    // Creates a store from an image. Throws Failure if the image is inconsistent.
    explicit Store(StoreImage image);
    ~Store();

    // ---- Writes

    // Validates and runs a command. If it fails, nothing changes, except that exceeding the quota
    // activates the NOSPACE alarm. In `result`, each header contains only the revision. `result`
    // may be null if no client waits for it on this node.
    Status apply(const pb::Command& command, const EntryContext& context,
                 pb::CommandResult* result);
    // Like the other apply(), but counts and limits the work with `work` instead of a new meter.
    Status apply(const pb::Command& command, const EntryContext& context, WorkMeter& work,
                 pb::CommandResult* result);
    // These methods set the corresponding fields of the metadata.
    void set_version(uint32_t version);
    void set_cluster(uint64_t high, uint64_t low);

    // Frees at most `max_records` records that compactions have made obsolete, and returns whether
    // more remain. No other method's result depends on this progress, except for take_changes() and
    // make_image().
    bool collect_garbage(size_t max_records);

    // ---- Reads

    const pb::StoreMetadata& metadata() const;
    int64_t revision() const { return metadata().revision(); }
    int64_t compact_revision() const { return metadata().compact_revision(); }
    // Returns the size that counts against the quota.
    uint64_t size_bytes() const;
    size_t key_count() const;
    // Returns a checksum of the logical state in constant time.
    uint64_t digest() const;

    // Returns the current version of a key, or null.
    RecordPtr find(std::string_view key) const;
    // Validates and answers a range request.
    Status read_range(const pb::RangeRequest& request, RangeResult& result) const;
    // Validates and runs a transaction for which is_read_only() is true.
    Status read_txn(const pb::TxnRequest& request, pb::TxnResponse& response) const;
    const std::map<int64_t, LeaseState>& leases() const;

    // Returns the events in order. They are complete from compact_revision() on. The reference and
    // its iterators are valid until the next call of a non-const method.
    const std::deque<Event>& events() const;
    // Returns the first event at or after `revision`, which must be at least compact_revision().
    std::deque<Event>::const_iterator find_event(int64_t revision) const;

    // ---- Persistence

    StoreImage make_image() const;
    // Returns the changes since the previous call or the construction. The store collects them
    // until then, so its owner must call this method regularly.
    StoreChanges take_changes();

  private:
    class State;
    std::unique_ptr<State> state_;
};

// Returns the checksum for HashKV. It covers the records that are visible at any revision from the
// image's compacted revision to `revision`. The time is linear in the size of the image.
uint32_t hash_history(const StoreImage& image, int64_t revision);

}  // namespace assent::etcd
