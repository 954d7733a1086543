// The results of the commands that had an idempotency key. They are part of the replicated state,
// so a retry finds the first result on any node and after any restart. The time at which a key
// expires depends only on the limits and on the keys of the same principal. Times are readings of
// the clock of the timers. The class is deterministic, and not thread-safe.
//
// The sizes of results never decide which keys exist, because results can differ between replicas.
// Every key is charged the same space, and larger results have a budget of their own.
#pragma once

#include <array>
#include <deque>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "proto/machine.pb.h"

namespace assent::machine {

class KeptResults {
  public:
    using Hash = std::array<char, 12>;
    // Identifies a command by two hashes of its key, so that the key's length costs no space.
    using Id = std::array<Hash, 2>;

    KeptResults();
    // A copy is not possible, because the indexes point to the entries. A move keeps the entries.
    KeptResults(KeptResults&&) = default;
    KeptResults& operator=(KeptResults&&) = default;

    static Id identify(std::string_view principal, std::string_view key, uint64_t call_hash);
    // Returns whether the principal has used the key for any call.
    bool has_key(const Id& id) const { return find_entry(kByPrincipal, id); }
    // Returns whether any principal has used the key for this call.
    bool has_call(const Id& id) const { return find_entry(kByCall, id); }
    // Returns whether the key is known, so that the command must not run. In that case, stores the
    // first result or the reason for withholding it in `result`.
    bool find_result(const std::string& principal, const Id& id, pb::MachineResult& result) const;
    // Returns whether `principal` may add a key. Otherwise, stores the refusal in `result`.
    bool check_room(const std::string& principal, pb::MachineResult& result) const;
    // Adds a result under a new key. A value above the maximum size is replaced with an error.
    void add(const std::string& principal, const Id& id, uint64_t now_us, pb::MachineResult result);
    // Forgets the keys whose retention has ended.
    void expire(uint64_t now_us);

    // Replaces the limits that are not 0 in `changes`.
    void change_limits(const pb::MachineKeyLimits& changes);
    // Returns the limits, the totals, and the principals that use the most space.
    pb::MachineKeyUsage describe_usage(uint64_t now_us) const;

    // Returns a hash of the limits and the keys, in constant time.
    uint64_t digest() const;
    void save(pb::MachineState& state) const;
    // Replaces the contents. Throws FatalError if the saved keys are malformed.
    void load(const pb::MachineState& state);

  private:
    // The positions in an Id. The first hash also covers the principal, and the second hash also
    // covers the method and the arguments.
    enum Index { kByPrincipal, kByCall };
    struct Account;
    struct Entry {
        Id id;
        uint64_t time_us = 0;
        // An encoded MachineResult. If the result was dropped, it has only a status.
        std::string result;
        const Account* account = nullptr;
        // The next entry of the same bucket in each index.
        std::array<Entry*, 2> next{};
    };
    // The keys of one principal, oldest first.
    struct Account {
        std::deque<Entry> entries;
        uint64_t bytes = 0;
        uint64_t next_expiry_us = 0;
        // The entries whose results exceed a key's charge, oldest first, and the sum of the excess.
        std::deque<Entry*> large_entries;
        uint64_t excess_bytes = 0;
    };
    using Accounts = std::map<std::string, Account, std::less<>>;

    size_t select_bucket(const Hash& hash) const;
    const Entry* find_entry(Index index, const Id& id) const;
    void link(Entry& entry);
    void rebuild_indexes(size_t bucket_count);
    // Drops the account's oldest large results until the budgets are met.
    void limit_large_results(Account& account);
    void drop_oldest_large_result(Account& account);
    void remove_oldest(Account& account);
    uint64_t compute_expiry_us(const Account& account) const;
    void schedule_expiry(Accounts::value_type& named_account);

    pb::MachineKeyLimits limits_;
    Accounts accounts_;
    // The next expiry of each principal.
    std::set<std::pair<uint64_t, std::string_view>> expiries_;
    // The buckets of both indexes. Standard containers would nearly double the size of a key.
    std::vector<std::array<Entry*, 2>> buckets_;
    uint64_t count_ = 0;
    uint64_t total_bytes_ = 0;
    uint64_t total_excess_bytes_ = 0;
    // The sum of the hashes of all entries.
    uint64_t checksum_ = 0;
};

}  // namespace assent::machine
