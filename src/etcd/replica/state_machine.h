// Applies ledger entries of all versions to the store.
#pragma once

#include <assent/assent.h>

#include <functional>
#include <string>
#include <unordered_map>
#include <unordered_set>

#include "etcd/replica/lease_deadlines.h"
#include "etcd/store/position.h"
#include "etcd/store/store.h"

namespace assent::etcd {

// Owns everything that a snapshot replaces. Not thread-safe, but any thread may create or destroy
// it, which takes time that is linear in the size of the store.
class StateMachine {
  public:
    // Receives the outcome of a command that this process proposed, and the values that its result
    // still lacks. The function may move the result and the values.
    using ResultFn =
        std::function<void(uint64_t serial, const Status&, pb::CommandResult&, MissingValues&)>;

    // Receives the index of an entry and the number of a command within it, starting at 1.
    using StepFn = std::function<void(uint64_t index, uint32_t step)>;
    // Returns the time in microseconds against which leases expire.
    using LeaseClockFn = std::function<int64_t()>;

    // Throws Failure if the image is inconsistent. Tests pass `program_version` to act as a later
    // release, and `max_work_units` to lower the limit.
    StateMachine(StoreImage image, const Position& position,
                 uint32_t program_version = kStoreVersion, uint64_t max_work_units = kMaxWorkUnits);

    // Sets the clock of the local deadlines. Call it before applying an entry.
    void set_lease_clock(LeaseClockFn clock) { read_lease_clock_ = std::move(clock); }
    // Gives each short lease its whole TTL and each long lease at least half. Call it whenever this
    // node becomes the master, and use the next two methods only afterwards. `is_epoch_inherited`
    // means that expiries with this epoch may already be in flight, for example from another process.
    void begin_mastership(uint64_t epoch, bool is_epoch_inherited);
    // Returns at most `limit` commands that end the leases whose time is up, and refuses to renew
    // those leases in memory. A command is returned again after a second unless it has taken effect.
    std::vector<pb::ExpireLease> take_expiries(size_t limit);
    // Refuses to renew in memory the leases that the unapplied entry at `index` revokes, because
    // other nodes may confirm and apply that entry first.
    void note_prepared_entry(uint64_t index, const pb::Entry& entry);
    // Answers a query whose mastership is confirmed. Without `may_renew`, each renewal is referred to the ledger.
    pb::LeaseAnswer answer_lease_query(const pb::LeaseQuery& query, bool may_renew);
    // Returns whether the master must propose a stamped entry to keep the lease time running.
    bool is_lease_stamp_due() const;

    Store& store() { return store_; }
    const Position& position() const { return position_; }
    bool is_cluster_known() const { return position_.cluster_high || position_.cluster_low; }
    // Records the cluster to which assentd has attached this store.
    void set_cluster(const assent_cluster_id_t& cluster);
    // Records the group's current history, as assentd has last reported it.
    void set_history(const assent_cluster_id_t& history) { history_ = history; }
    const assent_cluster_id_t& history() const { return history_; }
    // Sets the function that is called before each command of an entry is applied.
    void set_step_listener(StepFn on_step) { on_step_ = std::move(on_step); }

    // Returns whether the store comes from another history and its revision has not been raised.
    // Clients may have seen higher revisions, so nothing may be read from it.
    bool is_awaiting_bump() const;
    // Returns whether the master should propose a stamped entry even if no client writes, in order
    // to record the cluster ID, raise the revision or enable this program's version.
    bool needs_stamp() const;

    // Applies an entry whose content is `parsed`. `on_result` may be empty. Throws Failure if the
    // voters have enabled a later version than this program's. Once the commands together have used
    // half of the work limit, all later ones end with kPostponed.
    void apply_entry(const assent_entry_t& entry, const pb::Entry& parsed,
                     const ResultFn& on_result);
    // Like apply_entry(), but for an entry with `wants_result`. Returns the encoded result.
    std::string apply_forwarded_entry(const assent_entry_t& entry, const pb::Entry& parsed);
    uint64_t digest() const { return store_.digest(); }
    // Returns whether the store has data although no entry has ever been applied to it.
    bool is_freshly_imported() const { return is_new() && store_.revision() > 1; }

  private:
    bool is_new() const;
    bool has_revision_of(const assent_cluster_id_t& history) const;
    void enable_version(const assent_entry_t& entry);
    void apply_stamp(const assent_entry_t& entry);
    void start_history(const assent_entry_t& entry);
    // Applies command number `step` of `entry`, unless an operator has skipped that command.
    Status apply_command(const assent_entry_t& entry, uint32_t step, const pb::Command& command,
                         const EntryContext& context, WorkMeter& work, pb::CommandResult* result);
    void update_lease_deadline(int64_t id, uint64_t index);
    bool can_renew_in_memory(const pb::Lease& lease, const pb::Caller& caller) const;
    int64_t measure_remaining_us(const pb::Lease& lease) const;

    Store store_;
    Position position_;
    assent_cluster_id_t history_{position_.cluster_high, position_.cluster_low};
    StepFn on_step_;
    const uint32_t program_version_;
    const uint64_t max_work_units_;
    bool has_reported_clock_ = false;
    LeaseDeadlines lease_deadlines_;
    LeaseClockFn read_lease_clock_;
    uint64_t master_epoch_ = 0;
    // The leases for which an expiry of `master_epoch_` may be in flight. Only an entry can renew
    // them, because that voids the expiry.
    std::unordered_set<int64_t> expiring_leases_;
    // Maps a lease to the highest index of a prepared entry that revokes it.
    std::unordered_map<int64_t, uint64_t> revocation_indexes_;
    // The monotonic time at which the last stamped entry was applied or the store was loaded.
    int64_t stamped_at_us_;
    // Whether a grace period has started that no stamped entry has replicated yet.
    bool is_grace_unstamped_ = false;
};

}  // namespace assent::etcd
