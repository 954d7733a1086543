#include "machine/kept_results.h"

#include "machine/output.h"

namespace assent::machine {

namespace {

// The message is not counted, because its wording may differ between replicas.
size_t measure_entry(const KeptResults::Entry& entry) {
    constexpr size_t kOverheadBytes = 128;
    return entry.principal().size() + entry.key().size() + entry.result().value().size() +
           kOverheadBytes;
}

}  // namespace

const KeptResults::Entry* KeptResults::find(std::string_view principal,
                                            std::string_view key) const {
    const auto found = by_key_.find({principal, key});
    return found == by_key_.end() ? nullptr : found->second;
}

void KeptResults::expire(uint64_t now_us) {
    while (!entries_.empty() && now_us - entries_.front().time_us() >= kMaxAgeUs) remove_oldest();
}

bool KeptResults::make_room(const std::string& principal, uint64_t now_us) {
    for (;; remove_oldest()) {
        const auto used = bytes_by_principal_.find(principal);
        if (total_bytes_ < kMaxBytes &&
            (used == bytes_by_principal_.end() || used->second < kMaxBytesPerPrincipal))
            return true;
        if (now_us - entries_.front().time_us() < kMinAgeUs) return false;
    }
}

void KeptResults::add(Entry entry) {
    if (entry.result().value().size() > kMaxValueBytes) {
        set_failure(*entry.mutable_result(), ASSENT_CALL_NO_RESULT,
                    "the command with this idempotency key has already run, but its result was not "
                    "kept, because it exceeded 64 KiB. Use a query to check its effect");
    }
    if (find(entry.principal(), entry.key())) return;
    const Entry& stored = entries_.emplace_back(std::move(entry));
    by_key_[{stored.principal(), stored.key()}] = &stored;
    bytes_by_principal_[stored.principal()] += measure_entry(stored);
    total_bytes_ += measure_entry(stored);
}

void KeptResults::remove_oldest() {
    const Entry& entry = entries_.front();
    by_key_.erase({entry.principal(), entry.key()});
    total_bytes_ -= measure_entry(entry);
    if (!(bytes_by_principal_[entry.principal()] -= measure_entry(entry)))
        bytes_by_principal_.erase(entry.principal());
    entries_.pop_front();
}

}  // namespace assent::machine
