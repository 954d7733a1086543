#include "etcd/store/query.h"

#include <algorithm>
#include <bit>
#include <compare>

namespace assent::etcd {
namespace {

bool has_revision_filter(const pb::RangeRequest& request) {
    return request.min_mod_revision() != 0 || request.max_mod_revision() != 0 ||
           request.min_create_revision() != 0 || request.max_create_revision() != 0;
}

bool passes_revision_filter(const pb::RangeRequest& request, const Record& record) {
    const auto is_between = [](int64_t value, int64_t min, int64_t max) {
        return value >= min && (max == 0 || value <= max);
    };
    return is_between(record.mod_revision, request.min_mod_revision(),
                      request.max_mod_revision()) &&
           is_between(record.create_revision, request.min_create_revision(),
                      request.max_create_revision());
}

uint64_t measure_sort(const pb::RangeRequest& request, const std::vector<RecordPtr>& records) {
    uint64_t units_per_pass = records.size();
    if (request.sort_target() == pb::RangeRequest::VALUE) {
        for (const RecordPtr& record : records)
            units_per_pass += record->value.size() / kBytesPerUnit;
    }
    return units_per_pass * std::bit_width(records.size());
}

// Returns the number of events since the last compaction, regardless of garbage collection.
size_t count_history(const StoreData& data) {
    return data.log().events().size() - data.log().find(data.metadata().compact_revision());
}

// Returns the maximum units that visiting and counting a range take.
uint64_t measure_visit(const StoreData& data, KeyRange range, int64_t revision) {
    if (range.end.empty()) return 1;
    const uint64_t live_count = data.keys().count_live(range);
    if (revision == KeyIndex::kNewest) return live_count;
    // The key of each event may be compared with the range, and the replaced records may be sorted.
    const uint64_t units_per_event = 4 + (range.first.size() + range.end.size()) / kBytesPerUnit;
    return live_count + count_history(data) * units_per_event +
           data.log().size_bytes() / kBytesPerUnit;
}

// Like KeyIndex::visit(), but its time does not grow with the deleted keys that this node has yet
// to collect, which measure_visit() must not count. If there are many, it merges the live records
// that are unchanged since `revision` with the records that later events have replaced.
bool visit_range(const StoreData& data, KeyRange range, int64_t revision,
                 KeyIndex::Direction direction, const KeyIndex::Visitor& visitor) {
    const KeyIndex& keys = data.keys();
    if (revision == KeyIndex::kNewest || range.end.empty() ||
        keys.deleted_count() <= count_history(data))
        return keys.visit(range, revision, direction, visitor);

    std::vector<RecordPtr> replaced;
    const auto& events = data.log().events();
    for (size_t i = data.log().find(revision + 1); i < events.size(); ++i) {
        const RecordPtr& previous = events[i].previous;
        if (previous && previous->mod_revision <= revision &&
            is_in_range(range.first, range.end, previous->key))
            replaced.push_back(previous);
    }
    const auto is_before = [direction](const RecordPtr& a, const RecordPtr& b) {
        return direction == KeyIndex::Direction::ascending ? a->key < b->key : b->key < a->key;
    };
    std::sort(replaced.begin(), replaced.end(), is_before);
    auto next = replaced.begin();
    const auto merge = [&](const RecordPtr& live) {
        for (; next != replaced.end() && is_before(*next, live); ++next) {
            if (!visitor(*next)) return false;
        }
        return live->mod_revision > revision || visitor(live);
    };
    return keys.visit(range, KeyIndex::kNewest, direction, std::cref(merge)) &&
           std::all_of(next, replaced.end(), std::cref(visitor));
}

// Sorts by a target other than the key. Equal records stay in the order of their keys.
void sort_records(const pb::RangeRequest& request, std::vector<RecordPtr>& records) {
    const auto is_less = [target = request.sort_target()](const Record& a, const Record& b) {
        switch (target) {
            case pb::RangeRequest::CREATE: return a.create_revision < b.create_revision;
            case pb::RangeRequest::MOD: return a.mod_revision < b.mod_revision;
            case pb::RangeRequest::VALUE: return a.value < b.value;
            default: return a.version < b.version;
        }
    };
    const bool is_descending = request.sort_order() == pb::RangeRequest::DESCEND;
    std::stable_sort(records.begin(), records.end(), [&](const RecordPtr& a, const RecordPtr& b) {
        return is_descending ? is_less(*b, *a) : is_less(*a, *b);
    });
}

// Counts the keys that a range had at a revision, either by undoing the later events in the current
// count or by visiting the range, whichever takes fewer steps.
int64_t count_keys(const StoreData& data, KeyRange range, int64_t revision) {
    const KeyIndex& keys = data.keys();
    const size_t live_count = keys.count_live(range);
    auto count = static_cast<int64_t>(live_count);
    if (revision == KeyIndex::kNewest) return count;

    const auto& events = data.log().events();
    const size_t first = data.log().find(revision + 1);
    if (range.end.empty() || live_count + keys.deleted_count() < events.size() - first) {
        count = 0;
        keys.visit(range, revision, KeyIndex::Direction::ascending, [&](const RecordPtr&) {
            ++count;
            return true;
        });
        return count;
    }
    for (size_t i = first; i < events.size(); ++i) {
        const Event& event = events[i];
        const int change = (event.record->is_deletion() ? 0 : 1) - (event.previous ? 1 : 0);
        if (change != 0 && is_in_range(range.first, range.end, event.record->key)) count -= change;
    }
    return count;
}

// As in etcd, an unknown target compares as equal, and an unknown result always holds.
bool compare_record(const pb::Compare& compare, const Record& record) {
    std::strong_ordering order = std::strong_ordering::equal;
    switch (compare.target()) {
        case pb::Compare::VERSION: order = record.version <=> compare.version(); break;
        case pb::Compare::CREATE:
            order = record.create_revision <=> compare.create_revision();
            break;
        case pb::Compare::MOD: order = record.mod_revision <=> compare.mod_revision(); break;
        case pb::Compare::VALUE: order = record.value <=> compare.value(); break;
        case pb::Compare::LEASE: order = record.lease <=> compare.lease(); break;
        default: break;
    }
    switch (compare.result()) {
        case pb::Compare::EQUAL: return std::is_eq(order);
        case pb::Compare::GREATER: return std::is_gt(order);
        case pb::Compare::LESS: return std::is_lt(order);
        case pb::Compare::NOT_EQUAL: return std::is_neq(order);
        default: return true;
    }
}

}  // namespace

Status query_range(const StoreData& data, const pb::RangeRequest& request, WorkMeter& work,
                   RangeResult& result) {
    result = {};
    int64_t revision = request.revision();
    if (revision > data.metadata().revision()) return kFutureRevision;
    if (revision > 0 && revision < data.metadata().compact_revision()) return kCompacted;
    if (revision <= 0 || revision == data.staged_revision()) revision = KeyIndex::kNewest;

    const KeyRange range{request.key(), request.range_end()};
    if (Status status = work.charge(measure_visit(data, range, revision)); !status.is_ok())
        return status;
    result.is_keys_only = request.keys_only();
    if (request.count_only()) {
        result.count = count_keys(data, range, revision);
        return {};
    }

    const uint64_t limit =
        request.limit() > 0 ? static_cast<uint64_t>(request.limit()) : UINT64_MAX;
    const bool is_by_key = request.sort_target() == pb::RangeRequest::KEY;
    // Without a sort order and filters, etcd sorts only the first limit + 1 keys.
    const bool can_stop = is_by_key || (request.sort_order() == pb::RangeRequest::NONE &&
                                        !has_revision_filter(request));
    const auto direction = is_by_key && request.sort_order() == pb::RangeRequest::DESCEND
                               ? KeyIndex::Direction::descending
                               : KeyIndex::Direction::ascending;
    const auto collect = [&](const RecordPtr& record) {
        if (can_stop && result.records.size() > limit) return false;
        ++result.count;
        if (passes_revision_filter(request, *record)) result.records.push_back(record);
        return true;
    };
    if (!visit_range(data, range, revision, direction, std::cref(collect))) {
        result.count = count_keys(data, range, revision);
    }
    if (!is_by_key) {
        if (Status status = work.charge(measure_sort(request, result.records)); !status.is_ok())
            return status;
        sort_records(request, result.records);
    }
    result.has_more = result.records.size() > limit;
    if (result.has_more) result.records.resize(limit);
    return {};
}

uint64_t measure_compare(const KeyIndex& keys, const pb::Compare& compare) {
    const uint64_t count =
        compare.range_end().empty() ? 1 : keys.count_live({compare.key(), compare.range_end()});
    return count * (1 + compare.value().size() / kBytesPerUnit);
}

bool evaluate_compare(const KeyIndex& keys, const pb::Compare& compare) {
    bool is_empty = true;
    const bool holds = keys.visit({compare.key(), compare.range_end()}, KeyIndex::kNewest,
                                  KeyIndex::Direction::ascending, [&](const RecordPtr& record) {
                                      is_empty = false;
                                      return compare_record(compare, *record);
                                  });
    if (!is_empty) return holds;
    // For a missing key, all numeric fields compare as 0, and value comparisons always fail.
    return compare.target() != pb::Compare::VALUE && compare_record(compare, Record{});
}

void RangeResult::copy_to(pb::RangeResponse& response) const {
    response.mutable_kvs()->Reserve(static_cast<int>(records.size()));
    for (const RecordPtr& record : records) record->copy_to(*response.add_kvs(), !is_keys_only);
    response.set_count(count);
    response.set_more(has_more);
}

}  // namespace assent::etcd
