// Applies ledger entries of all versions to the store.
#pragma once

#include <assent/assent.h>

#include <functional>
#include <string>

#include "etcd/replica/lease_deadlines.h"
#include "etcd/store/position.h"
#include "etcd/store/store.h"

namespace assent::etcd {

// Owns everything that a snapshot replaces. Not thread-safe, but any thread may create or destroy
// it, which takes time that is linear in the size of the store.
class StateMachine {
  public:
    // Receives the outcome of a command that this process proposed.
    using ResultFn = std::function<void(uint64_t serial, const Status&, pb::CommandResult&)>;

    // Returns the time in microseconds against which leases expire.
    using LeaseClockFn = std::function<int64_t()>;

    // Throws Failure if the image is inconsistent. Tests pass `program_version` to act as a later
    // release.
    StateMachine(StoreImage image, const Position& position,
                 uint32_t program_version = kStoreVersion);

    // Gives every lease its full TTL on `read_lease_clock`. Call it before applying an entry.
    void start_lease_deadlines(LeaseClockFn read_lease_clock);

    Store& store() { return store_; }
    LeaseDeadlines& lease_deadlines() { return lease_deadlines_; }
    const Position& position() const { return position_; }
    bool is_cluster_known() const { return position_.cluster_high || position_.cluster_low; }
    // Records the cluster to which assentd has attached this store.
    void set_cluster(const assent_cluster_id_t& cluster);

    // Returns whether the store comes from another cluster and its revision has not been raised.
    // Clients may have seen higher revisions, so nothing may be read from it.
    bool is_awaiting_bump() const;
    // Returns whether the master should propose a stamped entry even if no client writes, in order
    // to record the cluster ID, raise the revision or enable this program's version.
    bool needs_stamp() const;

    // Applies an entry whose content is `parsed`. `on_result` may be empty. Throws Failure if the
    // voters have enabled a later version than this program's.
    void apply_entry(const assent_entry_t& entry, const pb::Entry& parsed,
                     const ResultFn& on_result);
    // Like apply_entry(), but for an entry with `wants_result`. Returns the encoded result.
    std::string apply_forwarded_entry(const assent_entry_t& entry, const pb::Entry& parsed);
    uint64_t digest() const { return store_.digest(); }

  private:
    // Returns whether no entry has ever been applied to the store.
    bool is_new() const;
    bool has_revision_of(const assent_cluster_id_t& cluster) const;
    void enable_version(const assent_entry_t& entry);
    void apply_stamp(const assent_entry_t& entry);
    void update_lease_deadline(int64_t id, uint64_t index);

    Store store_;
    Position position_;
    const uint32_t program_version_;
    LeaseDeadlines lease_deadlines_;
    LeaseClockFn read_lease_clock_;
};

}  // namespace assent::etcd
