// The part of the kv state machine that manages client leases, the claims that they hold or wait
// for, and the keys that are attached to them. The complete state is in memory, and every change is
// also written to the store. This code has no clock: a lease ends only when a write ends it.
#pragma once

#include <map>
#include <set>
#include <string>
#include <unordered_map>
#include <vector>

#include "daemon/app/lease.h"
#include "daemon/kv/store.h"
#include "proto/kv.pb.h"

namespace assent::kv {

// There are two separate quotas of this size: one for leases with a claim, and one for all other
// leases and all keys. They determine which writes are refused, so they are part of the format.
constexpr uint64_t kLeaseQuotaBytes = 128 << 20;

class Leases {
  public:
    explicit Leases(KvStore& store) : store_(store) {}

    // Discards the state in memory and reads it from the store.
    void load();
    // What opens a lease. For a txn, the caller has already checked the quota with has_room_for().
    enum class Opener { client, txn };
    // Opens a lease, or renews it if its secret is already known. `index` is the index of the
    // write.
    pb::KvResult open(const pb::KvOpen& terms, Index index, Opener opener);
    pb::KvResult renew(const pb::KvRenew& renewal, Index index);
    // Ends the listed leases and grants their claims to the next waiters. Returns the attached
    // keys, which the caller must delete.
    std::vector<std::string> end(const pb::KvEnd& end);
    // Sets the fencing number of the write that is about to be applied.
    void begin_write(const Entry& entry);
    // Returns the number with which the current write grants claims.
    uint64_t fencing_number() const { return fencing_number_; }

    bool contains_secret(uint64_t secret) const { return leases_by_secret_.contains(secret); }
    // Records that the state up to `index` comes from a backup. Its leases can then only expire,
    // because they may have ended after the backup was made.
    void record_restore(Index index);
    bool is_restored(uint64_t secret) const {
        const auto found = leases_by_secret_.find(secret);
        return found != leases_by_secret_.end() && found->second.lease.id() <= restored_index_;
    }
    // Returns whether the leases and keys would still fit into the quota after the txn.
    bool has_room_for(const pb::KvTxn& txn) const;
    LeaseUsage usage() const;
    // Attaches `key`, which must not have a lease yet, to the lease with this secret.
    void attach(const std::string& key, uint64_t secret);
    void detach(std::string_view key);
    // Ends the leases that were opened by a txn and no longer have any keys. Call it only after a
    // write is complete, because a txn can detach a key and then attach it again.
    void end_unused_leases();
    // Returns the fencing number of the claim's holder, or 0 if the claim is free.
    uint64_t fencing_number_of(const std::string& claim) const;
    void list(const pb::KvLocks& query, bool with_secrets, pb::KvAnswer& answer) const;

    void take_changes(std::vector<LeaseChange>& changes);
    static std::string encode_lease_end(const std::vector<Lease>& leases, int64_t wall_ms);

  private:
    struct LeaseState {
        pb::KvLease lease;
        std::set<std::string> keys;
        uint64_t charged_bytes = 0;
    };
    // Leases ordered by claim name and lease ID. The first lease of a claim holds it, and the
    // others wait. Leases without a claim have an empty name.
    using Queue = std::map<std::pair<std::string, uint64_t>, LeaseState*>;

    using Keys = std::map<std::string, uint64_t, std::less<>>;

    Keys::iterator erase_key(Keys::iterator key);
    LeaseState& add(pb::KvLease&& lease);
    void remove(uint64_t secret);
    uint64_t charge_for(const pb::KvOpen& terms) const;
    uint64_t charge_for(std::string_view key) const;
    uint64_t& used_bytes(const pb::KvOpen& terms);
    void update_charge(LeaseState& state);
    LeaseState* find_first_in_queue(const std::string& claim) const;
    void save(LeaseState& state);
    void report_change(const pb::KvLease& lease);

    KvStore& store_;
    std::unordered_map<uint64_t, LeaseState> leases_by_secret_;
    Queue queue_;
    // Maps each attached key to the secret of its lease.
    Keys keys_;
    uint64_t lease_bytes_ = 0;
    uint64_t claim_bytes_ = 0;
    uint64_t leases_with_claim_ = 0;
    uint64_t claims_held_ = 0;
    // The secrets of the leases that lost their last key in the current write.
    std::vector<uint64_t> emptied_leases_;
    uint64_t fencing_number_ = 0;
    uint64_t restored_index_ = 0;
    std::vector<LeaseChange> changes_;
};

}  // namespace assent::kv
