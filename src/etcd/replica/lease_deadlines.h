// The times at which the master checks whether leases have expired.
#pragma once

#include <cstdint>
#include <set>
#include <unordered_map>
#include <utility>
#include <vector>

namespace assent::etcd {

// A deadline counts from when this process granted or renewed the lease, or became the master. A long
// lease ends only when its replicated deadline has passed too. All times are microseconds of
// assent_lease_clock_get(3).
class LeaseDeadlines {
  public:
    static constexpr int64_t kRetryUs = 1'000'000;

    void set(int64_t id, int64_t deadline_us) {
        schedule_.erase({std::exchange(deadlines_us_[id], deadline_us), id});
        schedule_.emplace(deadline_us, id);
    }

    // The lease must have a deadline.
    int64_t get(int64_t id) const { return deadlines_us_.at(id); }

    void remove(int64_t id) {
        if (const auto node = deadlines_us_.extract(id)) schedule_.erase({node.mapped(), id});
    }

    // Returns at most `limit` expired leases, oldest first. Each is returned again after kRetryUs
    // unless it is set or removed.
    std::vector<int64_t> take_expired(int64_t now_us, size_t limit) {
        std::vector<int64_t> ids;
        while (ids.size() < limit && !schedule_.empty() && schedule_.begin()->first <= now_us) {
            ids.push_back(schedule_.begin()->second);
            set(ids.back(), now_us + kRetryUs);
        }
        return ids;
    }

  private:
    std::unordered_map<int64_t, int64_t> deadlines_us_;
    // Pairs of a deadline and the lease's ID.
    std::set<std::pair<int64_t, int64_t>> schedule_;
};

}  // namespace assent::etcd
