// The replicated state of assent-etcd: keys with their history, leases, users, the quota and the
// alarm.
//
// The store is deterministic: the same commands in the same order produce the same state on every
// node. Its only I/O is the reading of values through StoreImage::read_value. It is not
// thread-safe.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <vector>

#include "etcd/store/auth_table.h"
#include "etcd/store/view.h"
#include "proto/etcd_store.pb.h"

namespace assent::etcd {

// The application version that this program announces. A feature of a new version may be used only
// when StoreMetadata.version has reached that version.
inline constexpr uint32_t kStoreVersion = 2;
// The version of a new store. It must be the same in all programs that can share a group.
inline constexpr uint32_t kInitialStoreVersion = 2;
inline constexpr uint64_t kDefaultQuotaBytes = uint64_t{2} << 30;

// A change of one key.
struct Event {
    RecordPtr record;
    // The version that `record` replaced. It is null if the key did not exist, and for an event at
    // the compacted revision.
    RecordPtr previous;

    int64_t revision() const { return record->mod_revision; }
};

// Returns the TTL of a lease, limited so that adding it to a time cannot overflow.
int64_t get_ttl_us(const pb::Lease& lease);

// These constants are part of the replicated format. A lease with a TTL of up to kMaxShortTtlUs is
// short, and only the master knows its deadline. While longer leases exist, the master stamps an
// entry at least once per kStampIntervalUs. A longer gap counts as little more than that.
inline constexpr int64_t kMaxShortTtlUs = 300'000'000;
inline constexpr int64_t kStampIntervalUs = 30'000'000;

inline bool is_short(const pb::Lease& lease) { return get_ttl_us(lease) <= kMaxShortTtlUs; }

struct LeaseState {
    pb::Lease lease;
    std::set<std::string> keys;
    // The total length of `keys`.
    uint64_t key_bytes = 0;

    // Returns the units of work that ending the lease takes.
    uint64_t measure_revocation() const { return measure_key_changes(keys.size(), key_bytes); }
};

// The complete state of a store. It shares only immutable data with the store, so another thread
// may use it.
struct StoreImage {
    pb::StoreMetadata metadata;
    pb::AuthState auth;
    std::vector<pb::Lease> leases;
    // Sorted by ID. The records may include some that a compaction has made obsolete. A store that
    // loads the image reports those as removed.
    std::vector<RecordPtr> records;
    // Higher than the ID of every record.
    uint64_t next_id = 0;
    ReadValueFn read_value;
};

// A store at one moment, from which another thread can make an image.
struct FrozenStore {
    StoreView view;
    std::shared_ptr<const AuthTable> auth;
    // The image without `auth` and `records`.
    StoreImage outline;

    // Takes time that is linear in the number of records.
    StoreImage make_image() const;
};

// The changes that turn an earlier image into a later one. Apply `added_records` before
// `removed_records`, and `removed_leases` before `changed_leases`.
struct StoreChanges {
    pb::StoreMetadata metadata;
    // Null if the users and roles are unchanged.
    std::shared_ptr<const AuthTable> auth;
    std::vector<RecordPtr> added_records;
    std::vector<RecordPtr> removed_records;
    std::vector<pb::Lease> changed_leases;
    std::vector<int64_t> removed_leases;
    // Contains the values of `added_records`. Call mark_saved(next_id) once StoreImage::read_value
    // can supply them.
    std::shared_ptr<Values> values;
    uint64_t next_id = 0;
};

// The properties of the ledger entry that contains a command.
struct EntryContext {
    uint64_t index = 0;
    // The master's time in microseconds since 1970, or 0 if the entry has no time.
    uint64_t time_us = 0;
    // A command fails if the keys and values in its result would exceed this size.
    uint64_t max_result_bytes = kMaxResultBytes;
    // If this is not null, it receives the values of the result that are not in memory, and the
    // store does not read them.
    MissingValues* missing = nullptr;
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
    // may be null if no client waits for it on this node. Throws Failure if a value cannot be read.
    Status apply(const pb::Command& command, const EntryContext& context,
                 pb::CommandResult* result);
    // Like the other apply(), but counts and limits the work with `work` instead of a new meter.
    Status apply(const pb::Command& command, const EntryContext& context, WorkMeter& work,
                 pb::CommandResult* result);
    // These methods set the corresponding fields of the metadata.
    void set_version(uint32_t version);
    void set_cluster(uint64_t high, uint64_t low);
    void set_time(uint64_t time_us);
    // Advances the lease time to an entry with this stamp. The first entry of an epoch extends each
    // long lease to at least half of its TTL, because clients need time to find the new master.
    void advance_lease_time(uint64_t epoch, uint64_t elapsed_us);

    // Frees at most `max_records` records that compactions have made obsolete, and returns whether
    // more remain. No other method's result depends on this progress, except for take_changes().
    bool collect_garbage(size_t max_records);

    // ---- Reads

    // `listener` regularly receives the number of keys that a large command has changed so far.
    void set_progress_listener(std::function<void(size_t)> listener);
    // `listener` receives the revision of a valid compaction before any event is discarded.
    void set_compaction_listener(std::function<void(int64_t)> listener);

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
    // Returns a view that is valid until the next call of a non-const method.
    StoreView peek() const;
    // Returns a view that stays valid, also on other threads. It takes constant time, but later
    // changes must copy parts of the index, and the disk keeps the view's values.
    StoreView make_view() const;
    const Values& values() const;
    const std::map<int64_t, LeaseState>& leases() const;
    // Returns the time that a long lease has left `since_stamp_us` after the last stamped entry.
    int64_t measure_remaining_us(const pb::Lease& lease, int64_t since_stamp_us = 0) const;
    int64_t longest_ttl_us() const;

    // The pointer changes whenever the users or roles do.
    const std::shared_ptr<const AuthTable>& auth() const;
    // Returns the error with which apply() would now refuse the caller of a valid command.
    Status check_permission(const pb::Command& command) const;
    // Returns an error unless the caller may read all keys of a lease.
    Status check_lease_readable(const pb::Caller& caller, int64_t lease) const;

    // Returns the events in order. They are complete from compact_revision() on. The reference and
    // its iterators are valid until the next call of a non-const method.
    const std::deque<Event>& events() const;
    // Returns the first event at or after `revision`, which must be at least compact_revision().
    std::deque<Event>::const_iterator find_event(int64_t revision) const;

    // ---- Persistence

    // Takes time that is linear in the number of leases.
    FrozenStore freeze() const;
    StoreImage make_image() const { return freeze().make_image(); }
    // Returns the changes since the previous call or the construction. The store collects them
    // until then, so its owner must call this method regularly. An obsolete record is reported only
    // when no other RecordPtr to it is left.
    StoreChanges take_changes();
    // Returns whether take_changes() would report an obsolete record.
    bool has_removable_records() const;

  private:
    class State;
    std::unique_ptr<State> state_;
};

}  // namespace assent::etcd
