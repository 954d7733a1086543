#include "machine/runtime/kept_results.h"

#include <algorithm>
#include <cstring>

#include "machine/runtime/framing.h"
#include "machine/runtime/hash.h"
#include "machine/runtime/output.h"
#include "machine/runtime/protocol.h"

namespace assent::machine {

namespace {

// The space that is charged for a key, the part of that space that is meant for the key's result,
// and the space that is charged for a principal without its keys.
constexpr size_t kKeyBytes = 256;
constexpr size_t kSmallResultBytes = 128;
constexpr size_t kAccountOverheadBytes = 2'048;
// Large results may take this fraction of a limit in addition to the keys.
constexpr uint64_t kExcessDivisor = 4;
constexpr size_t kMaxKeptValueBytes = 64 << 10;
constexpr size_t kMaxKeptMessageBytes = 256;
constexpr size_t kMinKeyBuckets = 16;

constexpr uint64_t mib_to_bytes(uint64_t mib) { return mib << 20; }

std::string_view view_key_id(const KeptResults::Id& id) {
    return {reinterpret_cast<const char*>(&id), sizeof id};
}

}  // namespace

KeptResults::KeptResults() : buckets_(kMinKeyBuckets) {
    limits_.set_min_age_s(600);
    limits_.set_max_age_s(86'400);
    limits_.set_long_term_mib(1);
    limits_.set_principal_mib(256);
    limits_.set_total_mib(512);
}

// ---- The indexes

// The address varies between processes, so a client cannot choose keys that share a bucket.
size_t KeptResults::select_bucket(const Hash& hash) const {
    return hash_number(decode_u64(hash.data()), uintptr_t(buckets_.data())) % buckets_.size();
}

const KeptResults::Entry* KeptResults::find_entry(Index index, const Id& id) const {
    const Entry* entry = buckets_[select_bucket(id[index])][index];
    while (entry && entry->id[index] != id[index]) entry = entry->next[index];
    return entry;
}

void KeptResults::link(Entry& entry) {
    for (const Index index : {kByPrincipal, kByCall})
        entry.next[index] = std::exchange(buckets_[select_bucket(entry.id[index])][index], &entry);
}

void KeptResults::rebuild_indexes(size_t bucket_count) {
    buckets_.assign(bucket_count, {});
    for (auto& [principal, account] : accounts_) {
        for (Entry& entry : account.entries) link(entry);
    }
}

// ---- Commands

KeptResults::Id KeptResults::identify(std::string_view principal, std::string_view key,
                                      uint64_t call_hash) {
    const auto hash_key = [key](uint64_t scope) {
        const std::string input = encode_u64(scope).append(key);
        XXH128_canonical_t canonical;
        XXH128_canonicalFromHash(&canonical, XXH3_128bits(input.data(), input.size()));
        KeptResults::Hash hash;
        std::memcpy(hash.data(), canonical.digest, hash.size());
        return hash;
    };
    return {hash_key(hash_bytes(principal)), hash_key(call_hash)};
}

bool KeptResults::find_result(const std::string& principal, const Id& id,
                              pb::MachineResult& result) const {
    if (const Entry* entry = find_entry(kByPrincipal, id)) {
        // The owner is compared too, because the hashes do not resist deliberate collisions.
        const auto own = accounts_.find(principal);
        const bool is_own = own != accounts_.end() && entry->account == &own->second;
        if (is_own && entry->id == id && result.ParseFromString(entry->result)) {
            if (result.status() == ASSENT_CALL_NO_RESULT && result.message().empty())
                result.set_message(
                    "the command with this idempotency key has already run, but its result was too "
                    "large to keep. Use a query to check its effect");
            return true;
        }
        set_failure(result, ASSENT_CALL_INVALID,
                    "a command with this idempotency key has already run, but with another method "
                    "or other arguments. Repeat a call exactly, and give each "
                    "operation its own key");
        result.set_error_name(kKeyReusedError);
        return true;
    }
    if (!find_entry(kByCall, id)) return false;
    set_failure(result, ASSENT_CALL_INVALID,
                "the same command with this idempotency key has already run for another principal, "
                "so it was not repeated. To obtain its result, retry with the credentials of the "
                "first attempt. If this is a new operation, give it a unique key");
    result.set_error_name(kKeyOfOtherPrincipalError);
    return true;
}

bool KeptResults::check_room(const std::string& principal, pb::MachineResult& result) const {
    const auto own = accounts_.find(principal);
    const bool is_account_full =
        own != accounts_.end() && own->second.bytes >= mib_to_bytes(limits_.principal_mib());
    if (!is_account_full && total_bytes_ < mib_to_bytes(limits_.total_mib())) return true;
    set_overloaded(result,
                   fmt::format("the command did not run, because the idempotency keys of {} have "
                               "reached their limit of {} MiB. Retry later, or change the limits "
                               "with 'assentctl machine keys'",
                               is_account_full ? "this principal" : "all principals",
                               is_account_full ? limits_.principal_mib() : limits_.total_mib()));
    return false;
}

void KeptResults::add(const std::string& principal, const Id& id, uint64_t now_us,
                      pb::MachineResult result) {
    if (result.value().size() > kMaxKeptValueBytes) set_failure(result, ASSENT_CALL_NO_RESULT, "");
    if (result.message().size() > kMaxKeptMessageBytes)
        result.set_message(truncate_text(result.message().c_str(), kMaxKeptMessageBytes));
    if (++count_ > buckets_.size()) rebuild_indexes(2 * buckets_.size());
    const auto [named_account, is_new] = accounts_.try_emplace(principal);
    Account& account = named_account->second;
    account.entries.push_back({id, now_us, result.SerializeAsString(), &account});
    link(account.entries.back());
    account.bytes += kKeyBytes;
    total_bytes_ += kKeyBytes + (is_new ? kAccountOverheadBytes : 0);
    checksum_ += hash_bytes(view_key_id(id), now_us);
    if (account.next_expiry_us != compute_expiry_us(account)) schedule_expiry(*named_account);
    Entry& entry = account.entries.back();
    if (entry.result.size() <= kSmallResultBytes) return;
    account.large_entries.push_back(&entry);
    account.excess_bytes += entry.result.size() - kSmallResultBytes;
    total_excess_bytes_ += entry.result.size() - kSmallResultBytes;
    limit_large_results(account);
}

void KeptResults::limit_large_results(Account& account) {
    while (!account.large_entries.empty() &&
           (account.excess_bytes > mib_to_bytes(limits_.principal_mib()) / kExcessDivisor ||
            total_excess_bytes_ > mib_to_bytes(limits_.total_mib()) / kExcessDivisor))
        drop_oldest_large_result(account);
}

void KeptResults::drop_oldest_large_result(Account& account) {
    std::string& result = account.large_entries.front()->result;
    account.large_entries.pop_front();
    account.excess_bytes -= result.size() - kSmallResultBytes;
    total_excess_bytes_ -= result.size() - kSmallResultBytes;
    pb::MachineResult dropped;
    dropped.set_status(ASSENT_CALL_NO_RESULT);
    dropped.SerializeAsString().swap(result);
}

// ---- Expiry

uint64_t KeptResults::compute_expiry_us(const Account& account) const {
    const bool is_long_term = account.bytes <= mib_to_bytes(limits_.long_term_mib());
    const uint64_t age_s = std::max(limits_.min_age_s(), is_long_term ? limits_.max_age_s() : 0);
    return account.entries.front().time_us + age_s * 1'000'000;
}

void KeptResults::schedule_expiry(Accounts::value_type& named_account) {
    auto& [principal, account] = named_account;
    expiries_.erase({account.next_expiry_us, principal});
    expiries_.emplace(account.next_expiry_us = compute_expiry_us(account), principal);
}

void KeptResults::expire(uint64_t now_us) {
    while (!expiries_.empty() && expiries_.begin()->first <= now_us) {
        const auto named_account = accounts_.find(expiries_.begin()->second);
        expiries_.erase(expiries_.begin());
        Account& account = named_account->second;
        while (!account.entries.empty() && compute_expiry_us(account) <= now_us)
            remove_oldest(account);
        if (account.entries.empty()) {
            accounts_.erase(named_account);
            total_bytes_ -= kAccountOverheadBytes;
        } else {
            schedule_expiry(*named_account);
        }
    }
}

void KeptResults::remove_oldest(Account& account) {
    const Entry& entry = account.entries.front();
    if (entry.result.size() > kSmallResultBytes) drop_oldest_large_result(account);
    for (const Index index : {kByPrincipal, kByCall}) {
        Entry** slot = &buckets_[select_bucket(entry.id[index])][index];
        while (*slot != &entry) slot = &(*slot)->next[index];
        *slot = entry.next[index];
    }
    --count_;
    account.bytes -= kKeyBytes;
    total_bytes_ -= kKeyBytes;
    checksum_ -= hash_bytes(view_key_id(entry.id), entry.time_us);
    account.entries.pop_front();
}

// ---- Limits

void KeptResults::change_limits(const pb::MachineKeyLimits& changes) {
    if (changes.min_age_s()) limits_.set_min_age_s(changes.min_age_s());
    if (changes.max_age_s()) limits_.set_max_age_s(changes.max_age_s());
    if (changes.long_term_mib()) limits_.set_long_term_mib(changes.long_term_mib());
    if (changes.principal_mib()) limits_.set_principal_mib(changes.principal_mib());
    if (changes.total_mib()) limits_.set_total_mib(std::min(changes.total_mib(), kMaxKeySpaceMib));
    for (auto& named_account : accounts_) {
        schedule_expiry(named_account);
        limit_large_results(named_account.second);
    }
}

pb::MachineKeyUsage KeptResults::describe_usage(uint64_t now_us) const {
    constexpr size_t kMaxListedPrincipals = 20;
    pb::MachineKeyUsage usage;
    *usage.mutable_limits() = limits_;
    usage.set_keys(count_);
    usage.set_bytes(total_bytes_);
    std::multimap<uint64_t, const Accounts::value_type*, std::greater<>> largest;
    for (const auto& named_account : accounts_) {
        largest.emplace(named_account.second.bytes, &named_account);
        if (largest.size() > kMaxListedPrincipals) largest.erase(std::prev(largest.end()));
    }
    for (const auto& [bytes, named_account] : largest) {
        const auto& [principal, account] = *named_account;
        pb::MachineKeyUsage::Principal& listed = *usage.add_principals();
        listed.set_name(principal);
        listed.set_keys(account.entries.size());
        listed.set_bytes(bytes);
        listed.set_oldest_age_s((now_us - account.entries.front().time_us) / 1'000'000);
    }
    return usage;
}

// ---- Saving and loading

uint64_t KeptResults::digest() const { return hash_bytes(limits_.SerializeAsString(), checksum_); }

void KeptResults::save(pb::MachineState& state) const {
    *state.mutable_key_limits() = limits_;
    for (const auto& [principal, account] : accounts_) {
        pb::MachineState::Keys& saved = *state.add_keys();
        saved.set_principal(principal);
        uint64_t previous_us = 0;
        for (const Entry& entry : account.entries) {
            saved.add_intervals_us(entry.time_us - std::exchange(previous_us, entry.time_us));
            saved.add_result_sizes(uint32_t(entry.result.size()));
            saved.mutable_records()->append(view_key_id(entry.id)).append(entry.result);
        }
    }
}

void KeptResults::load(const pb::MachineState& state) {
    *this = KeptResults();
    change_limits(state.key_limits());
    for (const pb::MachineState::Keys& saved : state.keys()) {
        std::string_view records = saved.records();
        uint64_t time_us = 0;
        for (int i = 0; i < saved.result_sizes_size(); ++i) {
            const uint64_t size = saved.result_sizes(i);
            Id id;
            pb::MachineResult result;
            if (i >= saved.intervals_us_size() || records.size() < sizeof id + size ||
                !result.ParseFromArray(records.data() + sizeof id, int(size)))
                throw FatalError("the idempotency keys in the saved state are malformed");
            std::memcpy(&id, records.data(), sizeof id);
            records.remove_prefix(sizeof id + size);
            add(saved.principal(), id, time_us += saved.intervals_us(i), std::move(result));
        }
    }
}

}  // namespace assent::machine
