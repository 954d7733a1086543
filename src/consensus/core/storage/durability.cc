#include "consensus/core/storage/durability.h"

#include <algorithm>

namespace assent::core {

PersistSeq Durability::issue(Index last, Index accepted_index, int64_t now_us) {
    last_issued_ = next_persist_seq();
    pending_persists_.push_back({last_issued_, last, accepted_index, now_us});
    return last_issued_;
}

void Durability::complete(PersistSeq upto, int64_t now_us) {
    if (!pending_persists_.empty() && pending_persists_.front().seq <= upto)
        add_sample(std::max<int64_t>(now_us - pending_persists_.front().issued_us, 1));
    while (!pending_persists_.empty() && pending_persists_.front().seq <= upto) {
        const PendingPersist& persist = pending_persists_.front();
        peak_sync_us_ = std::max(now_us - persist.issued_us, peak_sync_us_ / 2);
        durable_index_ = persist.last;
        accepted_index_ = persist.accepted_index;
        last_completed_ = persist.seq;
        pending_persists_.pop_front();
    }
}

void Durability::add_sample(int64_t duration_us) {
    if (sample_count_ < kWarmupSamples) {
        typical_sync_us_ =
            sample_count_ == 0 ? duration_us : std::min(typical_sync_us_, duration_us);
        ++sample_count_;
        return;
    }
    // Cap the sample, so that one stall does not make the disk appear slow.
    constexpr int64_t kCapMarginUs = 4'000;
    const int64_t capped_us = std::min(duration_us, 4 * typical_sync_us_ + kCapMarginUs);
    typical_sync_us_ += (capped_us - typical_sync_us_) / 8;
}

void Durability::truncate_from(Index from) {
    const Index last_kept = prior(from);
    durable_index_ = std::min(durable_index_, last_kept);
    accepted_index_ = std::min(accepted_index_, last_kept);
    // A pending persist request writes the entries that have just been removed. Its completion must
    // not mark their replacements as durable, because those have not been written yet (rule R4).
    for (PendingPersist& persist : pending_persists_) {
        persist.last = std::min(persist.last, last_kept);
        persist.accepted_index = std::min(persist.accepted_index, last_kept);
    }
}

std::optional<int64_t> Durability::oldest_pending_us() const {
    if (pending_persists_.empty()) return std::nullopt;
    return pending_persists_.front().issued_us;
}

}  // namespace assent::core
