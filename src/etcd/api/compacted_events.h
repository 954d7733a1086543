// The events that compactions have discarded before all watchers had received them.
#pragma once

#include <deque>
#include <map>

#include "etcd/store/store.h"

namespace assent::etcd {

// A node that catches up applies writes and their compaction at once, so even a prompt watcher
// needs these copies. They keep obsolete values on the disk, so their number and their lifetime are
// limited. Not thread-safe.
class CompactedEvents {
  public:
    static constexpr size_t kMaxEvents = 1 << 20;

    // Copies the revisions from `first` to `last`, which the store is about to compact, unless they
    // exceed the limit. `now_us` is the monotonic time.
    void add(const Store& store, int64_t first, int64_t last, int64_t now_us) {
        const auto begin = store.find_event(first), end = store.find_event(last + 1);
        if (size_ + size_t(end - begin) > kMaxEvents) return;
        size_ += size_t(end - begin);
        copies_[last] = {first, now_us, {begin, end}};
    }

    // Returns the revision of the first compaction whose copy contains `revision`, or 0.
    int64_t find_compaction(int64_t revision) const {
        const auto found = copies_.lower_bound(revision);
        return found != copies_.end() && found->second.first <= revision ? found->first : 0;
    }

    // Returns the copy for the compaction at a revision, or null.
    const std::deque<Event>* find_events(int64_t compaction) const {
        const auto found = copies_.find(compaction);
        return found == copies_.end() ? nullptr : &found->second.events;
    }

    // Discards the copies that end before `revision` or were made before `time_us`.
    void discard_before(int64_t revision, int64_t time_us) {
        while (!is_empty() &&
               (copies_.begin()->first < revision || copies_.begin()->second.made_at_us < time_us))
            size_ -= copies_.extract(copies_.begin()).mapped().events.size();
    }

    bool is_empty() const { return copies_.empty(); }

  private:
    struct Copy {
        int64_t first = 0;
        int64_t made_at_us = 0;
        std::deque<Event> events;
    };

    // The keys are the last revisions.
    std::map<int64_t, Copy> copies_;
    size_t size_ = 0;
};

}  // namespace assent::etcd
