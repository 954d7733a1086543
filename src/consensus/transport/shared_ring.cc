#include "consensus/transport/shared_ring.h"

#include <algorithm>

namespace assent {

static constexpr int64_t kSecondUs = 1'000'000;

void RingBudget::record_proposal(uint64_t messages, uint64_t bytes, int64_t now_us) {
    // Adds `amount` to a bucket, and returns whether the bucket has overflowed.
    const auto fill = [now_us](int64_t& empty_us, int64_t amount, int64_t rate, int64_t capacity) {
        const int64_t needed_us = std::max(empty_us, now_us) + amount * kSecondUs / rate;
        empty_us = std::min(needed_us, now_us + capacity * kSecondUs / rate);
        return needed_us > empty_us;
    };
    const bool has_too_many_bytes =
        fill(bytes_empty_us_, int64_t(bytes), limits_.bytes_per_second, limits_.burst_bytes);
    // An overflow of the bytes fills the other bucket too, because that bucket takes longer to
    // become empty and so bridges the gaps between large writes.
    const bool has_too_many_messages =
        fill(messages_empty_us_, has_too_many_bytes ? limits_.burst_messages : int64_t(messages),
             limits_.messages_per_second, limits_.burst_messages);
    if (has_too_many_bytes || has_too_many_messages || now_us < exceeded_until_us_)
        exceeded_until_us_ = std::max(messages_empty_us_, bytes_empty_us_);
}

bool RingBudget::admit_fetched_entries(uint64_t bytes, int64_t now_us) {
    const int64_t burst_us = limits_.burst_bytes * kSecondUs / limits_.bytes_per_second;
    if (fetched_bytes_empty_us_ > now_us + burst_us) return false;
    fetched_bytes_empty_us_ = std::max(fetched_bytes_empty_us_, now_us) +
                              int64_t(bytes) * kSecondUs / limits_.bytes_per_second;
    return true;
}

void RingMonitor::record_delivery(int64_t sent_us, int64_t now_us) {
    // Samples must not overlap, because one delay would otherwise count once for each group.
    if (sent_us < measure_from_us_) return;
    measure_from_us_ = now_us;
    const bool is_late = now_us - sent_us > kMaxMedianUs;
    samples_us_[size_t(sample_count_++) % kMedianSamples] = now_us - sent_us;
    auto sorted_us = samples_us_;
    const auto median_us = sorted_us.begin() + kMedianSamples / 2;
    std::nth_element(sorted_us.begin(), median_us, sorted_us.end());
    if (*median_us > kMaxMedianUs) return mark_slow(*median_us, now_us);
    if (is_slow_ && sample_count_ >= recovery_samples_ && !is_late) {
        is_slow_ = false;
        recovered_us_ = now_us;
    }
    // A probe that directly follows a delivery waits for a whole rotation of the token, whereas a
    // lone message can find the token resting on this node. The probes of a slow ring therefore
    // come in pairs, which are spread out to reveal packet loss. A late delivery is verified at
    // once, so that the detection does not depend on the rate of writes.
    constexpr int64_t kPairSpacingUs = 50'000;
    if (is_late || (is_slow_ && sample_count_ % 2 == 1)) {
        next_probe_us_ = now_us;
    } else {
        next_probe_us_ = is_slow_ ? now_us + kPairSpacingUs : kNever;
    }
}

void RingMonitor::record_stall(int64_t sent_us, int64_t now_us) {
    stall_expires_us_ = now_us + kMinPauseUs;
    const bool is_new_stall = !is_slow_ || sent_us >= measure_from_us_;
    if (is_new_stall) return mark_slow(now_us - sent_us, now_us);
    delay_us_ = now_us - sent_us;
    restart_measurement(std::max(measure_from_us_, stall_expires_us_));
}

// Another group takes over if this probe is never delivered, for example because its group closes.
void RingMonitor::record_probe(int64_t now_us) { next_probe_us_ = now_us + kMinPauseUs; }

void RingMonitor::mark_slow(int64_t delay_us, int64_t now_us) {
    delay_us_ = delay_us;
    if (!is_slow_ && now_us - recovered_us_ > kMaxPauseUs) next_pause_us_ = kMinPauseUs;
    is_slow_ = true;
    recovery_samples_ =
        std::min(kMinRecoverySamples * next_pause_us_ / kMinPauseUs, kMaxRecoverySamples);
    restart_measurement(now_us + next_pause_us_);
    next_pause_us_ = std::min(2 * next_pause_us_, kMaxPauseUs);
}

void RingMonitor::restart_measurement(int64_t from_us) {
    samples_us_ = {};
    sample_count_ = 0;
    measure_from_us_ = next_probe_us_ = from_us;
}

}  // namespace assent
