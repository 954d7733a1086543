#include "daemon/kv/leases.h"

#include <algorithm>

#include "daemon/kv/format.h"

namespace assent::kv {

namespace {

// The maximum number of leases in one reply, which keeps the reply below 1 MiB.
constexpr int kMaxListedLeases = 2'000;

std::string lease_key(uint64_t id) { return std::string(kLeasePrefix) + encode_number(id); }

// Returns whether the lease ends when its last key is detached. A lease that has been renewed does
// not, because its client is still using it and may attach more keys.
bool ends_with_last_key(const pb::KvLease& lease) {
    return lease.opened_by_txn() && lease.renewal_index() == lease.id();
}

pb::KvResult make_result(pb::KvStatus status) {
    pb::KvResult result;
    result.set_status(status);
    return result;
}

pb::KvResult make_lease_result(const pb::KvLease& lease) {
    pb::KvResult result;
    result.set_id(lease.id());
    result.set_fencing_number(lease.fencing_number());
    result.set_ttl_ms(lease.terms().ttl_ms());
    return result;
}

}  // namespace

void Leases::load() {
    if (!leases_by_secret_.empty()) changes_.push_back({LeaseChange::Kind::reset});
    leases_by_secret_.clear();
    queue_.clear();
    keys_.clear();
    lease_bytes_ = claim_bytes_ = leases_with_claim_ = claims_held_ = 0;
    std::string restored;
    restored_index_ = store_.get(kRestoredKey, restored) ? read_number(restored).value_or(0) : 0;
    const std::string leases(kLeasePrefix), keys(kLeasedKeyPrefix);
    store_.scan(leases, prefix_end(leases), [this](std::string_view, std::string_view value) {
        pb::KvLease lease;
        if (!lease.ParseFromArray(value.data(), int(value.size())) ||
            contains_secret(lease.terms().secret()))
            store_.throw_damaged("a lease record is invalid");
        report_change(add(std::move(lease)).lease);
        return true;
    });
    store_.scan(keys, prefix_end(keys), [this](std::string_view key, std::string_view value) {
        const uint64_t secret = read_number(value).value_or(0);
        if (!contains_secret(secret)) store_.throw_damaged("a key refers to a missing lease");
        key.remove_prefix(kLeasedKeyPrefix.size());
        keys_.emplace(key, secret);
        leases_by_secret_[secret].keys.emplace(key);
        lease_bytes_ += charge_for(key);
        return true;
    });
}

void Leases::record_restore(Index index) {
    store_.put(kRestoredKey, encode_number(restored_index_ = index.value));
}

Leases::LeaseState& Leases::add(pb::KvLease&& lease) {
    LeaseState& state = leases_by_secret_[lease.terms().secret()];
    state.lease = std::move(lease);
    const pb::KvOpen& terms = state.lease.terms();
    update_charge(state);
    leases_with_claim_ += !terms.lock().empty();
    claims_held_ += state.lease.fencing_number() != 0;
    queue_[{terms.lock(), state.lease.id()}] = &state;
    return state;
}

// Removes a lease that has no keys. Does not grant its claim to the next waiter.
void Leases::remove(uint64_t secret) {
    const LeaseState& state = leases_by_secret_.at(secret);
    const pb::KvLease& lease = state.lease;
    queue_.erase({lease.terms().lock(), lease.id()});
    store_.erase(lease_key(lease.id()));
    used_bytes(lease.terms()) -= state.charged_bytes;
    leases_with_claim_ -= !lease.terms().lock().empty();
    claims_held_ -= lease.fencing_number() != 0;
    changes_.push_back({LeaseChange::Kind::ended});
    changes_.back().lease.id = Index(lease.id());
    leases_by_secret_.erase(secret);
}

// Returns the number of bytes that a lease counts against the quota. The charge is the
// lease's memory usage, which exceeds its size on disk. That covers its terms, a second copy of the
// claim name, and the container nodes in this class and in LeaseKeeper.
uint64_t Leases::charge_for(const pb::KvOpen& terms) const {
    return 896 + terms.ByteSizeLong() + terms.lock().size();
}

// The name of an attached key is charged twice, because it is stored in two containers. The key's
// value is ordinary data and does not count against the quota.
uint64_t Leases::charge_for(std::string_view key) const { return 208 + 2 * key.size(); }

// Returns the counter that a lease with these terms is charged to.
uint64_t& Leases::used_bytes(const pb::KvOpen& terms) {
    return terms.lock().empty() ? lease_bytes_ : claim_bytes_;
}

void Leases::update_charge(LeaseState& state) {
    uint64_t& used = used_bytes(state.lease.terms());
    used -= state.charged_bytes;
    state.charged_bytes = charge_for(state.lease.terms());
    used += state.charged_bytes;
}

// Counts only the net growth, so that a key can be rewritten even when the quota is exhausted.
bool Leases::has_room_for(const pb::KvTxn& txn) const {
    std::map<std::string_view, uint64_t> final_leases;
    for (const pb::KvOp& op : txn.ops()) {
        if (op.kind() == pb::KvOp::PUT || op.kind() == pb::KvOp::DELETE)
            final_leases[op.key()] = op.lease();
    }
    uint64_t added_bytes =
        txn.has_open() && !contains_secret(txn.open().secret()) ? charge_for(txn.open()) : 0;
    uint64_t freed_bytes = 0;
    std::map<uint64_t, int64_t> removed_key_counts;  // by secret
    for (const auto& [key, secret] : final_leases) {
        if (const auto attached = keys_.find(key); attached != keys_.end()) {
            freed_bytes += charge_for(key);
            ++removed_key_counts[attached->second];
        }
        if (!secret) continue;
        added_bytes += charge_for(key);
        --removed_key_counts[secret];
    }
    for (const auto& [secret, lost] : removed_key_counts) {
        if (lost <= 0 || secret == txn.open().secret()) continue;
        const LeaseState& state = leases_by_secret_.at(secret);
        if (ends_with_last_key(state.lease) && size_t(lost) == state.keys.size())
            freed_bytes += state.charged_bytes;
    }
    return added_bytes <= freed_bytes ||
           lease_bytes_ + added_bytes - freed_bytes <= kLeaseQuotaBytes;
}

LeaseUsage Leases::usage() const {
    return {{.count = leases_by_secret_.size() - leases_with_claim_,
             .keys = keys_.size(),
             .bytes = lease_bytes_,
             .quota_bytes = kLeaseQuotaBytes},
            {.held = claims_held_,
             .waiting = leases_with_claim_ - claims_held_,
             .bytes = claim_bytes_,
             .quota_bytes = kLeaseQuotaBytes}};
}

Leases::LeaseState* Leases::find_first_in_queue(const std::string& claim) const {
    const auto first = claim.empty() ? queue_.end() : queue_.lower_bound({claim, 0});
    return first != queue_.end() && first->first.first == claim ? first->second : nullptr;
}

void Leases::save(LeaseState& state) {
    update_charge(state);
    store_.put(lease_key(state.lease.id()), state.lease.SerializeAsString());
    report_change(state.lease);
}

void Leases::report_change(const pb::KvLease& lease) {
    const pb::KvOwner& owner = lease.terms().owner();
    changes_.push_back({LeaseChange::Kind::set,
                        {Index(lease.id()), Index(lease.renewal_index()), lease.terms().secret(),
                         lease.fencing_number(), int64_t(lease.terms().ttl_ms()) * 1000,
                         LeaseScope(lease.terms().ends_with()), NodeId(owner.node()),
                         BootIdentity{owner.boot(), owner.pid_namespace()}, owner.pid()}});
}

pb::KvResult Leases::open(const pb::KvOpen& terms, Index index, Opener opener) {
    if (is_restored(terms.secret())) return make_result(pb::KV_LEASE_ENDED);
    if (const auto existing = leases_by_secret_.find(terms.secret());
        existing != leases_by_secret_.end()) {
        existing->second.lease.set_renewal_index(index.value);
        save(existing->second);
        return make_lease_result(existing->second.lease);
    }
    const LeaseState* holder = find_first_in_queue(terms.lock());
    if (holder && terms.no_wait()) {
        pb::KvResult conflict = make_result(pb::KV_COMPARE_FAILED);
        conflict.set_fencing_number(holder->lease.fencing_number());
        conflict.set_holder(holder->lease.terms().holder());
        return conflict;
    }
    if (opener == Opener::client && used_bytes(terms) + charge_for(terms) > kLeaseQuotaBytes)
        return make_result(pb::KV_TOO_LARGE);
    pb::KvLease lease;
    *lease.mutable_terms() = terms;
    lease.set_id(index.value);
    lease.set_renewal_index(index.value);
    lease.set_opened_by_txn(opener == Opener::txn);
    if (!holder && !terms.lock().empty()) lease.set_fencing_number(fencing_number_);
    LeaseState& state = add(std::move(lease));
    save(state);
    return make_lease_result(state.lease);
}

pb::KvResult Leases::renew(const pb::KvRenew& renewal, Index index) {
    const auto found = leases_by_secret_.find(renewal.secret());
    if (found == leases_by_secret_.end() || found->second.lease.id() <= restored_index_)
        return make_result(pb::KV_LEASE_ENDED);
    pb::KvLease& lease = found->second.lease;
    // The client's lease no longer exists if the ID or the fencing number differs. A different ID
    // means that a delayed write has opened the lease again. A different fencing number means that
    // a restore from backup has undone the grant.
    if ((renewal.id() && renewal.id() != lease.id()) ||
        (renewal.fencing_number() && renewal.fencing_number() != lease.fencing_number()))
        return make_result(pb::KV_LEASE_ENDED);
    lease.set_renewal_index(index.value);
    if (renewal.ends_with() != pb::KV_SESSION && lease.terms().owner().boot())
        lease.mutable_terms()->set_ends_with(renewal.ends_with());
    save(found->second);
    return renewal.id() && renewal.fencing_number() == lease.fencing_number()
               ? pb::KvResult()
               : make_lease_result(lease);
}

// All listed leases are removed before any claim is granted, so that each claim is granted at most
// once per index and its fencing number identifies one holder.
std::vector<std::string> Leases::end(const pb::KvEnd& end) {
    std::vector<std::string> keys;
    std::vector<std::string> claims;
    for (const pb::KvEnd::Lease& target : end.leases()) {
        const auto found = leases_by_secret_.find(target.secret());
        if (found == leases_by_secret_.end()) continue;
        const pb::KvLease& lease = found->second.lease;
        if (target.renewal_index() && target.renewal_index() != lease.renewal_index()) continue;
        std::set<std::string>& attached = found->second.keys;
        // Both containers are sorted, so the next key can often be found without a search.
        auto next = keys_.end();
        while (!attached.empty()) {
            keys.push_back(std::move(attached.extract(attached.begin()).value()));
            if (next == keys_.end() || next->first != keys.back()) next = keys_.find(keys.back());
            next = erase_key(next);
        }
        if (lease.fencing_number()) claims.push_back(lease.terms().lock());
        remove(target.secret());
    }
    for (const std::string& claim : claims) {
        LeaseState* next = find_first_in_queue(claim);
        if (!next) continue;
        ++claims_held_;
        next->lease.set_fencing_number(fencing_number_);
        next->lease.mutable_terms()->set_now_ms(end.now_ms());
        save(*next);
    }
    return keys;
}

void Leases::begin_write(const Entry& entry) {
    fencing_number_ = std::max(entry.fencing_number, entry.index.value);
}

void Leases::attach(const std::string& key, uint64_t secret) {
    keys_.emplace(key, secret);
    leases_by_secret_.at(secret).keys.insert(key);
    lease_bytes_ += charge_for(key);
    store_.put(std::string(kLeasedKeyPrefix) + key, encode_number(secret));
}

void Leases::detach(std::string_view key) {
    const auto found = keys_.find(key);
    if (found == keys_.end()) return;
    LeaseState& state = leases_by_secret_.at(found->second);
    state.keys.erase(found->first);
    if (state.keys.empty() && ends_with_last_key(state.lease))
        emptied_leases_.push_back(found->second);
    erase_key(found);
}

// Removes a key from keys_, the quota and the store, but not from its lease. Returns the next key.
Leases::Keys::iterator Leases::erase_key(Keys::iterator key) {
    lease_bytes_ -= charge_for(key->first);
    store_.erase(std::string(kLeasedKeyPrefix) + key->first);
    return keys_.erase(key);
}

void Leases::end_unused_leases() {
    for (const uint64_t secret : emptied_leases_) {
        const auto found = leases_by_secret_.find(secret);
        if (found != leases_by_secret_.end() && found->second.keys.empty()) remove(secret);
    }
    emptied_leases_.clear();
}

uint64_t Leases::fencing_number_of(const std::string& claim) const {
    const LeaseState* holder = find_first_in_queue(claim);
    return holder ? holder->lease.fencing_number() : 0;
}

void Leases::list(const pb::KvLocks& query, bool with_secrets, pb::KvAnswer& answer) const {
    const Queue::key_type first(query.prefix(), 0),
        last_shown(query.after_lock(), query.after_id());
    const Queue::key_type without_claim("", with_secrets ? 0 : UINT64_MAX);
    for (auto it = queue_.upper_bound(std::max({first, last_shown, without_claim}));
         it != queue_.end(); ++it) {
        if (!it->first.first.starts_with(query.prefix())) return;
        if (answer.leases_size() == kMaxListedLeases) return answer.set_more(true);
        pb::KvLease& listed = *answer.add_leases() = it->second->lease;
        if (!with_secrets) listed.mutable_terms()->clear_secret();
    }
}

void Leases::take_changes(std::vector<LeaseChange>& changes) {
    changes.insert(changes.end(), changes_.begin(), changes_.end());
    changes_.clear();
}

std::string Leases::encode_lease_end(const std::vector<Lease>& leases, int64_t wall_ms) {
    pb::KvWrite write;
    write.mutable_end()->set_now_ms(uint64_t(wall_ms));
    for (const Lease& lease : leases) {
        pb::KvEnd::Lease& target = *write.mutable_end()->add_leases();
        target.set_secret(lease.secret);
        target.set_renewal_index(lease.renewal_index.value);
    }
    return write.SerializeAsString();
}

}  // namespace assent::kv
