#include "etcd/store/event_log.h"

#include <algorithm>

#include "etcd/store/key_index.h"

namespace assent::etcd {

void EventLog::push_newest(Event event) {
    totals_before_.push_back(totals_);
    if (event.previous) totals_.replaced_bytes += measure_record(*event.previous);
    if (event.record->is_deletion()) totals_.deletion_bytes += measure_record(*event.record);
    events_.push_back(std::move(event));
}

Event EventLog::pop_newest() {
    Event event = std::move(events_.back());
    events_.pop_back();
    totals_ = totals_before_.back();
    totals_before_.pop_back();
    return event;
}

void EventLog::pop_oldest() {
    events_.pop_front();
    totals_before_.pop_front();
}

void EventLog::compact(int64_t revision) {
    const size_t first = find(revision);
    const size_t after = find(revision + 1);
    compacted_bytes_ =
        get_totals_before(first).deletion_bytes + get_totals_before(after).replaced_bytes;
    for (size_t i = first; i < after; ++i) events_[i].previous = nullptr;
}

size_t EventLog::find(int64_t revision) const {
    const auto found = std::ranges::lower_bound(events_, revision, {}, &Event::revision);
    return static_cast<size_t>(found - events_.begin());
}

const EventLog::Totals& EventLog::get_totals_before(size_t position) const {
    return position < totals_before_.size() ? totals_before_[position] : totals_;
}

}  // namespace assent::etcd
