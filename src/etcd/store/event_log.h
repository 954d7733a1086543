// The events of a store in order, and the size of the history that they keep. Not thread-safe.
#pragma once

#include <cstdint>
#include <deque>

#include "etcd/store/store.h"

namespace assent::etcd {

class EventLog {
  public:
    void push_newest(Event event);
    // The event must be later than the compacted revision.
    Event pop_newest();
    // The event must be earlier than the compacted revision.
    void pop_oldest();
    // Stops counting the history before a revision, and clears `previous` in that revision's
    // events.
    void compact(int64_t revision);

    const std::deque<Event>& events() const { return events_; }
    // Returns the position of the first event at or after a revision.
    size_t find(int64_t revision) const;
    // Returns the size of the deletions and replaced versions that compaction has not discarded.
    // It does not depend on pop_oldest().
    uint64_t size_bytes() const {
        return totals_.replaced_bytes + totals_.deletion_bytes - compacted_bytes_;
    }

  private:
    struct Totals {
        uint64_t replaced_bytes = 0;
        uint64_t deletion_bytes = 0;
    };

    const Totals& get_totals_before(size_t position) const;

    std::deque<Event> events_;
    // For each event, the totals of all events that were added before it.
    std::deque<Totals> totals_before_;
    Totals totals_;
    uint64_t compacted_bytes_ = 0;
};

}  // namespace assent::etcd
