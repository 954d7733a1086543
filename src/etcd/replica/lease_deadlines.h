// The local deadlines of the leases.
#pragma once

#include <algorithm>
#include <cstdint>
#include <set>
#include <unordered_map>
#include <vector>

namespace assent::etcd {

// Each node counts a lease's time from when it applied the last renewal, which is never before the
// holder requested it. All times are microseconds of assent_lease_clock_get(3).
class LeaseDeadlines {
  public:
    static constexpr int64_t kRetryUs = 1'000'000;

    void renew(int64_t id, int64_t ttl_s, int64_t now_us) {
        Times& times = leases_[id];
        if (const int64_t ttl_us = std::clamp<int64_t>(ttl_s, 0, kMaxTtlS) * 1'000'000;
            ttl_us != times.ttl_us) {
            ttls_.erase({times.ttl_us, id});
            ttls_.emplace(times.ttl_us = ttl_us, id);
        }
        times.deadline_us = now_us + times.ttl_us;
        schedule(id, times, times.deadline_us);
    }

    void remove(int64_t id) {
        const auto found = leases_.find(id);
        if (found == leases_.end()) return;
        schedule_.erase({found->second.due_us, id});
        ttls_.erase({found->second.ttl_us, id});
        leases_.erase(found);
    }

    int64_t longest_ttl_us() const { return ttls_.empty() ? 0 : ttls_.rbegin()->first; }

    // Extends each lease so that at least half of its TTL remains, because clients need time to
    // find the new master.
    void extend_after_election(int64_t now_us) {
        for (auto& [id, times] : leases_) {
            if (times.deadline_us >= now_us + times.ttl_us / 2) continue;
            times.deadline_us = now_us + times.ttl_us / 2;
            schedule(id, times, times.deadline_us);
        }
    }

    // Returns the remaining whole seconds, or 0 for an unknown lease.
    int64_t time_to_live_s(int64_t id, int64_t now_us) const {
        const auto found = leases_.find(id);
        if (found == leases_.end()) return 0;
        return std::max<int64_t>(found->second.deadline_us - now_us, 0) / 1'000'000;
    }

    // Returns at most `limit` expired leases, oldest first. Each is returned again after kRetryUs
    // unless it is renewed or removed.
    std::vector<int64_t> take_expired(int64_t now_us, size_t limit) {
        std::vector<int64_t> ids;
        while (ids.size() < limit && !schedule_.empty() && schedule_.begin()->first <= now_us) {
            ids.push_back(schedule_.begin()->second);
            schedule(ids.back(), leases_.at(ids.back()), now_us + kRetryUs);
        }
        return ids;
    }

  private:
    // Prevents an overflow of the deadline.
    static constexpr int64_t kMaxTtlS = 1'000'000'000'000;

    struct Times {
        int64_t ttl_us = 0;
        int64_t deadline_us = 0;
        int64_t due_us = 0;
    };

    void schedule(int64_t id, Times& times, int64_t due_us) {
        schedule_.erase({times.due_us, id});
        times.due_us = due_us;
        schedule_.emplace(due_us, id);
    }

    std::unordered_map<int64_t, Times> leases_;
    // Pairs of Times::due_us and the lease's ID.
    std::set<std::pair<int64_t, int64_t>> schedule_;
    // Pairs of Times::ttl_us and the lease's ID.
    std::set<std::pair<int64_t, int64_t>> ttls_;
};

}  // namespace assent::etcd
