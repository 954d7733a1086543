// The revision at which a store continues after a restore or a recovery.
//
// That revision must exceed every revision that a client has seen, including the lost ones. It must
// also stay below 10^14, because Lua's number formatting and its JSON library keep only 14 digits.
// The revision therefore follows a clock that counts 50,000 revisions per second from the year
// 2024, which is far more than the sustained rate of any store and reaches the limit in 2087.
#pragma once

#include <algorithm>
#include <cstdint>

namespace assent::etcd {

// 2024-01-01 in microseconds since 1970.
inline constexpr uint64_t kRevisionEpochUs = 1'704'067'200'000'000;
inline constexpr uint64_t kMicrosecondsPerRevision = 20;
// Exceeds the number of revisions that are expected to be lost if the clocks give no estimate.
inline constexpr int64_t kGapForLostRevisions = 100'000'000;

// Returns whether a time in microseconds since 1970 is between the years 2024 and 2081.
constexpr bool is_plausible_time(uint64_t time_us) {
    constexpr uint64_t kMaxRevisionFromTime = 90'000'000'000'000;
    return time_us > kRevisionEpochUs &&
           time_us - kRevisionEpochUs < kMaxRevisionFromTime * kMicrosecondsPerRevision;
}

// Returns the first revision of a history that starts at the plausible time `now_us`. `last` is the
// highest revision that has survived, and `last_time_us` is its time, or 0 if that is unknown.
//
// A store can be ahead of the clock, for example after an import. Adding the elapsed time ensures
// that a second restore of the same backup then still exceeds the revisions of the first.
constexpr int64_t choose_first_revision(int64_t last, uint64_t last_time_us, uint64_t now_us) {
    const auto count_since = [now_us](uint64_t time_us) {
        return static_cast<int64_t>((now_us - time_us) / kMicrosecondsPerRevision);
    };
    const bool is_elapsed_time_known = last_time_us != 0 && last_time_us <= now_us;
    const int64_t gap =
        is_elapsed_time_known ? count_since(last_time_us) + 2 : kGapForLostRevisions;
    return std::max(count_since(kRevisionEpochUs), last + gap);
}

}  // namespace assent::etcd
